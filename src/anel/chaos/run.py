"""One run of `anel chaos`: clients work through a storm of faults and then through outages.

In the storm, faults change too fast to tell a stuck client from an unlucky one. In each outage
that follows, one node of an otherwise healthy ring stays down until every client is served.
"""

import asyncio
import time
import uuid
from typing import Any

from anel.chaos.backups import Backups
from anel.chaos.load import Load
from anel.chaos.ring import NewRing, Ring
from anel.chaos.storm import Say, Storm
from anel.chaos.strikes import draw_outages, draw_strikes, ring_kinds
from anel.chaos.workloads.conditional import Conditional
from anel.chaos.workloads.dynamodb_bank import DynamoDbBank
from anel.chaos.workloads.kafka import Kafka
from anel.chaos.workloads.objects import Objects
from anel.chaos.workloads.plain import Plain
from anel.chaos.workloads.queue import Queue
from anel.chaos.workloads.redis_bank import RedisBank
from anel.chaos.workloads.view import View
from anel.chaos.workloads.workload import SERVED_WITHIN_S, Judgement, Site, Workload
from anel.errors import CommandFailed
from anel.ring.placement import spread

REPLICATION = 3
TELL_S = 0.5
SPREAD_S = 10.0  # How often clients return to the nodes that they have left.
WORKLOADS = (Plain, View, Conditional, RedisBank, DynamoDbBank, Queue, Objects, Kafka)


class Run:
    """One run of `anel chaos`, with its state and results.

    Raises:
        CommandFailed: No workload can run on this ring.
    """

    def __init__(
        self, ring: Ring, seed: int, lasts_s: float, say: Say, backups: int = 0
    ) -> None:
        self._ring = ring
        self._seed = seed
        self._lasts_s = lasts_s
        self._say = say
        self._phase = "preparing"
        copies = min(REPLICATION, len(ring.names))
        name = f"chaos_{uuid.uuid4().hex[:8]}"
        replication = str(spread(copies, ring.places).options())
        self._workloads: list[Workload] = []
        self._skipped: dict[str, str] = {}
        for kind in WORKLOADS:
            if not ring.has_door(kind.door):
                self._skipped[kind.name] = "its port is closed"
            else:
                site = Site(ring.addresses(kind.door), name, seed, replication)
                self._workloads.append(kind(site))
        if not self._workloads:
            raise CommandFailed("no workload can run: the ring's ports for them are closed")
        lasts_ms = int(lasts_s * 1000)
        kinds = ring_kinds(ring.racks, copies, has_redis=ring.has_door("resp"))
        strikes = draw_strikes(seed, ring.racks, lasts_ms, kinds)
        self._storm = Storm(ring, strikes, lasts_s, say)
        has_spare = min(copies, ring.replication) >= REPLICATION
        self._outages = draw_outages(seed, len(ring.names), lasts_ms) if has_spare else []
        self._served_after_s: dict[str, float] = {}
        self._load = Load(self._workloads, lasts_s)
        self._backups = Backups(ring.folder.path, seed, backups)

    @property
    def is_good(self) -> bool:
        """Whether no guarantee was violated."""
        return all(judgement.is_good for judgement in self._judgements.values())

    @property
    def _judgements(self) -> dict[str, Judgement]:
        judgements = {workload.name: workload.judgement for workload in self._workloads}
        return judgements | {"backups": self._backups.judgement}

    @property
    def _acknowledged(self) -> int:
        return sum(workload.acknowledged for workload in self._workloads)

    async def play(self, *, cleans_up: bool) -> None:
        """Inject faults while clients work, end the faults, and check the results.

        Args:
            cleans_up: Remove what the clients wrote, unless a guarantee was violated.

        Raises:
            Failed: The workloads could not be prepared.
        """
        teller = asyncio.create_task(self._tell())
        try:
            await self._load.prepare()
            clients = asyncio.create_task(self._load.work())
            try:
                await self._break()
            finally:
                self._load.stop()
                await clients
            self._phase = "judging"
            await asyncio.gather(*(workload.judge() for workload in self._workloads))
            if cleans_up and self.is_good:
                self._phase = "cleaning up"
                for workload in self._workloads:
                    await workload.clean_up()
        finally:
            teller.cancel()
            for workload in self._workloads:
                await workload.close()

    def judge_backups(self, new_ring: NewRing) -> None:
        """Restore and check the backups that were kept; call this outside the event loop."""
        self._backups.judge(self._workloads, new_ring, self._say)

    async def _break(self) -> None:
        await asyncio.gather(
            self._storm.blow(), self._backups.work(self._lasts_s), self._follow_storm()
        )
        await self._mend("after the storm")
        for outage in self._outages:
            if not self.is_good:  # More waiting would only delay the verdict.
                break
            await asyncio.to_thread(self._ring.strike, outage)
            name = self._ring.names[outage.nodes[0]]
            await self._until_served(f"without {name} ({outage.kind})")
            await self._mend(f"with {name} back ({outage.kind})")

    async def _follow_storm(self) -> None:
        began = spread_at = time.monotonic()
        while (now := time.monotonic()) < began + self._lasts_s:
            part, faults = (now - began) / self._lasts_s, self._storm.struck.total()
            self._phase = f"{part:.0%} of the storm, {faults} faults"
            if now > spread_at + SPREAD_S:
                spread_at = now
                self._load.go_home()
            await asyncio.sleep(TELL_S)
        self._phase = "waiting for the last faults to end"

    async def _mend(self, when: str) -> None:
        self._phase = "mending"
        await asyncio.to_thread(self._ring.mend_all)
        self._load.go_home()  # Give every node clients, so that the next outage affects some.
        await self._until_served(when)

    async def _until_served(self, when: str) -> None:
        self._phase = f"serving {when}"
        waited_s = await self._load.until_served(SERVED_WITHIN_S, when)
        self._served_after_s[when] = round(waited_s, 1)

    async def _tell(self) -> None:
        while True:
            self._say(f"{self._phase}: {self._acknowledged} writes")
            await asyncio.sleep(TELL_S)

    def facts(self) -> dict[str, Any]:
        """Return the run's JSON report."""
        return {
            "seed": self._seed,
            "seconds": self._lasts_s,
            "nodes": len(self._ring.names),
            "strikes": dict(self._storm.struck),
            "missed": self._storm.missed,
            "backups": self._backups.facts(),
            "waited_for_service_s": self._served_after_s,
            "skipped": self._skipped,
            "clients": {
                each.name: self._load.seen[each.name].facts()
                | {"acknowledged_writes": each.acknowledged}
                for each in self._workloads
            },
            "acknowledged_writes": self._acknowledged,
            "judgements": {name: one.facts() for name, one in self._judgements.items()},
            "good": self.is_good,
        }
