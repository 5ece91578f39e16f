"""Where ranges are, as this node's groups say, and where the ring wishes them.

What the ring wishes is worked out here from its view; what a group has stands in its log alone.
"""

from bisect import bisect_right
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from typing import NamedTuple, TypeAlias

from anel.data.replication import Replication
from anel.env import NodeId
from anel.limits import LEAVES
from anel.raft.member import Member
from anel.raft.ranges.ownership import Group, Span, group_of, without
from anel.ring.ring_view import RingView
from anel.ring.token_map import TokenMap

Owned: TypeAlias = tuple[tuple[int, int, int], ...]


class Assignment(NamedTuple):
    """Leaves, first to last, and the group in which the ring wishes them."""

    first: int
    last: int
    group: Group


class Owners:
    """Which of this node's groups has each leaf, as far as it knows.

    A member that is behind may still believe that its group has what has left it: of two groups
    the one that opened a range later has it.
    """

    def __init__(self, members: Iterable[Member] = ()) -> None:
        runs = sorted(
            (
                (since, first, last, member)
                for member in members
                for first, last, since in member.log.ownership.owned
            ),
            key=lambda run: run[:3],
        )
        bounds = sorted({0, *(run[1] for run in runs), *(run[2] + 1 for run in runs)})
        index = {leaf: at for at, leaf in enumerate(bounds)}
        owners: list[Member | None] = [None] * len(bounds)
        for _, first, last, member in runs:
            start, end = index[first], index[last + 1]
            owners[start:end] = [member] * (end - start)
        self._starts, self._owners = bounds, owners

    def of(self, leaf: int) -> Member | None:
        """Return who has a leaf; None where no group of this node does."""
        return self._owners[bisect_right(self._starts, leaf) - 1]

    def within(self, first: int, last: int) -> Iterator[Member | None]:
        """Yield the owners of some leaves, in order."""
        start, end = bisect_right(self._starts, first) - 1, bisect_right(self._starts, last)
        yield from self._owners[start:end]


class DesiredPlacement:
    """Where the ring wishes the ranges of some keyspaces.

    Args:
        wishes: In order of leaves.
    """

    def __init__(self, assignments: Sequence[Assignment] = ()) -> None:
        self._assignments = assignments
        self._starts = [assignment.first for assignment in assignments]
        self._in_place: dict[int, Owned] = {}  # By group: ranges that are where they should be.

    def misplaced(self, member: Member) -> tuple[Group, tuple[Span, ...]] | None:
        """Return a group, and what a member's group has that is wished there; None for nothing."""
        own = member.log.ownership.owned
        if self._in_place.get(member.group.id) is own:
            return None
        misplaced: dict[int, tuple[Group, list[Span]]] = {}
        for first, last, _ in own:
            for assignment in self._between(first, last):
                if assignment.group.id != member.group.id:
                    spans = misplaced.setdefault(assignment.group.id, (assignment.group, []))[1]
                    spans.append((max(first, assignment.first), min(last, assignment.last)))
        if not misplaced:
            self._in_place[member.group.id] = own
            return None
        group, spans = misplaced[min(misplaced)]
        return group, _joined(spans)

    def _between(self, first: int, last: int) -> Iterator[Assignment]:
        at = max(bisect_right(self._starts, first) - 1, 0)
        while at < len(self._assignments) and self._assignments[at].first <= last:
            if self._assignments[at].last >= first:
                yield self._assignments[at]
            at += 1

    def includes(self, node: NodeId, spans: Iterable[Span]) -> bool:
        """Return whether a node is in every group in which some ranges are wished."""
        return all(
            node in assignment.group.members
            for span in spans
            for assignment in self._between(*span)
        )

    def is_met_at(self, node: NodeId, owners: Owners) -> bool:
        """Return whether a node's groups have all that is wished in them."""
        return bool(self._assignments) and all(
            node not in group.members
            or all(
                owner is not None and owner.group.id == group.id
                for owner in owners.within(first, last)
            )
            for first, last, group in self._assignments
        )


def assignments_of(number: int, view: RingView, replication: Replication) -> list[Assignment]:
    """Return the group in which each range of a keyspace is wished.

    Args:
        number: The keyspace's.
        view: The ring's; while it changes, where ranges are to be counts.
        replication: How the keyspace is placed.
    """
    start = number * LEAVES
    return [
        Assignment(start + first, start + last, group)
        for first, last, group in _placed(view, replication)
    ]


@lru_cache(maxsize=16)  # There may be a thousand keyspaces, but few ways to place them.
def _placed(view: RingView, replication: Replication) -> list[Assignment]:
    incarnations = dict(view.incarnations or ())
    assignments: list[Assignment] = []
    known: dict[tuple[NodeId, ...], Group] = {}
    for part in TokenMap(view).ranges(replication):
        replicas = part.replicas if part.sides is None else part.sides.new
        if not part.leaves:
            continue
        if replicas not in known:  # The first copy leads, if it can.
            members = (*replicas[:1], *sorted(replicas[1:]))
            known[replicas] = group_of(members, [incarnations.get(node, 0) for node in members])
        assignments.append(Assignment(part.leaves.start, part.leaves.stop - 1, known[replicas]))
    return assignments


def percent_arrived(
    node: NodeId, token_map: TokenMap, replication: Replication, here: Iterable[Span]
) -> int:
    """Return how much of the ranges of keyspace 0 that are moving to a node is among `here`."""
    coming = [
        (part.leaves.start, part.leaves.stop - 1)
        for part in token_map.ranges(replication)
        if part.leaves and part.sides and node in part.sides.new and node not in part.sides.old
    ]
    total = sum(last - first + 1 for first, last in coming)
    missing = sum(last - first + 1 for first, last in without(coming, here))
    return 100 * (total - missing) // total if total else 100


def within(spans: Iterable[Span], assignments: Iterable[Assignment]) -> list[Assignment]:
    """Return the parts of wishes that lie in some spans, both in order."""
    found = []
    left = deque(spans)
    for first, last, group in assignments:
        while left and left[0][1] < first:
            left.popleft()
        for start, end in left:
            if start > last:
                break
            found.append(Assignment(max(first, start), min(last, end), group))
    return found


def spans_by_group(assignments: Iterable[Assignment]) -> list[tuple[Group, tuple[Span, ...]]]:
    """Return all that is wished in each group."""
    found: dict[int, tuple[Group, list[Span]]] = {}
    for first, last, group in assignments:
        found.setdefault(group.id, (group, []))[1].append((first, last))
    return [(group, _joined(spans)) for group, spans in found.values()]


def _joined(spans: Iterable[Span]) -> tuple[Span, ...]:
    joined: list[Span] = []
    for first, last in spans:
        if joined and joined[-1][1] == first - 1:
            joined[-1] = (joined[-1][0], last)
        else:
            joined.append((first, last))
    return tuple(joined)
