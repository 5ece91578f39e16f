"""RESTORE reads every encoding and refuses damaged payloads whole.

Encodings that redis-server 7.0 writes are tested beside it, in tests/clients/redis/test_redis_dumps.py.
"""

import tracemalloc
from random import Random

import pytest

from anel.doors.resp.layout import string_row, suffix_of
from anel.doors.resp.programs.dumps import checksum, dump_and_restore
from anel.doors.resp.programs.dumps.checksum import crc64
from anel.doors.resp.programs.dumps.encodings import pack_length, pack_listpack, pack_string
from anel.doors.resp.programs.key_view import KeyView
from anel.limits import MIB, PROGRAM_SLICE_STEPS
from anel.programs.program import Moment
from anel.programs.rows import Rows, TooLongError, too_long
from tests.unit.doors.resp.fake_node import FakeConnection

OK = b"+OK\r\n"
BAD_FORMAT = b"-ERR Bad data format\r\n"
HUGE = pack_length(1 << 62)


def signed(value: bytes, version: int = 11) -> bytes:
    value += version.to_bytes(2, "little")
    return value + crc64(value)


def restore(client: FakeConnection, value: bytes) -> bytes:
    return client.send([b"RESTORE", b"k", b"0", signed(value), b"REPLACE"])


def dumped(client: FakeConnection) -> bytes:
    return client.send(b"DUMP k").partition(b"\r\n")[2][:-12]


def ziplist(*entries: bytes) -> bytes:
    body, previous = b"", 0
    for entry in entries:
        back = (
            bytes((previous,)) if previous < 254 else b"\xfe" + previous.to_bytes(4, "little")
        )
        body, previous = body + back + entry, len(back + entry)
    size = 11 + len(body)
    head = size.to_bytes(4, "little") + (size - 1 - previous).to_bytes(4, "little")
    return pack_string(head + len(entries).to_bytes(2, "little") + body + b"\xff")


def stream(revision: int) -> bytes:
    """Write a stream with the entry 5-1, which consumer c of group g has pending."""
    id_, time = (5).to_bytes(8, "big") + (1).to_bytes(8, "big"), (9).to_bytes(8, "little")
    node = pack_string(id_) + pack_string(pack_listpack([1, 0, 1, b"f", 0, 2, 0, 0, b"v", 4]))
    counters, read = (b"\5\1\0\0\1", b"\1") if revision > 1 else (b"", b"")
    consumer = b"\1c" + time * (2 if revision > 2 else 1) + b"\1" + id_
    group = b"\1g\5\1" + read + b"\1" + id_ + time + b"\3\1" + consumer
    return (
        bytes(((15, 19, 21)[revision - 1],))
        + b"\1"
        + node
        + b"\1\5\1"
        + counters
        + b"\1"
        + group
    )


NUMBERS = ziplist(
    b"\xf1", b"\xfe\xff", b"\xc0\0\1", b"\xf0\0\0\x80", pack_string(b"x" * 300), b"\xfd"
)
PLAIN_NUMBERS = b"\1\6\x010\2-1\x03256\x08-8388608" + pack_string(b"x" * 300) + b"\x0212"
PLAIN_SCORE = b"\5\1\1a\0\0\0\0\0\0\xf8\x3f"
# Encodings of other releases of Redis, written by hand, each with what DUMP makes of it.
ENCODINGS = {
    "lzf": (b"\0\xc3\6\x0c\1ab\xe0\1\1", b"\0\x0c" + b"ab" * 6),
    "list as ziplist": (b"\x0a" + NUMBERS, PLAIN_NUMBERS),
    "list as quicklist": (b"\x0e\1" + NUMBERS, PLAIN_NUMBERS),
    "list with a plain node": (b"\x12\1\1\1a", b"\1\1\1a"),
    "hash as ziplist": (b"\x0d" + ziplist(b"\1a", b"\xf2"), b"\4\1\1a\x011"),
    "sorted set as ziplist": (b"\x0c" + ziplist(b"\1a", b"\x031.5"), PLAIN_SCORE),
    "sorted set as text": (b"\3\1\1a\x031.5", PLAIN_SCORE),
    "set as listpack": (b"\x14" + pack_string(pack_listpack([b"a", -7])), b"\2\2\1a\2-7"),
    "set as intset": (b"\x0b\x0a\2\0\0\0\1\0\0\0\xff\xff", b"\2\1\2-1"),
    "stream of Redis 6": (stream(1), stream(2)),
    "stream of Redis 7.2": (stream(3), stream(2)),
}


def test_the_checksum_is_that_of_the_bitwise_definition() -> None:
    assert crc64(b"123456789") == (0xE9C6D914C4B8D9CA).to_bytes(8, "little")
    data, crc = Random(1).randbytes(600), 0
    for size, byte in enumerate(data):
        assert crc64(data[:size]) == crc.to_bytes(8, "little")
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x95AC9329AC4BC9B5 if crc & 1 else 0)


