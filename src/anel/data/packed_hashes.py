r"""A small Redis hash, whose fields are *packed* into its head row.

::

    value of the head = key_version(8) first(8) length(8) fields
    fields            = a MessagePack map, in the order of the fields' places
    cell \0patch      = crc(4) [length, {place: [field, value]}] in MessagePack

A request that changes thousands of hashes writes a *patch* for most of them, since their whole
values would not fit into one log entry. A patch holds all differences from the `value` cell with
that CRC, and is void once that cell is written again. A purge removes a void patch, since a
plain write does not read the row that it replaces.

Any other hash has no `fields` there, and two rows for each field (`anel.doors.resp.element_rows`).
A hash that has these rows is never packed again while its key has the same version.

Source: docs/design/redis.md#small-hashes.
"""

from collections.abc import Iterable
from zlib import crc32

import msgspec

from anel.data import row
from anel.data.clustering import encode_bytes
from anel.data.redis_rows import PATCH, PLACE, TYPE, VALUE, key_version_of
from anel.errors import CorruptData

# On disk since format 7: never change them.
_HASH = b"\4"
_SIZED_HASH = b"\0\0\0\1" + _HASH
_LENGTH_AT, _FIELDS_AT = 16, 24
_FIRST_PLACE = 0x8080808080808080
_NO_ELEMENT = b"\0\0"

_HEAD_ROW_BYTES_MAX = 20_000  # No packed hash takes more, even with its patch.
_LATEST_BYTES_MAX = 4_096  # Few larger hashes stay packed.

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(dict[bytes, bytes]).decode
_decode_patch = msgspec.msgpack.Decoder(tuple[int, dict[int, tuple[bytes, bytes]]]).decode


class _Latest:
    """The hash that was packed last. Copying 128 fields takes a tenth of the time to decode them."""

    hash: tuple[bytes, dict[bytes, bytes]] = b"\x80", {}


def pack_fields(fields: dict[bytes, bytes]) -> bytes:
    packed = _encode(fields)
    if len(packed) <= _LATEST_BYTES_MAX:
        _Latest.hash = packed, fields.copy()
    return packed


def unpack_fields(packed: bytes) -> dict[bytes, bytes]:
    latest, fields = _Latest.hash
    if packed == latest:
        return fields.copy()
    try:
        return _decode(packed)
    except msgspec.DecodeError as error:
        raise CorruptData("a key's row was overwritten through CQL: delete the key") from error


def patch_of(stored: bytes, changed: bytes) -> bytes | None:
    """Return the patch between two values of a head; None unless both are packed and of one version."""
    if stored[:_LENGTH_AT] != changed[:_LENGTH_AT]:
        return None
    try:
        before, after = (list(_decode(each[_FIELDS_AT:]).items()) for each in (stored, changed))
    except msgspec.DecodeError:
        return None
    places = {at: item for at, item in enumerate(after) if before[at : at + 1] != [item]}
    return crc32(stored).to_bytes(4) + _encode((len(after), places))


def patched(value: row.Entry, patch: row.Entry | None) -> bytes:
    """Return the value of a head, with its patch applied unless that is void."""
    if patch is None or patch.timestamp <= value.timestamp:
        return value.value
    if not patch.value.startswith(crc32(value.value).to_bytes(4)):
        return value.value  # A salvage has found only an older version of the value.
    length, places = _decode_patch(patch.value[4:])
    items = dict(enumerate(unpack_fields(value.value[_FIELDS_AT:]).items())) | places
    fields = dict(items[place] for place in range(length))
    return value.value[:_LENGTH_AT] + length.to_bytes(8) + _encode(fields)


def without_patch(entries: Iterable[row.Entry]) -> list[row.Entry]:
    """Return a row's entries, with any patch merged into the value."""
    kept, patch = [], None
    for entry in entries:
        if entry.name == PATCH:  # It sorts before the value.
            patch = entry
        elif patch is not None and entry.name == VALUE:
            kept.append(entry._replace(value=patched(entry, patch)))
        else:
            kept.append(entry)
    return kept


def counted_size(raw: bytes) -> int:
    """Return what a row of `redis.data` counts against the bytes that one request may load.

    A hash's head counts half, so that a command can name 131,072 of the largest. A program needs
    about 10 KB for each, which is five times what it counts, as for a string.
    """
    if len(raw) > _HEAD_ROW_BYTES_MAX or raw.find(_SIZED_HASH) < 0:
        return len(raw)
    is_hash = list(row.plain_values(raw))[-2:-1] == [_HASH]  # The type precedes the value.
    return len(raw) // 2 if is_hash else len(raw)


def split_head(raw: bytes) -> tuple[bytes, dict[bytes, bytes]]:
    """Return a row of `redis.data` without its packed fields, and those fields."""
    if row.may_have_cell(raw, PATCH):
        raw = row.encode(without_patch(row.decode(raw)))
    if _SIZED_HASH not in raw:  # Most rows need no decoding.
        return raw, {}
    entries = row.decode(raw)
    cells = row.live(entries, 0).cells
    type_, value = cells.get((TYPE, b"")), cells.get((VALUE, b""))
    if not (type_ and value and type_.value == _HASH):
        return raw, {}
    try:
        fields = _decode(value.value[_FIELDS_AT:])
    except msgspec.DecodeError:  # The hash is not packed.
        return raw, {}
    state = value._replace(value=value.value[:_FIELDS_AT])
    return row.encode(state if each is value else each for each in entries), fields


def unpacked_rows(key: bytes, raw: bytes) -> list[tuple[bytes, bytes]]:
    """Return a row as it would be stored without packing, followed by its fields' rows in order.

    Args:
        key: The row's store key, or any end of it that includes the suffix.
    """
    head, fields = split_head(raw)
    if not fields:
        return [(key, head)]
    stem, key_version = key.removesuffix(_NO_ELEMENT), key_version_of(head)
    stamp = next(each.timestamp for each in row.decode(head) if each.name == VALUE)
    rows = [(key, head)]
    for number, (field, value) in enumerate(fields.items(), _FIRST_PLACE):
        place = number.to_bytes(8)
        for name, cells in (
            (b"m" + field, [row.cell(PLACE, place, stamp), row.cell(VALUE, value, stamp)]),
            (b"p" + place, [row.cell(VALUE, field, stamp)]),
        ):
            rows.append((stem + encode_bytes(key_version + name), row.encode(cells)))
    return sorted(rows)
