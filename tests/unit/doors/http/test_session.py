"""HTTP sessions: requests however they are cut, pipelines in order, and bounds on bad input."""

from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from anel.errors import Overloaded
from anel.limits import (
    HTTP_BODY_BYTES_MAX,
    HTTP_HEAD_BYTES_MAX,
    HTTP_PIPELINE_MAX,
    HTTP_RESTORES_MAX,
)
from tests.unit.doors.http.node import Browser, status_of

GET = b"GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n"
BODY = b'{"do": "drop", "name": "shop"}'
POST = (
    b"POST /keyspaces HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n"
    b"Content-Length: %d\r\n\r\n" % len(BODY)
) + BODY
CHUNKED_HEAD = POST.partition(b"Content-Length")[0] + b"Transfer-Encoding: chunked\r\n\r\n"
CHUNKED = CHUNKED_HEAD + b"5;a=b\r\n%s\r\n19\r\n%s\r\n0\r\nHost: x\r\n\r\n" % (
    BODY[:5],
    BODY[5:],
)
OFFERED = (
    b"\r\nConnection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: AAEA\r\n\r\n"
)


def with_offer(request: bytes) -> bytes:
    """Offer HTTP/2 as Java's client does with every first request, and `curl --http2`."""
    return request.replace(b"\r\n\r\n", OFFERED, 1)


ALL_KINDS = GET + CHUNKED + with_offer(GET) + with_offer(POST) + with_offer(CHUNKED) + POST


@given(st.lists(st.integers(0, len(ALL_KINDS)), max_size=8).map(sorted))
def test_requests_are_taken_however_they_are_cut(cuts: list[int]) -> None:
    browser = Browser()
    for start, end in zip([0, *cuts], [*cuts, len(ALL_KINDS)], strict=True):
        browser.session.receive(ALL_KINDS[start:end])
        while browser.node.waiting:
            browser.node.waiting.pop(0)(None)
    assert browser.received.count(b"HTTP/1.1 200 OK") == 6
    assert browser.node.changes == [("drop", "shop", None, None)] * 4
    assert not browser.is_closed


@pytest.mark.parametrize(
    ("target", "host", "status"),
    [
        (b"http://localhost:8500/healthz", b"localhost:8500", 200),
        (b"HTTP://127.0.0.1:8500/lookup?key=a", b"other.example", 200),
        (b"http://localhost:8500", b"localhost:8500", 200),
        (b"http://other.example/status", b"localhost:8500", 421),
        (b"ftp://localhost/healthz", b"localhost", 404),
    ],
)
def test_the_host_of_an_absolute_target_counts(target: bytes, host: bytes, status: int) -> None:
    answer = Browser().send(b"GET %s HTTP/1.1\r\nHost: %s\r\n\r\n" % (target, host))
    assert status_of(answer) == status


def test_answers_have_a_date() -> None:
    for request in (GET, b"nonsense\r\n\r\n"):
        assert b"\r\nDate: Sun, 06 Nov 1994 08:49:37 GMT\r\n" in Browser().send(request)


def test_answers_keep_the_order_of_the_requests() -> None:
    browser = Browser()
    assert browser.send(POST + GET + POST + GET) == b""
    assert len(browser.node.changes) == 1  # The second change waits for the first.
    browser.node.waiting.pop(0)(None)
    assert browser.received.count(b'"done":"drop"') == 1
    assert browser.received.count(b'"ready":true') == 1
    browser.node.waiting.pop(0)(None)
    assert browser.received.endswith(b'"ready":true}')
    assert browser.received.count(b"HTTP/1.1 200 OK") == 4


def test_a_client_that_asks_before_it_sends_its_body_is_told_to_go_on() -> None:
    browser = Browser()
    head, _, body = POST.partition(b"\r\n\r\n")
    asking = head + b"\r\nExpect: 100-continue\r\n\r\n"
    assert browser.send(asking) == b"HTTP/1.1 100 Continue\r\n\r\n"
    assert browser.send(body) == b""
    assert browser.send(asking) == b""  # An answer is due first.
    browser.node.waiting.pop(0)(None)
    assert status_of(browser.received) == 200
    old = Browser()
    assert old.send(asking.replace(b"HTTP/1.1", b"HTTP/1.0")) == b""


def test_a_client_that_does_not_read_is_not_answered_further() -> None:
    browser = Browser()
    browser.session.pause()
    assert browser.session.paused
    assert browser.send(GET) == b""
    browser.session.resume()
    assert status_of(browser.received) == 200


@pytest.mark.parametrize(
    ("request_", "keeps"),
    [
        (GET, True),
        (GET.replace(b"\r\n\r\n", b"\r\nConnection: close\r\n\r\n"), False),
        (b"GET /healthz HTTP/1.0\r\nHost: localhost\r\n\r\n", False),
        (b"GET /healthz HTTP/1.0\r\n\r\n", False),
    ],
)
def test_connections_are_kept_as_the_client_asks(request_: bytes, keeps: bool) -> None:
    browser = Browser()
    answer = browser.send(request_)
    assert status_of(answer) == 200
    assert browser.is_closed != keeps
    assert (b"Connection: keep-alive" in answer) == keeps


