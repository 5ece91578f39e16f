"""Two more variants of the CQL storm, and the options with which each variant is played."""

from dataclasses import replace
from random import Random
from typing import Any

from anel.data.consistency import ConsistencyLevel
from anel.ring.ring_view import Location, RingView
from anel.simulation.checkers.history import HistoryChecker
from anel.simulation.ring import Machine, Parts, view_of
from anel.simulation.storm import Options, Verdict
from anel.simulation.storms.cql_storm import CqlStorm, draw_cql_options
from anel.simulation.storms.cql_variants import CollectionStorm, TableStorm
from anel.simulation.workloads.cql_clients import (
    CREATE,
    KEYSPACE,
)

LATEST = 3  # Client timestamps range from 1 to this.


class DatacenterStorm(CqlStorm):
    """A storm in two datacenters; at LOCAL_QUORUM, clients use only one of them."""

    def _locations(self) -> list[Location]:
        random = Random(self.seed ^ 0xDC)
        count = self.options.nodes
        local = random.randint(2, count - 1)
        return [Location("a" if at < local else "b", f"r{at % 2}") for at in range(count)]

    def _ring_view(self) -> RingView:
        return view_of(self.world, self.options.nodes, locations=self._locations())

    def _created(self) -> list[str]:
        local = sum(location.datacenter == "a" for location in self._locations())
        copies = f"'a': {min(3, local)}, 'b': {min(3, self.options.nodes - local)}"
        keyspace = (
            f"CREATE KEYSPACE IF NOT EXISTS {KEYSPACE} WITH replication = "
            f"{{'class': 'NetworkTopologyStrategy', {copies}}}"
        )
        return [keyspace, *CREATE[1:]]

    def _coordinators(self) -> list[Machine]:
        living = super()._coordinators()
        if self.options.level is not ConsistencyLevel.LOCAL_QUORUM:
            return living
        locations = self._locations()
        return [each for each in living if locations[each.index].datacenter == "a"]

    def is_ordered(self) -> bool:
        return True  # Two quorums of the same datacenter always overlap.


class TieStorm(CqlStorm):
    """A storm in which client timestamps often tie; all replicas must pick the same winner."""

    def __init__(self, seed: int, **setup: Any) -> None:
        super().__init__(seed, **setup)
        self.cql.timestamps = lambda: self._random.randint(1, LATEST)

    def _judge_cells(
        self, checker: HistoryChecker, held: dict[bytes, bytes | None]
    ) -> list[str]:
        return checker.final_unordered(held) + checker.final_by_timestamp(held)


VARIANTS = (CollectionStorm, TableStorm, DatacenterStorm, TieStorm)


def play_variant(variant: type[CqlStorm], seed: int, *, parts: Parts | None = None) -> Verdict:
    return variant(seed, options=_options(variant, seed), parts=parts).run()


def _options(variant: type[CqlStorm], seed: int) -> Options:
    drawn = draw_cql_options(seed)
    random = Random(seed ^ 0x7A21)
    if variant is DatacenterStorm:
        level = random.choice((ConsistencyLevel.LOCAL_QUORUM, ConsistencyLevel.EACH_QUORUM))
        return replace(drawn, nodes=random.randint(4, 6), level=level)
    if variant is TieStorm:
        return replace(drawn, ties=True, expiring=0.0, delete=0.3, range_delete=0.1)
    if variant is TableStorm:
        # No hints exist for the rows left on nodes that missed a TRUNCATE.
        return replace(drawn, anti_entropy=True)
    return drawn
