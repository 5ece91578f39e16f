"""Client and AsyncClient: the golden table's values, any bytes, and nodes that are away."""

import asyncio
import socket
import struct
import threading
from collections.abc import Callable, Coroutine
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

import anel
from anel.client.asynchronous import AsyncClient
from anel.client.contacts import NoNodeAnswers
from anel.client.synchronous import IDLE_MAX, Client
from anel.errors import (
    InvalidRequest,
    NotReady,
    OutcomeUnknown,
    Overloaded,
    RemoteProtocolError,
)
from tests.unit.client.served import (
    NOBODY,
    TIMEOUT_S,
    answers,
    answers_once,
    hangs_up,
    listening,
    ring_of,
)

type Made = bytes | None
type Call = Callable[..., Made]
"""Makes one call of a client of its own: contacts, the call's name, its arguments."""

TIMEOUT_MS = 1_000 * TIMEOUT_S
LOADING = b"-LOADING X4: this node is starting\r\n"


def plainly(
    contacts: list[str], name: str, *words: object, timeout_ms: int = TIMEOUT_MS
) -> Made:
    with Client(*contacts, timeout_ms=timeout_ms) as ring:
        made: Made = getattr(ring, name)(*words)
        return made


def in_a_loop(
    contacts: list[str], name: str, *words: object, timeout_ms: int = TIMEOUT_MS
) -> Made:
    async def make() -> Made:
        async with AsyncClient(*contacts, timeout_ms=timeout_ms) as ring:
            call: Coroutine[Any, Any, Made] = getattr(ring, name)(*words)
            return await call

    return asyncio.run(make())


@pytest.fixture(params=[plainly, in_a_loop], ids=["sync", "async"])
def call(request: pytest.FixtureRequest) -> Call:
    made: Call = request.param
    return made


def test_the_golden_table(call: Call) -> None:
    with ring_of(1) as (_, contacts):
        for name, words, expected in (
            ("get", ["k"], None),
            ("delete", ["k"], None),
            ("update", ["k", "v"], None),
            ("get", ["k"], None),
            ("put", ["k", "v"], None),
            ("put", ["k", "w"], b"v"),
            ("get", ["k"], b"v"),
            ("update", ["k", "w"], b"v"),
            ("get", ["k"], b"w"),
            ("delete", ["k"], b"w"),
            ("get", ["k"], None),
            ("put", ["k", b""], None),
            ("put", ["k", "v"], b""),
            ("update", ["k", b""], b""),
            ("delete", ["k"], b""),
            ("delete", ["k"], None),
            ("set", ["k", "v"], None),
            ("set", ["k", "w"], None),
            ("get", ["k"], b"w"),
        ):
            assert call(contacts, name, *words) == expected, (name, words)


@pytest.mark.parametrize("key", [b"", b"\0", b"a\r\nb", b"\xff\xfe", b"{", b"$5\r\n"])
def test_keys_and_values_are_any_bytes(call: Call, key: bytes) -> None:
    with ring_of(1) as (_, contacts):
        assert call(contacts, "put", key, key + key) is None
        assert call(contacts, "get", key) == key + key


@pytest.mark.parametrize("wrong", [5, True, 1.5, None, [1, 2], {"a": 1}])
def test_what_is_no_bytes_is_refused_as_key_and_as_value(call: Call, wrong: object) -> None:
    accepted = "str, bytes, bytearray or memoryview, not " + type(wrong).__name__
    with ring_of(1) as (_, contacts):
        for name, words in (
            ("put", ["n", wrong]),
            ("put", [wrong, "v"]),
            ("update", ["n", wrong]),
            ("get", [wrong]),
            ("delete", [wrong]),
        ):
            with pytest.raises(TypeError, match=accepted):
                call(contacts, name, *words)
        assert call(contacts, "get", "n") is None


def test_one_connection_carries_many_calls() -> None:
    with ring_of(1) as (_, contacts), Client(*contacts) as ring:
        seen: dict[bytes, bytes] = {}

        @given(st.binary(max_size=50), st.binary(max_size=5_000))
        def check(key: bytes, value: bytes) -> None:
            assert ring.put(key, value) == seen.get(key)
            seen.setdefault(key, value)
            assert ring.get(key) == seen[key]

        check()


