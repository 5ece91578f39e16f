"""Topics, groups and transactional ids as objects of a backup (`anel.doors.kit.backups.objects`).

An exact restore brings them as they were. Otherwise the ring may have offsets and transactions of
a later or another history. A topic then gets a new id, to which none of those refer, and its open
transactions are aborted. A group comes without members, and its offsets come with their topics.

The new id keeps the first half of the old one, so that a group whose offset is void can start at
the first record.

Source: docs/design/backups.md#restoring-objects.
"""

from collections.abc import Iterable, Iterator
from functools import partial
from hashlib import blake2b
from itertools import chain, islice

import msgspec
from msgspec.structs import replace

from anel.data.schema.schema import KAFKA
from anel.doors.kafka.groups import commands as group_commands
from anel.doors.kafka.groups import evaluator as group_evaluator
from anel.doors.kafka.groups import rows as group_rows
from anel.doors.kafka.groups.commands import Offset
from anel.doors.kafka.groups.store import GROUPS
from anel.doors.kafka.logs import commands as log_commands
from anel.doors.kafka.logs import evaluator as log_evaluator
from anel.doors.kafka.logs import rows as log_rows
from anel.doors.kafka.logs.access import LOGS
from anel.doors.kafka.logs.commands import Part, PartName
from anel.doors.kafka.logs.parts import LOG_PARTS, partitions_of, place_of
from anel.doors.kafka.participant import Decision, TransactionRef
from anel.doors.kafka.topics.catalog import CATALOG_KEY, TOPICS
from anel.doors.kafka.topics.evaluator import TOTALS, change_row, topic_in, topic_row
from anel.doors.kafka.topics.table_topics import is_table_name, table_topic_id
from anel.doors.kafka.topics.topic import LINEAGE_SIZE, Topic, is_valid_name
from anel.doors.kafka.transactions import record as transactions
from anel.doors.kafka.transactions.coordinator import TRANSACTIONS
from anel.doors.kit.backups.objects import (
    Attempt,
    Caveat,
    Contents,
    Kind,
    Large,
    Partition,
    Position,
    Positions,
    Reader,
    RingRows,
    Row,
    Small,
    Verdict,
    Wanted,
    compare,
)
from anel.doors.kit.changes.tables import streams_of
from anel.doors.kit.object_rows import object_in, object_row
from anel.errors import CommandFailed
from anel.limits import KAFKA_GROUP_KEPT_MS, KAFKA_TRANSACTIONAL_ID_KEPT_MS
from anel.programs.claims import claim_row
from anel.programs.program import Moment
from anel.programs.restore import content
from anel.programs.rows import overlaid
from anel.storage.store import Record

_TOPICS, _LOGS, _PARTS, _GROUPS, _TRANSACTIONS = (
    f"{KAFKA}.{name}" for name in (TOPICS, LOGS, LOG_PARTS, GROUPS, TRANSACTIONS)
)
type _Trace = list[
    tuple[bytes, int, int]
]  # Each log's key, and the range of its parts' numbers.

# ---------------------------------------------------------------------- topics


def _find_topics(reader: Reader, wanted: Wanted | None) -> Iterator[Large]:
    if wanted is None:
        found = (topic_in(*each, reader.now_ms) for each in reader.rows(_TOPICS, CATALOG_KEY))
        yield from (_topic(reader, topic, topic) for topic in found if topic)
        return
    name, new_name = wanted.name, wanted.target
    if is_table_name(name):
        raise CommandFailed(f"the topic {name} belongs to a table: restore that with --table")
    raw = reader.row(_TOPICS, CATALOG_KEY, topic_row(name)) if is_valid_name(name) else b""
    if (old := object_in(raw, Topic, reader.now_ms)) is None:
        raise wanted.missing()
    if not is_valid_name(new_name) or is_table_name(new_name):
        raise wanted.invalid(
            "up to 249 letters, digits, '.', '_' and '-', and no name of a table's topic"
        )
    copy_id = blake2b(old.id + new_name.encode(), digest_size=len(old.id)).digest()
    copy = replace(old, name=new_name, id=copy_id, creator="")
    yield _topic(reader, old, old if new_name == name else copy)


