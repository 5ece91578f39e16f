"""Redis clients that also send pipelines without MULTI, whose commands must keep their order.

Source: CORRECTNESS 19; docs/design/redis-commands.md#pipelines.
"""

from collections.abc import Sequence
from random import Random
from typing import NamedTuple

from anel.simulation.checkers.appends import Request
from anel.simulation.ring import SimulatedRing
from anel.simulation.workloads.redis_logs import Connection, LogClients, append_to, read_of


class _Sent(NamedTuple):
    """One command, the logs that it reads, and the position of its reply."""

    request: Request
    words: Sequence[object]
    reads: list[str]
    connection: Connection
    at: int


class PipelineClients(LogClients):
    def __init__(self, ring: SimulatedRing, count: int) -> None:
        super().__init__(ring, count)
        self._unanswered: list[_Sent] = []

    async def visit(self, random: Random) -> None:
        if random.random() < 0.3:
            await self._send_pipeline(await self.connect(random), random)
        else:
            await super().visit(random)

    async def _send_pipeline(self, connection: Connection, random: Random) -> None:
        """Send a few commands. Without the order between groups, only each key's is checked."""
        is_ordered, write_share = random.random() < 0.8, random.choice((0, 0.6, 0.6, 1))
        logs = random.sample(self._logs, random.randint(2, 3))
        last: dict[str, int] = {}
        commands = []
        for at in range(1, random.randint(3, 8)):
            log, writes = random.choice(logs), random.random() < write_share
            reads = [] if writes else [log]
            words = append_to(log, len(self.requests)) if writes else read_of(log)
            if not writes and log in self._strings and random.random() < 0.3:
                reads, words = self._strings, ("MGET", *self._strings)
            request = self._begin(connection, f"pipelined {words[0]} {log}", [log] * writes)
            series = "" if is_ordered else log
            request.follows, last[series] = last.get(series), request.number
            # Between groups, a reply may be lost while it waits for an earlier one.
            request.is_pending = is_ordered
            commands.append(_Sent(request, words, reads, connection, at))
        mode = "ANEL.ORDER", "ON" if is_ordered else "OFF"
        await connection.send(mode, *(each.words for each in commands))
        self._take_replies(commands)

    def _take_replies(self, commands: list[_Sent]) -> None:
        for sent in commands:
            request, words, reads, connection, at = sent
            if at >= len(connection.replies):
                self._unanswered.append(sent)
                continue
            request.is_pending = False
            if self._end(request, reply := connection.replies[at]):
                self._saw(request, reads, reply if words[0] == "MGET" else [reply])

    async def audit(self) -> list[str]:
        late, self._unanswered = self._unanswered, []
        self._take_replies(late)  # A node may have gone on after its client had timed out.
        return await super().audit()
