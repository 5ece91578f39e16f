"""Produce: checks each batch, and appends it to its log. All values of `acks` wait for a quorum."""

from collections.abc import Callable, Mapping

from msgspec.structs import replace

from anel.doors.kafka.apis.partitions import named_topics, partition_error, topic_with
from anel.doors.kafka.broker import Call, Handler
from anel.doors.kafka.codec import Api, Message
from anel.doors.kafka.errors import RETRIABLE_CODES, Code, KafkaError, kafka_error
from anel.doors.kafka.logs import batches, records
from anel.doors.kafka.logs.access import is_table_key
from anel.doors.kafka.logs.batches import Header
from anel.doors.kafka.logs.commands import Append, Reply
from anel.doors.kafka.logs.validation import ANY_TIME, Validator, timestamp_problem
from anel.doors.kafka.topics.table_topics import read_only
from anel.doors.kafka.topics.topic import BatchRules, NameOrId, Topic
from anel.doors.kafka.transactions.coordinator import RETRY
from anel.doors.kafka.transactions.record import Producer
from anel.errors import AnelError, NotReady
from anel.flow import Signal
from anel.limits import SLICE_NS_MAX
from anel.security.permissions import Kind, Permission

# Versions 0 to 2 are refused, but librdkafka compresses only for brokers that offer them.
PRODUCE = Api(
    0,
    "Produce",
    (0, 13),
    flexible=9,
    usual=9,
    request="""
        transactional_id string? 3+
        acks int16
        timeout_ms int32
        topics []
            name string 0-12
            name uuid 13+
            partitions []
                index int32
                records bytes?
    """,
    response="""
        topics []
            name string 0-12
            name uuid 13+
            partitions []
                index int32
                error_code int16
                base_offset int64 = -1
                log_append_time_ms int64 2+ = -1
                log_start_offset int64 5+ = -1
                record_errors [] 8+
                    batch_index int32
                    message string?
                error_message string? 8+
        throttle_time_ms int32 1+
    """,
)
_BATCHES_SINCE, _STORAGE_ERROR_SINCE, _ZSTD_SINCE = 3, 4, 7
_ABORTABLE_SINCE, _ADDS_SINCE = 11, 12
_RETRIABLE = Code.REQUEST_TIMED_OUT
# Clients retry `_RETRIABLE` at the same broker, and ask for the leader after this one. As from a
# deposed leader in Kafka, it leaves open whether the batch was stored.
_MOVED = Code.NOT_LEADER_OR_FOLLOWER


async def produce(call: Call, request: Message) -> Message | None:
    broker = call.broker
    if call.version < _BATCHES_SINCE:
        raise KafkaError(Code.UNSUPPORTED_VERSION)
    if request["acks"] not in (-1, 0, 1):
        raise KafkaError(Code.INVALID_REQUIRED_ACKS)
    add = call.client.pending_batches.add
    answers, parts = [], []
    for asked in request["topics"]:
        name = asked["name"]
        some = [
            _Part(name, each, add(name, each["index"], each["records"] or b""))
            for each in asked["partitions"]
        ]
        answers.append({"name": name, "partitions": [part.answer for part in some]})
        parts += some

    topics = await named_topics(call, request, Permission.MODIFY)
    validator = Validator(broker.ring.let_others_run)
    transactional_id = request["transactional_id"]
    adds = call.version >= _ADDS_SINCE and transactional_id is not None
    # With acks=0 a client closes its connection as soon as it has sent its last batch.
    has_given_up = call.client.has_left if request["acks"] else bool
    slice_ns = broker.backend.now_ns()
    for part in parts:
        if part is not parts[0] and broker.backend.now_ns() - slice_ns > SLICE_NS_MAX:
            await broker.ring.let_others_run()
            slice_ns = broker.backend.now_ns()
        await part.check(call, transactional_id, topics, validator)
        if not adds:
            part.start(call, has_given_up)
    if adds:
        await _add_to_transaction(call, transactional_id, parts)
        for part in parts:
            part.start(call, has_given_up)
    call.let_next_begin()
    for part in parts:
        if part.ended is not None:
            part.finish(call, await part.ended, adds=adds)
    return _response(call, request, {"topics": answers})


async def _add_to_transaction(call: Call, transactional_id: str, parts: list[_Part]) -> None:
    """Add the partitions to which a transaction writes for the first time (KIP-890).

    Such a producer has a new epoch for each transaction, so those batches have sequence 0.
    """
    firsts: dict[Producer, list[_Part]] = {}
    for part in parts:
        if producer := part.beginning_producer:
            firsts.setdefault(producer, []).append(part)
    for producer, some in firsts.items():
        keys = [part.key for part in some]
        try:
            codes = await call.broker.transactions.add(transactional_id, producer, keys, [])
        except (AnelError, KafkaError) as error:
            codes = [kafka_error(error, RETRY).code] * len(some)
        for part, code in zip(some, codes, strict=True):
            if code == RETRY:
                part.fail(call, KafkaError(part.retry_code(call)))
            elif code == Code.PRODUCER_FENCED:
                part.fail(call, KafkaError(Code.INVALID_PRODUCER_EPOCH))
            elif code:
                part.fail(call, KafkaError(code))


