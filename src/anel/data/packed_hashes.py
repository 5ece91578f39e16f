"""A small Redis hash, whose fields are *packed* into its head row.

::

    value of the head = life(8) first(8) length(8) fields
    fields            = a MessagePack map, in the order of the fields' places

Any other hash has no `fields` there, and two rows for each field (`anel.doors.resp.element_rows`).
A hash that has these rows is never packed again in the same life.

Source: docs/design/redis.md#small-hashes.
"""

import msgspec

from anel.data import row
from anel.data.clustering import encode_bytes
from anel.data.redis_rows import PLACE, TYPE, VALUE, life_of
from anel.errors import CorruptData

# On disk since format 7: never change them.
_HASH = b"\4"
_FIELDS_AT = 24
_FIRST_PLACE = 0x8080808080808080
_NO_ELEMENT = b"\0\0"

pack_fields = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(dict[bytes, bytes]).decode


def unpack_fields(packed: bytes) -> dict[bytes, bytes]:
    try:
        return _decode(packed)
    except msgspec.DecodeError as error:
        raise CorruptData("a key's row was overwritten through CQL: delete the key") from error


def split_head(raw: bytes) -> tuple[bytes, dict[bytes, bytes]]:
    """Return a row of `redis.data` without its packed fields, and those fields."""
    if b"\0\0\0\1" + _HASH not in raw:  # The type with its size. Most rows need no decoding.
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
        return [(key, raw)]
    stem, life = key.removesuffix(_NO_ELEMENT), life_of(head)
    stamp = next(each.timestamp for each in row.decode(head) if each.name == VALUE)
    rows = [(key, head)]
    for number, (field, value) in enumerate(fields.items(), _FIRST_PLACE):
        place = number.to_bytes(8)
        for name, cells in (
            (b"m" + field, [row.cell(PLACE, place, stamp), row.cell(VALUE, value, stamp)]),
            (b"p" + place, [row.cell(VALUE, field, stamp)]),
        ):
            rows.append((stem + encode_bytes(life + name), row.encode(cells)))
    return sorted(rows)
