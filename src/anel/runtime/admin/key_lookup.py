"""Builds a partition key from column values that a user typed as text.

anel lookup user:1                              the bytes of a Redis key
anel lookup 3 --table chapter.dados             an int, as the table says
anel lookup 0xcafe --table chapter              bytes as they are, whatever the table
anel lookup Lisboa 2026-11-23 --table app.days  a key of two columns
"""

from collections.abc import Sequence

from anel.data.schema.schema import Keyspace, Table
from anel.data.schema.table_shape import ShapeColumn, TableShape
from anel.data.types.cql_type import CqlType
from anel.data.types.json_text import parse_json
from anel.data.types.parse import parse_type
from anel.doors.resp.databases import DATABASES, SINGLE, Database
from anel.errors import InvalidRequest
from anel.ring.ring_view import RingView

REDIS = "redis"
_HEX = "0x"
_SHOWN = 100
_SEPARATORS = (
    " | ",
    ", ",
)  # As the console asks for a compound key, and as `anel top` prints one.


def partition_key(keyspace: Keyspace, table: Table | None, texts: Sequence[str]) -> bytes:
    """Return the bytes of a key whose columns' values are written as in CQL, without quotes.

    Without a table, and in keyspace redis, the single text is the key itself, or its hex
    digits after 0x. Collections, tuples and user types are written as JSON. The columns of a
    compound key may also stand in one text, between `_SEPARATORS`.

    Raises:
        InvalidRequest: The texts do not match the table's partition key columns.
    """
    if table is None or keyspace.name == REDIS:
        if len(texts) != 1:
            raise InvalidRequest(f"only one key can be looked up at a time, not {len(texts)}")
        return _plain(texts[0])
    columns = [column for column in table.columns if column.kind == "partition"]
    if len(texts) == 1 < len(columns):
        splits = (texts[0].split(separator) for separator in _SEPARATORS)
        texts = next((each for each in splits if len(each) == len(columns)), texts)
    if len(texts) != len(columns):
        names = ", ".join(f"{column.name} {column.type}" for column in columns)
        raise InvalidRequest(
            f"the partition key of {keyspace.name}.{table.name} is ({names}): give "
            f"{len(columns)} value{'s' if len(columns) > 1 else ''}, not {len(texts)}"
        )
    types = [parse_type(column.type, keyspace.type) for column in columns]
    shape = TableShape(
        table,
        [
            ShapeColumn(column.name, column.name.encode(), type_, "partition", at)
            for at, (column, type_) in enumerate(zip(columns, types, strict=True))
        ],
    )
    return shape.partition_key(
        [_value(type_, text) for type_, text in zip(types, texts, strict=True)]
    )


def redis_database(view: RingView, number: int) -> Database:
    """Return a database of Redis, or raise `InvalidRequest` if there is none of that number."""
    databases = SINGLE if view.is_database_0_single else DATABASES
    if not 0 <= number < len(databases):
        raise InvalidRequest(f"invalid database {number}; use 0 to {len(databases) - 1}")
    return databases[number]


def _plain(text: str) -> bytes:
    if not text.startswith(_HEX):
        return text.encode()
    try:
        return bytes.fromhex(text.removeprefix(_HEX))
    except ValueError as error:
        raise InvalidRequest(
            f"{text[:_SHOWN]!r} starts with 0x but is not hexadecimal: use a form such as "
            "0x00FF"
        ) from error


def _value(type_: CqlType, text: str) -> bytes:
    if type_.element_types:
        return type_.canonical(type_.from_json(parse_json(text)))
    try:
        return type_.from_text(text)
    except InvalidRequest as error:
        raise InvalidRequest(
            f"{text[:_SHOWN]!r} is not a valid {type_.name}, the type of the table's key: {error.text}"
        ) from error
