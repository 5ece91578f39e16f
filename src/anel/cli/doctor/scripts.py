"""Checks that Lua scripts work under the filter on system calls, with the node's own trial."""

import asyncio
from contextlib import closing

from anel.cli.doctor.finding import Finding
from anel.errors import AnelError
from anel.runtime.loop import new_event_loop
from anel.runtime.lua.process import LuaProcess
from anel.runtime.lua.trial import Trial


def look_at_scripts() -> Finding:
    with closing(new_event_loop(plain=True)) as loop:
        ended: asyncio.Future[LuaProcess | AnelError] = loop.create_future()
        trial = Trial(loop, ended.set_result)
        trial.run()
        outcome = loop.run_until_complete(ended)
        if isinstance(outcome, AnelError):
            return Finding("warning", "scripts", outcome.text)
        outcome.close()
    if outcome.is_confined:
        return Finding("ok", "scripts", "the kernel confines Lua's processes")
    return Finding(
        "warning",
        "scripts",
        f"Lua is not confined ({trial.obstacle}): give the right to run scripts only to roles "
        "that you trust with this machine",
    )
