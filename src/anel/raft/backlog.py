"""How many committed writes of a Raft group each of the other members lacks.

The log is truncated while a member is away, so the writes are counted as they are applied. A leader
knows what each follower has. A follower assumes that the members it can reach keep up, and counts
what the unreachable ones miss, so that it has the numbers if it is elected. The counts are not
persistent: after a restart nothing is known about a member until it has been seen.
"""

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from typing import NamedTuple

from anel.env import NodeId
from anel.errors import CorruptData
from anel.raft.election import ELECTION_TIMEOUT_MS
from anel.raft.leading.missed_keys import MissedKeys
from anel.raft.member import Member
from anel.repair.debt import Lack

_SILENT_NS = ELECTION_TIMEOUT_MS * 1_000_000
# After a longer one, reading the leaves that differ is no burden.
_SHORT_ABSENCE_NS = 3_600 * 10**9


class _Mark(NamedTuple):
    """A position in the log, the totals applied up to there, and when it was reached."""

    entry: int
    writes: int
    size_bytes: int
    at_ns: int


class Backlog:
    """Counts the committed writes that each other member of one group lacks."""

    def __init__(self, member: Member) -> None:
        self._member = member
        self._has: dict[NodeId, _Mark] = {}  # The latest mark that each member has reached.
        self._awaited: dict[NodeId, _Mark] = {}  # The next one, for those that are behind.
        self._seen = -1

    def update(self, now_ns: int, is_reachable: Callable[[NodeId], bool]) -> None:
        """Note how far each member has come; called at every heartbeat."""
        member = self._member
        log = member.log
        if log.applied == self._seen and not self._awaited:
            return
        self._seen = log.applied
        now = _Mark(log.applied, log.applied_writes, log.applied_bytes, now_ns)
        for node in member.others:
            if member.lead is not None:
                matched = member.lead.match_index(node)
            else:
                matched = log.applied if is_reachable(node) else -1
            awaited = self._awaited.setdefault(node, now)
            if matched >= now.entry:
                self._has[node] = now
                del self._awaited[node]
            elif matched >= awaited.entry:
                self._has[node], self._awaited[node] = awaited, now
        if self._awaited or member.missed_keys is not None:
            self._follow_missed_keys(now_ns)

    def _follow_missed_keys(self, now_ns: int) -> None:
        member, marks = self._member, self._awaited.values()
        if any(_SILENT_NS < now_ns - mark.at_ns < _SHORT_ABSENCE_NS for mark in marks):
            member.missed_keys = member.missed_keys or MissedKeys(member.log)
            with suppress(CorruptData):  # The store has recorded the damage.
                member.missed_keys.follow()
        else:
            member.missed_keys = None

    def lacks(self, now_ns: int, is_reachable: Callable[[NodeId], bool]) -> Iterator[Lack]:
        """Yield what members lack, except for writes that are on their way right now."""
        self.update(now_ns, is_reachable)
        member = self._member
        log = member.log
        is_counted = self._counts_here(now_ns, is_reachable)
        for node, incarnation in zip(
            member.group.members, member.group.incarnations, strict=True
        ):
            awaited, has = self._awaited.get(node), self._has.get(node)
            if awaited is None or member.host.is_gone(node, incarnation):
                continue
            if is_reachable(node) and now_ns - awaited.at_ns < _SILENT_NS:
                continue
            writes = log.applied_writes - (has.writes if has else 0)
            size = log.applied_bytes - (has.size_bytes if has else 0)
            if writes or (has is None and log.applied):
                yield Lack(node, writes * is_counted, size * is_counted, is_certain=writes > 0)

    def _counts_here(self, now_ns: int, is_reachable: Callable[[NodeId], bool]) -> bool:
        """Return whether this is the member that reports the group's backlog.

        Only one does, so that a sum over all nodes counts no write twice. It is the leader or,
        while there is no leader, the first member that is up.
        """
        member = self._member
        if member.lead is not None:
            return True
        own = member.host.self_id
        first = next(node for node in member.group.members if node == own or is_reachable(node))
        return first == own and not member.is_quiet and now_ns - member.heard_ns > _SILENT_NS


def by_node(lacks: Iterable[Lack]) -> list[Lack]:
    """Sum the backlogs of several groups, giving one `Lack` for each node."""
    sums: dict[NodeId, Lack] = {}
    for node, writes, size, is_certain in lacks:
        so_far = sums.get(node, Lack(node, 0, 0, is_certain=False))
        is_certain |= so_far.is_certain
        sums[node] = Lack(node, so_far.writes + writes, so_far.size_bytes + size, is_certain)
    return [sums[node] for node in sorted(sums)]
