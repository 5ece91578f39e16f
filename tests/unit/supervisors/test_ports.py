"""Under test: anel.supervisors.ports: which ports a ring has, and how an offset is chosen."""

import os
import socket
import sys
from contextlib import closing
from types import SimpleNamespace

import pytest

from anel.errors import ConfigurationError
from anel.runtime.net.sockets import bind
from anel.supervisors import ports
from anel.supervisors.failures import PortTaken
from anel.testing.free_ports import HOST, FreePorts


@pytest.fixture
def taken(monkeypatch: pytest.MonkeyPatch) -> set[int]:
    held: set[int] = set()
    monkeypatch.setattr(ports, "is_free", lambda port: port not in held)
    monkeypatch.setattr(ports, "holder", lambda _: "process 7 (redis-server)")
    monkeypatch.setattr(ports, "claim", lambda _: True)
    return held


def test_a_ring_of_three_has_four_ports_a_node_none_twice() -> None:
    assert len(set(ports.all_ports(3, 0))) == 12
    assert len(set(ports.all_ports(100, 300))) == 400
    assert ports.port_of("resp", 2, 100) == 6481
    assert ports.port_of("internode", 0, 0) == 7000


def test_free_ports_are_taken_as_they_are(taken: set[int]) -> None:
    assert ports.choose_offset(3, None) == (0, "")
    assert ports.choose_offset(3, 700) == (700, "")
    assert not taken


def test_a_taken_port_moves_everything_by_steps_of_a_hundred_and_says_so(
    taken: set[int],
) -> None:
    taken.update({6380, 8600})
    offset, words = ports.choose_offset(3, None)
    assert offset == 200
    assert "port 6380 is taken by process 7 (redis-server)" in words


def test_a_web_server_where_a_door_may_open_one_day_moves_no_ring(taken: set[int]) -> None:
    taken.add(8000)
    assert ports.choose_offset(3, None) == (0, "")


def test_kafkas_ports_give_way_to_those_of_a_large_ring(taken: set[int]) -> None:
    said: list[str] = []
    offsets = ports.door_offsets(["cql", "kafka"], 60, 31_000, said.append)
    assert (offsets["cql"], offsets["kafka"]) == (31_000, 31_100)
    assert said == [
        "the ring's other ports include 40092: the Kafka ports start at 40192 instead"
    ]


def test_a_given_offset_that_does_not_fit_is_refused_with_port_and_process(
    taken: set[int],
) -> None:
    taken.add(6379)
    with pytest.raises(PortTaken, match=r"port 6379 .*--port-offset 0.*redis-server"):
        ports.choose_offset(3, 0)


def test_rings_that_start_in_the_same_moment_get_ports_of_their_own(
    taken: set[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    claimed: set[int] = set()

    def claim(offset: int) -> bool:
        is_new = offset not in claimed
        claimed.add(offset)
        return is_new

    monkeypatch.setattr(ports, "claim", claim)
    assert ports.choose_offset(3, None) == (0, "")
    offset, words = ports.choose_offset(3, None)
    assert offset == 100
    assert "port 6379 is taken by another `anel up`" in words
    with pytest.raises(PortTaken, match="another `anel up`"):
        ports.choose_offset(3, 100)
    assert not taken


@pytest.mark.only_if(sys.platform == "linux", reason="only Linux has such names")
def test_an_offset_is_claimed_once() -> None:
    offset = -os.getpid()  # No ring's.
    assert ports.claim(offset)
    assert not ports.claim(offset)
    ports.release()  # As `anel up` does before it says that the ring has stopped.
    assert ports.claim(offset)


@pytest.mark.only_if(sys.platform == "linux", reason="elsewhere one alone may bind a port")
def test_a_node_may_take_its_port_while_another_ring_looks_whether_it_is_free(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    class Trial(socket.socket):
        def __exit__(self, *_: object) -> None:
            with bind("listen.resp", (HOST, port)) as node:
                node.listen()
            self.close()

    with closing(FreePorts()) as held:
        port = held.take()
        with monkeypatch.context() as patched:
            patched.setattr(
                ports, "socket", SimpleNamespace(**vars(socket) | {"socket": Trial})
            )
            assert ports.is_free(port)
        with bind("listen.resp", (HOST, port)) as node:
            node.listen()
            assert not ports.is_free(port)


def test_an_own_address_that_is_missing_or_taken_is_refused_with_advice(monkeypatch) -> None:
    monkeypatch.setattr(
        ports.sockets, "is_free", lambda host, port: host == "127.0.0.1" and not port
    )
    with pytest.raises(ConfigurationError, match=r"ifconfig lo0 alias 127\.0\.0\.2"):
        ports.check_own_address(1, "127.0.0.2:9042")
    with pytest.raises(PortTaken, match=r"127\.0\.0\.1:9042 of node 0 is taken"):
        ports.check_own_address(0, "127.0.0.1:9042")
