"""How many keys each database has, for INFO's section `keyspace`.

A node counts in the background, one page of rows at a time, and only after somebody has asked. All
who ask share that count and its result. The node then rests ten times as long as it counted, so
the cost does not depend on how often monitors ask.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial

from anel.coordinator.fault import guarded
from anel.data.consistency import ConsistencyLevel
from anel.data.schema.keyspace import Table
from anel.doors.kit.backend import Backend, Page
from anel.doors.resp.databases import Database
from anel.doors.resp.layout import lasting_head_of
from anel.env import Callback
from anel.errors import AnelError
from anel.limits import RANGE_RECORDS_MAX, RESP_KEY_COUNT_REST_FACTOR, RESP_KEY_COUNT_REST_MS


@dataclass(slots=True)
class Count:
    """The keys of one database, those among them that expire, and their summed times to live."""

    keys: int = 0
    expires: int = 0
    ttl_ms: int = 0

    def __str__(self) -> str:
        average_ms = self.ttl_ms // max(self.expires, 1)
        return f"keys={self.keys},expires={self.expires},avg_ttl={average_ms}"


class KeyCounts:
    """The latest counts that one node has made.

    Attributes:
        counts: By database, without the empty ones.
        expired: How many keys the counts have found expired since the node started.
        counted_ns: When their count began; None before the first has ended.
        failure: Why the latest count failed, if it did.
        is_counting: A count is under way.
        waiting: Called once when it ends.
    """

    def __init__(
        self, backend: Backend, databases: Sequence[Database], level: ConsistencyLevel
    ) -> None:
        self._backend = backend
        self._databases = databases
        self._level = level
        self._began_ns = self._due_ns = backend.now_ns()
        self._partial: dict[int, Count] = {}
        self._began_ms = self._expired_until_ms = backend.now_ms()
        self.expired = self._newly_expired = 0
        self.counts: dict[int, Count] = {}
        self.counted_ns: int | None = None
        self.failure: AnelError | None = None
        self.is_counting = False
        self.waiting: dict[Callback, None] = {}

    def refresh(self, table: Table) -> None:
        """Start a count, unless one is under way or the node is resting."""
        now_ns = self._backend.now_ns()
        if not self.is_counting and now_ns >= self._due_ns:
            self.is_counting, self._began_ns, self._partial = True, now_ns, {}
            self._began_ms, self._newly_expired = self._backend.now_ms(), 0
            self._read_soon(table, 0, b"")

    def _read_soon(self, table: Table, number: int, start: bytes) -> None:
        self._backend.post(guarded(partial(self._read, table, number, start), self._end))

    def _read(self, table: Table, number: int, start: bytes) -> None:
        first, end = self._databases[number].bounds(table.id)
        done = guarded(partial(self._take, table, number), self._end)
        self._backend.read_page(
            table, start or first, end, self._level, done, records_max=RANGE_RECORDS_MAX
        )

    def _take(self, table: Table, number: int, page: Page | AnelError) -> None:
        if isinstance(page, AnelError):
            self._end(page)
            return
        database, now_ms = self._databases[number], self._backend.now_ms()
        for store_key, raw in page.rows:
            head = None if database.key_of(store_key) is None else lasting_head_of(raw)
            if head is None:
                continue
            if head.expire_at_ms is not None and head.expire_at_ms <= now_ms:
                self._newly_expired += (
                    self._expired_until_ms < head.expire_at_ms <= self._began_ms
                )
            else:
                count = self._partial.setdefault(number, Count())
                count.keys += 1
                if head.expire_at_ms is not None:
                    count.expires += 1
                    count.ttl_ms += head.expire_at_ms - now_ms
        if page.resume is not None:
            # Skip the elements of the page's last key.
            start = database.past(page.rows[-1][0]) if page.rows else page.resume
            self._read_soon(table, number, start)
        elif number + 1 < len(self._databases):
            self._read_soon(table, number + 1, b"")
        else:
            self.counts, self.counted_ns = self._partial, self._began_ns
            self.expired += self._newly_expired
            self._expired_until_ms = self._began_ms
            self._end(None)

    def _end(self, failure: AnelError | None) -> None:
        now_ns = self._backend.now_ns()
        rest_ns = RESP_KEY_COUNT_REST_FACTOR * (now_ns - self._began_ns)
        self._due_ns = now_ns + max(rest_ns, RESP_KEY_COUNT_REST_MS * 1_000_000)
        self.is_counting, self.failure = False, failure
        waiting, self.waiting = self.waiting, {}
        for callback in waiting:
            callback()
