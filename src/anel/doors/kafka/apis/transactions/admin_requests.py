"""The requests with which tools list, describe and abort transactions (KIP-664)."""

from collections.abc import Callable

from anel.doors.kafka.apis.partitions import READ_AGAIN, for_each_partition, with_indexes
from anel.doors.kafka.broker import Call, Handler
from anel.doors.kafka.codec import Api, Message
from anel.doors.kafka.errors import Code, KafkaError, kafka_error
from anel.doors.kafka.logs.producers import (
    KnownProducer,
    open_transactions,
    producers_in,
    scan_producers,
)
from anel.doors.kafka.patterns import matching
from anel.doors.kafka.tables import own_table, partition_key
from anel.doors.kafka.topics.topic import Topic, log_place
from anel.doors.kafka.transactions.coordinator import RETRY, TRANSACTIONS
from anel.doors.kafka.transactions.record import Record, State
from anel.doors.kit.object_rows import object_in
from anel.limits import KAFKA_LISTED_MAX, KAFKA_SLICE_BATCHES
from anel.security.permissions import Kind, Permission
from anel.storage.summary import after

LIST_TRANSACTIONS = Api(
    66,
    "ListTransactions",
    (0, 2),
    flexible=0,
    request="""
        state_filters [string]
        producer_id_filters [int64]
        duration_filter_ms int64 1+ = -1
        pattern string? 2+
    """,
    response="""
        throttle_time_ms int32
        error_code int16
        unknown_state_filters [string]
        transactions []
            transactional_id string
            producer_id int64
            state string
    """,
)
DESCRIBE_TRANSACTIONS = Api(
    65,
    "DescribeTransactions",
    (0, 0),
    flexible=0,
    request="""
        transactions [string]
    """,
    response="""
        throttle_time_ms int32
        transactions []
            error_code int16
            transactional_id string
            state string
            timeout_ms int32
            start_ms int64
            producer_id int64
            producer_epoch int16
            topics []
                name string
                partitions [int32]
    """,
)
DESCRIBE_PRODUCERS = Api(
    61,
    "DescribeProducers",
    (0, 0),
    flexible=0,
    request="""
        topics []
            name string
            partitions [int32]
    """,
    response="""
        throttle_time_ms int32
        topics []
            name string
            partitions []
                index int32
                error_code int16
                error_message string?
                producers []
                    producer_id int64
                    producer_epoch int32
                    last_sequence int32 = -1
                    last_timestamp int64 = -1
                    coordinator_epoch int32
                    transaction_start_offset int64 = -1
    """,
)
WRITE_TXN_MARKERS = Api(
    27,
    "WriteTxnMarkers",
    (1, 1),
    flexible=1,
    request="""
        markers []
            producer_id int64
            producer_epoch int16
            committed bool
            topics []
                name string
                partitions [int32]
            coordinator_epoch int32
    """,
    response="""
        markers []
            producer_id int64
            topics []
                name string
                partitions []
                    index int32
                    error_code int16
    """,
)
_TO_DESCRIBE = (Permission.DESCRIBE, Permission.MODIFY)
_STATES = {*State, "Dead", "PrepareEpochFence"}  # No transaction here is in the last two.


async def list_transactions(call: Call, request: Message) -> Message:
    """List the transactional ids whose coordinator this node is; clients ask every broker."""
    broker, pattern = call.broker, request["pattern"]
    if pattern:  # An invalid one is refused even if there are no ids.
        await matching(pattern, [], broker.ring.let_others_run)
    found: list[Message] = []
    unknown = [each for each in request["state_filters"] if each not in _STATES]
    response = {"unknown_state_filters": unknown, "transactions": found}
    if not any(
        call.principal.may_on_some(each, Kind.TRANSACTIONAL_ID) for each in _TO_DESCRIBE
    ):
        return response
    table = own_table(broker.backend, TRANSACTIONS)
    cluster, is_wanted = broker.cluster(), _filter_of(request)
    pages = broker.ring.scan(table, table.id, after(table.id), rows_max=KAFKA_SLICE_BATCHES)
    async for page in pages:
        now_ms, listed = broker.backend.now_ms(), {}
        for row_key, raw in page.rows:
            record, key = object_in(raw, Record, now_ms), partition_key(row_key)
            if (
                record is not None
                and is_wanted(record, now_ms)
                and _may_describe(call, name := key.decode())
                and cluster.leader(key) == cluster.own
            ):
                listed[name] = {"producer_id": record.producer.id, "state": record.state}
        names = list(listed)
        if pattern and names:
            names = await matching(pattern, names, broker.ring.let_others_run)
        found += (listed[name] | {"transactional_id": name} for name in names)
        if len(found) > KAFKA_LISTED_MAX:
            reason = f"more than {KAFKA_LISTED_MAX} transactional ids match; use filters"
            raise KafkaError(Code.POLICY_VIOLATION, reason)
    return response


