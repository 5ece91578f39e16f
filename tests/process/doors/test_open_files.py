"""More clients than a node may have files: it serves those it took, and refuses the others."""

import resource
import socket
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest

from tests.process.kit import redis_wire
from tests.process.kit.cql_pipe import _HEADER, STARTUP
from tests.process.kit.live_ring import cql_address, started, text_at
from tests.process.kit.node_process import NodeProcess, free_ports
from tests.process.kit.waiting import wait_until
from tests.process.kit.wire import TIMEOUT_SECONDS, encode

CLIENTS = 2_000
REDIS_FULL = b"-ERR max number of clients reached\r\n"
CQL_HELLO = _HEADER.pack(4, 0, 0, STARTUP, 22) + b"\0\1\0\x0bCQL_VERSION\0\x053.0.0"


@pytest.fixture(autouse=True)
def files() -> Iterator[None]:
    """Let this process open as many files as it has clients."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    yield
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


def answers(address: tuple[str, int], question: bytes, clients: int) -> Counter[bytes]:
    """Connect so many clients, then have each ask; count the answers."""
    with ExitStack() as stack:
        crowd = [
            stack.enter_context(socket.create_connection(address, TIMEOUT_SECONDS))
            for _ in range(clients)
        ]
        return Counter(answer(client, question) for client in crowd)


def answer(client: socket.socket, question: bytes) -> bytes:
    """Ask; a client that was refused may still find its answer."""
    with suppress(ConnectionError):
        client.sendall(question)
    return client.recv(65_536)


def wait_for_value(address: tuple[str, int]) -> None:
    """Read the key, once the node has noticed that the crowd is gone."""
    wait_until(lambda: redis_wire.answers(address, b"GET", b"key", reply=b"$5\r\nvalue\r\n"))


def test_a_node_bounds_its_clients_by_its_files(tmp_path: Path) -> None:
    with free_ports(1) as (internode,):
        node = NodeProcess(tmp_path, internode=internode, arguments=[], files="-n 256")
    with node:
        address = node.address("resp")
        found = answers(address, encode([b"SET", b"key", b"value"]), 400)
        assert found == {b"+OK\r\n": 160, REDIS_FULL: 240}
        wait_for_value(address)
        assert node.process.poll() is None


def test_a_node_says_when_it_may_open_too_few_files(tmp_path: Path) -> None:
    with free_ports(1) as (internode,):
        node = NodeProcess(tmp_path, internode=internode, arguments=[], files="-n 100")
    with node:
        assert node.ended() == 2
        assert "limit is 100 but a node needs at least 128" in node.said


@pytest.mark.parametrize("limit", ["-n 1024", "-Sn 1024"])
def test_a_ring_outlives_more_clients_than_it_may_have_files(
    tmp_path: Path, limit: str
) -> None:
    is_raised = limit == "-Sn 1024"
    with started(tmp_path / "ring", 3, files=limit) as up, ExitStack() as stack:
        alive = [up.pid(node) for node in range(3)]
        address = ("127.0.0.1", up.port(0))
        question = encode([b"SET", b"key", b"value"])
        crowd = [
            stack.enter_context(socket.create_connection(address, TIMEOUT_SECONDS))
            for _ in range(CLIENTS)
        ]
        found = Counter(answer(client, question) for client in crowd)
        if is_raised:
            assert found == {b"+OK\r\n": CLIENTS}
        else:
            assert found == {b"+OK\r\n": 768, REDIS_FULL: CLIENTS - 768}
            with socket.create_connection(cql_address(up, 0), TIMEOUT_SECONDS) as client:
                assert b"too many client connections" in answer(client, CQL_HELLO)
            http = ("127.0.0.1", up.port(0, "http"))
            with socket.create_connection(http, TIMEOUT_SECONDS) as client:
                assert answer(client, b"").startswith(b"HTTP/1.1 503 ")
        stack.close()
        wait_until(lambda: text_at(up, 0, "/healthz"))
        assert [up.pid(node) for node in range(3)] == alive
        for node in range(3):
            wait_for_value(("127.0.0.1", up.port(node)))
