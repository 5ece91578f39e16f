"""Choosing neighbours by how near they are: a connection dropped for each better one made.

A node keeps `far` neighbours as chance gave them, so that the overlay stays in one piece, and
`near` others. Each cycle it asks a neighbour for its neighbours, measures one stranger among
them by a message there and back, and when that is nearer than its farthest near one, asks to be
linked; the other agrees if it has room or drops a farther one of its own. Both count the
connections they make and drop.

Source: the chapter: overlays optimise routes by dropping and making connections.
"""

from collections.abc import Callable
from typing import TypeAlias

import msgspec

from anel.env import Address, Env, NodeId

CYCLE_MS = 1_000


class Ask(msgspec.Struct, tag=1, array_like=True):
    """Who are your neighbours?"""


class NeighbourList(msgspec.Struct, tag=2, array_like=True):
    """These are."""

    neighbours: list[bytes]


class Ping(msgspec.Struct, tag=3, array_like=True):
    """Answer at once."""

    sent_ns: int


class Pong(msgspec.Struct, tag=4, array_like=True):
    """At once."""

    sent_ns: int


class Link(msgspec.Struct, tag=5, array_like=True):
    """Let us be near neighbours; the way there and back takes so long."""

    round_ns: int


class Linked(msgspec.Struct, tag=6, array_like=True):
    """We are."""

    round_ns: int


class Drop(msgspec.Struct, tag=7, array_like=True):
    """We are neighbours no more."""


Message: TypeAlias = Ask | NeighbourList | Ping | Pong | Link | Linked | Drop
encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(Message).decode


class ChoosyNode:
    """One node.

    Args:
        env: Its environment.
        name: Its id.
        address_of: Where a node listens.
        near: How many near neighbours it wants.

    Attributes:
        far: Neighbours by chance; never dropped.
        near: Neighbours by nearness: how long the way there and back takes, ns.
        made: Connections made since the start.
        dropped: Connections dropped.
    """

    def __init__(
        self, env: Env, name: NodeId, address_of: Callable[[NodeId], Address], *, near: int
    ) -> None:
        self.env = env
        self.name = name
        self.far: dict[NodeId, None] = {}
        self.near: dict[NodeId, int] = {}
        self.made = self.dropped = 0
        self._room = near
        self._address_of = address_of

    def start(self) -> None:
        """Begin at a time of its own."""
        self.env.set_timer(1 + int(self.env.random.random() * CYCLE_MS), self._cycle)

    @property
    def links(self) -> list[NodeId]:
        """All neighbours."""
        return [*self.far, *self.near]

    def take(self, peer: NodeId, message: bytes) -> None:
        """Take one message."""
        said: Message = _decode(message)
        if isinstance(said, Ask):
            self._tell(peer, NeighbourList(list(self.links)))
        elif isinstance(said, NeighbourList):
            self._measure([NodeId(node) for node in said.neighbours])
        elif isinstance(said, Ping):
            self._tell(peer, Pong(said.sent_ns))
        elif isinstance(said, Pong):
            self._measured(peer, self.env.now_ns() - said.sent_ns)
        elif isinstance(said, Link):
            if self._admit(peer, said.round_ns):
                self._tell(peer, Linked(said.round_ns))
        elif isinstance(said, Linked):
            if not self._admit(peer, said.round_ns):
                self._tell(peer, Drop())
        elif self.near.pop(peer, None) is not None:
            self.dropped += 1

    def lost(self, peer: NodeId) -> None:
        """A neighbour died."""
        self.far.pop(peer, None)
        self.near.pop(peer, None)

    def _cycle(self) -> None:
        links = self.links
        if links:
            self._tell(links[self.env.random.randrange(len(links))], Ask())
        self.env.set_timer(CYCLE_MS, self._cycle)

    def _measure(self, nodes: list[NodeId]) -> None:
        known = {self.name, *self.far, *self.near}
        strangers = [node for node in nodes if node not in known]
        if strangers:
            stranger = strangers[self.env.random.randrange(len(strangers))]
            self._tell(stranger, Ping(self.env.now_ns()))

    def _measured(self, peer: NodeId, round_ns: int) -> None:
        if self._would_admit(peer, round_ns):
            self._tell(peer, Link(round_ns))

    def _would_admit(self, peer: NodeId, round_ns: int) -> bool:
        if peer in self.near or peer in self.far:
            return False
        return len(self.near) < self._room or round_ns < max(self.near.values())

    def _admit(self, peer: NodeId, round_ns: int) -> bool:
        if peer in self.near:
            return True
        if not self._would_admit(peer, round_ns):
            return False
        if len(self.near) >= self._room:
            farthest = max(self.near, key=lambda node: (self.near[node], node))
            del self.near[farthest]
            self.dropped += 1
            self._tell(farthest, Drop())
        self.near[peer] = round_ns
        self.made += 1
        return True

    def _tell(self, peer: NodeId, message: Message) -> None:
        self.env.learn(peer, self._address_of(peer))
        self.env.send(peer, encode(message))
