"""Runs scripts in real processes, without a node."""

import asyncio
from collections.abc import Sequence

from anel.data.redis_rows import digest_of
from anel.doors.resp.programs.script_runs import Script
from anel.errors import AnelError
from anel.runtime.loop import new_event_loop
from anel.runtime.lua.processes import LuaProcesses

ENDLESS = b"while true do pcall(function() while true do end end) end"


class Running:
    """Runs scripts on a loop of its own."""

    def __init__(self) -> None:
        self.loop = new_event_loop(plain=True)
        self.processes = LuaProcesses(self.loop, lambda: 3.0)
        self.called: list[list[bytes]] = []

    def call(self, words: list[bytes]) -> bytes:
        self.called.append(words)
        return b":%d\r\n" % len(self.called)

    def pool(self, rights: bytes = b"", *, is_guest: bool = False):
        return self.processes._pools.of((is_guest, rights))

    def run(
        self,
        *texts: bytes,
        is_guest: bool = False,
        rights: Sequence[bytes] = (),
        is_shared: bool = False,
    ) -> list[bytes | AnelError]:
        """Run scripts at once; `rights` has those of each one's caller."""

        async def all_of_them() -> list[bytes | AnelError]:
            ended = [self.loop.create_future() for _ in texts]
            for text, future, own in zip(
                texts, ended, rights or [b""] * len(texts), strict=True
            ):
                script = Script(
                    text,
                    (b"k",),
                    (b"a",),
                    0,
                    b"",
                    digest=digest_of(text),
                    is_guest=is_guest,
                    rights=own,
                )
                self.processes.run(script, b"$-1\r\n", self.call, future.set_result, is_shared)
            return await asyncio.gather(*ended)

        return self.loop.run_until_complete(asyncio.wait_for(all_of_them(), 60))
