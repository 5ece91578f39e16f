"""Record batches, the unit in which clients send records, and logs store and return them.

Code that runs at the leader uses this module.

::

    base_offset(8) length(4) leader_epoch(4) magic(1) crc(4) attributes(2) last_offset_delta(4)
    base_timestamp(8) max_timestamp(8) producer_id(8) producer_epoch(2) base_sequence(4)
    count(4) records

The CRC-32C covers everything from the attributes on, so a log sets the offset without touching it.

Source: Apache Kafka's documentation, "Message Format" (magic 2).
"""

import struct
from collections.abc import Iterator
from typing import NamedTuple

import google_crc32c

from anel.limits import KAFKA_SLICE_BATCHES, KAFKA_SLICE_BYTES

MAGIC = 2
CODEC_BITS, LOG_APPEND_TIME, TRANSACTIONAL, CONTROL = 0x07, 0x08, 0x10, 0x20
LENGTH_END = 12  # `length` counts the bytes from here on.
MAGIC_AT = 16
SEQUENCES = 1 << 31  # Sequence numbers wrap around.
IN_FLIGHT_MAX = 5  # The unanswered batches that an idempotent producer has for a partition.

_HEADER = struct.Struct(">qiibIhiqqqhii")
_PLACE = struct.Struct(">qii")
_CRC_END = 21
HEADER_SIZE = _HEADER.size


class Header(NamedTuple):
    """The fixed part of a batch; the defaults are those of a batch without records."""

    base_offset: int = 0
    length: int = 0
    leader_epoch: int = 0
    magic: int = MAGIC
    crc: int = 0
    attributes: int = 0
    last_offset_delta: int = 0
    base_timestamp: int = -1
    max_timestamp: int = -1
    producer_id: int = -1
    producer_epoch: int = -1
    base_sequence: int = -1
    record_count: int = 0

    @property
    def last_offset(self) -> int:
        return self.base_offset + self.last_offset_delta

    @property
    def size_bytes(self) -> int:
        return LENGTH_END + self.length

    @property
    def last_sequence(self) -> int:
        return (self.base_sequence + self.last_offset_delta) % SEQUENCES


def header_of(data: bytes | memoryview, at: int = 0) -> Header:
    return Header._make(_HEADER.unpack_from(data, at))


def weight(size_bytes: int) -> int:
    """Return a batch's cost against `KAFKA_SLICE_BYTES`: its size, with a minimum.

    The minimum makes that byte limit bound the number of rows as well.
    """
    return max(size_bytes, KAFKA_SLICE_BYTES // KAFKA_SLICE_BATCHES)


def checksum(batch: bytes) -> int:
    crc: int = google_crc32c.value(memoryview(batch)[_CRC_END:])
    return crc


def build(header: Header, body: bytes) -> bytes:
    """Join a header and its packed records, with the right length and CRC."""
    header = header._replace(length=HEADER_SIZE - LENGTH_END + len(body))
    crc = google_crc32c.extend(checksum(_HEADER.pack(*header)), body)
    return _HEADER.pack(*header._replace(crc=crc)) + body


def placed(batch: bytes, base_offset: int) -> tuple[bytes, memoryview]:
    """Set a batch's base offset and leader epoch 0; return the new prefix and the rest."""
    return _PLACE.pack(base_offset, len(batch) - LENGTH_END, 0), memoryview(batch)[MAGIC_AT:]


def headers(data: bytes) -> Iterator[tuple[Header, int]]:
    """Yield the header of each batch in a log's answer, and where the batch begins."""
    at = 0
    while at < len(data):
        yield (header := header_of(data, at)), at
        at += header.size_bytes


def split(data: bytes) -> Iterator[tuple[Header, bytes]]:
    """Yield the batches of a log's answer, each with its header."""
    return ((header, data[at : at + header.size_bytes]) for header, at in headers(data))