def _filter_of(request: Message) -> Callable[[Record, int], bool]:
    states, producer_ids = set(request["state_filters"]), set(request["producer_id_filters"])
    duration_ms = request["duration_filter_ms"]

    def is_wanted(record: Record, now_ms: int) -> bool:
        return (
            (not states or record.state in states)
            and (not producer_ids or record.producer.id in producer_ids)
            and (duration_ms < 0 or now_ms - record.start_ms > duration_ms)
        )

    return is_wanted


def _may_describe(call: Call, transactional_id: str) -> bool:
    return any(call.may(each, transactional_id, Kind.TRANSACTIONAL_ID) for each in _TO_DESCRIBE)


async def describe_transactions(call: Call, request: Message) -> Message:
    found = []
    for transactional_id in dict.fromkeys(request["transactions"]):
        try:
            described = await _describe(call, transactional_id)
        except Exception as error:  # noqa: BLE001 - It fails this id alone.
            described = kafka_error(error, RETRY).fields
        found.append(described | {"transactional_id": transactional_id})
    return {"transactions": found}


async def _describe(call: Call, transactional_id: str) -> Message:
    if not _may_describe(call, transactional_id):
        raise KafkaError(Code.TRANSACTIONAL_ID_AUTHORIZATION_FAILED)
    record = await call.broker.transactions.read(transactional_id)
    if record is None:
        raise KafkaError(Code.TRANSACTIONAL_ID_NOT_FOUND)
    indexes: dict[bytes, list[int]] = {}
    for topic_id, index in map(log_place, record.logs):
        indexes.setdefault(topic_id, []).append(index)
    topics = await call.broker.topics.find_by_id(indexes)
    return {
        "state": record.state,
        "timeout_ms": record.timeout_ms,
        "start_ms": record.start_ms,
        "producer_id": record.producer.id,
        "producer_epoch": record.producer.epoch,
        "topics": [
            {"name": topic.name, "partitions": sorted(indexes[topic.id])}
            for topic in topics.values()
            if call.may_see(topic.name)
        ],
    }


async def describe_producers(call: Call, request: Message) -> Message:
    ring, room = call.broker.ring, KAFKA_LISTED_MAX

    async def serve(topic: Topic, partition: Message) -> Message:
        nonlocal room
        key = topic.log_key(partition["index"])
        transactions = await open_transactions(ring, key)
        starts = {id_: each.first_offset for id_, each in transactions.items()}
        producers = []
        async for page in scan_producers(ring, key):
            found = producers_in(page, ring.backend.now_ms())
            if (room := room - len(found)) < 0:
                reason = f"a response lists at most {KAFKA_LISTED_MAX} producers"
                raise KafkaError(Code.POLICY_VIOLATION, reason)
            producers += [_described(each, starts.get(each.id)) for each in found]
        return {"producers": producers}

    return await for_each_partition(call, with_indexes(request), Permission.SELECT, serve)


def _described(producer: KnownProducer, start_offset: int | None) -> Message:
    writer = producer.writer
    return {
        "producer_id": producer.id,
        "producer_epoch": writer.epoch,
        "last_sequence": writer.recent[-1][1] if writer.recent else -1,
        "last_timestamp": producer.active_ms,
        "coordinator_epoch": 0 if writer.closed else -1,  # That of its last marker.
        "transaction_start_offset": -1 if start_offset is None else start_offset,
    }


async def write_markers(call: Call, request: Message) -> Message:
    """Abort hanging transactions. Each is aborted in all its participants, or in none."""
    return {"markers": [marker | await _abort(call, marker) for marker in request["markers"]]}


async def _abort(call: Call, marker: Message) -> Message:
    coordinator = call.broker.transactions

    async def serve(topic: Topic, partition: Message) -> Message:
        if marker["committed"]:
            raise KafkaError(Code.INVALID_REQUEST, "only its producer can commit a transaction")
        key = topic.log_key(partition["index"])
        found = (await open_transactions(call.broker.ring, key)).get(marker["producer_id"])
        if found is None:
            return {}
        call.require(Permission.MODIFY, found.ref.transactional_id, Kind.TRANSACTIONAL_ID)
        if found.ref.epoch != marker["producer_epoch"]:
            raise KafkaError(Code.INVALID_PRODUCER_EPOCH)
        decision = await coordinator.abort(found.ref)
        code = await coordinator.close_in_log(key, decision)
        return {
            "error_code": code or (Code.INVALID_TXN_STATE if decision.commits else Code.NONE)
        }

    return await for_each_partition(call, with_indexes(marker), Permission.SELECT, serve)


HANDLERS = [
    Handler(LIST_TRANSACTIONS, list_transactions, RETRY),
    Handler(DESCRIBE_TRANSACTIONS, describe_transactions, RETRY),
    Handler(DESCRIBE_PRODUCERS, describe_producers, READ_AGAIN),
    Handler(WRITE_TXN_MARKERS, write_markers, READ_AGAIN),
]
