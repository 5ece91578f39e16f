"""Every command is counted once, and SLOWLOG and LATENCY answer in the forms of Redis 7.0."""

import re
from itertools import count

import pytest

from anel.limits import REQUESTS_KEPT_MAX
from tests.unit.doors.resp.fake_node import FakeConnection

LOG_ALL = b"CONFIG SET slowlog-log-slower-than 0"


def test_calls_failures_and_rejections_are_told_apart(client: FakeConnection) -> None:
    client.send(b"SET a x", b"INCR a", b"GET", b"GET a", b"CLIENT ID", b"NONSENSE")
    client.send(b"MULTI", b"GET a", b"EXEC")
    meter = client.door.meter
    counts = {name: (s.calls, s.failed, s.rejected) for name, s in meter.operations.items()}
    assert counts == {
        "set": (1, 0, 0),
        "incr": (1, 1, 0),
        "get": (2, 0, 1),
        "client|id": (1, 0, 0),
        "unknown": (1, 1, 0),
        "multi": (1, 0, 0),
        "exec": (1, 0, 0),
    }
    assert meter.errors == {"ERR": 3}


def test_the_slow_log_shortens_arguments_and_hides_passwords(client: FakeConnection) -> None:
    client.send(LOG_ALL, b"AUTH secret", [b"MSET", b"k", b"v" * 130, *[b"x"] * 40])
    log = client.send(b"SLOWLOG GET 2")
    assert re.match(rb"\*2\r\n\*6\r\n:3\r\n:\d{10}\r\n:\d+\r\n\*32\r\n\$4\r\nMSET\r\n", log)
    assert b"v" * 128 + b"... (2 more bytes)\r\n" in log
    assert b"... (12 more arguments)\r\n$14\r\n127.0.0.1:5000\r\n$0\r\n\r\n" in log
    assert b"$4\r\nAUTH\r\n$10\r\n(redacted)\r\n" in log


def test_the_slow_log_is_bounded_and_can_be_reset(client: FakeConnection) -> None:
    client.send(LOG_ALL, *[b"PING"] * 500)
    assert client.send(b"SLOWLOG LEN") == b":%d\r\n" % REQUESTS_KEPT_MAX
    assert (
        client.send(b"LATENCY LATEST")
        == b"*1\r\n*4\r\n$7\r\ncommand\r\n:1700000000\r\n:0\r\n:0\r\n"
    )
    assert client.send(b"LATENCY HISTORY command") == b"*1\r\n*2\r\n:1700000000\r\n:0\r\n"
    assert b"slow commands" in client.send(b"LATENCY DOCTOR")
    assert b"command - high 0 ms, low 0 ms" in client.send(b"LATENCY GRAPH command")
    client.send(b"CONFIG SET slowlog-log-slower-than -1", b"SLOWLOG RESET")
    assert client.send(b"SLOWLOG LEN", b"LATENCY RESET") == b":0\r\n:0\r\n"


def test_a_histogram_is_cumulative(client: FakeConnection) -> None:
    for duration_ns in (900, 90_000, 95_000):
        client.door.meter.record("get", duration_ns)
    assert client.send(b"LATENCY HISTOGRAM GET nothing") == (
        b"*2\r\n$3\r\nget\r\n*4\r\n$5\r\ncalls\r\n:3\r\n$14\r\nhistogram_usec\r\n"
        b"*4\r\n:1\r\n:1\r\n:100\r\n:3\r\n"
    )


@pytest.mark.parametrize(
    "command",
    [
        b"SLOWLOG GET -2",
        b"SLOWLOG GET x",
        b"SLOWLOG GET 1 2",
        b"CONFIG SET slowlog-log-slower-than x",
    ],
)
def test_bad_arguments_are_refused(client: FakeConnection, command: bytes) -> None:
    assert client.send(command).startswith(b"-ERR ")


def test_a_slow_command_is_described_as_it_was_when_it_ran(client):
    client.send(b"CLIENT SETNAME early", LOG_ALL, [b"SET", b"k", b"v" * 130])
    client.send(b"CLIENT SETNAME late")
    request = client.door.meter.slow_requests()[-2]
    assert (request.operation, request.title, request.target) == ("set", "SET", "k")
    assert request.details == ([b"SET", b"k", b"v" * 128 + b"... (2 more bytes)"], b"early")


@pytest.mark.parametrize(
    "words", [[b"SET", b"k", b"v" * 5_000], [b"DEL", *[b"k"] * 40], [b"HELLO", b"2"]]
)
def test_the_slow_log_holds_on_to_nothing_that_is_large_or_may_be_secret(client, words):
    client.send(LOG_ALL)
    client.door.meter.record_slow = lambda *_: pytest.fail("its description was put off")
    client.send(words)
    assert client.door.meter.slow_log()[-1].title == words[0].decode()


def test_a_failed_command_is_judged_by_one_reading_of_the_clock(client: FakeConnection) -> None:
    client.send(b"SET a x")
    client.door.meter.now_ns = count(step=1_000).__next__
    for threshold_us in range(1, 6):
        client.send(b"CONFIG SET slowlog-log-slower-than %d" % threshold_us, b"INCR a")
        assert client.send(b"SLOWLOG GET 100").startswith(b"*")