@pytest.mark.parametrize("size", [MIB // 2 + 1, MIB - 1, MIB, MIB + 1])
def test_a_checksum_by_blocks_equals_that_of_one_integer(monkeypatch, size: int) -> None:
    data = Random(size).randbytes(size)
    by_blocks = crc64(data)
    monkeypatch.setattr(checksum, "_BLOCK_BYTES", MIB)
    assert by_blocks == crc64(data)


@pytest.mark.parametrize("name", ENCODINGS)
def test_an_encoding_is_read(client: FakeConnection, name: str) -> None:
    value, plain = ENCODINGS[name]
    assert restore(client, value) == OK
    assert dumped(client) == plain


@pytest.mark.parametrize(
    "value",
    [
        b"",
        b"\7\0",  # Of a module.
        b"\0\1ab",
        b"\1\0",
        b"\2\2\1a\1a",
        b"\4\2\1a\1b\1a\1c",
        b"\5\1\1a\0\0\0\0\0\0\xf8\x7f",  # Not a number.
        b"\0\xc3\2\3\x20\0",  # A reference to before the start.
        b"\0\xc3\2" + HUGE + b"\0a",
        *(bytes((encoding,)) + HUGE + b"\1a" for encoding in range(22)),
    ],
)
def test_a_damaged_payload_changes_nothing(client: FakeConnection, value: bytes) -> None:
    client.send(b"SET k before")
    assert restore(client, value) == BAD_FORMAT
    assert client.send(b"GET k") == b"$6\r\nbefore\r\n"


def test_a_payload_that_expands_without_bound_is_refused_early(client: FakeConnection) -> None:
    node = pack_listpack(
        [
            5_000,
            0,
            1,
            b"f" * 500_000,
            0,
            *(word for at in range(5_000) for word in (2, at, 1, b"", 4)),
        ]
    )
    tracemalloc.start()
    try:
        answer = restore(client, b"\x13\1" + pack_string(bytes(16)) + pack_string(node))
        assert tracemalloc.get_traced_memory()[1] < 32 << 20
    finally:
        tracemalloc.stop()
    assert b"too large for RESTORE" in answer
    packed = b"\0a" + b"\xe0\xff\0" * 100_000
    answer = restore(
        client, b"\0\xc3" + pack_length(len(packed)) + pack_length(26_400_001) + packed
    )
    assert b"too large for RESTORE" in answer


def restore_on(rows: Rows, payload: bytes) -> bytes:
    view = KeyView(rows, Moment(1, 1, 0), protocol=2, is_read=False)
    return dump_and_restore.restore(view, [b"RESTORE", b"k", b"0", payload, b"REPLACE"])


def test_a_long_payload_is_read_in_slices_even_if_it_is_then_refused() -> None:
    count, pauses = 20 * PROGRAM_SLICE_STEPS, []
    one_is_missing = signed(b"\1" + pack_length(count + 1) + b"\1a" * count)
    assert restore_on(Rows({}, lambda: pauses.append(1)), one_is_missing) == BAD_FORMAT
    assert len(pauses) >= 19


def test_a_large_string_is_checksummed_in_slices() -> None:
    pauses = []
    rows = Rows({suffix_of(b"k"): string_row(bytes(2 * MIB), 0)}, lambda: pauses.append(1))
    view = KeyView(rows, Moment(1, 1, 0), protocol=2, is_read=True)
    payload = dump_and_restore.dump(view, [b"DUMP", b"k"]).split(b"\r\n", 1)[1][:-2]
    assert len(pauses) >= 7
    pauses.clear()
    assert restore_on(rows, payload) == OK
    assert len(pauses) >= 7


def test_a_first_attempt_gives_up_before_it_checks_a_large_payload() -> None:
    with pytest.raises(TooLongError):
        restore_on(Rows({}, too_long), bytes(4 * MIB) + b"wrong sum")


def test_a_mutated_payload_is_refused_or_gives_a_sound_value() -> None:
    chance = Random(36)
    values = [value for pair in ENCODINGS.values() for value in pair] + [stream(2)] * 8
    accepted = 0
    for _ in range(2_000):
        client = FakeConnection()
        value = bytearray(chance.choice(values))
        for _ in range(chance.randint(1, 2)):
            at = chance.randrange(len(value))
            value[at : at + chance.choice((0, 1, 1, 1, 2))] = chance.randbytes(1)
        answer = restore(client, bytes(value))
        if answer != OK:
            assert (answer, client.send(b"EXISTS k")) == (BAD_FORMAT, b":0\r\n"), value
            continue
        accepted += 1
        plain = dumped(client)
        assert (restore(client, plain), dumped(client)) == (OK, plain), value
    assert 100 < accepted < 1_900


def test_valkeys_version_is_known_and_its_neighbours_are_not() -> None:
    one = b"\x00\xc0\x01"
    assert signed(one, 80) == one + b"P\x00\xe9R.'OSv\x08"  # From Valkey 9.1.
    known = [n for n in (14, 15, 79, 80, 81) if dump_and_restore.value_of(signed(one, n))]
    assert known == [14, 80]
