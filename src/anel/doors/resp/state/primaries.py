"""Chooses the node that a client of Redis Cluster or Sentinel is told is its primary.

Any node can serve any key, so nothing is elected. The choice depends on the client's host, which
spreads clients over the nodes, and lets every node give a client the same answer.
"""

from collections.abc import Iterable
from hashlib import blake2b

from anel.doors.kit.backend import Backend, NodePlace
from anel.env import Address, NodeId

_ID_SIZE = 40  # Hexadecimal digits in Redis's node ids; Anel's have 32.


def machines(backend: Backend) -> list[NodePlace]:
    """List each Redis address once, since clients treat an address as one node."""
    by_address: dict[Address, NodePlace] = {}
    for place in sorted(backend.places("resp"), key=lambda place: place.bus_port):
        first = by_address.setdefault(place.address, place)
        by_address[place.address] = first._replace(
            is_up=first.is_up or place.is_up,
            is_self=first.is_self or place.is_self,
            is_detoured=first.is_detoured or place.is_detoured,
        )
    return list(by_address.values())


def as_told(places: list[NodePlace], own: Address | None) -> list[NodePlace]:
    """Show this node at `own`, where one client reaches it; None keeps its advertised address."""
    return [each._replace(address=own) if own and each.is_self else each for each in places]


def ranked(places: Iterable[NodePlace], host: str) -> list[NodePlace]:
    """List the live nodes, starting with a host's primary, and then the others.

    Of the live ones, those that send their clients away come last.
    """

    def rank(place: NodePlace) -> tuple[bool, bool, bytes]:
        lot = blake2b(place.node, key=key, digest_size=8).digest()
        return not place.is_up, place.is_detoured, lot

    key = host.encode()[:64]
    return sorted(places, key=rank)


def redis_id(node: NodeId) -> str:
    """Return a node's id in Redis's form."""
    return node.hex().ljust(_ID_SIZE, "0")
