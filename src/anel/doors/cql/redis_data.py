"""The table `redis.data` through CQL: the Redis door's rows, shown and written by its rules.

::

    read     a key that expires is shown with cells that expire; the Redis door's own cells not
    write    tag is what the key has in braces, else the key; element is empty; type is 0

So both doors agree on which keys there are, and a key written here is found there. Deletions
need no rule.

Source: `anel.doors.resp.layout`; CORRECTNESS 14.
"""

from collections.abc import Iterable

from anel.data import row
from anel.data.clustering import decode_bytes
from anel.data.mutation import PREFIX_HEAD_SIZE, ROW
from anel.data.redis_rows import KEY_EXPIRY, TYPE, tag_of
from anel.data.row import Entry, Kind
from anel.data.row_expiry import EXPIRY, LATER_EXPIRY
from anel.data.schema.schema import REDIS_TABLE_ID
from anel.doors.kit.backend import Table
from anel.errors import InvalidRequest

_STRING = b"\0"  # The type of all keys that there are yet.
_ENDS = {Kind.CELL: Kind.EXPIRING, Kind.LIVENESS: Kind.EXPIRING_LIVENESS}
_LIVENESS = (Kind.LIVENESS, Kind.EXPIRING_LIVENESS)
TTL_KEPT_MAX = (1 << 32) - 1  # Four bytes in a row; EXPIREAT may name any year.


def shown(raw: bytes, now_ms: int) -> bytes:
    """Return a row as CQL reads it: when its key expires is told by the cells themselves.

    Raises:
        CorruptData: The bytes are not a row.
    """
    if EXPIRY not in raw:
        return raw  # Nearly always; both names begin so. A value may hold it: no harm.
    entries = row.decode(raw)
    cells = row.live(entries, 0).cells
    kept = [entry for entry in entries if entry.name not in {EXPIRY, LATER_EXPIRY}]
    head = cells.get((TYPE, b""))
    ends_ms = None if head is None else KEY_EXPIRY.end_of(cells.values(), head.timestamp)
    if ends_ms is None:
        return row.encode(kept)
    return row.encode([_ending(entry, ends_ms, now_ms) for entry in kept])


def _ending(entry: Entry, ends_ms: int, now_ms: int) -> Entry:
    kind = _ENDS.get(entry.kind, entry.kind)
    if kind not in _ENDS.values():
        return entry
    if entry.kind is kind and entry.expiry_ms <= ends_ms:
        return entry
    # What it was written with is not known; what is left of it is.
    ttl_s = min(max(-(-(ends_ms - now_ms) // 1000), 1), TTL_KEPT_MAX)
    return entry._replace(kind=kind, expiry_ms=ends_ms, ttl_s=ttl_s, issued=entry.timestamp)


def is_redis_data(table: Table) -> bool:
    """Return whether a table is the Redis door's."""
    return table.id == REDIS_TABLE_ID


def check_write(
    prefix: bytes, suffix: bytes, entries: Iterable[Entry], *, is_single: bool = False
) -> None:
    """Accept what INSERT or UPDATE writes to a row of `redis.data`.

    Args:
        prefix: The partition's.
        suffix: The row's.
        entries: What is written.
        is_single: Database 0 is one partition, with other names for its rows.

    Raises:
        InvalidRequest: The Redis door would not find it, or could not read it.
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
            f"redis.data: the tag of this key is 0x{tag[:64].hex()}: what it has between "
            "braces, else the whole key (docs/reference/cql.md)"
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
