"""Chord rings in order, on arrays: thousands of nodes without a machine for each.

Where nothing fails and nobody joins, finger tables follow from the sorted identifiers alone. A
hop is then one bisection (`rules.finger_to`, which agrees with the table rule in all that the
tests try), so that a ring of 2**17 nodes answers ten thousand look-ups in a second.
"""

from bisect import bisect_left
from collections.abc import Sequence
from itertools import pairwise
from random import Random
from typing import NamedTuple

from anel.lab.chord.rules import Tables, fingers, is_in, predecessor, step

BITS = 160
SIZE = 1 << BITS


class Walk(NamedTuple):
    """A look-up in a ring in order.

    Attributes:
        hops: From the source to the key's predecessor.
        owner: The node after that.
    """

    hops: int
    owner: int


def draw_ring(random: Random, count: int) -> list[int]:
    """Draw so many identifiers of 160 bits, all different, and put them in order."""
    drawn = sorted(random.getrandbits(BITS) for _ in range(count))
    assert all(left < right for left, right in pairwise(drawn))
    return drawn


def walk(nodes: Sequence[int], source: int, key: int) -> Walk:
    """Go by the paper's rule from a node to a key's predecessor, all the way round if need be.

    The source does not look whether the key is its own: it walks to its predecessor even then.
    """
    goal = bisect_left(nodes, key) - 1
    last, node, hops = nodes[goal], source, 0
    while node != last:
        # This is `rules.finger_to`, written out: it runs a hundred million times.
        start = (node + (1 << ((last - node) % SIZE).bit_length() - 1)) % SIZE
        index = bisect_left(nodes, start)
        node = nodes[index] if index < len(nodes) else nodes[0]
        hops += 1
    return Walk(hops, nodes[(goal + 1) % len(nodes)])


def walk_by_tables(nodes: Sequence[int], source: int, key: int) -> Walk:
    """Do the same as the machines do: each node on the way uses its own finger table."""
    node, hops = source, 0
    while True:
        own = Tables(node, node, fingers(nodes, node, BITS))
        if is_in(key, node, own.fingers[0], SIZE):
            return Walk(hops, own.fingers[0])
        # Past the local check, which this walk leaves out: nobody's key but its successor's.
        known = own._replace(predecessor=predecessor(nodes, node))
        if is_in(key, known.predecessor, node, SIZE):
            known = known._replace(predecessor=key)
        node = known.fingers[step(known, key, SIZE).entry - 1]
        hops += 1


def percentile(ordered: Sequence[float], share: float) -> float:
    """Give the value below which this share of ordered values lies (nearest rank)."""
    assert ordered
    return ordered[min(len(ordered) - 1, max(0, round(share * len(ordered)) - 1))]
