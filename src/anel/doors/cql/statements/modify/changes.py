"""Collects a request's writes by partition and row, and makes one mutation per partition.

Several statements of a batch may write the same cell. The entry of higher rank wins, as on a
replica (CORRECTNESS 4).
"""

from collections.abc import Iterable, Iterator

from anel.data import row
from anel.data.mutation import Deletion, encode, encode_deletion
from anel.data.schema.keyspace import Table
from anel.data.schema.table_shape import check_key_size
from anel.doors.cql.catalog import Catalog
from anel.doors.cql.foreign.redis_data import check_write, is_redis_data
from anel.errors import InvalidRequest
from anel.limits import (
    CQL_WRITES_PER_SLICE,
    MUTATION_RECORDS_MAX,
    ROW_BYTES_MAX,
    STORE_KEY_BYTES_MAX,
    WRITTEN_BYTES_MAX,
)


class _Partition:
    """One partition's entries by row and slot, and its partition and range tombstones."""

    __slots__ = ("deletions", "rows", "table")

    def __init__(self, table: Table) -> None:
        self.table = table
        self.rows: dict[bytes, dict[tuple[bytes, int, bytes], row.Entry]] = {}
        self.deletions: dict[bytes, Deletion] = {}


class Changes:
    """Collects one request's writes, and turns them into one mutation per partition."""

    __slots__ = ("_catalog", "_partitions")

    def __init__(self, catalog: Catalog) -> None:
        self._catalog = catalog
        self._partitions: dict[bytes, _Partition] = {}

    def write(
        self, table: Table, prefix: bytes, suffix: bytes, entries: Iterable[row.Entry]
    ) -> None:
        """Add entries to a row.

        Raises:
            InvalidRequest: The row's key is too long, or the write breaks the rules of
                `redis.data`.
        """
        if is_redis_data(table):
            entries = tuple(entries)
            is_single = self._catalog.backend.is_database_0_single
            check_write(prefix, suffix, entries, is_single=is_single)
        partition = self._partition(table, prefix, suffix)
        kept = partition.rows.setdefault(suffix, {})
        for entry in entries:
            slot = entry.slot
            other = kept.get(slot)
            if other is None or entry.rank > other.rank:
                kept[slot] = entry

    def delete(self, table: Table, prefix: bytes, suffix: bytes, deletion: Deletion) -> None:
        """Add a partition or range tombstone.

        Raises:
            InvalidRequest: Its key is too long to be stored.
        """
        deletions = self._partition(table, prefix, suffix).deletions
        other = deletions.get(suffix)
        deletions[suffix] = deletion if other is None else max(other, deletion)

    def _partition(self, table: Table, prefix: bytes, suffix: bytes) -> _Partition:
        check_key(prefix, suffix)
        partition = self._partitions.get(prefix)
        if partition is None:
            partition = self._partitions[prefix] = _Partition(table)
        return partition

    def mutations(self, issued: int) -> Iterator[tuple[Table, bytes] | None]:
        """Yield one mutation for each partition, and None wherever a slice may end.

        Args:
            issued: The current time of the coordinator's hybrid logical clock.

        Raises:
            InvalidRequest: One partition has more changes than a mutation can hold; a row, or
                all together, are too large.
        """
        left = CQL_WRITES_PER_SLICE
        size = 0
        for prefix, partition in self._partitions.items():
            count = len(partition.rows) + len(partition.deletions)
            if count > MUTATION_RECORDS_MAX:
                raise InvalidRequest(
                    f"Batch too large: {count} rows of one partition; at most "
                    f"{MUTATION_RECORDS_MAX} are written at once"
                )
            records = [
                (suffix, encode_deletion(deletion))
                for suffix, deletion in partition.deletions.items()
            ]
            for suffix, entries in partition.rows.items():
                if entries:
                    written = row.encode(entries.values())
                    size += len(suffix) + len(written)
                    check_size(len(written), size)
                    records.append((suffix, written))
                left -= 1
                if not left:
                    left = CQL_WRITES_PER_SLICE
                    yield None
            if records:
                yield partition.table, encode(issued, prefix, records)


def check_key(prefix: bytes, suffix: bytes) -> None:
    """Check the size of a row's or a tombstone's key.

    Raises:
        InvalidRequest: It is too long to be stored.
    """
    check_key_size(len(prefix) + len(suffix), STORE_KEY_BYTES_MAX)


def check_size(row_size: int, request_size: int) -> None:
    """Check the size of a row, and the total that the request has written so far.

    Raises:
        InvalidRequest: The row is too large to store, or the request too large to replicate.
    """
    if row_size > ROW_BYTES_MAX:
        raise InvalidRequest(
            f"the row would have {row_size} bytes but at most {ROW_BYTES_MAX} are allowed"
        )
    if request_size > WRITTEN_BYTES_MAX:
        raise InvalidRequest(
            f"the request would write more than {WRITTEN_BYTES_MAX} bytes: write fewer rows at once"
        )
