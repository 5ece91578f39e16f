"""Reads every record of a batch before it is stored, since one that is malformed stops consumers.

The loop runs on each produced record, so it copies nothing, and reads varints of one or two bytes
without a call. The compiled reader of aiokafka cannot replace it: that takes any negative length
for a null, as not all consumers do, and refuses header names that a broker takes.
"""

from collections.abc import Awaitable, Callable
from typing import NamedTuple

from anel.doors.kafka.codec import MalformedError, read_varint
from anel.doors.kafka.errors import Code, KafkaError
from anel.doors.kafka.logs import batches, records
from anel.doors.kafka.logs.batches import Header
from anel.limits import (
    KAFKA_CHECKED_ITEMS_MAX,
    KAFKA_FAULTS_NAMED_MAX,
    KAFKA_SLICE_RECORDS,
    KAFKA_UNPACKED_BYTES_MAX,
)

_INT_BYTES_MAX = 5  # Of a varint, other than a timestamp's.
_LZ4_FLAGS_AT, _LZ4_INDEPENDENT_BLOCKS = 4, 0x20
ANY_TIME = range(-1 << 63, 1 << 63)

# A length is a zigzag varint: twice the size, 1 for null, and otherwise odd if it is negative.
_NULL = 1
_BEYOND = 1 << 40  # Stands for a negative size, so that the next read fails.
# How far a length and its bytes reach, by the length's first byte, and what its second byte adds.
_SPANS = [
    1 + (_BEYOND if byte & 1 and byte != _NULL else byte % 0x80 // 2) for byte in range(256)
]
_LONG_SPANS = [1 + 0x40 * byte for byte in range(0x80)]


class Fault(NamedTuple):
    """Why the record at one place in a batch is refused (KIP-467)."""

    batch_index: int
    code: Code
    message: str


class FaultyRecordsError(KafkaError):
    def __init__(self, faults: list[Fault]) -> None:
        # As in Kafka, a wrong timestamp decides the code.
        main = next((f for f in faults if f.code == Code.INVALID_TIMESTAMP), faults[0])
        super().__init__(main.code, f"record {main.batch_index} of the batch: {main.message}")
        self.faults = faults

    @property
    def fields(self) -> dict[str, object]:
        return super().fields | {"record_errors": [each._asdict() for each in self.faults]}


class Validator:
    """Checks the batches of one request, and bounds the work that they cause together.

    Args:
        pause: Lets the node's other work run between two slices.
    """

    def __init__(self, pause: Callable[[], Awaitable[None]]) -> None:
        self._pause = pause
        self._work = 0  # In records, headers, and their equivalent of decompressed bytes.

    async def check(self, header: Header, batch: bytes, times: range, needs_keys: bool) -> int:
        """Validate every record of a batch, and return the greatest timestamp.

        Args:
            times: The timestamps that the topic takes, besides -1 for none.
        """
        if self._work >= KAFKA_CHECKED_ITEMS_MAX:
            raise KafkaError(
                Code.REQUEST_TIMED_OUT,
                "the request has too many records to check; this batch was not stored, so send "
                "it again",
            )
        if header.record_count > KAFKA_CHECKED_ITEMS_MAX:
            raise _too_many()
        data, at = self._uncompressed(header, batch)
        greatest_ms = ANY_TIME.start
        least_ms, end_ms = max(times.start, ANY_TIME.start), min(times.stop, ANY_TIME.stop)
        faults: list[Fault] = []
        index = headers = time_ms = 0
        pause_at = KAFKA_SLICE_RECORDS - 1
        last_delta, is_in_time = -1, True
        spans, long_spans = _SPANS, _LONG_SPANS
        try:
            for index in range(header.record_count):
                if index == pause_at:
                    pause_at += KAFKA_SLICE_RECORDS
                    await self._pause()
                # The record's length, and its attributes.
                if (low := data[at]) < 0x80:
                    end, at = at + spans[low], at + 2
                elif (high := data[at + 1]) < 0x80:
                    end, at = at + (spans[low] + long_spans[high]), at + 3
                else:
                    end, at = _skip_bytes(data, at), _read_int(data, at)[1] + 1
                # Its timestamp, which stays in zigzag form unless it differs from the last.
                if (delta := data[at]) < 0x80:
                    at += 1
                elif (high := data[at + 1]) < 0x80:
                    delta, at = delta + 0x80 * (high - 1), at + 2
                else:
                    delta, at = read_varint(data, at)
                # Its offset.
                if (place := data[at]) < 0x80:
                    at += 1
                elif (high := data[at + 1]) < 0x80:
                    place, at = place + 0x80 * (high - 1), at + 2
                else:
                    place, at = _read_int(data, at)
                # Its key and its value.
                if (key := data[at]) < 0x80:
                    at += spans[key]
                else:
                    key, at = _read_int(data, at)[0], _skip_bytes(data, at)
                if (low := data[at]) < 0x80:
                    at += spans[low]
                elif (high := data[at + 1]) < 0x80 and high:
                    at += spans[low] + long_spans[high]
                else:
                    at = _skip_bytes(data, at)
                if data[at]:
                    count, at = _read_count(data, at)
                    headers += count
                    if headers + header.record_count > KAFKA_CHECKED_ITEMS_MAX:
                        raise _too_many()
                    while count >= (room := pause_at - index):  # Each counts as a record.
                        at, count = _skip_headers(data, at, room), count - room
                        pause_at = index + KAFKA_SLICE_RECORDS
                        await self._pause()
                    at, pause_at = _skip_headers(data, at, count), pause_at - count
                else:
                    at += 1
                if at != end or place != index + index:
                    raise _malformed(index)
                if delta != last_delta:
                    last_delta = delta
                    time_ms = header.base_timestamp + (delta >> 1 ^ -(delta & 1))
                    greatest_ms = max(greatest_ms, time_ms)
                    is_in_time = least_ms <= time_ms < end_ms or time_ms == -1
                if not is_in_time or (needs_keys and key == _NULL):
                    faults.append(_fault(index, time_ms, times, needs_keys and key == _NULL))
                    if len(faults) == KAFKA_FAULTS_NAMED_MAX:
                        break
        except IndexError, MalformedError:
            raise _malformed(index) from None
        finally:
            self._work += index + 1 + min(headers, len(data))
        if faults:
            raise FaultyRecordsError(faults)
        if at != len(data):
            raise KafkaError(Code.INVALID_RECORD, "the batch does not end with its last record")
        return greatest_ms

    def _uncompressed(self, header: Header, batch: bytes) -> tuple[bytes, int]:
        """Return bytes that end with a batch's records, and where those begin."""
        codec = header.attributes & batches.CODEC_BITS
        if codec == records.NONE:
            return batch, batches.HEADER_SIZE
        data = batch[batches.HEADER_SIZE :]
        try:
            plain = records.decompress(codec, data)
        except KafkaError:
            self._work += KAFKA_UNPACKED_BYTES_MAX // records.BYTES_PER_STEP
            raise
        self._work += len(plain) // records.BYTES_PER_STEP
        if codec == records.LZ4 and not data[_LZ4_FLAGS_AT] & _LZ4_INDEPENDENT_BLOCKS:
            raise KafkaError(Code.INVALID_RECORD, "LZ4's blocks must be independent")
        return plain, 0


def _read_int(data: bytes, at: int) -> tuple[int, int]:
    first = data[at]
    if first < 0x80:
        return first, at + 1
    if data[at + 1] < 0x80:
        return first & 0x7F | data[at + 1] << 7, at + 2
    value, end = read_varint(data, at)
    if end - at > _INT_BYTES_MAX:
        raise MalformedError("a varint is too long")
    return value, end


def _read_count(data: bytes, at: int) -> tuple[int, int]:
    count, at = _read_int(data, at)
    if count & 1:
        raise MalformedError("a count is negative")
    return count >> 1, at


def _skip_bytes(data: bytes, at: int) -> int:
    """Return where a length, which may be that of a null, and its bytes end."""
    size, at = _read_int(data, at)
    return at + (_BEYOND if size & 1 and size != _NULL else size >> 1)


def _skip_headers(data: bytes, at: int, count: int) -> int:
    for _ in range(count):
        if (name := data[at]) & 1:
            raise MalformedError("a header has no name")
        at = at + _SPANS[name] if name < 0x80 else _skip_bytes(data, at)
        at = at + _SPANS[value] if (value := data[at]) < 0x80 else _skip_bytes(data, at)
    if at > len(data):
        raise MalformedError("a header ends beyond the batch")
    return at


def _fault(index: int, time_ms: int, times: range, lacks_key: bool) -> Fault:
    if lacks_key:
        reason = "a compacted topic takes no record without a key"
        return Fault(index, Code.INVALID_RECORD, reason)
    return Fault(index, Code.INVALID_TIMESTAMP, timestamp_problem(time_ms, times))


def timestamp_problem(time_ms: int, times: range) -> str:
    side = "before" if time_ms < max(times.start, 0) else "after"
    return (
        f"timestamp {time_ms} is further from now than message.timestamp.{side}.max.ms allows"
    )


def _malformed(index: int) -> KafkaError:
    return FaultyRecordsError([Fault(index, Code.INVALID_RECORD, "it is malformed or missing")])


def _too_many() -> KafkaError:
    return KafkaError(
        Code.MESSAGE_TOO_LARGE,
        f"a batch may have {KAFKA_CHECKED_ITEMS_MAX} records and headers in all",
    )
