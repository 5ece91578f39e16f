"""Turns a node's counters into judgements that a single slow or failed request does not change.

Each gauge is read once a second, and remembers a few readings.
"""

from collections import Counter, deque
from contextlib import suppress

from anel.coordinator.permits import Permits
from anel.env import Env
from anel.errors import DiskFailed
from anel.limits import NS_PER_MS
from anel.membership.membership import Membership
from anel.node.health.report import Disk
from anel.raft.election import QUIET_TIMEOUT_MS
from anel.raft.groups import Groups
from anel.raft.member import Member
from anel.storage.store import Store

_DISK_READINGS = 5
_SLOW_READINGS = 3  # Of those. One slow fsync is usual, as after a compaction.
_SLOW_SHARE = 4  # A slow fsync takes a quarter of a write's timeout.
_IDLE_READINGS = 15  # A disk that nobody has used for so long is tried.
_PROBE = b"disk-probe"  # Deleting this name, which is never stored, writes only to the log.

_LEADERLESS_READINGS = 3  # An election takes less.

_REQUEST_READINGS = 12  # A client that waits for each timeout fails twice within these.
_FAILING_READINGS = 3  # Failures must be this far apart: those of one failover are not.

_FADING = 59 / 60  # So a sum stands for about a minute.
_LOCKED_MIN = 30  # Transactions in that time,
_LOCKED_SHARE = (
    0.01  # and their share of all requests. Each costs as much as ten or more others.
)

_READING_NS = 1_000 * NS_PER_MS


class DiskGauge:
    """How long this node's fsyncs take.

    Attributes:
        is_stuck: At the last reading, the running fsync had outlasted a write's timeout.
    """

    def __init__(self, env: Env, store: Store) -> None:
        self._env = env
        self._store = store
        self._readings_ns: deque[int] = deque([0], maxlen=_DISK_READINGS)
        self._read_ns = env.now_ns()
        self._late_ns = self._idle = 0
        self.is_stuck = False

    @property
    def longest_ns(self) -> int:
        """The longest fsync of the last seconds, even if it has not ended."""
        return max(self._readings_ns)

    def read(self, timeout_ms: int) -> Disk:
        timeout_ns, paused_ns = timeout_ms * NS_PER_MS, self._paused_ns()
        ended_ns, running_ns = self._store.take_sync_times()
        self.is_stuck = (running_ns or 0) - paused_ns >= timeout_ns
        if ended_ns is None and running_ns is None:
            self._idle += 1
        else:
            self._idle = 0
            self._readings_ns.append(max(ended_ns or 0, running_ns or 0, paused_ns) - paused_ns)
        slow_ns = timeout_ns // _SLOW_SHARE
        was_slow = self.longest_ns >= slow_ns
        # A disk that was slow must show that it is well again, also without clients.
        if running_ns is None and (was_slow or self._idle >= _IDLE_READINGS):
            self._probe()
        if not was_slow:
            return Disk.QUICK
        if self.longest_ns >= timeout_ns:
            return Disk.STALLED
        slow = sum(each >= slow_ns for each in self._readings_ns)
        return Disk.SLOW if slow >= _SLOW_READINGS else Disk.QUICK

    def _paused_ns(self) -> int:
        """Return how late this reading and the last one are: a paused process sees no fsync end."""
        now_ns, before_ns = self._env.now_ns(), self._late_ns
        self._read_ns, self._late_ns = now_ns, max(now_ns - self._read_ns - _READING_NS, 0)
        return before_ns + self._late_ns

    def _probe(self) -> None:
        self._idle = 0
        if not self._store.has_room(len(_PROBE)):
            return  # That the disk is full is measured elsewhere.
        with suppress(DiskFailed):  # Likewise.
            self._store.put_meta(_PROBE, None)
            self._store.when_durable(lambda: None, forced=True)


class LeaderGauge:
    """In how many of its Raft groups this node hears no leader, although they could have one."""

    def __init__(self, env: Env, groups: Groups, membership: Membership) -> None:
        self._env = env
        self._groups = groups
        self._membership = membership
        self._readings: dict[int, int] = {}  # How often in a row, by group.

    def read(self) -> int:
        since_ns = self._env.now_ns() - QUIET_TIMEOUT_MS * self._groups.stretch * NS_PER_MS
        self._readings = {
            id_: self._readings.get(id_, 0) + 1
            for id_, member in self._groups.members.items()
            if member.lead is None and (member.leader is None or member.heard_ns < since_ns)
            if member.log.ownership.owned and self._has_majority(member)
        }
        return sum(count >= _LEADERLESS_READINGS for count in self._readings.values())

    def _has_majority(self, member: Member) -> bool:
        membership = self._membership
        able = sum(
            membership.is_alive(node)
            and not membership.is_recovering(node)
            and node not in membership.stalled
            for node in (member.host.self_id, *member.others)
        )
        return able >= member.majority


class FailureGauge:
    """The share of this node's recent requests that failed through the ring's fault.

    Attributes:
        share: That share at the last reading, however briefly requests have failed.
    """

    def __init__(self, counts: Permits) -> None:
        self._counts = counts
        self._begun = 0
        # For each second, the number of requests and the failures by error code.
        self._seconds: deque[tuple[int, dict[str, int]]] = deque(maxlen=_REQUEST_READINGS)
        self._quiet = _REQUEST_READINGS  # Readings since the last failure.
        self.share = 0.0

    def read(self) -> tuple[float, str]:
        """Return the share and the most frequent error code, if failures have lasted."""
        faults, begun = self._counts.take_faults(), sum(self._counts.begun.values())
        self._seconds.append((begun - self._begun, faults))
        self._begun, self._quiet = begun, 0 if faults else self._quiet + 1
        if self._quiet >= _REQUEST_READINGS:
            self.share = 0.0
            return 0.0, ""
        by_code = sum((Counter(some) for _, some in self._seconds), Counter[str]())
        # A request may fail in a later second than it began.
        requests = max(sum(count for count, _ in self._seconds), by_code.total())
        self.share = by_code.total() / requests
        failing = [at for at, (_, some) in enumerate(self._seconds) if some]
        if failing[-1] - failing[0] < _FAILING_READINGS:
            return 0.0, ""
        return float(f"{self.share:.1g}"), by_code.most_common(1)[0][0]


class LockGauge:
    """Whether many of this node's recent requests were Redis transactions that took locks."""

    def __init__(self, counts: Permits) -> None:
        self._counts = counts
        self._begun = 0
        self._locked = self._requests = 0.0  # Sums in which earlier seconds fade.

    def add(self, locked: int) -> None:
        """Record the transactions of one second."""
        former, self._begun = self._begun, sum(self._counts.begun.values())
        self._locked = _FADING * self._locked + locked
        self._requests = _FADING * self._requests + self._begun - former

    @property
    def are_frequent(self) -> bool:
        return self._locked >= max(_LOCKED_MIN, _LOCKED_SHARE * self._requests)
