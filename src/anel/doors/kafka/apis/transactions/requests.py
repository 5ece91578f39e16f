"""The requests of a transactional producer. Produce itself is checked by each log."""

from collections.abc import Awaitable, Callable

from anel.doors.kafka.apis.groups.member_requests import require_reader
from anel.doors.kafka.apis.groups.offset_requests import offset_commit
from anel.doors.kafka.apis.partitions import absence_code, named_topics, with_indexes
from anel.doors.kafka.broker import Call, Handler
from anel.doors.kafka.codec import Api, Message
from anel.doors.kafka.errors import Code, KafkaError
from anel.doors.kafka.groups.store import check_group_id
from anel.doors.kafka.logs.access import is_table_key
from anel.doors.kafka.transactions.coordinator import RETRY
from anel.doors.kafka.transactions.record import EndEpoch, Init, Producer
from anel.limits import KAFKA_TRANSACTION_MS_MAX
from anel.security.permissions import Kind, Permission

ADD_PARTITIONS_TO_TXN = Api(
    24,
    "AddPartitionsToTxn",
    (0, 3),
    flexible=3,
    request="""
        transactional_id string
        producer_id int64
        producer_epoch int16
        topics []
            name string
            partitions [int32]
    """,
    response="""
        throttle_time_ms int32
        topics []
            name string
            partitions []
                partition_index int32
                error_code int16
    """,
)
ADD_OFFSETS_TO_TXN = Api(
    25,
    "AddOffsetsToTxn",
    (0, 4),
    flexible=3,
    usual=3,
    request="""
        transactional_id string
        producer_id int64
        producer_epoch int16
        group_id string
    """,
    response="""
        throttle_time_ms int32
        error_code int16
    """,
)
END_TXN = Api(
    26,
    "EndTxn",
    (0, 5),
    flexible=3,
    usual=3,
    request="""
        transactional_id string
        producer_id int64
        producer_epoch int16
        committed bool
    """,
    response="""
        throttle_time_ms int32
        error_code int16
        next_producer_id int64 5+ = -1
        next_producer_epoch int16 5+ = -1
    """,
)
TXN_OFFSET_COMMIT = Api(
    28,
    "TxnOffsetCommit",
    (0, 5),
    flexible=3,
    usual=3,
    request="""
        transactional_id string
        group_id string
        producer_id int64
        producer_epoch int16
        generation_id int32 3+ = -1
        member_id string 3+
        group_instance_id string? 3+
        topics []
            name string
            partitions []
                partition_index int32
                committed_offset int64
                committed_leader_epoch int32 2+ = -1
                committed_metadata string?
    """,
    response="""
        throttle_time_ms int32
        topics []
            name string
            partitions []
                partition_index int32
                error_code int16
    """,
)
_ABORTABLE_SINCE = 4  # Of TxnOffsetCommit: a producer is told that an abort lets it go on.
# Of EndTxn and TxnOffsetCommit: each transaction has its own epoch (KIP-890).
_EPOCHS_SINCE = 5


def _require_writer(call: Call, request: Message) -> None:
    call.require(Permission.MODIFY, request["transactional_id"], Kind.TRANSACTIONAL_ID)


def _producer_in(request: Message) -> tuple[str, Producer]:
    return request["transactional_id"], Producer(
        request["producer_id"], request["producer_epoch"]
    )


async def init_transactional(call: Call, request: Message) -> Message:
    """Serve an InitProducerId that has a transactional id."""
    _require_writer(call, request)
    timeout_ms = request["transaction_timeout_ms"]
    if not 0 < timeout_ms <= KAFKA_TRANSACTION_MS_MAX:
        raise KafkaError(Code.INVALID_TRANSACTION_TIMEOUT)
    present = Producer(request["current_producer_id"], request["current_producer_epoch"])
    if (present.id == -1) != (present.epoch == -1):
        raise KafkaError(Code.INVALID_REQUEST)
    command = Init(
        call.broker.new_producer_id(), timeout_ms, None if present.id == -1 else present
    )
    producer = await call.broker.transactions.init(request["transactional_id"], command)
    return {"producer_id": producer.id, "producer_epoch": producer.epoch}


