"""The keyspaces and tables that every node creates by itself, with the same result."""

from collections.abc import Mapping

import msgspec

from anel.data.replication import Replication, simple
from anel.data.schema.schema import REDIS, REDIS_TABLE, Schema
from anel.data.schema.schema_state import (
    Column,
    KeyspaceDefinition,
    KeyspaceState,
    Stamp,
    TableDefinition,
    TableState,
)

RANK_GUESSED = 0  # Below every epoch.
RANK_CHOSEN = 1 << 40  # Above every epoch, below every clock: see `redis_schema`.


def redis_schema(replication: int, rank: int = RANK_GUESSED) -> Schema:
    """Return the schema of the Redis door's keyspace, which every node creates by itself.

    Args:
        rank: The priority of the replication factor in merges: the ring's epoch if it follows
            the number of nodes, or RANK_CHOSEN if it was configured. A node that has yet to
            learn it from its peers gives RANK_GUESSED.
    """
    columns = (
        Column("tag", "blob", "partition"),
        Column("key", "blob", "clustering"),
        Column("element", "blob", "clustering"),
        Column("type", "tinyint"),
        Column("value", "blob"),
    )
    always = Stamp(0, b"")
    table = TableState(creation=(always, TableDefinition(columns, serial=True)))
    keyspace = KeyspaceState(
        creation=(always, KeyspaceDefinition(simple(1))),
        replication=(Stamp(rank, b""), simple(replication)),
        tables={REDIS_TABLE: table},
    )
    return Schema({REDIS: keyspace})


def with_own_tables(
    schema: Schema,
    keyspace: str,
    tables: Mapping[str, TableDefinition],
    replication: Replication,
    rank: int,
) -> Schema:
    """Return a schema with these built-in tables added; all nodes get the same result.

    Args:
        replication: Applies until an ALTER, or until the ring grows.
        rank: The priority of that replication, as for `redis_schema`.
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
    return Schema({**schema.states, keyspace: state}, schema.created_until)
