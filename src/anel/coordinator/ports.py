"""What the coordinator asks of the ring and the schema.

Each is a small protocol, so that the coordinator is tested without the machines behind them.
"""

from collections.abc import Mapping
from typing import Protocol

from anel.data.schema.schema import Keyspace, Table
from anel.env import Callback, NodeId
from anel.ring.token_map import Placement
from anel.ring.token_range import Sides


class SchemaPort(Protocol):
    """The node's present schema."""

    def keyspace(self, name: str) -> Keyspace | None:
        """Return a keyspace, None when there is none."""

    def table_by_id(self, table: bytes) -> Table | None:
        """Return a table, None when this node does not know it (yet, or any more)."""

    def is_dropped(self, table: bytes) -> bool:
        """Return whether a table is gone for good."""

    def truncated(self, table: bytes, at: int) -> None:
        """Record, durable with the next sync, that a table was truncated at an HLC."""


class RingMap(Protocol):
    """One ring view: who its members are, as gossip tells everyone, and who holds what.

    What it says of a token holds once `RingPort.locate` has called back for it, until the ring
    is at another epoch.
    """

    @property
    def nodes(self) -> tuple[NodeId, ...]:
        """The members and those about to be, in order of node id."""

    @property
    def place_of(self) -> Mapping[NodeId, tuple[str, str]]:
        """Each one's datacenter and rack."""

    @property
    def datacenter_of(self) -> Mapping[NodeId, str]:
        """Its datacenter alone."""

    @property
    def host_of(self) -> Mapping[NodeId, str]:
        """Each one's address when it joined, without its port."""

    @property
    def datacenters(self) -> tuple[str, ...]:
        """The datacenters that have members, in order of name."""

    @property
    def is_moving(self) -> bool:
        """The ring is changing: ask `sides`."""

    def sides(self, token: int, replication: Placement) -> Sides | None:
        """Return the old replicas of a token from the new ones; None where nothing moves."""

    def span(
        self, token: int, replication: Placement, *, is_ordered: bool = False
    ) -> tuple[int, int]:
        """Return the first and last token of those around a token with the same replicas."""


class RingPort(Protocol):
    """The node's present view of the ring.

    `anel.ring.ring.Ring` has all of it; `anel.lab.fingers.router.Router` finds it by Chord.
    """

    @property
    def self_id(self) -> NodeId:
        """This node."""

    @property
    def epoch(self) -> int:
        """Grows with every change of ownership; the same at all nodes of one view."""

    @property
    def token_map(self) -> RingMap:
        """The view; another object after each change."""

    def locate(self, token: int, replication: Placement, then: Callback) -> None:
        """Call back once the replicas of a token are known, which may be at once.

        Where they cannot be found `then` is called all the same, and `replicas` gives none.
        """

    def replicas(self, token: int, replication: Placement) -> tuple[NodeId, ...]:
        """List the replicas of a signed token, first copy first; liveness never changes it.

        None where nobody holds it, or where `locate` has not found out who.
        """

    def pull(self, peer: NodeId) -> None:
        """Ask a peer whose epoch differs for its view; called whichever side is behind."""
