"""SELECT JSON: each row as one text column, `[json]`, that holds an object.

Source: CQL 3.4.7, "SELECT JSON".
"""

from collections.abc import Sequence

from anel.data.types.cql_type import CqlType
from anel.data.types.json_text import key_of_name
from anel.data.types.parse import parse_type
from anel.doors.cql.call import ColumnSpec
from anel.doors.cql.statements.select.row_sinks import Encode, Evaluate, RowView, pack_values

TITLE = "[json]"


def json_column(keyspace: str, table: str) -> ColumnSpec:
    """Return the one column of the result."""
    return ColumnSpec(keyspace, table, TITLE, parse_type("text"))


def json_encoder(selected: Sequence[tuple[str, CqlType, Evaluate]]) -> Encode:
    """Make what encodes a row, from the names, types and values of its columns."""
    parts = [(f"{key_of_name(name)}: ", type_, get) for name, type_, get in selected]

    def encode(view: RowView) -> bytes:
        texts = []
        for key, type_, evaluate in parts:
            value = evaluate(view)
            texts.append(key + ("null" if value is None else type_.to_json(value)))
        return pack_values([("{" + ", ".join(texts) + "}").encode()])

    return encode
