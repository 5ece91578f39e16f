"""The interfaces through which the coordinator sees the ring and the schema.

They let Chord routing replace the full token map, and let tests run without a whole node.
"""

from collections.abc import Mapping
from typing import Protocol

from anel.data.schema.schema import Keyspace, Table
from anel.env import Callback, NodeId
from anel.ring.token_map import Placement
from anel.ring.token_range import Sides


class SchemaPort(Protocol):
    """The node's current schema."""

    @property
    def digest(self) -> str:
        """The schema's hash. Two nodes have the same one only if their truncations match too."""

    @property
    def altered_at(self) -> int:
        """The time of the last change of any table's options."""

    @property
    def synced_altered_at(self) -> int:
        """The same, as far as the schema is on disk."""

    def keyspace(self, name: str) -> Keyspace | None:
        """Return the keyspace with this name, or None if there is none."""

    def table_by_id(self, table: bytes) -> Table | None:
        """Return the table with this id, or None if it was dropped or is not known here yet."""

    def is_dropped(self, table: bytes) -> bool:
        """Return whether a table is known to be dropped."""

    def truncated(self, table: bytes, at: int) -> None:
        """Record the hybrid time of a table's truncation, durable with the next sync."""


class RingMap(Protocol):
    """The members of one ring view, their locations, and their token ranges.

    Ask about a token only after `RingPort.locate` has called back for it. The answers stay valid
    until the ring's epoch changes.
    """

    @property
    def nodes(self) -> tuple[NodeId, ...]:
        """The members and the joining nodes, sorted by id."""

    @property
    def place_of(self) -> Mapping[NodeId, tuple[str, str]]:
        """The datacenter and the rack of each node."""

    @property
    def datacenter_of(self) -> Mapping[NodeId, str]:
        """The datacenter of each node."""

    @property
    def host_of(self) -> Mapping[NodeId, str]:
        """The host with which each node joined, without a port."""

    @property
    def datacenters(self) -> tuple[str, ...]:
        """The names of the datacenters that have members, sorted."""

    @property
    def is_moving(self) -> bool:
        """Whether a ring change is in progress, so that callers must check `sides`."""

    def sides(self, token: int, replication: Placement) -> Sides | None:
        """Return a token's old and new replicas during a ring change, or None if it stays put."""

    def span(
        self, token: int, replication: Placement, *, is_ordered: bool = False
    ) -> tuple[int, int]:
        """Return the first and last token of the run around `token` that has the same replicas."""


class RingPort(Protocol):
    """The node's current view of the ring.

    `anel.ring.ring.Ring` knows the whole token map. `anel.lab.fingers.router.Router` looks up
    ranges on demand, through Chord.
    """

    @property
    def self_id(self) -> NodeId:
        """This node's id."""

    @property
    def epoch(self) -> int:
        """The version of the ring view, which grows with every change of ownership."""

    @property
    def token_map(self) -> RingMap:
        """The current view. Each change replaces this object."""

    def locate(self, token: int, replication: Placement, then: Callback) -> None:
        """Call back once a token's replicas are known, which may be at once.

        If the lookup fails, `then` is still called, and `replicas` returns an empty tuple.
        """

    def replicas(self, token: int, replication: Placement) -> tuple[NodeId, ...]:
        """Return a signed token's replicas in preference order, whether they are up or down.

        The result is empty if the token has no replicas, or if `locate` has not found them.
        """

    def pull(self, peer: NodeId) -> None:
        """Exchange ring views with a peer whose epoch differs, so the one behind catches up."""
