"""One table of a backup, read as if the backup held nothing else.

Under another name, a table loses its views and its stream, which have names of their own.

Source: decision 0077.
"""

import re
from collections.abc import Iterator

from msgspec.structs import replace

from anel.data import row
from anel.data.dynamodb_rows import KEYSPACE as DYNAMODB
from anel.data.dynamodb_rows import SETTINGS_OPTION, is_dynamodb_table
from anel.data.schema.schema import OWNERS, Schema, Table
from anel.data.schema.schema_state import OptionValue, TableState
from anel.data.schema.views import VIEW
from anel.derived.due_index import due_cell
from anel.doors.aws.dynamodb.table import ItemTable, stored_index_name, stored_name
from anel.doors.cql.system.table_defaults import ID
from anel.doors.kit.backups.objects import Source, Wanted
from anel.doors.kit.changes.outbox import OUTBOX
from anel.doors.kit.changes.tables import CHANGE_TOPIC
from anel.errors import CommandFailed
from anel.limits import KEYSPACE_NAME_MAX
from anel.storage.store import Record

_CQL_NAME = re.compile(rf"\w{{1,{KEYSPACE_NAME_MAX}}}", re.ASCII)
_DYNAMODB_NAME = re.compile(r"[\w.-]{3,255}", re.ASCII)
_STREAM_CELLS = (OUTBOX, due_cell(0, 0).name)


class OneTable:
    """A view of a backup that contains only one CQL or DynamoDB table."""

    def __init__(self, backup: Source, name: str, new_name: str | None) -> None:
        self._backup = backup
        self._old = old = _table_named(backup, name)
        keyspace = backup.schema.states[old.keyspace]
        place, state = (old.keyspace, old.name), keyspace.tables[old.name]
        renamed = None if new_name is None else _renamed(backup.schema, old, new_name)
        self._is_renamed = False
        if renamed is not None and renamed[0] != place:
            (place, state), self._is_renamed = renamed, True
        states = {place[0]: replace(keyspace, tables={place[1]: state})}
        self.schema = Schema(states, backup.schema.created_until)

    def tables(self) -> list[Table]:
        return list(self.schema.keyspaces()[0].tables)

    def gap(self, table: Table) -> str:
        return self._backup.gap(self._old)

    def records(self, table: Table, start: bytes = b"") -> Iterator[Record]:
        for key, raw in self._backup.records(self._old, start):
            if self._is_renamed and self._old.is_serial and OUTBOX in raw:
                # Its changes would be relayed to the stream of the original.
                kept = (each for each in row.decode(raw) if each.name not in _STREAM_CELLS)
                yield key, row.encode(kept)
            else:
                yield key, raw

    def waiting(self) -> Iterator[tuple[Table, list[Record]]]:
        (new,) = self.tables()
        return (
            (new, rows) for table, rows in self._backup.waiting() if table.id == self._old.id
        )


def _table_named(backup: Source, name: str) -> Table:
    keyspace, _, own_name = name.partition(".")
    table = backup.schema.table(keyspace, own_name) or backup.schema.table(
        DYNAMODB, stored_name(name)
    )
    if table is None:
        raise CommandFailed(
            f"the backup has no table {name}; `anel restore --check` lists its tables"
        )
    if table.keyspace in OWNERS:
        raise CommandFailed(
            f"{name} belongs to {OWNERS[table.keyspace]}: use --keyspace {table.keyspace}, "
            "--queue, --topic or --bucket"
        )
    return table


def _renamed(schema: Schema, table: Table, name: str) -> tuple[tuple[str, str], TableState]:
    """Return a table's keyspace, name and state under a new name."""
    keyspace_state = schema.states[table.keyspace]
    state = keyspace_state.tables[table.name]
    if is_dynamodb_table(table):
        if not _DYNAMODB_NAME.fullmatch(name):
            raise Wanted("table", name).invalid("3 to 255 letters, digits, '_', '-' and '.'")
        settings = replace(ItemTable(table).settings, name=name, streams=())
        indexes = {stored_index_name(name, old): each for old, each in state.indexes.items()}
        state = replace(
            _with_options(state, {SETTINGS_OPTION}, settings.options()), indexes=indexes
        )
        return (DYNAMODB, stored_name(name)), state
    keyspace, own_name = name.split(".", 1) if "." in name else (table.keyspace, name)
    if not _CQL_NAME.fullmatch(own_name) or keyspace in (*OWNERS, DYNAMODB):
        raise Wanted("table", name).invalid(
            "TABLE or KEYSPACE.TABLE, in a keyspace of your own"
        )
    assert keyspace_state.creation is not None
    stamp, definition = keyspace_state.creation
    Schema().create_keyspace(keyspace, definition, stamp)  # It checks the name.
    indexes = {old: each for old, each in state.indexes.items() if not old.startswith(VIEW)}
    dropped = {ID, CHANGE_TOPIC, *(each for each in state.options if each.startswith(VIEW))}
    return (keyspace, own_name), replace(_with_options(state, dropped, {}), indexes=indexes)


def _with_options(
    state: TableState, dropped: set[str], added: dict[str, OptionValue]
) -> TableState:
    assert state.creation is not None
    stamp, definition = state.creation
    first = {name: each for name, each in definition.options.items() if name not in dropped}
    later = {name: each for name, each in state.options.items() if name not in dropped}
    return replace(
        state, creation=(stamp, replace(definition, options=first | added)), options=later
    )
