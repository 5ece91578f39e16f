"""Kafka's topics, their partitions and their records in the console (`doors.kit.views`)."""

from collections.abc import Callable, Coroutine, Sequence
from functools import wraps
from itertools import islice
from typing import Any, TypeAlias

from anel.data.schema.schema import KAFKA
from anel.doors.kafka.broker import Broker
from anel.doors.kafka.errors import KafkaError
from anel.doors.kafka.logs import batches, records
from anel.doors.kafka.logs.access import log_program, run_command
from anel.doors.kafka.logs.commands import Describe, Read, Reply, decode_reply, split_replies
from anel.doors.kafka.topics.topic import Topic
from anel.doors.kit.ring import Ring
from anel.doors.kit.views import Browse, Row, Sheet, cell, number_in, page_of, time_text
from anel.errors import AnelError, InvalidRequest
from anel.limits import KIB, VIEW_READS_MAX, VIEW_ROWS
from anel.printable import duration_text
from anel.security.permissions import keyspace_path

_View: TypeAlias = Callable[[Broker, Browse], Coroutine[Any, Any, Sheet]]
_READ_BYTES = 64 * KIB


def _guarded(view: _View) -> _View:
    """Check the caller's rights and the ring, and translate the door's errors."""

    @wraps(view)
    async def guarded(broker: Broker, request: Browse) -> Sheet:
        request.require(keyspace_path(KAFKA))
        if broker.backend.schema.keyspace(KAFKA) is None:  # Looking creates no tables.
            if request.path:
                raise request.not_found()
            return Sheet(note="There is nothing yet. Connect with any Kafka client.")
        try:
            await broker.check_ring()
            return await view(broker, request)
        except KafkaError as error:
            raise InvalidRequest(str(error)) from None

    return guarded


async def _bounds(ring: Ring, keys: Sequence[bytes]) -> list[Reply]:
    replies = []
    for answer in await ring.run_all(
        log_program(ring.backend, key, [Describe()]) for key in keys
    ):
        if isinstance(answer, AnelError):
            raise answer
        replies.append(decode_reply(split_replies(answer)[0]).checked())
    return replies


@_guarded
async def browse_topics(broker: Broker, request: Browse) -> Sheet:
    if not request.path:
        topics = [
            each for name, each in (await broker.topics.all()).items() if request.filter in name
        ]
        page, cursor = page_of(topics, request.cursor)
        rows = [Row([t.name, str(t.partitions), *_cleanup(t)], [t.name]) for t in page]
        columns = ["Topic", "Partitions", "Cleanup", "Retention"]
        return Sheet(columns, rows, filter="Name contains", cursor=cursor)
    name, *rest = request.path
    topic = (await broker.topics.find([name])).get(name)
    if topic is not None and not rest:
        return await _partitions(request, topic)
    number = rest[0].removeprefix("partition ") if len(rest) == 1 else ""
    if topic is None or not number or not topic.has(number_in(number)):
        raise request.not_found()
    return await _records(request, topic.log_key(int(number)))


def _cleanup(topic: Topic) -> tuple[str, str]:
    retention_ms = topic.policy.retention_ms
    retention = "forever" if retention_ms < 0 else duration_text(retention_ms / 1000)
    return topic.setting("cleanup.policy"), retention


async def _partitions(request: Browse, topic: Topic) -> Sheet:
    numbers, cursor = page_of(range(topic.partitions), request.cursor)
    logs = await _bounds(request.ring, [topic.log_key(number) for number in numbers])
    rows = []
    for number, log in zip(numbers, logs, strict=True):
        name = f"partition {number}"
        figures = (f"{each:,}" for each in (log.start, log.end, log.size_bytes))
        rows.append(Row([name, *figures], [topic.name, name]))
    facts = list(zip(("Cleanup", "Retention"), _cleanup(topic), strict=True))
    return Sheet(
        ["Partition", "First offset", "Next offset", "Bytes"], rows, facts, cursor=cursor
    )


async def _records(request: Browse, key: bytes) -> Sheet:
    """Show the newest records, or those from an offset on; uncommitted ones too."""
    (log,) = await _bounds(request.ring, [key])
    if request.filter and not (request.filter.isascii() and request.filter.isdecimal()):
        raise InvalidRequest("an offset is a number, such as 0")
    wanted = request.cursor or request.filter
    offset = max(number_in(wanted) if wanted else log.end - VIEW_ROWS, log.start)
    rows: list[Row] = []
    for _ in range(VIEW_READS_MAX):
        if offset >= log.end or len(rows) == VIEW_ROWS:
            break
        reply = (await run_command(request.ring, key, Read(offset, _READ_BYTES))).checked()
        found = (
            record
            for header, batch in batches.split(reply.records)
            if not header.attributes & batches.CONTROL
            for record in records.unpack(batch)
            if record.offset >= offset
        )
        taken = list(islice(found, VIEW_ROWS - len(rows)))
        rows += map(_row_of, taken)
        offset = taken[-1].offset + 1 if len(rows) == VIEW_ROWS else reply.offset
    return Sheet(
        ["Offset", "Time", "Key", "Value"],
        rows,
        [("First offset", f"{log.start:,}"), ("Next offset", f"{log.end:,}")],
        filter="From offset",
        cursor=str(offset) if offset < log.end else "",
    )


def _row_of(record: records.Record) -> Row:
    data = (None if each is None else cell(each) for each in (record.key, record.value))
    return Row([str(record.offset), time_text(record.timestamp), *data])