def _topic(reader: Reader, old: Topic, named: Topic) -> Large:
    root = Row(_TOPICS, CATALOG_KEY, topic_row(named.name), object_row(named))
    indexes = range(old.partitions)

    def contents(attempt: Attempt) -> Contents:
        own_id = named.id[:LINEAGE_SIZE] + attempt.stamp.to_bytes(8, "big")
        new = named if attempt.is_exact else replace(named, id=own_id)
        keys = [(old.log_key(index), new.log_key(index)) for index in indexes]
        numbers = [[name.number for name in _part_names(reader, key)] for key, _ in keys]
        trace = [
            (key, min(some, default=0), max(some, default=-1))
            for (_, key), some in zip(keys, numbers, strict=True)
        ]
        logs = (_log(reader, *pair, is_exact=attempt.is_exact) for pair in keys)
        positions = reader.positions(_log_name(old.id), _log_name(new.id))
        return Contents(
            [
                (root.suffix, object_row(new)),
                # Its logs have no due rows until the sweeper has told them of this change.
                (change_row(new), object_row(new, due_ms=reader.now_ms)),
                (TOTALS, b""),
            ],
            parts=(
                Row(_PARTS, *place_of(new_key, name), place_of(key, name)[0])
                for key, new_key in keys
                for name in _part_names(reader, key)
            ),
            partitions=filter(None, logs),
            positions=positions if new.name == old.name else (),
            trace=msgspec.msgpack.encode(trace),
        )

    def judge(root: Row, present: bytes, now_ms: int) -> Verdict:
        known = object_in(present, Topic, now_ms)
        if known is None or known.stems_from(named.id):
            return Verdict.CHANGED if known else Verdict.ABSENT
        return Verdict.OTHER if _has_records(reader, old) else Verdict.CHANGED

    return Large(named.name, root, contents, judge, claim_row(named.name.encode()))


def _expiries(reader: Reader, wanted: Wanted | None) -> Iterator[Caveat]:
    for found in _find_topics(reader, wanted):
        topic = object_in(found.root.raw, Topic, reader.now_ms)
        assert topic is not None
        name = wanted.name if wanted else topic.name  # Its logs are under the backup's id.
        old = object_in(reader.row(_TOPICS, CATALOG_KEY, topic_row(name)), Topic, reader.now_ms)
        assert old is not None
        what = f"the oldest records of topic {topic.name}"
        times_ms = _oldest_times(reader, old)
        yield from reader.outlived(what, found.root, topic.policy.retention_ms, times_ms)


def _oldest_times(reader: Reader, topic: Topic) -> Iterator[int]:
    """Yield when the retention of each partition's first part or batch began.

    The head's own note of that is stale from a compaction or a truncation until the next trim.
    """
    for key in map(topic.log_key, range(topic.partitions)):
        if head := _head(reader, key):
            yield from islice(_retention_starts(reader, key, head), 1)


def _retention_starts(reader: Reader, key: bytes, head: log_rows.Head) -> Iterator[int]:
    part_row, batch_row = log_rows.part_row, log_rows.batch_row
    for _, raw in reader.rows(_LOGS, key, part_row(head.start)[:-1], part_row(head.end)):
        if part := object_in(raw, Part, reader.now_ms):
            yield max(part.appended_ms, part.greatest_ms)
    for _, raw in reader.rows(_LOGS, key, batch_row(head.start)[:-1], batch_row(head.end)):
        batch = log_rows.stored_batch(raw)
        yield max(batch.appended_ms, batch.header.max_timestamp)


def _has_records(reader: Reader, topic: Topic) -> bool:
    heads = (_head(reader, topic.log_key(index)) for index in range(topic.partitions))
    return any(head and head.start < head.end for head in heads)


def _topic_names(scan: RingRows) -> Iterator[str]:
    return (topic.name for each in scan(_TOPICS, CATALOG_KEY) if (topic := topic_in(*each, 0)))


def _log_name(topic_id: bytes) -> str:
    return f"kafka/{topic_id.hex()}"


def _head(reader: Reader, key: bytes) -> log_rows.Head | None:
    return object_in(reader.row(_LOGS, key, log_rows.HEAD), log_rows.Head, reader.now_ms)


