"""Keeps CQL from creating or changing the tables of other doors, which it may only read.

A write or a schema change through CQL would bypass that door's checks and bookkeeping. Also, a
role that created a table before its door did would get every permission on it.
"""

from collections.abc import Iterator

from anel.data import row
from anel.data.dynamodb_rows import KEYSPACE, is_dynamodb_table
from anel.data.schema.keyspace import Keyspace, Table
from anel.data.schema.schema import AWS, KAFKA, OWNERS, REDIS, REDIS_TABLE, RESTORES, S3
from anel.doors.cql.grammar import syntax
from anel.doors.kit.schema_port import SchemaPort
from anel.errors import InvalidRequest

_CHANGES_A_TABLE = (
    syntax.Insert,
    syntax.Update,
    syntax.Delete,
    syntax.Truncate,
    syntax.AlterTable,
    syntax.DropTable,
    syntax.CreateIndex,
    syntax.CreateView,
)


def without_bookkeeping(raw: bytes) -> bytes:
    """Remove the DynamoDB door's own cells, which would keep a deleted item's row alive."""
    if not raw:
        return raw
    kept = [entry for entry in row.decode(raw) if not entry.name.startswith(b"\0")]
    return row.encode(kept) if kept else b""


def refuse_changes(statement: syntax.Statement, schema: SchemaPort, used: str | None) -> None:
    """Refuse a statement that would change another door's table.

    `used` is the session's default keyspace.
    """
    if isinstance(statement, syntax.CreateTable):
        _refuse_creation(statement.table, used)
    elif isinstance(statement, syntax.CreateType):
        _refuse_creation(statement.type, used)
    for keyspace in filter(None, map(schema.keyspace, (KEYSPACE, AWS, S3, KAFKA, RESTORES))):
        owner = OWNERS.get(keyspace.name)
        for table in _changed_tables(statement, keyspace, used):
            if owner or is_dynamodb_table(table):
                kind = f"a table of {owner}" if owner else "a DynamoDB table"
                raise InvalidRequest(
                    f"{keyspace.name}.{table.name} is {kind}, which CQL can only read; change "
                    f"it through {owner or OWNERS[AWS]}"
                )


def _refuse_creation(name: syntax.TableName, used: str | None) -> None:
    keyspace = name.keyspace or used or ""
    # Users may keep tables of their own beside Redis's keys.
    if keyspace in OWNERS and (keyspace != REDIS or name.name == REDIS_TABLE):
        raise InvalidRequest(
            f"cannot create {keyspace}.{name.name}: the name is reserved for {OWNERS[keyspace]}; "
            "use another keyspace"
        )


def _changed_tables(
    statement: syntax.Statement, keyspace: Keyspace, used: str | None
) -> Iterator[Table]:
    """Yield the tables of `keyspace` that a statement would change."""
    if isinstance(statement, syntax.Batch):
        for part in statement.statements:
            yield from _changed_tables(part, keyspace, used)
    elif isinstance(statement, syntax.DropKeyspace):
        if statement.name == keyspace.name:
            yield from keyspace.tables
    elif isinstance(statement, syntax.DropIndex):
        if (statement.name.keyspace or used) == keyspace.name:
            for table in keyspace.tables:
                if any(index.name == statement.name.name for index in table.indexes):
                    yield table
    elif isinstance(statement, _CHANGES_A_TABLE):
        is_here = (statement.table.keyspace or used) == keyspace.name
        if is_here and (named := keyspace.table(statement.table.name)):
            yield named
