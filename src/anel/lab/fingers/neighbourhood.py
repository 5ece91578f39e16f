"""What a node knows of the ring without asking anybody: where routing by fingers starts.

    contacts    the nodes at its fingers and just behind it: log(V) positions a vnode
    own_range   the ranges that it holds a copy of or stands beside: there its word is final
    members     who is in the ring, and where, as gossip tells everyone; not who holds what

The whole token map is not to be had here, and nothing in this package may import it: a rule of
the linter keeps that so (CORRECTNESS 22).
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple, Protocol, TypeAlias

import msgspec

from anel.data.replication import Replication
from anel.env import NodeId
from anel.ring.token_range import Sides

Placement: TypeAlias = Replication | int
"""How copies are placed; a number stands for a SimpleStrategy of so many."""


class Contact(NamedTuple):
    """A vnode that a node can forward to."""

    token: int
    node: NodeId


class Members(NamedTuple):
    """Who is in the ring; the attributes are those of the coordinator's `RingMap`."""

    nodes: tuple[NodeId, ...]
    place_of: Mapping[NodeId, tuple[str, str]]
    datacenter_of: Mapping[NodeId, str]
    host_of: Mapping[NodeId, str]
    datacenters: tuple[str, ...]
    is_moving: bool


class FoundRange(msgspec.Struct, frozen=True, array_like=True):
    """Who holds a range: true of one epoch, and never to be used with another.

    Attributes:
        epoch: Of the ring view that says so.
        first: The range's first token.
        last: Its last one.
        replicas: In preference order; of a range on the move the old ones first.
        sides: Of a range on the move.
        span: The first and last token of all around it that these same replicas hold.
    """

    epoch: int
    first: int
    last: int
    replicas: tuple[NodeId, ...]
    sides: Sides | None
    span: tuple[int, int]


class Neighbourhood(Protocol):
    """A node's own place in the present ring view (`anel.lab.modes.own_place.OwnPlace`)."""

    @property
    def node(self) -> NodeId:
        """The node."""

    @property
    def epoch(self) -> int:
        """Of the view."""

    @property
    def members(self) -> Members:
        """Who is in the ring."""

    @property
    def contacts(self) -> Sequence[Contact]:
        """Its fingers and successors, in order of token, itself left out."""

    def own_range(self, token: int, placement: Placement) -> FoundRange | None:
        """Return the range of a token that the node holds a copy of, or has a vnode beside."""

    def pull(self, peer: NodeId) -> None:
        """Ask a peer whose epoch differs for its view; called whichever side is behind."""
