"""Estimates how much of a node's store is Redis's.

In one Raft group, Redis's rows are on a few nodes only, so no node can infer their size from its
own store. Each therefore gossips this estimate with its disk space (`anel.node.fitting`).
"""

from bisect import bisect_right
from collections.abc import Iterator, Mapping
from itertools import accumulate
from math import isclose

from anel.data.log_entry import LOG_TABLE_ID
from anel.data.schema.schema import REDIS, REDIS_TABLE
from anel.flow import pause
from anel.limits import KIB, LEAVES
from anel.repair.services import RepairServices
from anel.storage.summary import leaf_bounds

_PAGES = 32  # Of Redis's table, and as many of all other tables together.
_PAGE = 16, 64 * KIB  # In records and bytes.
_DRIFT = 1 / 8  # A sample serves until the store's size or its rows have changed by so much.
_PAUSE_MS = 1


class RedisSize:
    """Weighs the present numbers of rows by their sampled sizes."""

    def __init__(self, services: RepairServices) -> None:
        self._services = services
        self._store = services.store
        self._weight = 1.0  # The size of one of Redis's rows, in rows of the other tables.
        self._sampled_at = 0, 0, 0

    def share(self) -> float:
        """Return Redis's share of the store without its part files."""
        own, others = (sum(rows.values()) for rows in self._rows())
        return own * self._weight / (own * self._weight + others) if own else 0.0

    async def sample(self, used_bytes: int) -> None:
        """Measure some rows, unless the store is much as it was; raise the store's errors."""
        own, others = self._rows()
        state = used_bytes, sum(own.values()), sum(others.values())
        pairs = zip(state, self._sampled_at, strict=True)
        if all(state) and not all(isclose(*pair, rel_tol=_DRIFT) for pair in pairs):
            self._weight = await self._row_bytes(own) / await self._row_bytes(others)
            self._sampled_at = state

    def _rows(self) -> tuple[dict[bytes, int], dict[bytes, int]]:
        """Return the numbers of rows by table: Redis's, and the others'."""
        store, keyspace = self._store, self._services.schema().keyspace(REDIS)
        redis = keyspace.table(REDIS_TABLE) if keyspace else None
        rows = {it: store.summary(it).rows for it in store.tables() if it != LOG_TABLE_ID}
        return ({redis.id: rows.pop(redis.id, 0)} if redis else {}), rows

    async def _row_bytes(self, rows: Mapping[bytes, int]) -> float:
        means = []
        for table, leaf in self._leaves(rows):
            if records := self._store.outline(*leaf_bounds(table, leaf), *_PAGE).records:
                means.append(sum(len(key) + len(row) for key, row in records) / len(records))
            await pause(self._services.env, _PAUSE_MS)
        return sum(means) / len(means) if means else 1.0

    def _leaves(self, rows: Mapping[bytes, int]) -> Iterator[tuple[bytes, int]]:
        """Yield the table and the leaf of rows at equal distances, so that each row weighs alike."""
        step = max(1, sum(rows.values()) / _PAGES)
        rank = step / 2
        for table, count in rows.items():
            ends: list[int] = []
            while rank < count:
                if table in self._store.tables():  # It may have been dropped during a pause.
                    summary = self._store.summary(table)
                    ends = ends or [*accumulate(summary.records_between(0, LEAVES))]
                    yield table, min(bisect_right(ends, rank), LEAVES - 1)
                rank += step
            rank -= count