def test_another_contact_is_asked_when_one_is_away(call: Call) -> None:
    with ring_of(1) as (_, contacts), listening(answers(LOADING)) as starting:
        assert call([NOBODY, starting, *contacts], "put", "k", "v") is None
        assert call([NOBODY, starting, *contacts], "get", "k") == b"v"


def test_a_read_is_asked_again_elsewhere_and_a_write_is_not(call: Call) -> None:
    with ring_of(1) as (_, contacts), listening(hangs_up) as dying:
        assert call([dying, *contacts], "get", "k") is None
        with pytest.raises(OutcomeUnknown, match="only if it is idempotent"):
            call([dying, *contacts], "put", "k", "v")
        assert call(contacts, "get", "k") is None


@pytest.mark.parametrize("part", [b"$", b"$1", b"$1\r", b"$1\r\nv", b"-ERR Q"])
def test_an_answer_that_ends_in_its_middle_tells_nothing(call: Call, part: bytes) -> None:
    with ring_of(1) as (_, contacts), listening(answers_once(part)) as dying:
        assert call([dying, *contacts], "get", "k") is None
        with pytest.raises(OutcomeUnknown, match="only if it is idempotent"):
            call([dying, *contacts], "put", "k", "v")


def test_another_contact_is_asked_when_one_has_as_many_clients_as_it_takes(call: Call) -> None:
    full = answers_once(b"-ERR max number of clients reached\r\n")
    with ring_of(1) as (_, contacts), listening(full) as busy:
        assert call([busy, *contacts], "put", "k", "v") is None
        with pytest.raises(NotReady, match="max number of clients"):
            call([busy], "put", "k", "v")


def test_a_login_passes_over_a_full_node_too(call: Call) -> None:
    full = answers_once(b"-ERR max number of clients reached\r\n")
    with ring_of(1) as (_, contacts), listening(full) as busy:
        assert call([f"redis://:any@{busy}", *contacts], "put", "k", "v") is None


def test_a_url_selects_its_database(call: Call) -> None:
    with ring_of(1) as (_, [contact]):
        call([f"redis://{contact}/3"], "set", "k", "v")
        assert call([f"redis://{contact}/3"], "get", "k") == b"v"
        assert call([contact], "get", "k") is None


@pytest.mark.parametrize(
    "reply", [b"$1\r\nv\r\n$1\r\nw\r\n", b"x" * 70_000], ids=["two", "endless"]
)
def test_a_reply_that_is_too_long_is_refused(call: Call, reply: bytes) -> None:
    with listening(answers(reply)) as other, pytest.raises(RemoteProtocolError):
        call([other], "get", "k")


def test_a_node_that_says_nothing_in_time(call: Call) -> None:
    silent = threading.Event()

    def wait(_connection: socket.socket) -> None:
        silent.wait(5)

    with listening(wait) as quiet:
        with pytest.raises(OutcomeUnknown):
            call([quiet], "delete", "k", timeout_ms=1_000)  # Enough to send it.
        with pytest.raises(NoNodeAnswers):
            call([quiet], "get", "k", timeout_ms=100)
        silent.set()


def test_after_an_unknown_outcome_another_contact_is_asked() -> None:
    async def in_tasks(contacts: list[str]) -> Made:
        async with AsyncClient(*contacts) as ring:
            with pytest.raises(OutcomeUnknown):
                await ring.put("k", "v")
            return await ring.put("k", "v")

    with ring_of(1) as (_, contacts), listening(hangs_up) as dying:
        with Client(dying, *contacts) as ring:
            with pytest.raises(OutcomeUnknown):
                ring.put("k", "v")
            assert ring.put("k", "v") is None
        assert asyncio.run(in_tasks([dying, *contacts])) == b"v"


def test_a_node_whose_replicas_do_not_answer_is_left(call: Call) -> None:
    late_read, late_write = (
        b"-ERR X7: too few answered\r\n",
        b"-UNKNOWN X12: too few answered\r\n",
    )
    with ring_of(1) as (_, contacts):
        with listening(answers(late_read)) as lone:
            assert call([lone, *contacts], "get", "k") is None
        with listening(answers(late_write)) as lone:
            with pytest.raises(OutcomeUnknown):
                call([lone, *contacts], "put", "k", "v")
            with Client(lone, *contacts) as ring:
                with pytest.raises(OutcomeUnknown):
                    ring.put("k", "v")
                assert ring.put("k", "v") is None


