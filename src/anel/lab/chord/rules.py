"""Chord's arithmetic: the circle of identifiers, finger tables, and the forwarding rule.

    identifier      0 .. size - 1, where size = 2**m; nodes and keys lie on one circle
    suc(k)          the first node at or after k, clockwise: it owns k
    F_p[i]          suc(p + 2**(i - 1)), i = 1..m: node p's finger table

A node p that is asked for key k:

    k in (predecessor of p, p]            p owns the key              entry 0, owner
    the first entry already passes k      that entry owns k           entry 1, owner
    entry i + 1 is the first to pass k    forward to the one before   entry i, continue
    no entry passes k                     forward to the last         entry m, continue

The chapter and the paper differ only in the meaning of "passes". In the chapter an entry passes
k if it lies beyond k (>), and in the paper also if it equals k (>=). Both rules find the owner;
the chapter's route is shorter when k is a node's identifier. All comparisons use clockwise
distances from p, so they wrap around, and an entry that is p itself is a full turn away.

A node must not forward to the first entry that passes k. Its fingers are sparse far from
itself, so the owner may be an unknown node before that entry.

All functions here are pure. `ChordMachine`, the experiments and `positions` share them.

Source: Stoica et al., "Chord" (IEEE/ACM ToN 2003), sections IV.B and IV.D.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Mapping, Sequence
from enum import Enum
from typing import NamedTuple


class Rule(Enum):
    """Whether a finger that equals the key counts as past the key."""

    BEYOND = "the first entry > k, then the one before"
    AT_OR_BEYOND = "the first entry >= k, then the one before"


class RoutingChoice(NamedTuple):
    """A node's routing decision for a key.

    Attributes:
        entry: The finger to use, counted from 1, or 0 if the node owns the key.
        is_owner: That finger owns the key, according to the node's tables.
    """

    entry: int
    is_owner: bool


class Tables(NamedTuple):
    """The routing tables of a node in a stable ring.

    Attributes:
        predecessor: The previous node, or the node itself if it is alone.
        fingers: F_p[1..m], stored from index 0. The first is the successor.
    """

    node: int
    predecessor: int
    fingers: tuple[int, ...]


class Route(NamedTuple):
    """The path of one lookup.

    Attributes:
        path: The nodes from the source to the owner, both included.
        entries: The finger that each node except the last used; -1 means its predecessor.
    """

    path: tuple[int, ...]
    entries: tuple[int, ...]

    @property
    def owner(self) -> int:
        return self.path[-1]


def distance(start: int, end: int, size: int) -> int:
    """Return how far `end` lies clockwise from `start`: 0 to size - 1."""
    return (end - start) % size


def is_in(identifier: int, start: int, end: int, size: int) -> bool:
    """Return whether an identifier lies in (start, end] on the circle.

    If `start` equals `end`, the interval is the whole circle.
    """
    return (identifier - start - 1) % size <= (end - start - 1) % size


def successor(nodes: Sequence[int], identifier: int) -> int:
    """Return suc(identifier): the first of the sorted `nodes` at or after it."""
    index = bisect_left(nodes, identifier)
    return nodes[index] if index < len(nodes) else nodes[0]


def predecessor(nodes: Sequence[int], identifier: int) -> int:
    """Return the last node strictly before an identifier; the node itself when it is alone."""
    return nodes[bisect_left(nodes, identifier) - 1]


def fingers(nodes: Sequence[int], node: int, bits: int) -> tuple[int, ...]:
    """Return the finger table F_p[1..m] of node p, stored from index 0."""
    size = 1 << bits
    return tuple(successor(nodes, (node + (1 << power)) % size) for power in range(bits))


def tables(nodes: Sequence[int], bits: int) -> dict[int, Tables]:
    """Return the tables of every node in a stable ring."""
    return {
        node: Tables(node, predecessor(nodes, node), fingers(nodes, node, bits))
        for node in nodes
    }


def step(known: Tables, key: int, size: int, rule: Rule = Rule.AT_OR_BEYOND) -> RoutingChoice:
    """Choose the finger for a key, by the table in the module's docstring."""
    node = known.node
    if is_in(key, known.predecessor, node, size):
        return RoutingChoice(0, is_owner=True)
    far = (key - node) % size
    is_strict = rule is Rule.BEYOND
    for index, finger in enumerate(known.fingers):
        reach = (finger - node - 1) % size + 1  # A finger to the node itself is a full turn.
        if reach > far or (reach == far and not is_strict):
            return (
                RoutingChoice(index, is_owner=False)
                if index
                else RoutingChoice(1, is_owner=True)
            )
    return RoutingChoice(len(known.fingers), is_owner=False)


def closest(reaches: Sequence[int], far: int, rule: Rule = Rule.AT_OR_BEYOND) -> int:
    """Return the index of the farthest contact that does not pass a key, or -1 if all do.

    This is the rule of `step` for tables that may be stale, as under churn, and that mix
    fingers with the successor list.

    Args:
        reaches: The clockwise distance to each contact, in ascending order.
        far: The clockwise distance to the key, from 1 to the size of the circle.
    """
    find = bisect_right if rule is Rule.BEYOND else bisect_left
    return find(reaches, far) - 1


def route(
    ring: Mapping[int, Tables],
    source: int,
    key: int,
    bits: int,
    *,
    rule: Rule = Rule.AT_OR_BEYOND,
) -> Route:
    """Follow fingers from a node to a key's owner in a stable ring.

    Raises:
        AssertionError: The route took more than m + 1 hops, so the tables are inconsistent.
    """
    size = 1 << bits
    path = [source]
    entries: list[int] = []
    for _ in range(bits + 2):
        known = ring[path[-1]]
        taken = step(known, key, size, rule)
        if taken.entry == 0:
            return Route(tuple(path), tuple(entries))
        path.append(known.fingers[taken.entry - 1])
        entries.append(taken.entry)
        if taken.is_owner:
            return Route(tuple(path), tuple(entries))
    raise AssertionError(f"{bits + 2} hops from {source} did not reach the owner of {key}")


def route_by_successor(ring: Mapping[int, Tables], source: int, key: int, bits: int) -> Route:
    """Route by successors only, which needs O(1) state per node and O(n) hops."""
    size = 1 << bits
    path = [source]
    while not is_in(key, ring[path[-1]].predecessor, path[-1], size):
        path.append(ring[path[-1]].fingers[0])
        assert len(path) <= len(ring)
    return Route(tuple(path), (1,) * (len(path) - 1))


def route_by_neighbours(ring: Mapping[int, Tables], source: int, key: int, bits: int) -> Route:
    """Route by successors or predecessors, whichever is shorter; this halves the hops."""
    size = 1 << bits
    clockwise = distance(source, key, size) <= size // 2
    path = [source]
    while not is_in(key, ring[path[-1]].predecessor, path[-1], size):
        known = ring[path[-1]]
        path.append(known.fingers[0] if clockwise else known.predecessor)
        assert len(path) <= len(ring)
    return Route(tuple(path), (1 if clockwise else -1,) * (len(path) - 1))
