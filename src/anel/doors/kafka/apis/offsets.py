"""The requests on a log's bounds: ListOffsets, OffsetForLeaderEpoch and DeleteRecords.

Consumers see only what Raft has committed, so no log is ever truncated behind them. All records
therefore belong to epoch 0, whichever leader epoch Metadata gives
(docs/design/kafka.md#leaders-and-the-leader-epoch).
"""

from collections import Counter
from contextlib import suppress

from anel.doors.kafka.apis.partitions import READ_AGAIN, for_each_partition
from anel.doors.kafka.broker import Call, Handler
from anel.doors.kafka.codec import Api, Message
from anel.doors.kafka.errors import Code, KafkaError
from anel.doors.kafka.logs import batches, records
from anel.doors.kafka.logs.access import Logs
from anel.doors.kafka.logs.commands import Describe, Search, Truncate
from anel.doors.kafka.topics.topic import Topic, items_of
from anel.security.permissions import Permission

LIST_OFFSETS = Api(
    2,
    "ListOffsets",
    (1, 10),
    flexible=6,
    usual=7,
    request="""
        replica_id int32 = -1
        isolation_level int8 2+
        topics []
            name string
            partitions []
                index int32
                current_leader_epoch int32 4+ = -1
                wanted_timestamp int64
        timeout_ms int32 10+
    """,
    response="""
        throttle_time_ms int32 2+
        topics []
            name string
            partitions []
                index int32
                error_code int16
                timestamp int64 = -1
                offset int64 = -1
                leader_epoch int32 4+ = -1
    """,
)
OFFSET_FOR_LEADER_EPOCH = Api(
    23,
    "OffsetForLeaderEpoch",
    (2, 4),
    flexible=4,
    request="""
        replica_id int32 3+ = -2
        topics []
            name string
            partitions []
                index int32
                current_leader_epoch int32 = -1
                wanted_epoch int32
    """,
    response="""
        throttle_time_ms int32
        topics []
            name string
            partitions []
                error_code int16
                index int32
                leader_epoch int32 = -1
                end_offset int64 = -1
    """,
)
DELETE_RECORDS = Api(
    21,
    "DeleteRecords",
    (0, 2),
    flexible=2,
    request="""
        topics []
            name string
            partitions []
                index int32
                offset int64
        timeout_ms int32
    """,
    response="""
        throttle_time_ms int32
        topics []
            name string
            partitions []
                index int32
                low_watermark int64 = -1
                error_code int16
    """,
)
LATEST, EARLIEST, MAX_TIMESTAMP, EARLIEST_LOCAL, LATEST_TIERED = -1, -2, -3, -4, -5
_FIRST_VERSIONS = {
    LATEST: 0,
    EARLIEST: 0,
    MAX_TIMESTAMP: 7,
    EARLIEST_LOCAL: 8,
    LATEST_TIERED: 9,
}
_NEVER_MS = (1 << 63) - 1


async def list_offsets(call: Call, request: Message) -> Message:
    logs, is_committed = call.broker.logs, request["isolation_level"] == 1
    named = Counter(
        (asked["name"], each["index"])
        for asked in request["topics"]
        for each in asked["partitions"]
    )

    async def serve(topic: Topic, partition: Message) -> Message:
        key, wanted = topic.log_key(partition["index"]), partition["wanted_timestamp"]
        if named[topic.name, partition["index"]] > 1:
            raise KafkaError(Code.INVALID_REQUEST)
        if wanted >= 0:
            return await _first_at(logs, key, wanted, is_committed)
        if wanted not in _FIRST_VERSIONS or call.version < _FIRST_VERSIONS[wanted]:
            raise KafkaError(Code.UNSUPPORTED_VERSION)
        if wanted == LATEST_TIERED:
            return {}  # There is no tiered storage.
        bounds = (await logs.run(key, Describe())).checked()
        if wanted == MAX_TIMESTAMP:
            return await _greatest(logs, key, bounds.time_ms, is_committed)
        end = bounds.visible_end(is_committed=is_committed)
        return {"offset": end if wanted == LATEST else bounds.start, "leader_epoch": 0}

    return await for_each_partition(call, request, Permission.DESCRIBE, serve)


async def _first_at(logs: Logs, key: bytes, time_ms: int, is_committed: bool) -> Message:
    """Find the first record whose timestamp is at least `time_ms`."""
    offset = 0
    while True:
        reply = (await logs.run(key, Search(time_ms, offset, is_committed))).checked()
        for found, timestamp in await _times_in(logs, reply.records):
            if found >= reply.start and timestamp >= time_ms:
                return {"offset": found, "timestamp": timestamp, "leader_epoch": 0}
        offset = reply.offset
        if offset >= reply.visible_end(is_committed=is_committed):
            return {}


async def _times_in(logs: Logs, batch: bytes) -> list[tuple[int, int]]:
    if not batch:
        return []
    with suppress(KafkaError):
        async with logs.searching:
            unpacked = await records.unpack_in_slices(batch, logs.pace)
            return [(record.offset, record.timestamp) for record in unpacked]
    header = batches.header_of(batch)  # It is too large to unpack.
    return [
        (offset, header.max_timestamp) for offset in (header.base_offset, header.last_offset)
    ]


async def _greatest(logs: Logs, key: bytes, ever_ms: int, is_committed: bool) -> Message:
    """Find the first record with the greatest timestamp among those still in the log.

    `ever_ms` is the greatest timestamp ever appended; its record may have been removed. As in Kafka,
    a reader of committed records gets none if that record is beyond the last stable offset.
    """
    if ever_ms < 0:
        return {}
    if found := await _first_at(logs, key, ever_ms, is_committed):
        return found
    # The log may start inside its first batch, whose header then tells of a deleted record.
    reply = (await logs.run(key, Search(0, 0, is_committed=False, uses_marks=False))).checked()
    times = await _times_in(logs, reply.records)
    greatest_ms = max((ms for offset, ms in times if offset >= reply.start), default=-1)
    while reply.offset < reply.visible_end(is_committed=False):
        rest = Search(_NEVER_MS, reply.offset, is_committed=False, uses_marks=False)
        reply = (await logs.run(key, rest)).checked()
        greatest_ms = max(greatest_ms, reply.time_ms)
    return {} if greatest_ms < 0 else await _first_at(logs, key, greatest_ms, is_committed)


async def offset_for_leader_epoch(call: Call, request: Message) -> Message:
    async def serve(topic: Topic, partition: Message) -> Message:
        if partition["wanted_epoch"] < 0:
            return {}
        bounds = await call.broker.logs.run(topic.log_key(partition["index"]), Describe())
        return {"leader_epoch": 0, "end_offset": bounds.checked().end}

    return await for_each_partition(call, request, Permission.DESCRIBE, serve)


async def delete_records(call: Call, request: Message) -> Message:
    async def serve(topic: Topic, partition: Message) -> Message:
        if "delete" not in items_of(topic.setting("cleanup.policy")):
            raise KafkaError(Code.POLICY_VIOLATION)
        key = topic.log_key(partition["index"])
        reply = await call.broker.logs.run(key, Truncate(partition["offset"]))
        return {"low_watermark": reply.checked().start}

    return await for_each_partition(
        call, request, Permission.DROP, serve, Code.REQUEST_TIMED_OUT
    )


HANDLERS = [
    Handler(LIST_OFFSETS, list_offsets, READ_AGAIN),
    Handler(OFFSET_FOR_LEADER_EPOCH, offset_for_leader_epoch, READ_AGAIN),
    Handler(DELETE_RECORDS, delete_records),
]