async def add_partitions(call: Call, request: Message) -> Message:
    _require_writer(call, request)
    topics = await named_topics(call, with_indexes(request), Permission.MODIFY)
    named = [
        (each["name"], index) for each in request["topics"] for index in each["partitions"]
    ]
    keys = {
        (name, index): topics[name].log_key(index)
        for name, index in named
        if name in topics and topics[name].has(index)
    }
    codes: list[int]
    if any(map(is_table_key, keys.values())):
        codes = [
            Code.INVALID_TOPIC_EXCEPTION if is_table_key(key) else Code.OPERATION_NOT_ATTEMPTED
            for key in keys.values()
        ]
    elif all(each in keys for each in named):
        codes = await call.broker.transactions.add(*_producer_in(request), [*keys.values()], [])
    else:
        codes = [Code.OPERATION_NOT_ATTEMPTED] * len(keys)
    code_of = dict(zip(keys, codes, strict=True))

    def answer(name: str, index: int) -> Message:
        code = code_of.get((name, index), absence_code(call, Permission.MODIFY, name))
        if (name, index) in keys and code == Code.UNKNOWN_TOPIC_OR_PARTITION:
            call.broker.topics.forget(name)
        return {"partition_index": index, "error_code": code}

    return {
        "topics": [
            each | {"partitions": [answer(each["name"], index) for index in each["partitions"]]}
            for each in request["topics"]
        ]
    }


async def add_offsets(call: Call, request: Message) -> Message:
    _require_writer(call, request)
    require_reader(call, request["group_id"])
    check_group_id(request["group_id"])
    (code,) = await call.broker.transactions.add(
        *_producer_in(request), [], [request["group_id"]]
    )
    if code:
        raise KafkaError(code)
    return {}


async def txn_offset_commit(call: Call, request: Message) -> Message:
    _require_writer(call, request)
    require_reader(call, request["group_id"])
    try:
        if call.version >= _EPOCHS_SINCE:
            await add_offsets(call, request)
        number = await call.broker.transactions.present_number(*_producer_in(request))
        response = await offset_commit(call, request, (request["producer_id"], number))
    except KafkaError as error:
        response = TXN_OFFSET_COMMIT.refusal(request, error.code)
    for each in (each for topic in response["topics"] for each in topic["partitions"]):
        if each["error_code"] == Code.PRODUCER_FENCED:
            each["error_code"] = Code.INVALID_PRODUCER_EPOCH
        elif each["error_code"] == Code.INVALID_TXN_STATE and call.version >= _ABORTABLE_SINCE:
            each["error_code"] = Code.TRANSACTION_ABORTABLE
    return response


async def end_txn(call: Call, request: Message) -> Message:
    _require_writer(call, request)
    broker, (transactional_id, producer) = call.broker, _producer_in(request)
    if call.version < _EPOCHS_SINCE:
        await broker.transactions.end(transactional_id, producer, commits=request["committed"])
        return {}
    command = EndEpoch(producer, request["committed"], broker.new_producer_id())
    following = await broker.transactions.end_epoch(transactional_id, command)
    return {"next_producer_id": following.id, "next_producer_epoch": following.epoch}


def fencing_handler(
    api: Api, run: Callable[[Call, Message], Awaitable[Message]], fenced_since: int
) -> Handler:
    """Return a handler that reports fencing by the old code in versions before `fenced_since`."""

    def refuse(call: Call, request: Message, error: KafkaError) -> Message:
        is_old = error.code == Code.PRODUCER_FENCED and call.version < fenced_since
        return api.refusal(request, Code.INVALID_PRODUCER_EPOCH if is_old else error.code)

    return Handler(api, run, RETRY, refuse)


HANDLERS = [
    fencing_handler(ADD_PARTITIONS_TO_TXN, add_partitions, 2),
    fencing_handler(ADD_OFFSETS_TO_TXN, add_offsets, 2),
    fencing_handler(END_TXN, end_txn, 2),
    Handler(TXN_OFFSET_COMMIT, txn_offset_commit, RETRY),
]
