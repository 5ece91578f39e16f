"""A schema as bytes: on disk, between nodes, and what its digest is made of.

    format 3    1 byte, then msgpack of one array with a map of keyspace names to states
    format 2    the same without indexes; written as long as there has been none, so that
                earlier releases read it
    format 1    the same with a number instead of a placement, and without what came after:
                durable_writes, types, options, added and dropped columns, renames

The bytes are canonical: equal schemas have equal bytes, whatever order things arrived in.
"""

from typing import cast

import msgspec

from anel.data.replication import simple
from anel.data.schema.schema_state import (
    ColumnState,
    KeyspaceDefinition,
    KeyspaceState,
    OptionValue,
    Stamp,
    TableDefinition,
    TableState,
)
from anel.errors import CorruptData, UnknownFormat

FORMAT = 3  # On disk and between nodes: never renumber.


class _Body(msgspec.Struct, frozen=True, array_like=True):
    states: dict[str, KeyspaceState]


class _TableState2(msgspec.Struct, frozen=True, array_like=True):
    drops: int
    creation: tuple[Stamp, TableDefinition] | None
    truncated_at: int
    columns: dict[str, ColumnState]
    options: dict[str, tuple[Stamp, OptionValue]]
    renames: dict[str, tuple[Stamp, str]]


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


def encode_states(states: dict[str, KeyspaceState]) -> bytes:
    """Write what a node knows, by keyspace, as canonical bytes."""
    if any(table.indexes for state in states.values() for table in state.tables.values()):
        return bytes((FORMAT,)) + _encoder.encode(_Body(states))
    states = {name: _as_format_2(state) for name, state in states.items()}
    return b"\2" + _encoder.encode(_Body(states))


def decode_states(data: bytes) -> dict[str, KeyspaceState]:
    """Read what `encode_states` wrote, in this format or an earlier one.

    Raises:
        UnknownFormat: A newer release wrote it.
        CorruptData: The bytes are not a schema.
    """
    written = data[0] if data else 0
    try:
        if written in {2, FORMAT}:
            return _decoder.decode(data[1:]).states
        if written == 1:
            states = _decoder1.decode(data[1:]).states
            return {name: _of_format_1(state) for name, state in states.items()}
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise CorruptData(f"schema cannot be read: {error}") from error
    raise UnknownFormat(
        f"schema format {written or 'none'} is unknown; this release reads formats up to "
        f"{FORMAT}: start the release that wrote it"
    )


def _as_format_2(state: KeyspaceState) -> KeyspaceState:
    tables = {
        name: _TableState2(
            table.drops,
            table.creation,
            table.truncated_at,
            table.columns,
            table.options,
            table.renames,
        )
        for name, table in state.tables.items()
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
