"""The claim with which a restore keeps clients out of a table until all its rows are there.

A claim is a hidden option of the table, so it is set in the change that creates the table. A table
is emptied by giving it a new id, which also voids all writes that are still on their way to it.

Source: CORRECTNESS 28; docs/design/backups.md#restoring-objects.
"""

from msgspec.structs import replace

from anel.data.schema.keyspace import CLAIM_OPTION, Table
from anel.data.schema.schema import Schema
from anel.data.schema.schema_state import Stamp, without_table


def table_version_of(table: Table) -> str:
    """Return an id that changes whenever a table loses all its rows."""
    return f"{table.id.hex()}-{table.truncated_at}"


def with_claim(schema: Schema, table: Table, claim: str, stamp: Stamp) -> Schema:
    """Set a table's claim; "" releases it."""
    return schema.set_options(table.keyspace, table.name, {CLAIM_OPTION: claim}, stamp)


def without(schema: Schema, table: Table) -> Schema:
    """Drop a table together with its views."""
    state = without_table(schema.states[table.keyspace], table.name)
    return Schema({**schema.states, table.keyspace: state}, schema.created_until)


def emptied(schema: Schema, table: Table, claim: str, stamp: Stamp) -> Schema:
    """Replace a table by an empty, claimed one with the same definition."""
    state = replace(schema.states[table.keyspace].tables[table.name], truncated_at=0)
    schema = without(schema, table).with_new_table(table.keyspace, table.name, state, stamp.at)
    return with_claim(schema, table, claim, stamp)
