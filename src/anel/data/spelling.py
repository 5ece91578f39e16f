r"""Stores the spelling of keys that contain decimals, which their sort keys lose.

19.9 and 19.90 are one key with one sort key. The *spelling* is the value as a client wrote it::

    clustering column   a hidden cell: 00 "key" position(2) -> spelling
    set's element       its cell's value: spelling
    map's key           its cell's value: value spelling size(4) MARK

A set or a map stores a spelling only if it differs from what the sort key gives. It is part of the
element's cell, and so has that cell's timestamp and expiry. A map also stores it if the value itself
ends with MARK.

Every write that does not only delete has the hidden cells, so the latest one decides. They belong
to the row as a whole: they never expire, keep no row alive, and are purged with the
row's last entry.

A twin of each cell would expire with that cell, but would double the entries and need its own
tombstones.

Source: docs/design/cql.md#decimals-in-keys.
"""

from struct import Struct

from anel.data import row
from anel.data.row import SPELLING, Entry
from anel.data.types.cql_type import CqlType
from anel.data.types.real import DecimalType

# On disk: never change. It was drawn at random, so no value from before it was drawn ends with it.
MARK = bytes.fromhex("ef76d25ae7cfc48d2ada52226b2090c2")
_TRAILER = Struct(f">I{len(MARK)}s")
_HEAD_BYTES = 80  # Only a row's header, deletion and liveness marker precede its hidden cells.


def has_spelling(type_: CqlType) -> bool:
    """Return whether a type contains a decimal at any depth."""
    return DecimalType.java_class in type_.java_class


def cell_name(position: int) -> bytes:
    """Return the name of the hidden cell of the clustering column at a position."""
    return SPELLING + position.to_bytes(2, "big")


def cells_in(raw: bytes) -> dict[bytes, Entry]:
    """Return the hidden cells of a stored row, by name."""
    if raw.find(SPELLING, 0, _HEAD_BYTES) < 0:
        return {}
    return {
        entry.name: entry
        for entry in row.decode(raw)
        if entry.name.startswith(SPELLING) and entry.kind is row.Kind.CELL
    }


def element_value(type_: CqlType, element: bytes, path: bytes) -> bytes:
    """Return the value for the cell of a set's element, whose sort key is `path`."""
    return b"" if type_.from_sort_key(path, 0)[0] == element else element


def entry_value(key_type: CqlType, key: bytes, path: bytes, value: bytes) -> bytes:
    """Return the value for the cell of a map's entry, whose key has the sort key `path`."""
    if not has_spelling(key_type):
        return value
    if key_type.from_sort_key(path, 0)[0] == key and not value.endswith(MARK):
        return value
    return value + key + _TRAILER.pack(len(key), MARK)


def entry_of(key_type: CqlType, cell: Entry) -> tuple[bytes, bytes]:
    """Return the key and the value of a map's entry as they were written."""
    stored = cell.value
    if not (stored.endswith(MARK) and has_spelling(key_type)):
        return key_type.from_sort_key(cell.path, 0)[0], stored
    end = len(stored) - _TRAILER.size
    start = end - _TRAILER.unpack_from(stored, end)[0]
    return stored[start:end], stored[:start]
