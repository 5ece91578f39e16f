"""Reduces a backup's serial table to the rows that are live now, each as one write.

A restore gives every write a new timestamp, so everything that depends on the old timestamps is
resolved here: tombstones and the data that they cover are dropped, and a row's expiry is folded
into its value. The only rows left out are those that a purge would remove, the locks of
transactions, and the tables that a door declares as `not_restored`.

Source: CORRECTNESS 8, 14 and 15.
"""

import heapq
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain
from typing import Protocol

import msgspec

from anel.data import row
from anel.data.covers import Covers
from anel.data.mutation import (
    FIRST_ROW_KIND,
    PREFIX_HEAD_SIZE,
    STATIC,
    TABLE_SIZE,
    merge_record,
    suffix_in,
)
from anel.data.obsolete_elements import ObsoleteElements, head_suffix
from anel.data.packed_hashes import without_patch
from anel.data.redis_rows import is_plain_string
from anel.data.row import Entry
from anel.data.row_expiry import may_end
from anel.data.schema.keyspace import Table
from anel.data.token import murmur3_token, prefix_of
from anel.limits import RANGE_RECORDS_MAX
from anel.programs.transactions.locks import lock_in
from anel.registry import DOORS
from anel.storage.store import Record

_HEAD_SIZE = PREFIX_HEAD_SIZE - TABLE_SIZE  # The token, and the size of the partition key.
_HEAD_END = b"\0\0\0\0"  # The ends of a Redis key's name, and of the empty element.
_STAMP = 1  # A placeholder timestamp for all entries; the ring replaces it.
_END_OF_TIME = row.BIAS
_NOTE = b"\0restore"  # On disk: never change.


class CopiedStore(Protocol):
    """A node's store in a backup: `anel.storage.store_copy.StoreCopy`, or a simulated one."""

    @property
    def is_recovering(self) -> bool: ...

    def get_meta(self, name: bytes) -> bytes | None: ...

    def metas(self, prefix: bytes) -> Iterator[Record]: ...

    def records(self, start: bytes, end: bytes) -> Iterator[Record]: ...


def partition_of(key: bytes) -> bytes:
    """Return the part of a record's key that names its partition."""
    return key[: _HEAD_SIZE + int.from_bytes(key[_HEAD_SIZE - 2 : _HEAD_SIZE])]


def partition_prefix(key: bytes) -> bytes:
    """Return that part of the records' keys for a partition key."""
    return prefix_of(bytes(TABLE_SIZE), murmur3_token(key), key)[TABLE_SIZE:]


def key_of(prefix: bytes) -> bytes:
    """Return the partition key in such a part."""
    return prefix[_HEAD_SIZE:]


def head_key(key: bytes) -> bytes:
    """Return the key of the head row of the Redis key that a record belongs to."""
    if key.endswith(_HEAD_END):
        return key
    prefix = partition_of(key)
    return prefix + head_suffix(key[len(prefix) :])


def name_of(table: Table) -> str:
    return f"{table.keyspace}.{table.name}"


def size_of(records: Iterable[Record]) -> int:
    return sum(map(len, chain.from_iterable(records)))


def batches(
    records: Iterable[Record], bytes_max: int, records_max: int = RANGE_RECORDS_MAX
) -> Iterator[list[Record]]:
    """Cut records into batches that each fit into a request."""
    batch: list[Record] = []
    size = 0
    for key, value in records:
        if batch and (len(batch) == records_max or size + len(value) > bytes_max):
            yield batch
            batch, size = [], 0
        batch.append((key, value))
        size += len(key) + len(value)
    if batch:
        yield batch


def note_row(value: object) -> bytes:
    """Encode a restore's own note, a claim or its progress, as a row."""
    return row.encode([row.cell(_NOTE, msgspec.msgpack.encode(value), _STAMP)])


def note_in[T](raw: bytes, kind: type[T]) -> T | None:
    cell = row.live(row.decode(raw), 0).cells.get((_NOTE, b""))
    return None if cell is None else msgspec.msgpack.decode(cell.value, type=kind)


def merged(*runs: Iterable[Record]) -> Iterator[Record]:
    """Merge sorted runs of records with whole keys into one, as replicas merge their rows."""
    key, value = b"", b""
    for found, other in heapq.merge(*runs):
        if found == key:
            if other != value:
                value = merge_record(suffix_in(key), value, other)
            continue
        if key:
            yield key, value
        key, value = found, other
    if key:
        yield key, value


def is_restored(table: Table) -> bool:
    """Return False for a table whose rows make sense only in the ring that wrote them."""
    return not any(name_of(table) in door.not_restored for door in DOORS.values())


def living(table: Table, records: Iterable[Record], now_ms: int) -> Iterator[Record]:
    """Yield the rows of a table's records that are neither deleted nor expired.

    Args:
        table: A table whose rows get new timestamps in the restore.
        records: Its records in key order, with keys that lack the table's id.
    """
    if not is_restored(table):
        return
    key_version_of = None if table.row_expiry is None else table.row_expiry.key_version_of
    has_keys, prefix = table.has_elements, b""
    tombstones: list[Record] = []
    covers: Covers | None = None
    obsolete: ObsoleteElements | None = None
    for key, value in records:
        if not (prefix and key.startswith(prefix)):
            prefix, tombstones, covers, obsolete = partition_of(key), [], None, None
        suffix = key[len(prefix) :]
        if suffix[0] < FIRST_ROW_KIND:
            tombstones.append((suffix, value))  # They come before all rows.
            continue
        if suffix == STATIC and (has_keys or lock_in(value) is not None):
            continue
        if value[1] == row.SIMPLE and not (tombstones or table.dropped or may_end(value)):
            left = row.restamp(value, _STAMP)  # Nearly always, at a tenth of the cost.
        else:
            covers = covers or Covers(tombstones)
            left = row.encode(_live(table, row.decode(value), now_ms, covers.over(suffix)))
        # A string has no elements, and elements without a known head count as left over.
        if key_version_of is not None and not (
            key.endswith(_HEAD_END) and is_plain_string(left)
        ):
            obsolete = obsolete or ObsoleteElements(_END_OF_TIME, key_version_of)
            if obsolete.is_left_over(suffix, value, left):
                continue
        if left:
            yield key, left


def _live(
    table: Table, entries: Sequence[Entry], now_ms: int, covered_to: int | None
) -> list[Entry]:
    entries = [entry for entry in entries if not is_dropped(table, entry)]
    if table.row_expiry is None:
        found = row.live_entries(entries, now_ms, covered_to)
    else:
        found = table.row_expiry.resolved(without_patch(entries), now_ms, covered_to)
    return [
        entry._replace(timestamp=_STAMP, issued=_STAMP if entry.issued else 0)
        for entry in found
    ]


def is_dropped(table: Table, entry: Entry) -> bool:
    """Return whether an entry is void because its column was dropped."""
    dropped = table.dropped.get(entry.name.decode("utf-8", "replace"))
    return dropped is not None and entry.timestamp <= dropped.dropped_at
