"""The streams of deleted DynamoDB tables, which can be read for a day, like any disabled stream.

One partition beside the shards has a row for each, which expires by itself. That row is written
before the table is dropped. A restore can bring the table back, so a table's own stream takes
precedence.

In the schema, a test suite's thousands of deleted tables would burden every node. Only grants on
the keyspace open such a stream, because a copy of the table's grants could not be revoked.
"""

from collections.abc import Iterator

import msgspec

from anel.data.schema.schema import AWS
from anel.data.token import murmur3_token, prefix_of
from anel.doors.kit.backend import Table
from anel.doors.kit.backups.objects import Reader
from anel.doors.kit.changes.outbox import RETENTION_MS, Stream
from anel.doors.kit.changes.shards import (
    STREAMS,
    Keep,
    Retire,
    kept_value,
    shard_program,
    streams_table,
)
from anel.doors.kit.object_rows import suffix_of
from anel.doors.kit.ring import Ring
from anel.programs.program import Language, Program

PARTITION = b"deleted"  # On disk: never change. Every shard's key has a slash.
# For so long after a stream's day, a function can learn what it has missed. ListStreams has to skip
# these rows, so they do not stay as long as a shard's head.
LINGERS_MS = 6 * RETENTION_MS
_PAGE_ROWS = 128


class TableStream(msgspec.Struct, frozen=True, omit_defaults=True):
    """A stream, and what its readers need of its table. Stored as JSON: never rename a field.

    Attributes:
        key: The table's KeySchema, as DynamoDB's API shows it.
        home: The region and the account that have created the table, if they are known.
    """

    table: str
    key: list[dict[str, str]]
    stream: Stream
    home: str = ""

    @property
    def name(self) -> str:
        """The end of the stream's ARN. On disk: never change."""
        return f"{self.table}/stream/{self.stream.label}"


_decode = msgspec.json.Decoder(TableStream).decode


async def keep_stream(ring: Ring, kept: TableStream) -> None:
    """Store a disabled stream, so that it outlives its table."""
    assert kept.stream.disabled_ms is not None
    table, suffix = streams_table(ring), suffix_of(kept.name.encode())
    expiry_ms = kept.stream.disabled_ms + RETENTION_MS + LINGERS_MS
    for shard in map(kept.stream.shard, range(kept.stream.shards)):
        await ring.run(table, shard_program(table, shard, Retire(expiry_ms)))
    payload = msgspec.msgpack.encode(Keep(suffix, msgspec.json.encode(kept), expiry_ms))
    await ring.run(table, Program(Language.STREAM, _prefix(table), (), payload, writes=True))


async def outliving_streams(
    ring: Ring, prefix: str, *, after: str = "", count: int | None = None
) -> list[TableStream]:
    """List, in order, the stored streams whose names have a prefix and follow `after`.

    They may be up to `LINGERS_MS` too old to be read. The list ends with the page that fills `count`.
    """
    table = ring.backend.table(AWS, STREAMS)
    first, last = max(prefix.encode(), after.encode() + b"\0"), prefix.encode() + b"\xff"
    if table is None or first >= last:
        return []
    start, end = (_prefix(table) + suffix_of(each) for each in (first, last))
    found: list[TableStream] = []
    async for page in ring.scan(table, start, end, rows_max=_PAGE_ROWS):
        values = (kept_value(raw, ring.backend.now_ms()) for _, raw in page.rows)
        found += map(_decode, filter(None, values))
        if count is not None and len(found) >= count:
            break
    return found


def outliving_in(reader: Reader) -> Iterator[tuple[bytes, bytes, TableStream]]:
    """Yield the suffix, the raw row and the content of each such stream in a backup."""
    for suffix, raw in reader.rows(f"{AWS}.{STREAMS}", PARTITION):
        if value := kept_value(raw, reader.now_ms):
            yield suffix, raw, _decode(value)


def _prefix(table: Table) -> bytes:
    return prefix_of(table.id, murmur3_token(PARTITION), PARTITION)