@pytest.mark.parametrize(
    ("bytes_", "status"),
    [
        (b"nonsense\r\n\r\n", 400),
        (b"*1\r\n$4\r\nPING\r\n", 400),
        (b"GET / HTTP/9.9\r\nHost: localhost\r\n\r\n", 400),
        (b"GET /" + b"x" * HTTP_HEAD_BYTES_MAX + b" HTTP/1.1\r\n", 431),
        (b"GET / HTTP/1.1\r\nHost: localhost\r\nX: " + b"x" * HTTP_HEAD_BYTES_MAX, 431),
        (b"GET / HTTP/1.1\r\nHost: localhost\r\n" + b"A: b\r\n" * 5000, 431),
        (POST.replace(b"%d" % len(BODY), b"%d" % (HTTP_BODY_BYTES_MAX + 1)), 413),
        (POST.replace(b"%d" % len(BODY), b"99999999999999999999999"), 400),
        (
            POST.replace(
                b"Content-Length: %d" % len(BODY), b"Transfer-Encoding: gzip, chunked"
            ),
            501,
        ),
        (CHUNKED.replace(b"HTTP/1.1", b"HTTP/1.0"), 400),
        (CHUNKED.replace(b"chunked", b"chunked\r\nContent-Length: 30"), 400),
        (CHUNKED_HEAD + b"8000\r\n%s\r\n" % bytes(0x8000) * 3, 413),
        (CHUNKED_HEAD + b"1;" + b"x" * 2 * HTTP_HEAD_BYTES_MAX, 431),
        (CHUNKED_HEAD + b"0\r\n" + b"A: b\r\n" * 5000, 431),
        (b"GET /healthz HTTP/1.1\r\n\r\n", 400),
        (GET.replace(b"\r\n\r\n", b"\r\nHost: localhost\r\n\r\n"), 400),
        (b"GET /healthz HTTP/1.0\r\nHost: localhost\r\nHost: localhost\r\n\r\n", 400),
        (GET.replace(b"HTTP/1.1", b"HTTP/2.0"), 505),
        (b"GET /healthz\r\n\r\n", 505),
        (b"CONNECT localhost:80 HTTP/1.1\r\nHost: localhost\r\n\r\n", 501),
        (GET.replace(b"healthz", b"healthz?" + b"&".join([b"a=b"] * 40)), 400),
    ],
)
def test_what_breaks_the_protocol_is_answered_and_closed(bytes_: bytes, status: int) -> None:
    browser = Browser()
    answer = browser.send(bytes_)
    assert b" %d " % status in answer
    assert browser.is_closed
    assert browser.send(GET) == b""


def test_a_long_pipeline_behind_a_waiting_request_is_cut_off() -> None:
    browser = Browser()
    browser.send(POST + GET * (HTTP_PIPELINE_MAX + 1))
    browser.send(GET * HTTP_PIPELINE_MAX)
    browser.node.waiting.pop(0)(None)
    assert browser.received.count(b"HTTP/1.1 ") == HTTP_PIPELINE_MAX + 2
    assert browser.received.count(b"HTTP/1.1 429") == 1
    assert browser.is_closed


def test_what_breaks_the_protocol_is_answered_after_the_requests_before_it() -> None:
    browser = Browser()
    assert browser.send(POST + GET + b"nonsense\r\n\r\n") == b""
    assert not browser.is_closed
    browser.node.waiting.pop(0)(None)
    parts = browser.received.split(b"HTTP/1.1 ")[1:]
    assert [part[:3] for part in parts] == [b"200", b"200", b"400"]
    assert b'"done":"drop"' in parts[0]
    assert browser.is_closed


def test_an_unfinished_head_stays_bounded() -> None:
    browser = Browser()
    sent = 0
    while not browser.is_closed:
        browser.send(b"GET / HTTP/1.1\r\n" if not sent else b"Name: value\r\n")
        sent += 1
    assert sent < HTTP_HEAD_BYTES_MAX // 10


def test_an_answer_after_the_client_has_gone_is_dropped() -> None:
    browser = Browser()
    browser.send(POST)
    browser.session.closed()
    browser.node.waiting.pop()(None)
    assert browser.received == b""


def test_mutated_requests_never_break_the_session() -> None:
    chance = Random(11)
    for _ in range(3000):
        browser = Browser()
        stream = bytearray(chance.choice([GET, POST, GET + POST, ALL_KINDS]))
        for _ in range(chance.randrange(1, 6)):
            at = chance.randrange(len(stream))
            choice = chance.randrange(3)
            if choice == 0:
                stream[at] = chance.randrange(256)
            elif choice == 1:
                del stream[at : at + chance.randrange(1, 20)]
            else:
                stream[at:at] = chance.randbytes(chance.randrange(1, 20))
            if not stream:
                break
        cut = chance.randrange(len(stream) + 1)
        browser.send(bytes(stream[:cut]))
        browser.send(bytes(stream[cut:]))
        assert browser.session.unfinished_bytes < HTTP_BODY_BYTES_MAX


def test_few_large_bodies_come_in_at_once_and_make_room_again() -> None:
    head = (
        b"POST /restore HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n"
        b"Content-Length: 1000000\r\n\r\n"
    )
    first = Browser()
    browsers = [first, *(Browser(door=first.door) for _ in range(HTTP_RESTORES_MAX))]
    answers = [browser.send(head) for browser in browsers]
    assert answers[:-1] == [b""] * HTTP_RESTORES_MAX
    assert status_of(answers[-1]) == 429
    for browser in browsers:
        browser.session.closed()
    assert first.door.restores == 0


def test_a_body_that_has_not_come_whole_is_counted_and_can_be_refused() -> None:
    browser = Browser()
    browser.session.receive(POST[:-3])
    assert browser.session.unfinished_bytes == len(BODY) - 3
    browser.session.give_up(Overloaded("buffers are full"))
    assert status_of(browser.received) == 503
    assert b"buffers are full" in browser.received
    assert (browser.is_closed, browser.session.unfinished_bytes) == (True, 0)
