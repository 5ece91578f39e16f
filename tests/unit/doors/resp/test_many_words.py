"""A command of very many tiny words is refused before it is planned."""

import pytest

from anel.doors.resp import transaction
from anel.doors.resp.command_table import BY_NAME
from anel.limits import (
    RESP_ARGUMENTS_MAX,
    RESP_COMMAND_KEYS_MAX,
    RESP_PATTERN_BYTES_MAX,
    RESP_SERVER_WORDS_MAX,
)
from tests.unit.doors.resp.fake_node import FakeConnection


@pytest.mark.parametrize(
    ("name", "arguments"),
    [
        ("mset", 2 * RESP_COMMAND_KEYS_MAX),
        ("rpush", 250_000),
        ("hset", 500_000),
        ("eval", 250_000),
    ],
)
def test_what_a_program_can_write_is_taken(name: str, arguments: int) -> None:
    assert arguments < BY_NAME[name].words_max < RESP_ARGUMENTS_MAX


@pytest.mark.parametrize(
    ("name", "most"), [(b"DEL", RESP_COMMAND_KEYS_MAX), (b"CLIENT", RESP_SERVER_WORDS_MAX - 1)]
)
def test_too_many_are_refused_with_the_bound(
    client: FakeConnection, name: bytes, most: int
) -> None:
    words = [name, *[b""] * (most + 1)]
    refusal = b"-ERR Q3: %b takes at most %d arguments: split it\r\n" % (name, most)
    assert client.send(words) == refusal
    assert client.send(b"MULTI", words, b"EXEC").startswith(
        b"+OK\r\n" + refusal + b"-EXECABORT"
    )


@pytest.mark.parametrize("bound", ["RESP_TRANSACTION_WORDS_MAX", "RESP_TRANSACTION_KEYS_MAX"])
def test_empty_words_count_in_a_transaction(
    client: FakeConnection, monkeypatch: pytest.MonkeyPatch, bound: str
) -> None:
    monkeypatch.setattr(transaction, bound, 10)
    words = [b"MGET", *[b""] * 6]
    assert client.send(b"MULTI", words) == b"+OK\r\n+QUEUED\r\n"
    assert client.send(words).startswith(b"-ERR Q3: a transaction may have at most")


def test_patterns_are_bounded_but_prefixes_are_not(client: FakeConnection) -> None:
    half = b"?" * (RESP_PATTERN_BYTES_MAX // 2 + 1)
    client.send(b"HSET h a b")
    for words in (
        [b"KEYS", half * 2],
        [b"HSCAN", b"h", b"0", b"MATCH", half * 2],
        [b"PUBSUB", b"CHANNELS", half * 2],
        [b"CONFIG", b"GET", half, half],
        [b"PSUBSCRIBE", half, half],
    ):
        assert client.send(words).startswith(b"-ERR Q3: the patterns of one command")
    assert client.send([b"KEYS", b"a" * RESP_PATTERN_BYTES_MAX + b"*"]) == b"*0\r\n"