def _part_names(reader: Reader, key: bytes) -> Iterator[PartName]:
    for _, raw in reader.rows(_LOGS, key, log_rows.part_row(0)[:-1], log_rows.writer_row(0)):
        if part := object_in(raw, Part, reader.now_ms):
            yield part.name


def _log(reader: Reader, key: bytes, new_key: bytes, *, is_exact: bool) -> Partition | None:
    if (head := _head(reader, key)) is None:
        return None
    changes: dict[bytes, bytes] = {}
    refs = (each.ref for each in head.transactions.values())
    if decisions := _decisions(reader, refs, is_exact=is_exact):
        payload = log_commands.encode(list(map(log_commands.CloseTransaction, decisions)))
        outcome = log_evaluator.evaluate(payload, reader.partition(_LOGS, key), _moment(reader))
        changes = dict(outcome.records)
        head = object_in(changes[log_rows.HEAD], log_rows.Head, reader.now_ms) or head

    def rows(after: bytes) -> Iterator[Record]:
        later = sorted(each for each in changes.items() if after < each[0] < log_rows.DELETED)
        return overlaid(reader.rows(_LOGS, key, after, log_rows.DELETED), later)

    return Partition(
        _LOGS, new_key, rows, (log_rows.HEAD, object_row(replace(head, due_ms=None)))
    )


def _partitions(trace: bytes) -> Iterator[tuple[str, bytes]]:
    for key, first, last in msgspec.msgpack.decode(trace, type=_Trace):
        yield _LOGS, key
        yield from ((_PARTS, each) for each in partitions_of(key, first, last))


# ---------------------------------------------------------------------- transactions


def _moment(reader: Reader) -> Moment:
    """Return the backup's time, so that a resumed restore computes the same markers."""
    return Moment(reader.taken_ms * 1000, reader.taken_ms, 0)


def _record(reader: Reader, key: bytes) -> transactions.Record | None:
    raw = reader.row(_TRANSACTIONS, key, transactions.RECORD)
    return object_in(raw, transactions.Record, reader.now_ms)


def _decisions(
    reader: Reader, refs: Iterable[TransactionRef], *, is_exact: bool
) -> list[Decision]:
    """Return how open transactions end. Only an exact restore leaves the undecided ones open."""
    decisions = []
    for ref in refs:
        record = _record(reader, ref.transactional_id.encode())
        is_known = record is not None and record.transaction == ref
        if record and is_known and record.decision:
            decisions.append(record.decision)
        elif not (is_exact and is_known):
            decisions.append(Decision(ref.producer_id, ref.epoch, ref.number, commits=False))
    return decisions


def _find_transactional_ids(reader: Reader, _: Wanted | None) -> Iterator[Small]:
    for key in reader.keys(_TRANSACTIONS):
        if (record := _record(reader, key)) is None:
            continue
        raw = reader.row(_TRANSACTIONS, key, transactions.RECORD)
        if not reader.is_exact:
            # It forgets its transaction, which must decide nothing in the ring's own logs.
            producer = record.producer._replace(epoch=record.producer.epoch + record.is_open)
            raw = object_row(
                transactions.Record(producer, record.timeout_ms),
                expiry_ms=reader.now_ms + KAFKA_TRANSACTIONAL_ID_KEPT_MS,
            )
        yield Small(key.decode(), [Row(_TRANSACTIONS, key, transactions.RECORD, raw)])


# ---------------------------------------------------------------------- groups


def _group(reader: Reader, key: bytes) -> dict[bytes, bytes]:
    """Return a group's rows, with the offsets of the transactions that had been decided."""
    rows = dict(reader.rows(_GROUPS, key))
    first, last = group_rows.producer_row(0), group_rows.producer_row(1 << 63)
    producers = (
        object_in(raw, group_rows.Producer, reader.now_ms)
        for suffix, raw in rows.items()
        if first <= suffix < last
    )
    refs = [each.open for each in producers if each and each.open]
    for decision in _decisions(reader, refs, is_exact=True):
        payload = group_commands.encode(group_commands.CloseTransaction(decision))
        partition = reader.partition(_GROUPS, key)
        partition.update(rows)
        rows.update(group_evaluator.evaluate(payload, partition, _moment(reader)).records)
    return {suffix: raw for suffix, raw in rows.items() if content(raw) is not None}


