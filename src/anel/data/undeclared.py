"""Encodes the values of undeclared columns, each together with its type.

    cell      name CELL, path = sort key of the column's name as text
    value     tag(1) wire bytes                      of a scalar type
              FF size(2) type's name, wire bytes     of any other

If a column of that name is declared later, it gets such a value only if the types are the same.

Source: CORRECTNESS 3; docs/design/cql.md#undeclared-columns.
"""

from struct import Struct

from anel.data.types.cql_type import CqlType
from anel.data.types.parse import FindUserType, parse_type
from anel.data.types.scalars import (
    BIGINT,
    BLOB,
    BOOLEAN,
    DOUBLE,
    DURATION,
    SCALARS,
    TEXT,
    UUID,
    VARINT,
)
from anel.errors import CorruptData, InvalidRequest

CELL = b"\0undeclared"  # No declared column has a name that begins with a zero.

# On disk since format 1: never renumber.
_TAGS = {
    "text": 1,
    "ascii": 2,
    "blob": 3,
    "boolean": 4,
    "tinyint": 5,
    "smallint": 6,
    "int": 7,
    "bigint": 8,
    "varint": 9,
    "float": 10,
    "double": 11,
    "decimal": 12,
    "uuid": 13,
    "timeuuid": 14,
    "inet": 15,
    "timestamp": 16,
    "date": 17,
    "time": 18,
    "duration": 19,
}
_NAMED = 0xFF
_HEAD = Struct(">BH")
_BY_TAG = {tag: SCALARS[name] for name, tag in _TAGS.items()}
_BY_KIND: dict[str, CqlType] = {
    "string": TEXT,
    "float": DOUBLE,
    "boolean": BOOLEAN,
    "uuid": UUID,
    "hex": BLOB,
    "duration": DURATION,
}


def path_of(name: str) -> bytes:
    """Return the path of an undeclared column's cell."""
    return TEXT.sort_key(name.encode())


def pack(type_: CqlType, value: bytes) -> bytes:
    """Write a checked value with its type before it."""
    tag = _TAGS.get(type_.name)
    if tag is not None:
        return bytes((tag,)) + value
    name = type_.name.encode()
    return _HEAD.pack(_NAMED, len(name)) + name + value


def unpack(data: bytes, find: FindUserType = lambda _: None) -> tuple[CqlType, bytes]:
    """Read a value and its type.

    Raises:
        CorruptData: The bytes are malformed.
        InvalidRequest: Its user type no longer exists.
    """
    if not data:
        raise CorruptData("an undeclared value has no type")
    known = _BY_TAG.get(data[0])
    if known is not None:
        return known, data[1:]
    name, value = _named(data)
    return parse_type(name, find), value


def is_of(data: bytes, type_: CqlType) -> bool:
    """Return whether a value has exactly this type, so that a declared column may show it."""
    return data.startswith(pack(type_, b""))


def shown(data: bytes, find: FindUserType = lambda _: None) -> bytes:
    """Return a value as the map of undeclared columns shows it, like CAST AS text.

    A value whose user type is gone is shown in hexadecimal digits.

    Raises:
        CorruptData: The bytes are malformed.
    """
    try:
        type_, value = unpack(data, find)
    except InvalidRequest:
        type_, value = BLOB, _named(data)[1]
    return type_.to_text(value).encode()


def constant_type(kind: str, text: str) -> CqlType:
    """Return the type of a constant that is written to an undeclared column.

    Args:
        kind: string, integer, float, boolean, uuid, hex or duration, as `CqlType.constants`.
        text: As written, without quotes.
    """
    if kind != "integer":
        return _BY_KIND[kind]
    try:
        BIGINT.from_text(text)
    except InvalidRequest:
        return VARINT
    return BIGINT


def _named(data: bytes) -> tuple[str, bytes]:
    if data[0] != _NAMED or len(data) < _HEAD.size:
        raise CorruptData(f"an undeclared value has the unknown tag {data[0]}")
    end = _HEAD.size + _HEAD.unpack_from(data)[1]
    if end > len(data):
        raise CorruptData("an undeclared value has a truncated type")
    try:
        return data[_HEAD.size : end].decode(), data[end:]
    except UnicodeDecodeError as error:
        raise CorruptData("the name of an undeclared value's type is not UTF-8") from error
