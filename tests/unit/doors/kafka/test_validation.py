"""A batch is taken only if every consumer can read it, and checking it is bounded."""

import random
from contextlib import suppress

import lz4.frame
import pytest

from anel.doors.kafka.errors import Code, KafkaError
from anel.doors.kafka.logs import batches, records, validation
from anel.doors.kafka.logs.records import Record
from anel.doors.kafka.logs.validation import ANY_TIME, Validator

CODECS = [records.NONE, records.GZIP, records.SNAPPY, records.LZ4, records.ZSTD]
SOME = [
    Record(0, 5_000, None, b"value" * 40),
    Record(1, 1 << 50, b"", None, b"\4\2h\2v\0\1"),
    Record(2, 4_000, b"key", b""),
]


async def no_pause():
    pass


def packed(codec=records.NONE, some=SOME):
    return records.pack(batches.Header(attributes=codec, last_offset_delta=len(some) - 1), some)


def with_body(batch, body, **fields):
    return batches.build(batches.header_of(batch)._replace(**fields), body)


def check(batch, times=ANY_TIME, needs_keys=False, validator=None):
    checking = (validator or Validator(no_pause)).check
    try:
        checking(batches.header_of(batch), batch, times, needs_keys).send(None)
    except StopIteration as ended:
        return ended.value


def refusal(batch, **options):
    with pytest.raises(KafkaError) as refused:
        check(batch, **options)
    return refused.value


@pytest.mark.parametrize("codec", CODECS)
def test_a_sound_batch_gives_its_greatest_timestamp(codec):
    assert check(packed(codec)) == 1 << 50
    assert check(packed(codec, [Record(0, 7, None, bytes(3_000_000))])) == 7


@pytest.mark.parametrize("codec", CODECS)
def test_a_batch_that_is_cut_short_or_miscounted_is_refused(codec, monkeypatch):
    monkeypatch.setattr(records, "KAFKA_UNPACKED_BYTES_MAX", 50_000)
    whole = packed(codec)
    body = whole[batches.HEADER_SIZE :]
    wrong = [with_body(whole, body[:size]) for size in range(len(body))]
    wrong += [with_body(whole, body, record_count=count) for count in (2, 4)]
    wrong += [with_body(whole, body, attributes=other) for other in CODECS if other != codec]
    codes = {refusal(each).code for each in wrong}
    assert codes - {Code.MESSAGE_TOO_LARGE} == {Code.INVALID_RECORD}


@pytest.mark.parametrize(
    "headers",
    [b"\1", b"\2\1\0", b"\2\0\3x", b"\4\0\0", b"\0\0", b"\x80\x80\x80\x80\x80\0"],
    ids=["negative count", "null name", "negative length", "too few", "surplus", "long varint"],
)
def test_malformed_headers_are_blamed_on_their_record(headers):
    refused = refusal(packed(some=[SOME[0], SOME[1]._replace(headers=headers), SOME[2]]))
    assert [fault.batch_index for fault in refused.faults] == [1]


@pytest.mark.parametrize("size", [0, 63, 64, 8_191, 8_192])
def test_lengths_and_deltas_of_one_two_and_three_bytes_are_read(size):
    headers = records.pack_headers([(bytes(size), bytes(size))])
    some = [Record(0, 0, None, None), Record(1, size, bytes(size), bytes(size), headers)]
    assert check(packed(some=some)) == size
    assert check(packed(some=[Record(n, n, None, None) for n in range(size + 1)])) == size


@pytest.mark.parametrize("field", ["key", "value"])
@pytest.mark.parametrize(
    ("length", "is_null"),
    [
        (b"\1", True),
        (b"\x81\0", True),
        (b"\3", False),
        (b"\x81\1", False),
        (b"\x81\x80\1", False),
    ],
)
def test_the_only_negative_length_is_that_of_a_null(field, length, is_null):
    body = b"\0\0\0" + (length + b"\0" if field == "key" else b"\0" + length) + b"\0"
    batch = with_body(packed(some=SOME[:1]), bytes([2 * len(body)]) + body)
    if is_null:
        assert check(batch) == 5_000
    else:
        assert refusal(batch).code == Code.INVALID_RECORD


def test_lz4_blocks_that_java_cannot_read_are_refused():
    whole = packed(some=[Record(0, 0, None, bytes(200_000))])
    linked = lz4.frame.compress(whole[batches.HEADER_SIZE :], block_linked=True)
    assert "independent" in refusal(with_body(whole, linked, attributes=records.LZ4)).message


def test_whatever_damage_passes_can_be_unpacked():
    chance, whole = random.Random(1), packed(some=[each._replace(value=b"v") for each in SOME])
    for _ in range(2_000):
        damaged = bytearray(whole)
        damaged[chance.randrange(batches.HEADER_SIZE, len(whole))] = chance.randrange(256)
        with suppress(KafkaError):
            check(bytes(damaged))
            try:
                assert [records.headers_of(each) for each in records.unpack(bytes(damaged))]
            except KafkaError:
                pytest.fail(f"{damaged} passed")


def test_each_record_that_breaks_a_rule_is_named():
    refused = refusal(packed(), times=range(4_500, 6_000), needs_keys=True)
    assert refused.code == Code.INVALID_TIMESTAMP
    words = ("without a key", "timestamp.after", "timestamp.before")
    assert [fault.batch_index for fault in refused.faults] == [0, 1, 2]
    assert all(word in fault.message for word, fault in zip(words, refused.faults, strict=True))


def test_headers_count_towards_the_bound_of_a_batch(monkeypatch):
    monkeypatch.setattr(validation, "KAFKA_CHECKED_ITEMS_MAX", 4)
    assert refusal(packed()).code == Code.MESSAGE_TOO_LARGE


def test_batches_beyond_the_bound_of_a_request_are_to_be_sent_again(monkeypatch):
    monkeypatch.setattr(validation, "KAFKA_CHECKED_ITEMS_MAX", 100)
    validator, large = (
        Validator(no_pause),
        packed(records.GZIP, [Record(0, 7, None, bytes(30_000))]),
    )
    assert check(large, validator=validator) == 7
    assert refusal(large, validator=validator).code == Code.REQUEST_TIMED_OUT