def _is_offset(suffix: bytes) -> bool:
    return group_rows.OFFSETS[0] <= suffix < group_rows.OFFSETS[1]


def _empty_group(reader: Reader, key: bytes, rows: dict[bytes, bytes]) -> Small:
    old = object_in(rows.get(group_rows.HEAD, b""), group_rows.Head, 0) or group_rows.Head()
    head = old.emptied(reader.now_ms)
    raw = object_row(head, due_ms=head.expiry_ms)
    return Small(key.decode(), [Row(_GROUPS, key, group_rows.HEAD, raw)])


def _renewed(raw_head: bytes, now_ms: int) -> bytes:
    """Return a head that lasts the default time, or an old backup's offsets would go at once."""
    head = object_in(raw_head, group_rows.Head, 0)
    assert head is not None
    if head.expiry_ms + group_rows.EXPIRY_STEP_MS >= now_ms + KAFKA_GROUP_KEPT_MS:
        return raw_head
    head.keep(now_ms)
    return object_row(head, due_ms=head.expiry_ms)


def _find_groups(reader: Reader, _: Wanted | None) -> Iterator[Small]:
    for key in reader.keys(_GROUPS):
        rows = _group(reader, key)
        if group_rows.HEAD in rows and reader.is_exact:
            rows[group_rows.HEAD] = _renewed(rows[group_rows.HEAD], reader.now_ms)
            own = [Row(_GROUPS, key, *each) for each in sorted(rows.items())]
            yield Small(key.decode(), [each for each in own if not _is_offset(each.suffix)])
        elif group_rows.HEAD in rows:
            yield _empty_group(reader, key, rows)


def _find_offsets(reader: Reader) -> Iterator[Position]:
    shards = {
        (table_topic_id(stream.id), index): stream.shard(index).name
        for table in reader.backup.tables()
        for stream in streams_of(table)
        for index in range(stream.shards)
    }

    def at(group: Small, offsets: list[Offset], log: str, new_log: str) -> Iterable[Small]:
        if new_log != log:
            topic_id = bytes.fromhex(new_log.rpartition("/")[2])
            offsets = [replace(offset, topic_id=topic_id) for offset in offsets]
        rows = (
            group.root._replace(suffix=group_rows.offset_row(each.at), raw=object_row(each))
            for each in offsets
        )
        return chain(
            [group], (Small(group.name, [row], _judge_offset, overwrites=True) for row in rows)
        )

    for key in reader.keys(_GROUPS):
        rows = _group(reader, key)
        by_log: dict[str, list[Offset]] = {}
        for suffix, raw in rows.items():
            if _is_offset(suffix) and (offset := object_in(raw, Offset, 0)):
                shard = shards.get((offset.topic_id, offset.at.partition))
                by_log.setdefault(shard or _log_name(offset.topic_id), []).append(offset)
        group = _empty_group(reader, key, rows)._replace(is_placeholder=True)
        for log, offsets in by_log.items():
            yield Position(log, partial(at, group, offsets, log))


def _judge_offset(root: Row, present: bytes, now_ms: int) -> Verdict:
    """The log is absent, so any other offset that the ring has for it is void."""
    return Verdict.SAME if compare(root, present, now_ms) is Verdict.SAME else Verdict.ABSENT


GROUP = Kind("consumer group", (_GROUPS,), _find_groups, varies_by_run=True)
TOPIC = Kind(
    "Kafka topic",
    (_TOPICS, _LOGS, _PARTS),
    _find_topics,
    option="topic",
    advice="was created again: delete it, or restore it under another name with --topic and --as",
    partitions=_partitions,
    logs="kafka/",
    has_ids=True,
    names_in_ring=_topic_names,
    expiries=_expiries,
)
TRANSACTIONAL_ID = Kind(
    "transactional id", (_TRANSACTIONS,), _find_transactional_ids, varies_by_run=True
)
OFFSET = Positions(_GROUPS, _find_offsets)
