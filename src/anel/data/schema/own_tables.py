"""Tables that a node makes by itself, for what it offers beside CQL: buckets, files."""

from collections.abc import Mapping

import msgspec

from anel.data.replication import Replication
from anel.data.schema.schema import Schema
from anel.data.schema.schema_state import (
    KeyspaceDefinition,
    KeyspaceState,
    Stamp,
    TableDefinition,
    TableState,
)


def with_own_tables(
    schema: Schema,
    keyspace: str,
    tables: Mapping[str, TableDefinition],
    replication: Replication,
    rank: int,
) -> Schema:
    """Return a schema that has these tables; every node makes the same.

    Args:
        schema: The present one.
        keyspace: Where they are.
        tables: By name.
        replication: Where copies go until an ALTER, or until the ring grows.
        rank: How binding that is, as for `anel.data.schema.schema.redis_schema`.
    """
    always = Stamp(0, b"")
    state = schema.states.get(keyspace, KeyspaceState())
    if state.creation is None:
        definition = KeyspaceDefinition(replication)
        state = msgspec.structs.replace(
            state, creation=(always, definition), replication=(Stamp(rank, b""), replication)
        )
    made = dict(state.tables)
    for name, definition_of_table in tables.items():
        known = made.get(name, TableState())
        if known.creation is None:
            known = msgspec.structs.replace(known, creation=(always, definition_of_table))
        made[name] = known
    state = msgspec.structs.replace(state, tables=made)
    return Schema({**schema.states, keyspace: state})
