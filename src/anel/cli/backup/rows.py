"""What a row of a backup becomes on its way into a serial table: only what lives, as one write.

Rounds give all that they write one new timestamp, so tombstones and what they cover stay
behind, and a Redis key's expiry, which names the timestamp of the value it was set for, joins
the value.

Source: CORRECTNESS 14 and 15.
"""

from collections.abc import Iterable, Iterator, Sequence

from anel.data import row
from anel.data.covers import Covers
from anel.data.mutation import FIRST_ROW_KIND, prefix_of_key
from anel.data.redis_rows import KEY_EXPIRY, TYPE
from anel.data.row import Entry, Kind
from anel.data.row_expiry import EXPIRE_AT, EXPIRY, LATER_EXPIRY
from anel.data.schema.keyspace import Table
from anel.storage.store import Record

_STAMP = 1  # Of all entries: the round puts its own in its place.
_MARKERS = (Kind.ROW_DELETION, Kind.LIVENESS, Kind.EXPIRING_LIVENESS)


def living(table: Table, records: Iterable[Record], now_ms: int) -> Iterator[Record]:
    """Yield the rows of a table's records that live now, without tombstones.

    Args:
        table: A serial one.
        records: In key order, keys without the table's id.
        now_ms: Wall clock.
    """
    prefix = b""
    tombstones: list[Record] = []
    covers: Covers | None = None
    for key, value in records:
        whole = prefix_of_key(table.id + key)[len(table.id) :]
        if whole != prefix:
            prefix, tombstones, covers = whole, [], None
        suffix = key[len(prefix) :]
        if suffix[0] < FIRST_ROW_KIND:
            tombstones.append((suffix, value))  # They come before all rows.
            continue
        covers = covers or Covers(tombstones)
        entries = _live(table, row.decode(value), now_ms, covers.over(suffix))
        if entries:
            yield key, row.encode(entries)


def _live(
    table: Table, entries: Sequence[Entry], now_ms: int, covered_to: int | None
) -> list[Entry]:
    markers = [entry for entry in entries if entry.kind in _MARKERS]
    found = list(row.live(entries, now_ms, covered_to).cells.values())
    found = [entry for entry in found if not _is_dropped(table, entry)]
    if table.keyspace == "redis":
        found = _with_one_expiry(found, now_ms)
        if not found:
            return []
    if row.live(markers, now_ms, covered_to).exists:
        found += [entry for entry in markers if entry.kind is not Kind.ROW_DELETION]
    return [
        entry._replace(timestamp=_STAMP, issued=_STAMP if entry.issued else 0)
        for entry in found
    ]


def _is_dropped(table: Table, entry: Entry) -> bool:
    dropped = table.dropped.get(entry.name.decode("utf-8", "replace"))
    return dropped is not None and entry.timestamp <= dropped.dropped_at


def _with_one_expiry(cells: list[Entry], now_ms: int) -> list[Entry]:
    """Put what EXPIRE said into the cell that SET writes; a key that ended has no cells."""
    head = next((cell for cell in cells if cell.name == TYPE), None)
    if head is None:
        return []
    expiries = [cell for cell in cells if cell.name in (EXPIRY, LATER_EXPIRY)]
    expire_at = KEY_EXPIRY.end_of(expiries, head.timestamp)
    rest = [cell for cell in cells if cell not in expiries]
    if expire_at is None:
        return rest
    if expire_at <= now_ms:
        return []
    return [row.cell(EXPIRY, EXPIRE_AT.pack(expire_at), head.timestamp), *rest]
