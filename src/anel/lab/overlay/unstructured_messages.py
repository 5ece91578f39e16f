"""What nodes of an unstructured overlay say to each other.

Ask, Answer      who are your neighbours?
Link, Linked     let us be neighbours; `Linked` says yes
Store            keep this, or pass it on when full; copies go on from the node that kept it
Flood, Walk      a search that spreads, and one that wanders
Probe, Back      a search in depth: forward, and back with nothing found
Found            the answer, straight to whoever searches
Check, Goes      a walker asks every few steps whether it is still wanted
"""

from typing import TypeAlias

import msgspec


class Ask(msgspec.Struct, tag=1, array_like=True):
    """A node wants to know the receiver's neighbours."""


class NeighboursReply(msgspec.Struct, tag=2, array_like=True):
    """The sender's neighbours."""

    neighbours: list[bytes]


class Link(msgspec.Struct, tag=3, array_like=True):
    """The sender wants to be a neighbour."""


class Linked(msgspec.Struct, tag=4, array_like=True):
    """The sender is a neighbour from now on."""


class Store(msgspec.Struct, tag=5, array_like=True):
    """An object that looks for a node with room: `copies` are still to be kept.

    `apart`: how many random steps lie between one copy and the next; 0: in the neighbourhood.
    """

    key: bytes
    copies: int
    apart: int
    steps: int
    asker: bytes
    number: int
    hops: int = 0


class Stored(msgspec.Struct, tag=6, array_like=True):
    """One copy was kept by the sender."""

    number: int
    hops: int


class Flood(msgspec.Struct, tag=7, array_like=True):
    """A search in breadth."""

    key: bytes
    asker: bytes
    number: int
    left: int
    hops: int = 0


class Probe(msgspec.Struct, tag=8, array_like=True):
    """A search in depth, going forward."""

    key: bytes
    asker: bytes
    number: int
    hops: int = 0


class Back(msgspec.Struct, tag=9, array_like=True):
    """A search in depth found nothing there, or was there before."""

    key: bytes
    asker: bytes
    number: int
    hops: int


class Walk(msgspec.Struct, tag=10, array_like=True):
    """One walker of a search."""

    key: bytes
    asker: bytes
    number: int
    left: int
    hops: int = 0


class Check(msgspec.Struct, tag=11, array_like=True):
    """A walker's node asks: is the search still on?"""

    number: int
    walker: int


class Goes(msgspec.Struct, tag=12, array_like=True):
    """It is, or not."""

    walker: int
    is_on: bool


class Found(msgspec.Struct, tag=13, array_like=True):
    """The sender holds what was looked for; `hops` from the asker to it."""

    number: int
    hops: int


class Missing(msgspec.Struct, tag=14, array_like=True):
    """A search in depth has been everywhere it could reach."""

    number: int
    hops: int


Message: TypeAlias = (
    Ask
    | NeighboursReply
    | Link
    | Linked
    | Store
    | Stored
    | Flood
    | Probe
    | Back
    | Walk
    | Check
    | Goes
    | Found
    | Missing
)
encode = msgspec.msgpack.Encoder().encode
decode = msgspec.msgpack.Decoder(Message).decode
