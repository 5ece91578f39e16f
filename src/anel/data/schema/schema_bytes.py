"""A schema as bytes: on disk, between nodes, and what its digest is made of.

    format 4    1 byte, then msgpack of one array: a map of keyspace names to states, and
                `Schema.created_until`
    format 3    the same without the order of creations
    format 2    the same without indexes
    format 1    the same with a number instead of a placement, and without what came after:
                durable_writes, types, options, added and dropped columns, renames

The oldest of the formats 2 to 4 that can hold a schema is written, so that earlier releases read it.
The bytes are canonical: equal schemas have equal bytes, whatever order things arrived in.
"""

from typing import cast

import msgspec

from anel.data.replication import simple
from anel.data.schema.schema_state import (
    KeyspaceDefinition,
    KeyspaceState,
    Stamp,
    TableState,
)
from anel.errors import CorruptData, UnknownFormat

FORMAT = 4  # On disk and between nodes: never renumber.
_TABLE_FIELDS = {2: 6, 3: 7}  # How many fields of a `TableState` the older formats have.


class _Body(msgspec.Struct, frozen=True, array_like=True):
    states: dict[str, KeyspaceState]
    created_until: int = 0


class _KeyspaceState1(msgspec.Struct, frozen=True, array_like=True):
    drops: int
    creation: tuple[Stamp, tuple[int, bool]] | None
    replication: tuple[Stamp, int] | None
    first_copy: tuple[Stamp, bool] | None
    tables: dict[str, TableState]
    dropped: tuple[bytes, ...]


class _Body1(msgspec.Struct, frozen=True, array_like=True):
    states: dict[str, _KeyspaceState1]


_encoder = msgspec.msgpack.Encoder(order="deterministic")
_decoder = msgspec.msgpack.Decoder(_Body)
_decoder1 = msgspec.msgpack.Decoder(_Body1)


def encode_states(states: dict[str, KeyspaceState], created_until: int) -> bytes:
    """Write what a node knows, by keyspace, as canonical bytes."""
    if created_until:
        return bytes((FORMAT,)) + _encoder.encode(_Body(states, created_until))
    has_indexes = any(
        table.indexes for each in states.values() for table in each.tables.values()
    )
    written = 3 if has_indexes else 2
    older = {name: _cut(state, _TABLE_FIELDS[written]) for name, state in states.items()}
    return bytes((written,)) + _encoder.encode((older,))


def decode_states(data: bytes) -> tuple[dict[str, KeyspaceState], int]:
    """Read what `encode_states` wrote, in this format or an earlier one.

    Raises:
        UnknownFormat: A newer release wrote it.
        CorruptData: The bytes are not a schema.
    """
    written = data[0] if data else 0
    try:
        if 2 <= written <= FORMAT:
            body = _decoder.decode(data[1:])
            return body.states, body.created_until
        if written == 1:
            states = _decoder1.decode(data[1:]).states
            return {name: _of_format_1(state) for name, state in states.items()}, 0
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise CorruptData(f"schema cannot be read: {error}") from error
    raise UnknownFormat(
        f"schema format {written or 'none'} is unknown; this release reads formats up to "
        f"{FORMAT}: start the release that wrote it"
    )


def _cut(state: KeyspaceState, fields: int) -> KeyspaceState:
    """Return a keyspace with only the first fields of each table, for an older format."""
    tables = {
        name: msgspec.structs.astuple(each)[:fields] for name, each in state.tables.items()
    }
    return msgspec.structs.replace(state, tables=cast("dict[str, TableState]", tables))


def _of_format_1(state: _KeyspaceState1) -> KeyspaceState:
    creation = None
    if state.creation is not None:
        stamp, (copies, first_copy) = state.creation
        creation = (stamp, KeyspaceDefinition(simple(copies), first_copy))
    replication = None
    if state.replication is not None:
        replication = (state.replication[0], simple(state.replication[1]))
    return KeyspaceState(
        drops=state.drops,
        creation=creation,
        replication=replication,
        first_copy=state.first_copy,
        tables=state.tables,
        dropped=state.dropped,
    )
