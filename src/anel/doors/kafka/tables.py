"""The keyspace `anel_kafka`, whose tables all have one shape and are created at first use.

Every log, consumer group and transaction is one partition of a serial table. Only programs read
and change them, so any node can serve any request.
"""

from anel.data.mutation import PREFIX_HEAD_SIZE, prefix_of_key
from anel.data.schema.schema import KAFKA
from anel.data.schema.schema_state import Column, TableDefinition
from anel.data.token import murmur3_token, prefix_of
from anel.doors.kit.backend import Backend, Table
from anel.doors.kit.ring import Ring

_DEFINITION = TableDefinition(
    (Column("key", "blob", "partition"), Column("entry", "blob", "clustering")), serial=True
)


def own_table(backend: Backend, name: str) -> Table:
    return backend.table(KAFKA, name) or Ring(backend).own_table(KAFKA, name, _DEFINITION)


def partition_prefix(table: Table, key: bytes) -> bytes:
    """Return the `Program.prefix` of a partition."""
    return prefix_of(table.id, murmur3_token(key), key)


def partition_key(store_key: bytes) -> bytes:
    """Return the key of the partition that a row belongs to."""
    return prefix_of_key(store_key)[PREFIX_HEAD_SIZE:]
