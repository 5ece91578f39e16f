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
from anel.doors.kit.changes.shards import HEAD, STREAMS, is_idle, restarted_head, shard_key
from anel.doors.kit.changes.tables import own_name, streams_of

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

    def contents(_: Attempt) -> Contents:
        return Contents(
            [(HEAD, root.raw)],
            rows=lambda after: reader.rows(_STREAMS, key, max(after, HEAD)),
            positions=positions(),
        )

    def restarted(attempt: Attempt) -> Contents:
        return Contents([(HEAD, restarted_head(attempt.stamp // 1000))], positions=positions())

    if not root.raw:  # A place in an empty shard is before the records of every history.
        yield from (each._replace(name="", judge=compare) for each in positions())
    elif is_idle(root.raw, reader.now_ms):
        # Readers may hold later numbers than an old head. It has no records that could be hidden.
        yield Large(name, root, restarted, _judge)
    else:
        yield Large(name, root, contents, _judge, in_schema=in_schema)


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
