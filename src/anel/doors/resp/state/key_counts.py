"""How many keys each database has, for INFO's section `keyspace`.

A node counts in the background, one page of rows at a time, and only on request. Concurrent
requests share one count. The node then waits ten times as long as the count took, so the cost
does not depend on how often monitoring tools ask.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial

from anel.data.consistency import ConsistencyLevel
from anel.data.schema.keyspace import Table
from anel.doors.kit.backend import Backend
from anel.doors.kit.ring import Ring, spawn
from anel.doors.resp.databases import Database
from anel.doors.resp.layout import lasting_head_of
from anel.env import Callback
from anel.errors import AnelError
from anel.limits import RANGE_RECORDS_MAX, RESP_KEY_COUNT_REST_FACTOR, RESP_KEY_COUNT_REST_MS


@dataclass(slots=True)
class Count:
    """One database's number of keys, number of keys with an expiry, and sum of their TTLs."""

    keys: int = 0
    expires: int = 0
    ttl_ms: int = 0

    def __str__(self) -> str:
        average_ms = self.ttl_ms // max(self.expires, 1)
        return f"keys={self.keys},expires={self.expires},avg_ttl={average_ms}"


class KeyCounts:
    """Counts the keys of each database in the background, and keeps the latest result.

    Attributes:
        counts: The counts by database number. Empty databases are left out.
        expired: How many keys the counts have found expired since the node started.
        counted_ns: When the latest successful count began; None before the first.
        failure: Why the latest count failed, if it did.
        is_counting: A count is under way.
        waiting: Callbacks to call once when the running count ends.
    """

    def __init__(
        self, backend: Backend, databases: Sequence[Database], level: ConsistencyLevel
    ) -> None:
        self._backend = backend
        self._databases = databases
        self._level = level
        self._began_ns = self._due_ns = backend.now_ns()
        self._expired_until_ms = backend.now_ms()
        self.expired = 0
        self.counts: dict[int, Count] = {}
        self.counted_ns: int | None = None
        self.failure: AnelError | None = None
        self.is_counting = False
        self.waiting: dict[Callback, None] = {}

    def refresh(self, table: Table) -> None:
        """Start a count, unless one is running or the pause after the last one is not over."""
        now_ns = self._backend.now_ns()
        if not self.is_counting and now_ns >= self._due_ns:
            self.is_counting, self._began_ns = True, now_ns
            count = partial(self._count, table, self._backend.now_ms())
            spawn(count, self._end, self._backend)

    async def _count(self, table: Table, began_ms: int) -> None:
        ring = Ring(self._backend)
        counts: dict[int, Count] = {}
        expired = 0
        for number, database in enumerate(self._databases):
            start, end = database.bounds(table.id)
            async for page in ring.scan(
                table, start, end, self._level, rows_max=RANGE_RECORDS_MAX, past=database.past
            ):
                now_ms = self._backend.now_ms()
                for store_key, raw in page.rows:
                    head = None if database.key_of(store_key) is None else lasting_head_of(raw)
                    if head is None:
                        continue
                    ends_ms = head.expire_at_ms
                    if ends_ms is not None and ends_ms <= now_ms:
                        expired += self._expired_until_ms < ends_ms <= began_ms
                        continue
                    count = counts.setdefault(number, Count())
                    count.keys += 1
                    if ends_ms is not None:
                        count.expires += 1
                        count.ttl_ms += ends_ms - now_ms
            await ring.let_others_run()
        self.counts, self.counted_ns = counts, self._began_ns
        self.expired += expired
        self._expired_until_ms = began_ms

    def _end(self, failure: AnelError | None) -> None:
        now_ns = self._backend.now_ns()
        rest_ns = RESP_KEY_COUNT_REST_FACTOR * (now_ns - self._began_ns)
        self._due_ns = now_ns + max(rest_ns, RESP_KEY_COUNT_REST_MS * 1_000_000)
        self.is_counting, self.failure = False, failure
        waiting, self.waiting = self.waiting, {}
        for callback in waiting:
            callback()
