"""The shards of tables' streams as objects of a backup (`anel.doors.kit.backups.objects`)."""

from collections.abc import Callable, Iterator
from functools import partial

from anel.data.schema.schema import AWS, Schema, Table
from anel.doors.kit.backups.objects import (
    Attempt,
    Contents,
    Kind,
    Large,
    Reader,
    Row,
    Small,
    Verdict,
    Wanted,
    compare,
)
from anel.doors.kit.changes.outbox import Shard
from anel.doors.kit.changes.outliving import PARTITION, outliving_in
from anel.doors.kit.changes.shards import (
    HEAD,
    STREAMS,
    is_idle,
    is_new,
    resumed_head,
    shard_key,
)
from anel.doors.kit.changes.tables import own_name, streams_of
from anel.storage.store import Record

_STREAMS = f"{AWS}.{STREAMS}"


def _find(reader: Reader, _: Wanted | None) -> Iterator[Large | Small]:
    ids = set()
    for table in reader.backup.tables():
        for stream in streams_of(table):
            ids.add(stream.id)
            for shard in map(stream.shard, range(stream.shards)):
                in_schema = partial(_has_stream, table, shard)
                yield from _shard(reader, own_name(table), shard, in_schema)
    for suffix, raw, kept in outliving_in(reader):
        if kept.stream.id not in ids:
            for shard in map(kept.stream.shard, range(kept.stream.shards)):
                yield from _shard(reader, kept.name, shard, None)
            yield Small("", [Row(_STREAMS, PARTITION, suffix, raw)])


def _shard(
    reader: Reader, owner: str, shard: Shard, in_schema: Callable[[Schema], bool] | None
) -> Iterator[Large | Small]:
    key, name = shard_key(shard), f"{owner}/{shard.index}"
    positions = partial(reader.positions, shard.name, shard.name)
    root = Row(_STREAMS, key, HEAD, reader.row(_STREAMS, key, HEAD))

    def head(attempt: Attempt) -> list[Record]:
        return [(HEAD, resumed_head(shard, root.raw, attempt.stamp // 1000))]

    def contents(attempt: Attempt) -> Contents:
        return Contents(
            head(attempt),
            rows=lambda after: reader.rows(_STREAMS, key, max(after, HEAD)),
            positions=positions(),
        )

    if root.raw:
        has_records = not is_idle(root.raw, reader.now_ms)  # Only those can be hidden.
        yield Large(name, root, contents, _judge, in_schema=in_schema if has_records else None)
        return
    # A place in an empty shard is before the records of every history.
    yield from (each._replace(name="", judge=compare) for each in positions())
    if is_new(shard, reader.now_ms):  # Its first numbers may have been given after the backup.
        yield Large("", root, lambda attempt: Contents(head(attempt)), _judge)


def _judge(root: Row, present: bytes, now_ms: int) -> Verdict:
    is_absent = compare(root, present, now_ms) is Verdict.ABSENT
    return Verdict.ABSENT if is_absent else Verdict.CHANGED


def _has_stream(table: Table, shard: Shard, schema: Schema) -> bool:
    known = schema.table(table.keyspace, table.name)
    return known is None or any(each.id == shard.stream_id for each in streams_of(known))


SHARD = Kind(
    "stream shard",
    (_STREAMS,),
    _find,
    advice="is not in the stream that the ring's table has: delete the table",
    logs="dynamodb/",
)
