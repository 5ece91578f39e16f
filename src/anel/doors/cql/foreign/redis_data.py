"""Reads and writes the table `redis.data` through CQL, by the Redis door's rules.

Part of this module runs at the leader.

A read shows an expiring key or field as expiring cells, and hides the Redis door's internal cells. In a
write, `tag` must be the key's hash tag (the part in braces, or else the whole key), `element`
must be empty and `type` must be 0.

So both doors agree on which keys exist, and Redis clients find the keys written through CQL.
Deletions need no rule. A string in pieces is shown as one row. A write to it makes it one, and so
does the deletion of a range that begins among its pieces.

Source: `anel.doors.resp.layout`; CORRECTNESS 14.
"""

from collections.abc import Iterable, Mapping, Sequence

from anel.data import row
from anel.data.clustering import decode_bytes
from anel.data.mutation import (
    PREFIX_HEAD_SIZE,
    RANGE_DELETION,
    ROW,
    STATIC,
    covered_to,
    range_of_deletion,
)
from anel.data.packed_hashes import split_head
from anel.data.redis_rows import KEY_EXPIRY, TYPE, UNTIL, VALUE, tag_of
from anel.data.row import Entry, Kind
from anel.data.row_expiry import EXPIRE_AT, EXPIRY, LATER_EXPIRY
from anel.data.schema.schema import REDIS_TABLE_ID
from anel.doors.kit.backend import Table
from anel.doors.kit.pieced_strings import damaged, pieces_in, whole_row
from anel.errors import InvalidRequest
from anel.programs.rows import Rows
from anel.storage.store import Record

_STRING = b"\0"  # The only type that CQL may write.
_EMPTY = b"\0\0"  # An empty clustering value, and so the end of every other.
_ENDS = {Kind.CELL: Kind.EXPIRING, Kind.LIVENESS: Kind.EXPIRING_LIVENESS}
_LIVENESS = (Kind.LIVENESS, Kind.EXPIRING_LIVENESS)
TTL_KEPT_MAX = (1 << 32) - 1  # A TTL has four bytes, but EXPIREAT may name any year.


def shown(raw: bytes, now_ms: int) -> bytes:
    """Return a row as CQL sees it, without packed fields, and with the key's expiry in its cells.

    Raises:
        CorruptData: The bytes are not a row.
    """
    raw, _ = split_head(raw)
    if EXPIRY not in raw and UNTIL not in raw:
        # The common case. Both of a key's cells start with EXPIRY; false matches are harmless.
        return raw
    entries = row.decode(raw)
    cells = row.live(entries, 0).cells
    kept = [entry for entry in entries if entry.name not in {EXPIRY, LATER_EXPIRY, UNTIL}]
    head = cells.get((TYPE, b""))
    ends_ms = None if head is None else KEY_EXPIRY.end_of(cells.values(), head.timestamp)
    if (until := cells.get((UNTIL, b""))) is not None:
        ends_ms = int.from_bytes(until.value) or None
    if ends_ms is None:
        return row.encode(kept)
    return row.encode([_ending(entry, ends_ms, now_ms) for entry in kept])


