"""Short storms in which slow scripts and long commands hold partitions while other writes pass.

    python -m tools.soak holds --seeds 1000

A few elements make a command long here, and its slices lie milliseconds apart. So most transactions
and the checks of most scripts run in slices, beside short commands on the same and on other keys.

Source: CORRECTNESS 16, 19 and 23.
"""

from collections import Counter
from dataclasses import replace
from random import Random
from typing import Any

import pytest

from anel.programs.script_batches import ScriptBatches
from anel.raft.leading.long_program import Evaluated, LongProgram
from anel.simulation.checkers.bank import Result
from anel.simulation.script import Script
from anel.simulation.storm import Verdict
from anel.simulation.workloads.redis_logs import DAWDLE, Connection
from tests.kit.slicing import slice_finely
from tests.simulation.storms.script_storm import ScriptClients, ScriptStorm, script_storm


class HoldClients(ScriptClients):
    """Clients that mix slow scripts and transactions with short commands and short scripts."""

    async def visit(self, random: Random) -> None:
        connection = await self.connect(random)
        kinds = (self._slow_script, self._scripts, self._mget, self._move, self._expire)
        for _ in range(3):
            first = len(self.requests)
            kind = random.choice((*kinds, *[self._multi] * 3, *[self._single] * 6))
            await kind(connection, random)
            if not connection.is_answered or self.requests[first].result is Result.UNKNOWN:
                return
            await self.sleep(random.random() * 120)

    async def _slow_script(self, connection: Connection, random: Random) -> None:
        other, log = random.choice(self._logs), random.choice(self._logs)
        request = self._begin(connection, f"slow script reads {other}, appends to {log}", [log])
        wait_ms = random.randint(120, 350)
        reply = await connection.send(("EVAL", DAWDLE, 2, other, log, request.number, wait_ms))
        if self._end(request, reply):
            self._saw(request, [other, log], reply)


class HoldStorm(ScriptStorm):
    """A run with `HoldClients`, whose seed also chooses how finely programs are sliced."""

    layouts = ("one group", "one group", "several groups", "one group", "one partition")
    clients_type: type[ScriptClients] = HoldClients

    def __init__(self, script: Script) -> None:
        super().__init__(script)
        self._reached: Counter[str] = Counter()

    def run(self) -> Verdict:
        random = Random(self.script.seed ^ 0x401D)
        with pytest.MonkeyPatch.context() as patch:
            slice_finely(patch, random.choice((3, 6, 10)), random.choice((1, 3, 8)))
            self._count_paths(patch)
            return super().run()

    def _count_paths(self, patch: pytest.MonkeyPatch) -> None:
        on_result, on_timer = LongProgram._on_result, ScriptBatches.on_timer

        def count_long(long: LongProgram, result: Evaluated | Exception) -> None:
            self._reached["long programs"] += 1
            self._reached["passed"] += long._member.log.last_stamp > long.first_stamp
            on_result(long, result)

        def count_narrowed(script_batches: ScriptBatches[Any], now_ns: int) -> list[Any]:
            before = len(script_batches.narrowed)
            released = on_timer(script_batches, now_ns)
            self._reached["narrowed"] += len(script_batches.narrowed) - before
            return released

        patch.setattr(LongProgram, "_on_result", count_long)
        patch.setattr(ScriptBatches, "on_timer", count_narrowed)

    def counts(self) -> dict[str, int]:
        return super().counts() | self._reached


def hold_storm(seed: int) -> HoldStorm:
    """Draw the bursts and faults of a script storm, on enough keys that some writes can pass."""
    script = script_storm(seed).script
    options = replace(script.options, keys=Random(seed).choice((2, 3, 4)))
    return HoldStorm(replace(script, options=options))
