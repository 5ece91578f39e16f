"""Finds a table's change stream, in a DynamoDB table's settings or a CQL table's options."""

from functools import lru_cache
from hashlib import blake2b
from typing import NamedTuple

import msgspec

from anel.data.dynamodb_rows import SETTINGS_OPTION, is_dynamodb_table
from anel.data.schema.keyspace import Table
from anel.doors.kit.backend import Backend
from anel.doors.kit.changes.outbox import Stream, ViewType

# A CQL table's option; it is stored as its latest stream, in JSON.
CHANGE_TOPIC = "change_topic"
_NODES_PER_SHARD = 3
_TABLES_CACHED = 1_024


class StreamedTable(NamedTuple):
    """A table whose stream is enabled; `name` is the one that its own clients use."""

    table: Table
    name: str
    stream: Stream


class _DynamoDbSettings(msgspec.Struct):
    name: str
    streams: tuple[Stream, ...] = ()


def new_stream(backend: Backend, door: str, table_name: str, view_type: ViewType) -> Stream:
    """Return a stream that starts now, with one shard per three nodes that serve `door`."""
    id_ = blake2b(f"{table_name}/{backend.now()}".encode(), digest_size=16).hexdigest()
    shards = max(1, len(backend.places(door)) // _NODES_PER_SHARD)
    return Stream(id_, view_type, shards, backend.now_ms())


def cql_stream(table: Table) -> Stream | None:
    """Return a CQL table's stream, if one is enabled."""
    stored = table.options.get(CHANGE_TOPIC)
    stream = _decode_stream(stored) if isinstance(stored, str) else None
    return stream if stream and stream.disabled_ms is None else None


def streams_of(table: Table) -> tuple[Stream, ...]:
    """Return a table's streams, including disabled ones that can still be read."""
    if is_dynamodb_table(table):
        return _decode_settings(str(table.options[SETTINGS_OPTION])).streams
    stream = cql_stream(table)
    return (stream,) if stream else ()


def own_name(table: Table) -> str:
    """Return the name under which a table's clients know it, with its keyspace for CQL."""
    if is_dynamodb_table(table):
        return _decode_settings(str(table.options[SETTINGS_OPTION])).name
    return f"{table.keyspace}.{table.name}"


def streamed(table: Table) -> StreamedTable | None:
    name, stream = table.name, cql_stream(table)
    if is_dynamodb_table(table):
        settings = _decode_settings(str(table.options[SETTINGS_OPTION]))
        name = settings.name
        stream = next((each for each in settings.streams if each.disabled_ms is None), None)
    return StreamedTable(table, name, stream) if stream else None


_decode_stream = lru_cache(_TABLES_CACHED)(msgspec.json.Decoder(Stream).decode)
_decode_settings = lru_cache(_TABLES_CACHED)(msgspec.json.Decoder(_DynamoDbSettings).decode)
