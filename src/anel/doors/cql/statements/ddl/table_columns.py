"""Checks of columns that CREATE TABLE and ALTER TABLE share.

The error messages are those of Cassandra 5.0.
"""

from collections.abc import Mapping, Sequence

from anel.data.schema.keyspace import COUNTER
from anel.data.schema.schema import Column, OptionValue, Table
from anel.data.schema.schema_state import KEY_KINDS
from anel.data.types.composite import UserTypeType
from anel.data.types.containers import ListType, MapType, SetType
from anel.data.types.cql_type import CqlType
from anel.data.types.parse import parse_type
from anel.doors.cql.catalog import UNDECLARED_OPTION, Catalog
from anel.doors.cql.statements.ddl.table_options import SERIAL
from anel.errors import InvalidRequest, InvalidSetting

STATICS_NEED_CLUSTERING = (
    "Static columns are only useful (and thus allowed) if the table has at least one "
    "clustering column"
)


def check_nested(type_: CqlType, keyspace: str, catalog: Catalog, name: str = "") -> None:
    """Refuse a non-frozen user type that contains a non-frozen collection."""
    if not isinstance(type_, UserTypeType) or not type_.is_multicell:
        return
    present = catalog.backend.schema.keyspace(keyspace)
    definition = None if present is None else present.type(type_.type_name)
    assert present is not None
    assert definition is not None
    if any(parse_type(field, present.type).is_multicell for _, field in definition.fields):
        where = f" for column {name}" if name else ""
        raise InvalidRequest(
            f"Non-frozen UDTs with nested non-frozen collections are not supported{where}"
        )


def holds_duration(type_: CqlType) -> bool:
    """Return whether a type is or contains a duration; such types have no order."""
    return type_.name == "duration" or any(map(holds_duration, type_.element_types))


def without_order(type_: CqlType) -> str:
    """Return an error message's phrase for a type with durations, or "" for other types."""
    if not holds_duration(type_):
        return ""
    if isinstance(type_, (ListType, SetType, MapType)):
        return "collections containing durations"
    if isinstance(type_, UserTypeType):
        return "UDTs containing durations"
    return "tuples containing durations" if type_.element_types else "durations"


def check_counters(columns: Sequence[Column], options: Mapping[str, OptionValue]) -> None:
    """Validate the columns and options of a table if it has counters.

    Raises:
        InvalidRequest: Counters are mixed with other columns, or an option does not apply:
            counters never expire and are always serial.
    """
    others = [column for column in columns if column.kind not in KEY_KINDS]
    counting = [column.type == COUNTER for column in others]
    if not any(counting):
        return
    if not all(counting):
        raise InvalidRequest("Cannot mix counter and non counter columns in the same table")
    if options.get("default_time_to_live"):
        raise InvalidRequest("Cannot set default_time_to_live on a table with counters")
    if options.get(UNDECLARED_OPTION):
        raise InvalidRequest(
            f"Cannot set {UNDECLARED_OPTION} on a table with counters: it has no other columns"
        )
    if options.get(SERIAL) is False:
        raise InvalidRequest(
            f"Cannot set {SERIAL} = false on a table with counters: it is always serial, so "
            "that increments count once"
        )


def check_addition(table: Table, column: Column) -> None:
    """Check that a new column does not mix counters with other columns.

    Raises:
        InvalidRequest: It is a counter that was dropped earlier.
        InvalidSetting: It would mix counters and other columns.
    """
    dropped = table.dropped.get(column.name)
    if dropped is not None and dropped.type == COUNTER == column.type:
        raise InvalidRequest(f"Cannot re-add previously dropped counter column {column.name}")
    if dropped is not None and dropped.type != column.type:
        return  # Left to the check of its type against the dropped column's.
    if table.is_counter is not (column.type == COUNTER):
        article, kind = (
            ("a non counter", "counter") if table.is_counter else ("a counter", "non counter")
        )
        raise InvalidSetting(
            f'{table.keyspace}.{table.name}: Cannot have {article} column ("{column.name}") in '
            f"a {kind} table"
        )


def check_undeclared(name: object, columns: Sequence[Column]) -> None:
    """Refuse a declared column that has the name of the map of undeclared columns."""
    if name is not None and any(column.name == name for column in columns):
        raise InvalidRequest(
            f"{UNDECLARED_OPTION} names the map of undeclared columns, but "
            f"{name} is a declared column: choose another name"
        )