class _Part:
    """The batch for one partition, on its way to the log."""

    __slots__ = (
        "_asked",
        "_command",
        "_header",
        "_is_behind",
        "_topic",
        "answer",
        "ended",
        "key",
    )

    def __init__(self, topic: NameOrId, asked: Message, is_behind: bool) -> None:
        self._topic = topic
        self._asked = asked
        self._is_behind = is_behind  # An earlier batch of its producer was pending.
        self._command: Append | None = None  # Set while the batch is good.
        self.answer: Message = {"index": asked["index"]}
        self.ended: Signal[Reply | AnelError] | None = None

    @property
    def beginning_producer(self) -> Producer | None:
        """The batch's producer if the batch is transactional with sequence 0, else None."""
        if self._command is None or not self._header.attributes & batches.TRANSACTIONAL:
            return None
        producer = Producer(self._header.producer_id, self._header.producer_epoch)
        return None if self._header.base_sequence else producer

    async def check(
        self,
        call: Call,
        transactional_id: str | None,
        topics: Mapping[NameOrId, Topic],
        validator: Validator,
    ) -> None:
        try:
            topic = topic_with(call, Permission.MODIFY, topics, self._topic, self._asked)
            if is_table_key(topic.id):
                raise read_only()
            sent = self._asked["records"] or b""
            self._header, batch = await _checked(call, sent, topic.rules, validator)
            if self._header.attributes & batches.TRANSACTIONAL:
                call.require(Permission.MODIFY, transactional_id or "", Kind.TRANSACTIONAL_ID)
        except KafkaError as refusal:
            self.fail(call, refusal)
        else:
            self._command = Append(batch, topic.policy, may_begin=not self._is_behind)
            self.key = topic.log_key(self._asked["index"])

    def start(self, call: Call, has_given_up: Callable[[], bool]) -> None:
        if (command := self._command) is None:
            return
        if self._header.attributes & batches.LOG_APPEND_TIME:
            # The time is taken as the batch joins the log's queue. Other batches may have
            # overtaken it while it was checked, or added to its transaction.
            self._header = self._header._replace(max_timestamp=call.broker.backend.now_ms())
            batch = batches.build(self._header, command.batch[batches.HEADER_SIZE :])
            command = replace(command, batch=batch)
        self.ended = call.broker.appends.append(self.key, command, call.client, has_given_up)

    def retry_code(self, call: Call) -> Code:
        return _RETRIABLE if call.cluster().leader(self.key).is_up else _MOVED

    def finish(self, call: Call, reply: Reply | AnelError, *, adds: bool) -> None:
        if isinstance(reply, AnelError):
            self.fail(call, kafka_error(reply, self.retry_code(call)))
            return
        self.answer["log_start_offset"] = reply.start
        header, counts = self._header, call.broker.counts
        if reply.code == Code.INVALID_TXN_STATE and header.attributes & batches.TRANSACTIONAL:
            if adds and header.base_sequence > 0:
                # The batch that adds the partition has failed; this code has both sent again.
                reply.code = Code.OUT_OF_ORDER_SEQUENCE_NUMBER
            elif call.version >= _ABORTABLE_SINCE:
                reply.code = Code.TRANSACTION_ABORTABLE
        if reply.code == Code.OUT_OF_ORDER_SEQUENCE_NUMBER and self._is_behind:
            reply.code, reply.message = self.retry_code(call), "an earlier batch has failed"
        if reply.code:
            self.fail(call, KafkaError(reply.code, reply.message))
            return
        self.answer["base_offset"] = reply.offset
        if header.attributes & batches.LOG_APPEND_TIME:
            self.answer["log_append_time_ms"] = header.max_timestamp
        self._settle(call, is_stored=True)
        counts["anel_kafka_produced_records_total"] += header.record_count
        counts["anel_kafka_produced_bytes_total"] += batches.LENGTH_END + header.length

    def fail(self, call: Call, raised: Exception) -> None:
        self._command = None
        error = partition_error(call.broker, self._topic, raised, _RETRIABLE)
        if error.code == Code.KAFKA_STORAGE_ERROR and call.version < _STORAGE_ERROR_SINCE:
            error.code = _MOVED  # As in Kafka: such a producer would not know the code.
        self.answer |= error.fields
        if error.code not in RETRIABLE_CODES:
            self._settle(call, is_stored=False)

    def _settle(self, call: Call, *, is_stored: bool) -> None:
        index, batch = self._asked["index"], self._asked["records"] or b""
        call.client.pending_batches.settle(self._topic, index, batch, is_stored=is_stored)


