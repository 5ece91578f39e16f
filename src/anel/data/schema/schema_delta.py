"""What a change of the schema adds to it: as little as merges with the one before to the other.

An entry of the ring's log carries this, so that its size is the change's and not the schema's.
A node may take it in any number of times, and after states that came to it by another way:
merging is all that is done with it (CORRECTNESS 13).
"""

import msgspec

from anel.data.schema.schema import Schema
from anel.data.schema.schema_state import KeyspaceState


def difference(before: Schema, after: Schema) -> Schema:
    """Return what `before` must merge with to become `after`, a change of it."""
    changed = {}
    for name, state in after.states.items():
        known = before.states.get(name, KeyspaceState())
        if state is not known and state != known:
            changed[name] = keyspace_difference(known, state)
    return Schema(changed)


def keyspace_difference(before: KeyspaceState, after: KeyspaceState) -> KeyspaceState:
    if before.drops != after.drops:
        # Ids of tables dropped before are known to whoever merges it, and follow for the rest.
        return msgspec.structs.replace(after, dropped=())
    return KeyspaceState(
        drops=after.drops,
        creation=None if before.creation == after.creation else after.creation,
        replication=None if before.replication == after.replication else after.replication,
        first_copy=None if before.first_copy == after.first_copy else after.first_copy,
        tables={
            name: table
            for name, table in after.tables.items()
            if before.tables.get(name) != table
        },
        durable_writes=(
            None if before.durable_writes == after.durable_writes else after.durable_writes
        ),
        types={
            name: type_
            for name, type_ in after.types.items()
            if before.types.get(name) != type_
        },
    )
