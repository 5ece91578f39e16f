"""One run of `anel chaos`: clients work, faults strike, all is mended, and then judged."""

import asyncio
import uuid
from collections import deque
from dataclasses import dataclass, field
from typing import Any

from anel.cli.chaos.broken_ring import BrokenRing
from anel.cli.chaos.clients import CLIENTS, ConditionalClient, PlainClient, work
from anel.cli.chaos.cql_link import CqlLink
from anel.cli.chaos.judging import Judgement, judge_conditional, judge_plain, remove
from anel.cli.chaos.seen import Seen
from anel.cli.chaos.storm import Say, Storm
from anel.cli.chaos.strikes import draw_strikes, ring_kinds
from anel.ring.placement import spread
from anel.simulation.checkers.history import History
from anel.simulation.checkers.sequential import NEVER, Operation

REPLICATION = 3
SCHEMA_PATIENCE_S = 30.0


@dataclass(slots=True)
class Run:
    """What a run is made of, and what came of it.

    Attributes:
        storm: The faults that strike.
        seen: What the clients of each kind saw.
        judgements: Of each kind of client.
        acknowledged: Writes that clients were told had happened.
        name: Of the clients' keyspace, and what their Redis keys begin with.
    """

    ring: BrokenRing
    seed: int
    lasts_s: float
    say: Say
    storm: Storm | None = None
    seen: dict[str, Seen] = field(
        default_factory=lambda: {"plain": Seen(), "conditional": Seen()}
    )
    judgements: dict[str, Judgement] = field(default_factory=dict)
    acknowledged: int = 0
    name: str = field(default_factory=lambda: f"chaos_{uuid.uuid4().hex[:8]}")
    _operations: dict[bytes, list[Operation]] = field(default_factory=dict)

    @property
    def is_good(self) -> bool:
        """Every promise was kept."""
        return all(judgement.is_good for judgement in self.judgements.values())

    async def play(self) -> None:
        """Break the ring while clients work, mend it, and judge."""
        name = self.name
        await self._run_cql(
            f"CREATE KEYSPACE {name} WITH replication = "
            f"{spread(self._replication, self.ring.places).options()}",
            f"CREATE TABLE {name}.t (k blob PRIMARY KEY, v blob)",
        )
        history, operations = History(), self._operations
        clients = self._clients(name, history, operations)
        kinds = ring_kinds(self.ring.racks, self._replication)
        strikes = draw_strikes(self.seed, self.ring.racks, int(self.lasts_s * 1000), kinds)
        self.storm = Storm(self.ring, strikes, self.lasts_s, self.say)
        async with asyncio.TaskGroup() as group:
            group.create_task(self.storm.blow())
            group.create_task(
                work(clients, self.lasts_s, lambda part: self.say(f"{part:4.0%} of the storm"))
            )
        self.say("mending")
        await asyncio.to_thread(self.ring.mend_all)
        self.say("judging")
        self.judgements["plain"] = await judge_plain(history, self.ring.addresses("cql"), name)
        self.judgements["conditional"] = await judge_conditional(
            operations, self.ring.addresses("resp")
        )
        self.acknowledged = history.acknowledged() + sum(
            each.ended != NEVER and not each.action.only_looks(each.answer)
            for one in operations.values()
            for each in one
        )

    async def clean_up(self) -> None:
        """Remove what the clients wrote, from a ring that goes on."""
        await self._run_cql(f"DROP KEYSPACE {self.name}")
        await remove(self._operations, self.ring.addresses("resp"))

    @property
    def _replication(self) -> int:
        return min(REPLICATION, len(self.ring.nodes))

    def _clients(
        self, name: str, history: History, operations: dict[bytes, list[Operation]]
    ) -> list[PlainClient | ConditionalClient]:
        recent: deque[bytes] = deque(maxlen=2 * CLIENTS)
        plain = [
            PlainClient(
                number,
                doors=self.ring.addresses("cql"),
                keyspace=name,
                seed=self.seed,
                history=history,
                recent=recent,
                seen=self.seen["plain"],
            )
            for number in range(CLIENTS)
        ]
        conditional = [
            ConditionalClient(
                number,
                doors=self.ring.addresses("resp"),
                prefix=f"{name}:",
                seed=self.seed,
                operations=operations,
                seen=self.seen["conditional"],
            )
            for number in range(CLIENTS)
        ]
        return [*plain, *conditional]

    async def _run_cql(self, *statements: str) -> None:
        """Run statements while the ring is whole."""
        async with asyncio.timeout(SCHEMA_PATIENCE_S):
            link = await CqlLink.open(self.ring.addresses("cql")[0])
            try:
                for statement in statements:
                    await link.run(statement)
            finally:
                link.close()

    def facts(self) -> dict[str, Any]:
        """Return the run as JSON has it."""
        assert self.storm is not None, "the run has been played"
        return {
            "seed": self.seed,
            "seconds": self.lasts_s,
            "nodes": len(self.ring.nodes),
            "strikes": dict(self.storm.struck),
            "missed": self.storm.missed,
            "clients": {name: seen.facts() for name, seen in self.seen.items()},
            "acknowledged_writes": self.acknowledged,
            "judgements": {name: one.facts() for name, one in self.judgements.items()},
            "good": self.is_good,
        }
