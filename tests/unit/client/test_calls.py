"""The four calls as bytes, and what answers mean."""

import pytest

from anel.client import calls
from anel.client.calls import error_of, size_of
from anel.errors import (
    InvalidRequest,
    OutcomeUnknown,
    RemoteProtocolError,
    RequestFailed,
    RequestRefused,
    Unavailable,
)


def test_calls_are_commands_of_the_redis_door() -> None:
    assert calls.put(b"k", b"\r\n").request == (
        b"*5\r\n$3\r\nSET\r\n$1\r\nk\r\n$2\r\n\r\n\r\n$2\r\nNX\r\n$3\r\nGET\r\n"
    )
    assert calls.update("k", "é").request == (
        b"*5\r\n$3\r\nSET\r\n$1\r\nk\r\n$2\r\n\xc3\xa9\r\n$2\r\nXX\r\n$3\r\nGET\r\n"
    )
    assert calls.get(b"").request == b"*2\r\n$3\r\nGET\r\n$0\r\n\r\n"
    assert calls.delete(bytearray(b"k")).request == b"*2\r\n$6\r\nGETDEL\r\n$1\r\nk\r\n"
    assert [call.is_read for call in (calls.get("k"), calls.put("k", "v"))] == [True, False]


def test_nothing_differs_from_an_empty_value() -> None:
    assert size_of(b"$-1\r\n") is None
    assert size_of(b"$0\r\n") == 0
    assert calls.value_of(b"\r\n") == b""


@pytest.mark.parametrize("line", [b"+OK\r\n", b"$5", b"$x\r\n", b"HTTP/1.1 400\r\n", b":1\r\n"])
def test_other_answers_are_nobodys(line: bytes) -> None:
    with pytest.raises(RemoteProtocolError):
        size_of(line)
    with pytest.raises(RemoteProtocolError):
        calls.value_of(b"abc")


@pytest.mark.parametrize(
    ("text", "kind"),
    [
        ("UNKNOWN X12: it may", OutcomeUnknown),
        ("NOREPLICAS X2: too few", Unavailable),
        ("ERR Q3: too long", InvalidRequest),
        ("ERR X999: an unknown code", RequestFailed),
        ("ERR Q999: an unknown code", RequestRefused),
        ("WRONGTYPE Operation against", RequestRefused),
    ],
)
def test_an_error_is_the_one_that_the_node_meant(text: str, kind: type[Exception]) -> None:
    error = error_of(text)
    assert type(error) is kind
    assert str(error).endswith(text.partition(": ")[2])
