"""Compares the live bytes of databases and buckets with their size limits.

::

    of the limit     up to 100 %     up to 110 %                 beyond
    no eviction      writes pass     growth is refused           growth is refused
    eviction         writes pass     writes pass, keys leave     growth waits for the eviction

Source: CORRECTNESS 34.
"""

from collections.abc import Callable, Iterable
from functools import partial
from typing import NamedTuple

from anel.data.mutation import PREFIX_HEAD_SIZE, prefix_of_key
from anel.data.size_limits import Limit, Limitable, Policy
from anel.data.token import token_of_key
from anel.derived.counting import ExpiringSum, observe, observers_of, stop_observing
from anel.derived.live_bytes import LiveBytes, Replicas
from anel.derived.recent_use import RecentUse
from anel.env import Callback, Env, NodeId
from anel.errors import CorruptData
from anel.jobs import bug_text
from anel.limits import SIZE_LIMIT_NEAR, SIZE_LIMIT_SLACK
from anel.printable import bytes_text
from anel.storage.integrity.triage import RETRY_MS
from anel.storage.store import Record, Store

_PAGES_PER_TURN = 4  # About a millisecond.
_TURN_MS = 1
# Some clients of Redis recognise its error by these words.
_REDIS_WORDS = "command not allowed when used memory > 'maxmemory': "


class Refusal(NamedTuple):
    """Why a write must add no data.

    Attributes:
        is_brief: The write should wait instead of failing: for an eviction, or until the counts
            show what the writes before it have taken.
    """

    text: str
    is_brief: bool = False


class Limited:
    """One database or bucket that has a limit, as this node sees it.

    Attributes:
        elsewhere: The live bytes of which this node is no replica, and those of them that expire.
        earlier_bytes: What was used when the present count began.
        pending_bytes: Of the writes that this node has let pass, and has not stored yet.
        uploading_bytes, uploading_elsewhere: Reserved for uploads through this node and others.
        obsolete_bytes: Recently replaced, removed or refused, and perhaps still on this disk.
        crowds_disk, crowds_other_disk: Its garbage is about to fill this node's disk, or another
            node's (`anel.node.limited_garbage`).
        leaders: How many nodes may let writes to it pass.
        when_exceeded: Called when keys should be evicted.
        failure: Names a row that the present count has left out; empty if there is none.
    """

    def __init__(
        self, kind: Limitable, name: str, limit: Limit, count: LiveBytes, node: NodeId
    ) -> None:
        self.kind, self.name, self.limit, self.count = kind, name, limit, count
        self._node = node
        self.elsewhere = 0, 0
        self.earlier_bytes = self.pending_bytes = 0
        self.uploading_bytes = self.uploading_elsewhere = 0
        self.obsolete_bytes = 0.0
        self.crowds_disk = self.crowds_other_disk = False
        self.leaders = 1
        self.failure = ""
        self.when_exceeded: Callback | None = None

    @property
    def held_bytes(self) -> int:
        """The live bytes of which this node is a replica."""
        return sum([each.total for each in self._held()])

    @property
    def used_bytes(self) -> int:
        counted = self.held_bytes + self.elsewhere[0]
        if self.count.is_complete:
            return counted
        return max(counted, self.earlier_bytes + self.count.growth)

    @property
    def lasting_bytes(self) -> int:
        """The part of `used_bytes` that the policy does not evict."""
        if self.limit.policy is Policy.NO_EVICTION:
            return self.used_bytes
        if self.limit.policy is Policy.ALL_KEYS:
            return 0
        held_bytes = sum([each.total - each.expiring for each in self._held()])
        return held_bytes + self.elsewhere[0] - self.elsewhere[1]

    @property
    def excess_bytes(self) -> int:
        """How much should be evicted. An unfinished count may be too high, and evicts nothing."""
        if self.limit.policy is Policy.NO_EVICTION or not self.count.is_complete:
            return 0
        return max(0, self.used_bytes - max(self.limit.size_bytes, self.lasting_bytes))

    @property
    def is_near(self) -> bool:
        """Whether writes will soon be refused. A cache that evicts is meant to be full."""
        return self.lasting_bytes >= SIZE_LIMIT_NEAR * self.limit.size_bytes

    @property
    def remedy(self) -> str:
        """What to do at the limit."""
        if self.kind is Limitable.DATABASE:
            return "delete data, or raise the limit (anel limit)"
        return (
            "delete data, or raise the limit (anel limit). Old versions and unfinished multipart "
            "uploads count too: remove them by their ids, or with a lifecycle rule"
        )

    @property
    def garbage_warning(self) -> str:
        """Says that garbage keeps it from growing; empty unless that is so."""
        if not (self.crowds_disk or self.crowds_other_disk):
            return ""
        return (
            f"{self.kind} {self.name} refuses to grow until its deleted and expired data has left "
            "a disk that it would fill; write more slowly, or add space to the node that has "
            "the least (anel status)"
        )

    def _held(self) -> list[ExpiringSum]:
        return [each for replicas, each in self.count.sums.items() if self._node in replicas]

    def size_of(self, prefix: bytes, records: Iterable[Record]) -> int:
        """Return the bytes that a program writes, whatever they replace."""
        return sum([self.count.size_of(prefix + suffix, raw) for suffix, raw in records])

    def refusal(self, size_bytes: int) -> Refusal | None:
        """Judge a write of some size."""
        limit_bytes, policy = self.limit
        if self.lasting_bytes + size_bytes > limit_bytes:
            return Refusal(self._text(self.remedy))
        # An upload is stopped before it is stored, since refusing its commit would add garbage.
        if self.kind is Limitable.DATABASE and (warning := self.garbage_warning):
            return Refusal(_REDIS_WORDS + warning)
        # Each other leader may have as much in flight as this one.
        known_bytes = self.used_bytes + self.leaders * self.pending_bytes
        if policy is Policy.NO_EVICTION:
            is_crowded = known_bytes + size_bytes > limit_bytes
        else:
            is_crowded = known_bytes > limit_bytes * (1 + SIZE_LIMIT_SLACK)
        return Refusal(self._text("retry after a pause"), is_brief=True) if is_crowded else None

    def upload_refusal(self, size_bytes: int) -> Refusal | None:
        """Judge an upload that is already a part of `uploading_bytes`."""
        if not self.limit.size_bytes:  # The limit was removed after the upload began.
            return None
        room_bytes = self.limit.size_bytes - self.used_bytes
        if size_bytes > room_bytes:
            return Refusal(self._text(self.remedy))
        if self.uploading_bytes + self.uploading_elsewhere > room_bytes:
            return Refusal(self._text("retry when other uploads have ended"), is_brief=True)
        return None

    def on_tick(self) -> None:
        self.pending_bytes = 0  # Some of those writes were never committed.
        self.check_excess()

    def check_excess(self) -> None:
        """Start an eviction if one is needed."""
        if self.when_exceeded is not None and self.excess_bytes:
            self.when_exceeded()

    def _text(self, remedy: str) -> str:
        words = _REDIS_WORDS if self.kind is Limitable.DATABASE else ""
        return (
            f"{words}{self.kind} {self.name} would "
            f"exceed its size limit of {bytes_text(self.limit.size_bytes)}, so nothing was done; "
            f"{remedy}"
        )