def test_when_nobody_is_there_nothing_was_done(call: Call) -> None:
    with pytest.raises(NoNodeAnswers, match="no node answers"):
        call([NOBODY, "localhost:1"], "put", "k", "v")
    with listening(answers(LOADING)) as starting, pytest.raises(NotReady):
        call([starting, NOBODY], "put", "k", "v")


def test_a_nodes_error_is_raised_as_its_own(call: Call) -> None:
    with ring_of(1) as (node, contacts):
        with pytest.raises(InvalidRequest, match="too long"):
            call(contacts, "put", b"k" * 70_000, b"v")
        node.failure = Overloaded("too much")
        with pytest.raises(Overloaded):
            call(contacts, "put", "k", "v")
    with (
        listening(answers(b"HTTP/1.1 200 OK\r\n")) as other,
        pytest.raises(RemoteProtocolError),
    ):
        call([other], "get", "k")


def test_a_connection_that_the_node_closed_is_not_used_again() -> None:
    reply = b"$1\r\nv\r\n"
    with listening(answers_once(reply)) as brief, Client(brief) as ring:
        for _ in range(3):
            assert ring.put("k", "v") == b"v"
            (connection,) = ring._pool.idle
            while connection.is_open():
                pass

    async def again() -> None:
        with listening(answers_once(reply)) as brief:
            async with AsyncClient(brief) as ring:
                for _ in range(3):
                    assert await ring.put("k", "v") == b"v"
                    (connection,) = ring._pool.idle
                    while connection.is_open():
                        await asyncio.sleep(0)

    asyncio.run(again())


def test_nor_is_one_that_was_reset(call: Call) -> None:
    restarts = threading.Event()

    def serve(connection: socket.socket) -> None:
        connection.recv(65_536)
        connection.sendall(b"$1\r\nv\r\n")
        if not restarts.is_set():
            restarts.wait(TIMEOUT_S)
            # Nothing lingers: as of a machine that does not know the connection any more.
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))

    async def in_tasks(address: str) -> Made:
        async with AsyncClient(address) as ring:
            await ring.put("k", "v")
            restarts.set()
            while ring._pool.idle[0].is_open():
                await asyncio.sleep(0)
            return await ring.put("k", "v")

    def in_a_thread(address: str) -> Made:
        with Client(address) as ring:
            ring.put("k", "v")
            restarts.set()
            while ring._pool.idle[0].is_open():
                pass
            return ring.put("k", "v")

    with listening(serve) as address:
        if call is plainly:
            assert in_a_thread(address) == b"v"
        else:
            assert asyncio.run(asyncio.wait_for(in_tasks(address), TIMEOUT_S)) == b"v"


def test_of_many_first_puts_one_wins() -> None:
    with ring_of(2) as (_, contacts), Client(*contacts) as ring:
        results: list[Made] = []
        threads = [
            threading.Thread(target=lambda v=value: results.append(ring.put("k", f"{v}")))
            for value in range(2 * IDLE_MAX)
        ]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        assert results.count(None) == 1
        assert {result for result in results if result is not None} == {ring.get("k")}
        assert len(ring._pool.idle) <= IDLE_MAX


def test_tasks_share_a_client() -> None:
    async def race() -> list[Made]:
        with ring_of(1) as (_, contacts):
            async with AsyncClient(*contacts) as ring:
                puts = (ring.put("k", f"{value}") for value in range(2 * IDLE_MAX))
                return await asyncio.gather(*puts)

    assert asyncio.run(race()).count(None) == 1


def test_a_cancelled_call_leaves_no_answer_to_the_next() -> None:
    async def cancel() -> Made:
        with ring_of(1) as (_, contacts):
            async with AsyncClient(*contacts) as ring:
                await ring.put("k", "v")
                task = asyncio.create_task(ring.get("k"))
                await asyncio.sleep(0)
                task.cancel()
                await asyncio.gather(task, return_exceptions=True)
                return await ring.get("none")

    assert asyncio.run(cancel()) is None


def test_the_package_gives_them_by_name() -> None:
    assert anel.Client is Client
    assert anel.AsyncClient is AsyncClient
    with pytest.raises(AttributeError):
        _ = anel.Server