def _ending(entry: Entry, ends_ms: int, now_ms: int) -> Entry:
    kind = _ENDS.get(entry.kind, entry.kind)
    if kind not in _ENDS.values():
        return entry
    if entry.kind is kind and entry.expiry_ms <= ends_ms:
        return entry
    # The original TTL is unknown, so report the remaining time.
    ttl_s = min(max(-(-(ends_ms - now_ms) // 1000), 1), TTL_KEPT_MAX)
    return entry._replace(kind=kind, expiry_ms=ends_ms, ttl_s=ttl_s, issued=entry.timestamp)


class WholeRows(dict[bytes, bytes]):
    """A program's rows by `read_whole`, each as soon as it is used."""

    def __init__(self, rows: Mapping[bytes, bytes], now_ms: int) -> None:
        self._rows, self._now_ms = rows, now_ms

    def __missing__(self, suffix: bytes) -> bytes:
        raw = self[suffix] = read_whole(self._rows, suffix, self._now_ms)
        return raw


def read_whole(rows: Mapping[bytes, bytes], suffix: bytes, now_ms: int) -> bytes:
    """Return a program's row; if it is the head of a string in pieces, with the whole value.

    Raises:
        CorruptData: A piece is gone.
    """
    raw = rows[suffix]
    if (pieces := pieces_in(raw)) is None:
        return raw
    assert isinstance(rows, Rows)
    rows.read_all(suffixes := pieces.keys(suffix), are_named=True)
    if (value := pieces.joined(rows[each] for each in suffixes)) is not None:
        return whole_row(raw, value)
    if KEY_EXPIRY.resolved(row.decode(raw), now_ms):
        raise damaged()
    return b""  # It has expired, and a purge has begun to remove it.


def completed(
    rows: Mapping[bytes, bytes], records: Sequence[Record], timestamp: int, now_ms: int
) -> tuple[Record, ...]:
    """Return a program's records, with the cells that make each string they touch one row.

    A head's own `type` and `value` mean nothing without each other, or without its pieces.
    """
    written = dict(records)
    deletions = [each for each in records if each[0] < STATIC]
    for suffix, _ in deletions:
        assert isinstance(rows, Rows)
        if (head := _head_before(suffix)) and pieces_in(rows.read(head)):
            written.setdefault(head, b"")
    for suffix, raw in written.items():
        if pieces_in(rows.get(suffix, b"")) and covered_to(suffix, deletions) is None:
            written[suffix] = _with_whole_value(rows, suffix, raw, timestamp, now_ms)
    return tuple((suffix, raw) for suffix, raw in written.items() if raw)


def _head_before(deletion: bytes) -> bytes | None:
    """Return the suffix of the head of the key within whose rows a deleted range begins."""
    if not deletion.startswith(RANGE_DELETION):
        return None
    key, end, _ = range_of_deletion(deletion)[0].partition(_EMPTY)
    return ROW + key + end + _EMPTY if end else None


def _with_whole_value(
    rows: Mapping[bytes, bytes], suffix: bytes, written: bytes, timestamp: int, now_ms: int
) -> bytes:
    if written and row.is_deleted(written):
        return written
    entries, stored = row.decode(written), rows[suffix]
    names = {entry.name for entry in entries}
    if TYPE not in names:
        entries.append(row.cell(TYPE, _STRING, timestamp))
        cells = row.live(row.decode(stored), 0).cells
        ends_ms = KEY_EXPIRY.end_of(cells.values(), cells[TYPE, b""].timestamp)
        if ends_ms is not None:
            entries.append(row.cell(EXPIRY, EXPIRE_AT.pack(ends_ms), timestamp))
    if VALUE not in names:
        whole = row.decode(read_whole(rows, suffix, now_ms))
        value = next((entry.value for entry in whole if entry.name == VALUE), b"")
        entries.append(row.cell(VALUE, value, timestamp))
    return row.encode(entries)


def is_redis_data(table: Table) -> bool:
    """Return whether a table is the Redis door's."""
    return table.id == REDIS_TABLE_ID


def check_write(
    prefix: bytes, suffix: bytes, entries: Iterable[Entry], *, is_single: bool = False
) -> None:
    """Validate what INSERT or UPDATE writes to a row of `redis.data`.

    Args:
        is_single: Whether the ring keeps Redis's database 0 in a single partition. Its rows are
            then keyed differently, so CQL may not write them.

    Raises:
        InvalidRequest: The Redis door could not find or read the row.
    """
    given = {entry.name: entry for entry in entries if entry.kind not in _LIVENESS}
    is_insert = any(entry.kind in _LIVENESS for entry in entries)
    if not suffix.startswith(ROW) or not (given or is_insert):
        return
    if is_single:
        raise InvalidRequest(
            "redis.data: this ring has database 0 in one partition: write keys through the Redis "
            "port (docs/reference/cql.md)"
        )
    key, at = decode_bytes(suffix, 1)
    tag = tag_of(key)
    if prefix[PREFIX_HEAD_SIZE:] != tag:
        raise InvalidRequest(
            f"redis.data: the tag of this key is 0x{tag[:64].hex()}, which is the text between "
            "its braces, or else the whole key (docs/reference/cql.md)"
        )
    if decode_bytes(suffix, at)[0]:
        raise InvalidRequest(
            "redis.data: element must be empty (0x): write lists, hashes, sets and streams "
            "through the Redis port (docs/reference/cql.md)"
        )
    type_ = given.get(TYPE)
    if type_ is None and is_insert:
        raise InvalidRequest("redis.data: INSERT needs a type: 0, a string")
    if type_ is not None and type_.kind is not Kind.TOMBSTONE and type_.value != _STRING:
        raise InvalidRequest(
            "redis.data: type must be 0, a string: write others through the Redis port "
            "(docs/reference/cql.md)"
        )
