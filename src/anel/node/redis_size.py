"""Estimates how much of a node's store is Redis's.

In one Raft group, Redis's rows are on a few nodes only, so no node can infer their size from its
own store. Each therefore gossips this estimate with its disk space (`anel.node.capacity_check`).
"""

from collections.abc import Mapping
from math import isclose

from anel.data.log_entry import LOG_TABLE_ID
from anel.data.schema.schema import REDIS, REDIS_TABLE
from anel.derived.sampled_bytes import Budget, SampledBytes
from anel.limits import MIB
from anel.repair.services import RepairServices

_BUDGET = Budget(65_536, 16 * MIB)  # For Redis's table, and for all others together.
_SHARE_MIN = 1 / 256  # Of that budget, for one table: four draws.
_DRIFT = 1 / 8  # A sample serves until the store's size or its rows have changed by so much.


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
        env, total_rows, total_bytes = self._services.env, sum(rows.values()), 0
        for table, count in rows.items():
            if count:
                share = max(count / total_rows, _SHARE_MIN)
                budget = Budget(*(round(share * each) for each in _BUDGET))
                size = SampledBytes(env, self._store, table, budget)
                total_bytes += await size.measure()
        return max(total_bytes / total_rows, 1)
