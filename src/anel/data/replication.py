"""A keyspace's replication: Cassandra's two placement strategies.

    SimpleStrategy            a number of replicas on the ring, regardless of location
    NetworkTopologyStrategy   a number per named datacenter, on distinct racks if possible

Source: Cassandra's `SimpleStrategy` and `NetworkTopologyStrategy`.
"""

from functools import cached_property
from typing import Literal, TypeAlias

import msgspec

Strategy: TypeAlias = Literal["SimpleStrategy", "NetworkTopologyStrategy"]
ANYWHERE = ""  # The datacenter name of SimpleStrategy's single entry.


class Replication(msgspec.Struct, frozen=True, array_like=True, cache_hash=True, dict=True):
    """A keyspace's placement strategy and replication factors.

    It is hashable, because replica lists are cached by it.

    Attributes:
        factors: (datacenter, copies) in order of datacenter, without zeros; for SimpleStrategy
            the one entry (ANYWHERE, copies).
    """

    factors: tuple[tuple[str, int], ...]
    strategy: Strategy = "SimpleStrategy"

    @cached_property
    def total(self) -> int:
        """The number of copies of each row, in all datacenters together."""
        return sum(count for _, count in self.factors)

    def copies_in(self, datacenter: str) -> int:
        """Return the number of replicas in a datacenter; 0 if it is not named.

        For SimpleStrategy this is `total`, which is how Cassandra computes LOCAL_QUORUM.
        """
        if self.strategy == "SimpleStrategy":
            return self.total
        return dict(self.factors).get(datacenter, 0)

    def options(self) -> dict[str, str]:
        """Return the replication map as `system_schema.keyspaces` shows it, `class` first."""
        name = {"class": f"org.apache.cassandra.locator.{self.strategy}"}
        if self.strategy == "SimpleStrategy":
            return {**name, "replication_factor": str(self.total)}
        return {**name, **{datacenter: str(count) for datacenter, count in self.factors}}


class MovingReplication(Replication, frozen=True, array_like=True, cache_hash=True, dict=True):
    """The replication of a keyspace while its replicas move to a new placement.

    It behaves as the current replication; the ring's token map uses both.

    Attributes:
        target: The new replication.
    """

    target: Replication | None = None

    def options(self) -> dict[str, str]:
        """Return the target's options, because that is what clients asked for."""
        return Replication.options(target_of(self))


def target_of(replication: Replication) -> Replication:
    """Return the target of a moving replication, or else the replication itself."""
    if isinstance(replication, MovingReplication) and replication.target is not None:
        return replication.target
    return replication


def simple(copies: int) -> Replication:
    """Return a SimpleStrategy with this replication factor."""
    return Replication(((ANYWHERE, copies),))


def by_datacenter(copies: dict[str, int]) -> Replication:
    """Return a NetworkTopologyStrategy, leaving out datacenters with 0 copies."""
    factors = tuple(sorted((name, count) for name, count in copies.items() if count))
    return Replication(factors, "NetworkTopologyStrategy")