class LimitedTable:
    """The limited databases or buckets of one table, whose changes it observes.

    Args:
        counter: The door's kind of count.

    Attributes:
        by_name: Only those that have a limit.
    """

    def __init__(
        self,
        env: Env,
        store: Store,
        table: bytes,
        counter: type[LiveBytes],
        replicas_of: Callable[[int], Replicas],
    ) -> None:
        self._env, self._store, self._table = env, store, table
        self._name_of = counter.name_of
        self._new_count = partial(counter, store, table, replicas_of=replicas_of)
        self._is_counting = False
        self.by_name: dict[str, Limited] = {}
        self.recent_use = RecentUse()
        observe(store, table, self)

    def add(self, kind: Limitable, name: str, limit: Limit, node: NodeId) -> Limited:
        self.by_name[name] = Limited(kind, name, limit, self._new_count(name), node)
        self._count_soon(_TURN_MS)
        return self.by_name[name]

    def remove(self, name: str) -> None:
        self.by_name.pop(name).limit = Limit()  # This ends an eviction that is under way.

    def close(self) -> None:
        for name in list(self.by_name):
            self.remove(name)
        stop_observing(self._store, self._table, self)

    def named(self, name: str) -> Limited | None:
        self.check_observed()
        return self.by_name.get(name)

    def holding(self, prefix: bytes) -> Limited | None:
        """Return the limited database or bucket to which a partition belongs, if any."""
        return self.named(self._name_of(prefix[PREFIX_HEAD_SIZE:]))

    def check_observed(self) -> None:
        """Count again if the store has made a change that it could not report."""
        if self not in observers_of(self._store, self._table):
            observe(self._store, self._table, self)
            self.count_again()

    def count_again(self) -> None:
        is_emptied = not self._store.summary(self._table).rows
        for name, limited in self.by_name.items():
            limited.earlier_bytes = 0 if is_emptied else limited.used_bytes
            limited.count, limited.failure = self._new_count(name), ""
        self._count_soon(_TURN_MS)

    def on_change(self, suffix: bytes, old: bytes, new: bytes) -> None:
        key = self._table + suffix
        if limited := self.by_name.get(self._name_of(prefix_of_key(key)[PREFIX_HEAD_SIZE:])):
            try:
                limited.count.on_change(key, old, new)
                limited.obsolete_bytes += limited.count.obsolete_bytes(key, old, new)
                if limited.pending_bytes:
                    stored_bytes = limited.count.size_of(key, new)
                    limited.pending_bytes = max(0, limited.pending_bytes - stored_bytes)
            except Exception as error:  # noqa: BLE001 - Every replica would fail on this row.
                self._skip(limited, key, error)

    def _skip(self, limited: Limited, key: bytes, error: Exception) -> None:
        if not limited.failure:
            self._env.report_bug(error)
            limited.failure = (
                f"the size of {limited.kind} {limited.name} is not exact, because a row at token "
                f"{token_of_key(key)} cannot be counted: {bug_text(error)}"
            )

    def _count_soon(self, delay_ms: int) -> None:
        if not self._is_counting:
            self._is_counting = True
            self._env.set_timer(delay_ms, self._count)

    def _count(self) -> None:
        self._is_counting = False
        unfinished = (each for each in self.by_name.values() if not each.count.is_complete)
        if (limited := next(unfinished, None)) is None:
            return
        count = limited.count
        try:
            for _ in range(_PAGES_PER_TURN):
                if not count.is_complete:
                    count.count_page(partial(self._skip, limited))
        except CorruptData:
            if not self._store.must_restart:
                self._count_soon(RETRY_MS)
            return
        count.expire(self._env.wall_us() // 1000)
        self._count_soon(_TURN_MS)
