"""Records are packed and unpacked in every compression, and only up to a bound."""

import random

import pytest
from kafka.record import MemoryRecords

from anel.doors.kafka.errors import Code, KafkaError
from anel.doors.kafka.logs import batches, records
from anel.doors.kafka.logs.records import Record

CODECS = [records.NONE, records.GZIP, records.SNAPPY, records.LZ4, records.ZSTD]
SOME = [
    Record(10, 5_000, None, b"value" * 20_000),
    Record(12, 4_000, b"", None, b"\2\2h\2v"),
    Record(300, 1 << 50, b"key", b""),
]


def packed(codec, some=SOME):
    return records.pack(batches.Header(10, attributes=codec, last_offset_delta=290), some)


@pytest.mark.parametrize("codec", CODECS)
def test_records_survive_packing(codec):
    assert records.unpack(packed(codec)) == SOME


def test_another_implementation_reads_a_packed_batch():
    batch = MemoryRecords(packed(records.GZIP)).next_batch()
    assert batch.validate_crc()
    read = [(each.offset, each.timestamp, each.key, each.value, each.headers) for each in batch]
    assert read == [(*each[:4], [("h", b"v")] * (each.offset == 12)) for each in SOME]


@pytest.mark.parametrize("codec", CODECS[1:])
def test_a_batch_that_unpacks_to_too_much_is_refused(codec, monkeypatch):
    monkeypatch.setattr(records, "KAFKA_UNPACKED_BYTES_MAX", 50_000)
    with pytest.raises(KafkaError) as refused:
        records.unpack(packed(codec))
    assert refused.value.code in (Code.MESSAGE_TOO_LARGE, Code.INVALID_RECORD)


@pytest.mark.parametrize("codec", CODECS)
def test_damaged_records_raise_only_kafka_errors(codec, monkeypatch):
    monkeypatch.setattr(records, "KAFKA_UNPACKED_BYTES_MAX", 50_000)
    chance, whole = random.Random(codec), packed(codec, SOME[1:])
    refused = 0
    for _ in range(300):
        damaged = bytearray(whole)
        damaged[chance.randrange(batches.HEADER_SIZE - 4, len(whole))] = chance.randrange(256)
        try:
            records.unpack(bytes(damaged))
        except KafkaError:
            refused += 1
    assert refused > 50
