"""Stable Chord rings as sorted arrays, for rings too large to simulate node by node.

Without failures or joins, the finger tables follow from the sorted identifiers alone. A hop is
then one binary search, so a ring of 2**17 nodes answers ten thousand lookups in a second.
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
    """The result of a lookup in a stable ring.

    Attributes:
        hops: The number of hops from the source to the key's predecessor.
        owner: The key's owner, which is the successor of the key's predecessor.
    """

    hops: int
    owner: int


def draw_ring(random: Random, count: int) -> list[int]:
    """Return `count` distinct random identifiers of 160 bits, sorted."""
    drawn = sorted(random.getrandbits(BITS) for _ in range(count))
    assert all(left < right for left, right in pairwise(drawn))
    return drawn


def walk(nodes: Sequence[int], source: int, key: int) -> Walk:
    """Route from a node to a key's predecessor by the paper's rule.

    There is no local check: a source that owns the key routes all the way around the ring.
    """
    goal = bisect_left(nodes, key) - 1
    last, node, hops = nodes[goal], source, 0
    while node != last:
        # The next finger starts at the greatest power of two that does not pass `last`.
        start = (node + (1 << ((last - node) % SIZE).bit_length() - 1)) % SIZE
        index = bisect_left(nodes, start)
        node = nodes[index] if index < len(nodes) else nodes[0]
        hops += 1
    return Walk(hops, nodes[(goal + 1) % len(nodes)])


def walk_by_tables(nodes: Sequence[int], source: int, key: int) -> Walk:
    """Route as `walk` does, but by building each node's finger table, as a cross-check."""
    node, hops = source, 0
    while True:
        own = Tables(node, node, fingers(nodes, node, BITS))
        if is_in(key, node, own.fingers[0], SIZE):
            return Walk(hops, own.fingers[0])
        # Disable the local check of `step`, because `walk` has none.
        known = own._replace(predecessor=predecessor(nodes, node))
        if is_in(key, known.predecessor, node, SIZE):
            known = known._replace(predecessor=key)
        node = known.fingers[step(known, key, SIZE).entry - 1]
        hops += 1


def percentile(ordered: Sequence[float], share: float) -> float:
    """Return a percentile of sorted values by nearest rank. `share` is from 0 to 1."""
    assert ordered
    return ordered[min(len(ordered) - 1, max(0, round(share * len(ordered)) - 1))]
