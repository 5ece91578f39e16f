"""Client.bucket where nodes are away: what it says of its writes, and whom it asks next."""

import threading

import pytest

from anel.client.contacts import NoNodeAnswers
from anel.client.synchronous import Client
from anel.errors import AnelError, OutcomeUnknown
from tests.unit.client.served import NOBODY, answers_once, door, hangs_up, listening
from tests.unit.doors.resp.fake_node import FakeNode


def not_found(body: bytes) -> bytes:
    return b"HTTP/1.1 404 Not Found\r\nContent-Length: %d\r\n\r\n%b" % (len(body), body)


NOTHING = not_found(b'{"code": "Q1", "message": "the key has no value"}')


def test_a_write_whose_answer_is_lost_is_not_said_to_be_undone() -> None:
    with (
        listening(hangs_up) as http,
        listening(door(FakeNode(), threading.Lock(), lambda: {"http": http})) as resp,
        Client(resp, NOBODY) as ring,
    ):
        carts = ring.bucket("carts")
        with pytest.raises(OutcomeUnknown):
            carts.put("ana", "book")
        with pytest.raises(NoNodeAnswers):
            carts.get("ana")


def test_a_node_may_start_anew_with_another_http_port() -> None:
    told = [NOBODY]
    with (
        listening(answers_once(NOTHING)) as http,
        listening(door(FakeNode(), threading.Lock(), lambda: {"http": told[0]})) as resp,
        Client(resp) as ring,
    ):
        carts = ring.bucket("carts")
        with pytest.raises(NoNodeAnswers):
            carts.put("ana", "book")
        told[0] = http
        assert carts.get("ana").values == ()


@pytest.mark.parametrize(
    "body", [b"<h1>nginx</h1>", b'{"code": "Q1", "message": "/kv not found"}']
)
def test_another_404_is_not_taken_for_an_absent_key(body: bytes) -> None:
    with (
        listening(answers_once(not_found(body))) as http,
        listening(door(FakeNode(), threading.Lock(), lambda: {"http": http})) as resp,
        Client(resp) as ring,
        pytest.raises(AnelError, match=r"not an Anel HTTP port|not found"),
    ):
        ring.bucket("carts").get("ana")
