"""Which ranges a group answers for, and the three steps by which they pass to another group.

::

    Seal    in the log of the group that has them: from now on it answers for them no more
    Open    in the other group's log: from now on that one does
    Drop    in the first log again: the other has them, and the next move may begin

    Forget  in the log of the group that has them, once their keyspace is dropped

Each member works out what its group has from the log alone, so all agree on it. What the ring
wishes for (`anel.raft.ranges.handover`) is no part of it.

The leaves of all keyspaces are numbered in one row, so that one group can have ranges of many,
and one move take them all: leaf 7 of keyspace number 2 (`anel.raft.ranges.keyspaces`) is
2 * LEAVES + 7.
"""

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from hashlib import blake2b
from itertools import accumulate
from typing import TypeAlias

import msgspec
from msgspec.structs import replace

from anel.env import NodeId
from anel.limits import LEAVES
from anel.storage.store import Record

Span: TypeAlias = tuple[int, int]
"""The first and the last leaf, both included."""


class Group(msgspec.Struct, frozen=True, array_like=True):
    """Some replicas that agree. Another list of them is another group: members never change.

    A node whose disk was lost forgot its votes, and what it acknowledged. So a member is a node
    together with the life of its disk, and one that begins a new life is a member no more.

    Attributes:
        id: Drawn from the members: see `group_of`.
        members: The first leads when it can.
        lives: Of which disk each one is meant.
    """

    id: int
    members: tuple[NodeId, ...]
    incarnations: tuple[int, ...]

    @property
    def majority(self) -> int:
        """How many of the members decide."""
        return len(self.members) // 2 + 1

    def has(self, node: NodeId, incarnation: int) -> bool:
        """Return whether a node is a member with the disk that it has now."""
        return (node, incarnation) in zip(self.members, self.incarnations, strict=True)


def group_of(members: Sequence[NodeId], incarnations: Sequence[int]) -> Group:
    """Return the group of some members; it has the same id on every node."""
    packed = b"".join(members) + b"".join(
        incarnation.to_bytes(8, "big") for incarnation in incarnations
    )
    digest = blake2b(packed, digest_size=8).digest()
    return Group(int.from_bytes(digest, "big"), tuple(members), tuple(incarnations))


class Seal(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """A group gives ranges away."""

    to: Group
    spans: tuple[Span, ...]


class Open(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """A group takes over ranges that another one, `source`, has sealed with the stamp `sealed`.

    Attributes:
        chosen: Of ranges that rounds decided so far (`anel.rounds.migration`): the rows that
            these may have chosen, and that no acceptor has yet. `source` is the group itself then.
    """

    source: int
    sealed: int
    spans: tuple[Span, ...]
    chosen: tuple[Record, ...] | None = None


class Drop(msgspec.Struct, frozen=True, array_like=True, tag=3):
    """What was sealed with a stamp is in its new place."""

    sealed: int


class Forget(msgspec.Struct, frozen=True, array_like=True, tag=4):
    """Nobody needs ranges any more."""

    spans: tuple[Span, ...]


Step: TypeAlias = Seal | Open | Drop | Forget


class Leaving(msgspec.Struct, frozen=True, array_like=True):
    """Ranges between their seal and the drop."""

    to: Group
    spans: tuple[Span, ...]
    sealed: int


class RangeOwnership(msgspec.Struct, frozen=True, array_like=True):
    """What a group's log amounts to. On disk.

    Attributes:
        own: The ranges that it answers for: first leaf, last leaf, since which stamp.
        leaving: What it has sealed and not dropped yet: one move at a time.
        taken: By group, the last seal of it whose ranges were opened here. So a seal that is
            told again, however late, opens nothing. Likewise by keyspace, for its first ranges.
        from_rounds: The ranges that rounds decided before: no group takes them from there twice.
    """

    owned: tuple[tuple[int, int, int], ...] = ()
    leaving: Leaving | None = None
    last_opened: dict[int, int] = {}
    from_rounds: tuple[Span, ...] = ()

    def after(self, step: Step, stamp: int) -> "RangeOwnership":
        """Return what it amounts to after one more step, which was logged with a stamp."""
        if isinstance(step, Seal):
            leaving = Leaving(step.to, step.spans, stamp)
            owned = self._changed(step.spans, None)
            return replace(self, owned=owned, leaving=leaving)
        if isinstance(step, Open):
            owned = self._changed(step.spans, stamp)
            last_opened = {**self.last_opened, step.source: step.sealed}
            begun = self.from_rounds if step.chosen is None else self.from_rounds + step.spans
            return replace(self, owned=owned, last_opened=last_opened, from_rounds=begun)
        if isinstance(step, Forget):
            gone = dict(by_keyspace(step.spans))
            last_opened = {
                source: at for source, at in self.last_opened.items() if source not in gone
            }
            return replace(self, owned=self._changed(step.spans, None), last_opened=last_opened)
        return replace(self, leaving=None)

    def _changed(
        self, spans: Sequence[Span], since: int | None
    ) -> tuple[tuple[int, int, int], ...]:
        pieces = [
            (*span, stamp)
            for first, last, stamp in self.owned
            for span in without([(first, last)], spans)
        ]
        if since is not None:
            pieces += [(*span, since) for span in spans]
        runs: list[tuple[int, int, int]] = []
        for first, last, stamp in sorted(pieces):
            if runs and runs[-1][1:] == (first - 1, stamp):
                runs[-1] = (runs[-1][0], last, stamp)
            else:
                runs.append((first, last, stamp))
        return tuple(runs)

    @property
    def spans(self) -> tuple[Span, ...]:
        """All whose rows the group has: its own, and those that it is giving away."""
        owned = tuple((first, last) for first, last, _ in self.owned)
        return owned if self.leaving is None else owned + self.leaving.spans


def without(spans: Iterable[Span], away: Iterable[Span]) -> tuple[Span, ...]:
    """Return what is left of some spans without others."""
    cuts = sorted(away)
    ends = list(accumulate((last for _, last in cuts), max))
    left = []
    for first, last in spans:
        rest = first
        for start, end in cuts[bisect_left(ends, first) :]:
            if start > last:
                break
            if rest < start:
                left.append((rest, start - 1))
            rest = max(rest, end + 1)
        if rest <= last:
            left.append((rest, last))
    return tuple(left)


def by_keyspace(spans: Iterable[Span]) -> Iterator[tuple[int, Span]]:
    """Yield the number of each keyspace in some spans, and the leaves within its tables."""
    for first, last in spans:
        for number in range(first // LEAVES, last // LEAVES + 1):
            start = number * LEAVES
            yield number, (max(first - start, 0), min(last - start, LEAVES - 1))


def leaves_in(spans: Iterable[Span]) -> list[int]:
    """List the leaves of some spans."""
    return [leaf for first, last in spans for leaf in range(first, last + 1)]
