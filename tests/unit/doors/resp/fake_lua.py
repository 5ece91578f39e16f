"""Real Lua in this process, for the scripts of a fake node."""

from collections.abc import Callable
from functools import partial

from anel.doors.kit.peer_calls import PeerCalls
from anel.doors.resp.command_table import BY_NAME
from anel.doors.resp.programs import in_group
from anel.doors.resp.programs.evaluator import evaluate
from anel.doors.resp.programs.script_runs import RUNNERS, Script
from anel.doors.resp.protocol.versions import REDIS_VERSION
from anel.doors.resp.scripts.clock import ScriptClock
from anel.doors.resp.scripts.runner import ScriptRunner
from anel.doors.resp.scripts.speculation import run_commands
from anel.doors.resp.scripts.texts import ScriptTexts
from anel.doors.resp.scripts.uses import ScriptUses
from anel.doors.resp.state.key_uses import key_uses_of
from anel.errors import AnelError
from anel.programs.program import Language
from anel.runtime.lua.child import Interpreter
from anel.runtime.lua.frames import Job
from tests.unit.doors.resp.fake_node import FakeNode


class Interpreters:
    """Runs scripts at once; `meanwhile` happens after each run, before its program.

    `aborts` has the errors with which some runs end, by their number.
    """

    def __init__(self) -> None:
        self.aborts: dict[int, AnelError] = {}
        self.runs = self.compilations = self.pauses = 0
        self.shared: list[bool] = []  # Whether each run was part of a shared batch.
        self.meanwhile: Callable[[int], object] = lambda _: None
        self._interpreter: Interpreter | None = None
        self._call: Callable[[list[bytes]], bytes]

    def run(
        self,
        script: Script,
        null: bytes,
        call: Callable[[list[bytes]], bytes],
        done: Callable[[bytes | AnelError], None],
        is_shared: bool = False,
    ) -> None:
        self._call, self._text, self._abort = call, script.text, None
        job = Job(
            script.digest,
            script.keys,
            script.arguments,
            null,
            REDIS_VERSION.encode(),
            1,
            1 << 24,
            script.only_compiles,
            script.function,
        )
        if self._interpreter is None or self._interpreter.is_worn:
            self._interpreter = Interpreter(self, job)
        reply = self._interpreter.run(job)
        self.runs += 1
        self.shared.append(is_shared)
        self.meanwhile(self.runs)
        done(self._abort or self.aborts.get(self.runs, reply))

    def pause(self) -> None:
        self.pauses += 1

    def call(self, place: bytes | None, *words: bytes) -> bytes:
        try:
            return self._call(list(words))
        except AnelError as reason:
            self._abort = reason
            return b""

    def text(self) -> bytes:
        self.compilations += 1
        return self._text

    def give(self, *message: object) -> None:
        pass


def serve_scripts(node: FakeNode, lua: Interpreters, loaded: ScriptTexts | None = None) -> None:
    clock = ScriptClock(node.wall_us, node.now, count_steps=lambda: 0)
    key_uses = key_uses_of(node, node.door_calls, node.notices)
    uses = ScriptUses(key_uses, node.size_limits)
    runner = ScriptRunner(lua, BY_NAME, node.now_ns, clock, loaded or ScriptTexts(), uses)
    PeerCalls(RUNNERS, node.door_calls).functions |= {"drop": runner.drop}
    run = partial(run_commands, runner, node.notices.give)
    node.programs.register_evaluator(Language.RESP, partial(evaluate, run=run))
    node.programs.register_evaluator(
        Language.RESP_ACROSS_TAGS, partial(in_group.evaluate, run=run)
    )
