"""Produce: checks each batch, and appends it to its log. All values of `acks` wait for a quorum."""

from anel.doors.kafka.apis.partitions import named_topics, partition_error, topic_with
from anel.doors.kafka.broker import Call, Client, Handler
from anel.doors.kafka.codec import Api, Message
from anel.doors.kafka.errors import Code, KafkaError
from anel.doors.kafka.logs import batches, records
from anel.doors.kafka.logs.batches import Header
from anel.doors.kafka.logs.commands import Append, Reply
from anel.doors.kafka.topics.topic import BatchRules
from anel.errors import AnelError
from anel.flow import Signal
from anel.limits import KAFKA_PARTITIONS_MAX
from anel.security.permissions import Permission

# Versions 0 to 2 are refused, but librdkafka compresses only for brokers that offer them.
PRODUCE = Api(
    0,
    "Produce",
    (0, 9),
    flexible=9,
    request="""
        transactional_id string? 3+
        acks int16
        timeout_ms int32
        topics []
            name string
            partitions []
                index int32
                records bytes?
    """,
    response="""
        topics []
            name string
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
_BATCHES_SINCE, _ZSTD_SINCE = 3, 7
_RETRIABLE = Code.REQUEST_TIMED_OUT


async def produce(call: Call, request: Message) -> Message | None:
    broker = call.broker
    if call.version < _BATCHES_SINCE:
        raise KafkaError(Code.UNSUPPORTED_VERSION)
    if request["acks"] not in (-1, 0, 1):
        raise KafkaError(Code.INVALID_REQUIRED_ACKS)
    call.require(Permission.MODIFY)
    _note_first_batches(call.client, request)
    topics = await named_topics(broker, request)

    answers: list[Message] = []
    appends: list[tuple[str, Header, Message, Signal[Reply | AnelError]]] = []
    for asked in request["topics"]:
        name = asked["name"]
        answers.append({"name": name, "partitions": []})
        for partition in asked["partitions"]:
            index = partition["index"]
            answer = {"index": index}
            answers[-1]["partitions"].append(answer)
            try:
                topic = topic_with(topics, name, partition)
                header, batch = _checked(call, partition["records"] or b"", topic.rules)
            except KafkaError as refusal:
                answer |= refusal.fields
                if refusal.code != Code.UNKNOWN_TOPIC_OR_PARTITION:
                    call.client.first_batches.pop((name, index), None)
                continue
            if topic.rules.uses_append_time:
                answer["log_append_time_ms"] = header.max_timestamp
            place = _place_of(header)
            may_begin = call.client.first_batches.get((name, index), place) == place
            ended = broker.logs.append(
                topic.log_key(index), Append(batch, topic.policy, may_begin)
            )
            appends.append((name, header, answer, ended))
    call.let_next_begin()

    for name, header, answer, ended in appends:
        try:
            if isinstance(reply := await ended, AnelError):
                raise reply
            answer["log_start_offset"] = reply.start
            answer["base_offset"] = reply.checked().offset
        except (AnelError, KafkaError) as raised:
            answer |= partition_error(broker, name, raised, _RETRIABLE).fields
            answer["log_append_time_ms"] = -1
        else:
            call.client.first_batches.pop((name, answer["index"]), None)
            broker.counts["anel_kafka_produced_records_total"] += header.record_count
            broker.counts["anel_kafka_produced_bytes_total"] += (
                batches.LENGTH_END + header.length
            )
    return _response(call, request, {"topics": answers})


def _refuse(call: Call, request: Message, error: KafkaError) -> Message | None:
    return _response(call, request, PRODUCE.refusal(request, error.code, error.message))


def _response(call: Call, request: Message, response: Message) -> Message | None:
    if request["acks"] != 0:
        return response
    # Closing the connection is the only way to tell a producer that expects no response.
    if any(
        each.get("error_code") for topic in response["topics"] for each in topic["partitions"]
    ):
        call.client.must_close = True
    return None


def _place_of(header: Header) -> tuple[int, int, int]:
    return header.producer_id, header.producer_epoch, header.base_sequence


def _note_first_batches(client: Client, request: Message) -> None:
    """Remember a producer's oldest batch for each partition, until the partition takes one.

    A log lets an unknown producer begin at any sequence. If a first batch fails and will be sent
    again, then those that are already in flight behind it must not begin in its place.
    """
    first_batches = client.first_batches
    for asked in request["topics"]:
        for partition in asked["partitions"]:
            batch = partition["records"] or b""
            if len(batch) >= batches.HEADER_SIZE and len(first_batches) < KAFKA_PARTITIONS_MAX:
                place = _place_of(batches.header_of(batch))
                key = asked["name"][:250], partition["index"]
                if place[0] >= 0 and first_batches.get(key, ())[:2] != place[:2]:
                    first_batches[key] = place


def _checked(call: Call, batch: bytes, rules: BatchRules) -> tuple[Header, bytes]:
    """Return a batch as its log is to store it, or raise why the topic does not take it."""
    header = _checked_header(batch, rules.bytes_max)
    if header.attributes & batches.CODEC_BITS == records.ZSTD and call.version < _ZSTD_SINCE:
        raise KafkaError(Code.UNSUPPORTED_COMPRESSION_TYPE, "zstd needs Produce version 7")
    now_ms = call.broker.backend.now_ms()
    attributes = header.attributes & ~batches.LOG_APPEND_TIME
    least_ms = greatest_ms = header.max_timestamp
    # Some clients leave the greatest timestamp for the broker to fill in.
    if rules.needs_keys or rules.past_ms_max is not None or greatest_ms < header.base_timestamp:
        found = records.unpack(batch)
        if [record.offset for record in found] != list(range(header.record_count)):
            raise KafkaError(Code.INVALID_RECORD, "the records' offsets are not consecutive")
        if rules.needs_keys and any(record.key is None for record in found):
            raise KafkaError(
                Code.INVALID_RECORD, "a compacted topic takes no record without a key"
            )
        times = [record.timestamp for record in found]
        least_ms, greatest_ms = min(times), max(times)
    if rules.uses_append_time:
        attributes, greatest_ms = attributes | batches.LOG_APPEND_TIME, now_ms
    elif greatest_ms - now_ms > rules.future_ms_max:
        raise _out_of_range(greatest_ms, "after")
    elif rules.past_ms_max is not None and -1 < least_ms < now_ms - rules.past_ms_max:
        raise _out_of_range(least_ms, "before")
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


def _out_of_range(timestamp: int, side: str) -> KafkaError:
    return KafkaError(
        Code.INVALID_TIMESTAMP,
        f"timestamp {timestamp} is further from now than message.timestamp.{side}.max.ms allows",
    )


HANDLERS = [Handler(PRODUCE, produce, _RETRIABLE, _refuse)]