def expect_again(call: Call, request: Message) -> None:
    """Note that the batches of a refused request will be sent again."""
    for topic in request["topics"]:
        for each in topic["partitions"]:
            call.client.pending_batches.add(
                topic["name"], each["index"], each["records"] or b""
            )


def _refuse(call: Call, request: Message, error: KafkaError) -> Message | None:
    if error.code in RETRIABLE_CODES:  # The refusal may have come before `produce` noted them.
        expect_again(call, request)
    is_moved = error.code == _RETRIABLE and call.cluster().is_cut_off
    code = _MOVED if is_moved else error.code
    return _response(call, request, PRODUCE.refusal(request, code, error.message))


def _response(call: Call, request: Message, response: Message) -> Message | None:
    if request["acks"] != 0:
        return response
    # Closing the connection is the only way to tell a producer that expects no response.
    if any(
        each.get("error_code") for topic in response["topics"] for each in topic["partitions"]
    ):
        call.client.must_close = True
    return None


async def _checked(
    call: Call, batch: bytes, rules: BatchRules, validator: Validator
) -> tuple[Header, bytes]:
    """Validate a batch against its topic's rules; return the header and bytes to store.

    With LogAppendTime, the caller must still set the header's time and write it into the bytes.
    """
    header = _checked_header(batch, rules.bytes_max)
    if header.attributes & batches.CODEC_BITS == records.ZSTD and call.version < _ZSTD_SINCE:
        raise KafkaError(Code.UNSUPPORTED_COMPRESSION_TYPE, "zstd needs Produce version 7")
    now_ms = call.broker.backend.now_ms()
    attributes, greatest_ms = header.attributes & ~batches.LOG_APPEND_TIME, header.max_timestamp
    times = ANY_TIME
    if not rules.uses_append_time:
        least_ms = times.start if rules.past_ms_max is None else now_ms - rules.past_ms_max
        times = range(least_ms, now_ms + rules.future_ms_max + 1)
    elif doubt := call.broker.backend.clock_doubt():  # Retention goes by that time.
        raise NotReady(f"{doubt}, so it sets no LogAppendTime; use another node")
    if rules.needs_keys:
        records.check_count(header)  # Compaction will unpack it.
    if (
        call.broker.config.check_records
        or rules.needs_keys
        or rules.past_ms_max is not None
        or greatest_ms < header.base_timestamp  # Some clients leave it to the broker.
    ):
        greatest_ms = await validator.check(header, batch, times, rules.needs_keys)
    elif greatest_ms not in times:
        raise KafkaError(Code.INVALID_TIMESTAMP, timestamp_problem(greatest_ms, times))
    if rules.uses_append_time:
        return header._replace(attributes=attributes | batches.LOG_APPEND_TIME), batch
    if (attributes, greatest_ms) != (header.attributes, header.max_timestamp):
        header = header._replace(attributes=attributes, max_timestamp=greatest_ms)
        batch = batches.build(header, batch[batches.HEADER_SIZE :])
    return header, batch


def _checked_header(batch: bytes, bytes_max: int) -> Header:
    if len(batch) > batches.MAGIC_AT and batch[batches.MAGIC_AT] in (0, 1):
        raise KafkaError(Code.INVALID_RECORD, "only record batches with magic 2 are supported")
    if len(batch) < batches.HEADER_SIZE:
        raise KafkaError(Code.INVALID_RECORD, "a partition needs exactly one record batch")
    header = batches.header_of(batch)
    if (
        header.magic != batches.MAGIC
        or header.length < batches.HEADER_SIZE - batches.LENGTH_END
    ):
        raise KafkaError(Code.CORRUPT_MESSAGE, "the batch's header is damaged")
    if batches.LENGTH_END + header.length != len(batch):
        raise KafkaError(Code.INVALID_RECORD, "a partition needs exactly one record batch")
    if len(batch) > bytes_max:
        raise KafkaError(
            Code.MESSAGE_TOO_LARGE,
            f"the batch has {len(batch)} bytes, and the topic takes {bytes_max} (max.message.bytes)",
        )
    if batches.checksum(batch) != header.crc:
        raise KafkaError(Code.CORRUPT_MESSAGE, "the batch does not match its CRC")
    if problem := _problem_of(header):
        raise KafkaError(Code.INVALID_RECORD, problem)
    return header


def _problem_of(header: Header) -> str | None:
    if header.base_offset != 0:
        return "the base offset of a batch must be 0"
    if header.record_count <= 0 or header.last_offset_delta != header.record_count - 1:
        return "the batch's offsets do not match its count of records"
    if header.attributes & batches.CONTROL:
        return "clients may not write control batches"
    if header.attributes & batches.CODEC_BITS > records.ZSTD:
        return "the batch's compression is unknown"
    if header.producer_id >= 0 and min(header.base_sequence, header.producer_epoch) < 0:
        return "a batch with a producer id needs an epoch and a sequence"
    return None


HANDLERS = [Handler(PRODUCE, produce, _RETRIABLE, _refuse)]
