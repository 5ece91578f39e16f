"""Fetch: reads whole batches from logs, and waits for appends while there are too few bytes."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import partial
from itertools import groupby
from operator import itemgetter

from msgspec.structs import replace

from anel.doors.kafka.apis.differences import note_missed_records
from anel.doors.kafka.apis.partitions import (
    READ_AGAIN,
    at_once,
    named_topics,
    partition_error,
    topic_with,
)
from anel.doors.kafka.broker import Call, Handler
from anel.doors.kafka.codec import Api, Message
from anel.doors.kafka.errors import Code, KafkaError
from anel.doors.kafka.fetch_sessions import FetchSession, Subscription
from anel.doors.kafka.logs import batches
from anel.doors.kafka.logs.access import is_table_key
from anel.doors.kafka.logs.commands import Read, Reply
from anel.doors.kafka.topics.topic import NameOrId, Topic
from anel.limits import (
    KAFKA_FETCH_BYTES_MAX,
    KAFKA_PARTITIONS_AT_ONCE,
    KAFKA_READ_BATCHES_MAX,
    KAFKA_SLICE_BYTES,
)
from anel.security.permissions import Permission

FETCH = Api(
    1,
    "Fetch",
    (4, 18),
    flexible=12,
    usual=12,
    request="""
        replica_id int32 0-14 = -1
        max_wait_ms int32
        min_bytes int32
        max_bytes int32
        isolation_level int8
        session_id int32 7+
        session_epoch int32 7+ = -1
        topics []
            name string 0-12
            name uuid 13+
            partitions []
                index int32
                current_leader_epoch int32 9+ = -1
                fetch_offset int64
                last_fetched_epoch int32 12+ = -1
                follower_start_offset int64 5+ = -1
                max_bytes int32
        forgotten_topics [] 7+
            name string 7-12
            name uuid 13+
            partitions [int32]
        rack_id string 11+
    """,
    response="""
        throttle_time_ms int32
        session_error_code int16 7+
        new_session_id int32 7+
        topics []
            name string 0-12
            name uuid 13+
            partitions []
                index int32
                error_code int16
                high_watermark int64 = -1
                last_stable_offset int64 = -1
                log_start_offset int64 5+ = -1
                aborted_transactions []?
                    producer_id int64
                    first_offset int64
                preferred_read_replica int32 11+ = -1
                records bytes
    """,
)
_TOPIC_IDS_SINCE = 13
_BATCHES_AT_ONCE = 6_144  # Of the logs that are read concurrently: about 12 ms.
_PARTS_AT_ONCE = 160  # The same for parts: five of KAFKA_LARGE_BYTES from each log.
_READ_PARTS_MAX = 32  # Of one log, whose parts are smaller if its `segment.bytes` is.


@dataclass(slots=True)
class _Partition:
    """What has been read from one log so far.

    Attributes:
        offset: The offset at which the next read starts.
        room_bytes: What is left of the client's limit for this partition.
        bounds: The log's latest reply, which gives its start, end and last stable offset.
    """

    topic: NameOrId
    index: int
    offset: int
    room_bytes: int
    key: bytes = b""
    error: KafkaError | None = None
    bounds: Reply | None = None
    is_full: bool = False
    records: list[bytes] = field(default_factory=list)
    aborted: dict[tuple[int, int], None] = field(default_factory=dict)


class _Fetch:
    """The state of one Fetch request, across its attempts to read.

    Attributes:
        partitions: The progress of each partition that this request has had to read.
    """

    def __init__(self, call: Call, request: Message, session: FetchSession) -> None:
        self._call = call
        self._broker = call.broker
        self._session = session
        self.partitions: dict[Subscription, _Partition] = {}
        self._is_committed = request["isolation_level"] == 1
        self._min_bytes = request["min_bytes"]
        self._room_bytes = min(request["max_bytes"], KAFKA_FETCH_BYTES_MAX)
        self.may_wait = request["max_wait_ms"] > 0 and self._min_bytes > 0 and len(session) > 0
        self.size_bytes = 0
        self._unused_bytes = 0  # Of the batches that were loaded, and did not fit.

    async def _find_due(self) -> list[Subscription]:
        """Return the partitions to read, after looking up the logs of the new ones."""
        call, session = self._call, self._session
        if self.may_wait:
            due = session.due(self._broker.logs, self._broker.fetch_sessions.being_read)
        else:
            due = session.all_due()
        if new := [each for each in due if each not in self.partitions]:
            asked = _by_topic([(each.topic, each.wanted) for each in new])
            topics = await named_topics(call, {"topics": asked}, Permission.SELECT)
            session.topics |= topics
            for each in new:
                self.partitions[each] = _look_up(call, topics, each)
            session.watch_logs({each: self.partitions[each].key for each in new})
        return due

    async def attempt(self) -> bool:
        """Read what is new; return whether the response should be sent now."""
        due = await self._find_due()
        self._session.mark_read(due, self._broker.logs)
        partitions = [self.partitions[each] for each in due]
        readable = [each for each in partitions if each.error is None]
        keys = [each.key for each in readable]
        being_read = self._broker.fetch_sessions.being_read
        being_read.update(keys)
        try:
            for at in range(0, len(readable), KAFKA_PARTITIONS_AT_ONCE):
                await self._read(readable[at : at + KAFKA_PARTITIONS_AT_ONCE])
        finally:
            being_read.difference_update(keys)
        return self.size_bytes >= self._min_bytes or any(
            each.error or each.is_full for each in partitions
        )

    def check_rights_again(self) -> None:
        """Check permissions again, since the role, a mask or the clock may have changed."""
        refusals = {}
        for name, topic in self._session.topics.items():
            try:
                if stale_reason := self._call.principal.stale_reason:
                    raise KafkaError(READ_AGAIN, stale_reason)
                self._call.require(Permission.SELECT, topic.name)
                self._call.require_table(topic)
            except KafkaError as error:
                refusals[name] = error.with_traceback(None)
        for each in self._session.subscriptions.values() if refusals else ():
            if refusal := refusals.get(each.topic):
                self.partitions[each] = _Partition(
                    each.topic, each.wanted["index"], 0, 0, error=refusal
                )

    async def _read(self, partitions: list[_Partition]) -> None:
        logs, reads = self._broker.logs, []
        if self._unused_bytes >= KAFKA_FETCH_BYTES_MAX:
            self._room_bytes = 0  # Or every further log would be read in vain too.
        # In a session that is kept, `due` has waited already.
        age_ns = 0 if self._session.is_kept else self._session.quiet_ns
        share_bytes = min(self._room_bytes // len(partitions), KAFKA_SLICE_BYTES)
        for each in partitions:
            # While there is any room, a log returns its next batch whatever the size.
            has_room = not self.size_bytes or min(self._room_bytes, each.room_bytes) > 0
            bytes_max = max(min(each.room_bytes, share_bytes), 1) if has_room else 0
            command = Read(each.offset, bytes_max, self._is_committed)
            each.bounds = logs.known_end(each.key, command, age_ns) if self.may_wait else None
            if each.bounds is None:
                reads.append((each, command))
        if reads:  # A node may evaluate all of them in one turn of its loop.
            share = min(_BATCHES_AT_ONCE // len(reads), KAFKA_READ_BATCHES_MAX)
            parts = min(_PARTS_AT_ONCE // len(reads), _READ_PARTS_MAX)
            steps = [
                partial(
                    self._read_one, each, replace(command, batches_max=share, parts_max=parts)
                )
                for each, command in reads
            ]
            await at_once(self._broker, steps)
        for each in partitions:
            if each.bounds is not None:
                self._keep(each, each.bounds)

    async def _read_one(self, partition: _Partition, command: Read) -> None:
        try:
            reply = await self._broker.logs.read(partition.key, command)
            if reply.code == Code.OFFSET_OUT_OF_RANGE:
                topic = self._session.topics[partition.topic]
                note_missed_records(self._call, topic, command.offset, reply)
            partition.bounds = reply.checked()
        except Exception as raised:  # noqa: BLE001 - It fails this partition alone.
            partition.error = partition_error(self._broker, partition.topic, raised, READ_AGAIN)

    def _keep(self, partition: _Partition, reply: Reply) -> None:
        size_bytes = len(reply.records) + sum(map(len, reply.next_records))
        if reply.part is not None:  # It was loaded whole.
            self._unused_bytes += reply.part.size_bytes - len(reply.records)
        # Only the first batch of a response may exceed the limits (KIP-74).
        if not self.size_bytes or size_bytes <= min(self._room_bytes, partition.room_bytes):
            if size_bytes:
                partition.records += reply.records, *reply.next_records
            elif not partition.records and reply.offset > partition.offset:
                partition.records.append(empty := _empty_batch(reply.offset - 1))
                size_bytes = len(empty)
            partition.aborted |= dict.fromkeys(reply.aborted)
            partition.offset = reply.offset
            partition.room_bytes -= size_bytes
            self._room_bytes -= size_bytes
            self.size_bytes += size_bytes
        else:
            self._unused_bytes += size_bytes
        partition.is_full = partition.offset < reply.visible_end(
            is_committed=self._is_committed
        )

    def answer(self, partition: _Partition) -> Message:
        bounds = partition.bounds
        if partition.error or bounds is None:
            assert partition.error is not None
            return {
                "index": partition.index,
                "aborted_transactions": [],
                **partition.error.fields,
            }
        aborted = [
            {"producer_id": id_, "first_offset": first} for id_, first in partition.aborted
        ]
        return {
            "index": partition.index,
            "high_watermark": bounds.end,
            "last_stable_offset": bounds.stable,
            "log_start_offset": bounds.start,
            "aborted_transactions": aborted if self._is_committed else None,
            "records": partition.records,
        }


def _empty_batch(offset: int) -> bytes:
    """Return an empty batch that advances a consumer past removed records."""
    return batches.build(batches.Header(base_offset=offset), b"")


async def fetch(call: Call, request: Message) -> Message:
    if call.is_gone:  # A session that was opened now would never be closed.
        return {}
    try:
        session = call.broker.fetch_sessions.advance(
            call.client, request, uses_topic_ids=call.version >= _TOPIC_IDS_SINCE
        )
    except KafkaError as error:
        return {"session_error_code": error.code}
    try:
        return await _serve(call, request, session)
    finally:
        if not session.is_kept:
            session.close()


async def _serve(call: Call, request: Message, session: FetchSession) -> Message:
    reading = _Fetch(call, request, session)
    if reading.may_wait:
        await call.broker.news.watches.wait_for(
            session.watch, reading.attempt, request["max_wait_ms"], call.when_gone
        )
    else:
        await reading.attempt()
    reading.check_rights_again()
    call.broker.counts["anel_kafka_fetched_bytes_total"] += reading.size_bytes
    answers = {}
    for subscription, each in reading.partitions.items():
        if each.error or each.records or each.is_full or is_table_key(each.key):
            session.mark_due(subscription)
        answers[subscription] = reading.answer(each)
    return {"new_session_id": session.id, "topics": _by_topic(session.respond(answers))}


def _look_up(
    call: Call, topics: Mapping[NameOrId, Topic], subscription: Subscription
) -> _Partition:
    name, wanted = subscription.topic, subscription.wanted
    partition = _Partition(name, wanted["index"], wanted["fetch_offset"], wanted["max_bytes"])
    try:
        topic = topic_with(call, Permission.SELECT, topics, name, wanted)
        call.require_table(topic)
        partition.key = topic.log_key(partition.index)
    except KafkaError as error:
        partition.error = error.with_traceback(None)
    return partition


def _by_topic(partitions: list[tuple[NameOrId, Message]]) -> list[Message]:
    """Group partitions without changing their order, so a topic may appear more than once."""
    return [
        {"name": name, "partitions": [each for _, each in some]}
        for name, some in groupby(partitions, key=itemgetter(0))
    ]


HANDLERS = [Handler(FETCH, fetch, READ_AGAIN)]
