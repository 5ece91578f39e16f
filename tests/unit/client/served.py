"""Redis doors on loopback, each a thread: a node in memory, or one that misbehaves."""

import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

from tests.unit.doors.resp.fake_node import FakeConnection, FakeNode, open_door

Serve = Callable[[socket.socket], None]
TIMEOUT_S = 60  # Far above what is needed: machines that test are slow and shared.
NOBODY = "127.0.0.1:1"  # Nothing listens there; nobody is given this port as a free one.


@contextmanager
def listening(serve: Serve) -> Iterator[str]:
    """Serve each connection in turn by `serve`; gives the address."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(0.05)
        is_over = threading.Event()

        def run() -> None:
            threads = []
            while not is_over.is_set():
                try:
                    connection, _ = listener.accept()
                except TimeoutError:
                    continue
                connection.settimeout(TIMEOUT_S)
                threads.append(threading.Thread(target=serving, args=(connection,)))
                threads[-1].start()
            for thread in threads:
                thread.join()

        def serving(connection: socket.socket) -> None:
            with connection, suppress(ConnectionError):  # The client may cut it.
                serve(connection)

        thread = threading.Thread(target=run)
        thread.start()
        host, port = listener.getsockname()
        try:
            yield f"{host}:{port}"
        finally:
            is_over.set()
            thread.join()


def door(
    node: FakeNode, lock: threading.Lock, facts: Callable[[], dict[str, str]] = dict
) -> Serve:
    """Serve a node in memory, until the client hangs up."""

    def serve(connection: socket.socket) -> None:
        client = FakeConnection(node, open_door(node, facts=facts))
        while data := connection.recv(65_536):
            with lock:
                client.session.receive(data)
                client.node.settle()
                answer = client.take()
            connection.sendall(answer)

    return serve


@contextmanager
def ring_of(count: int) -> Iterator[tuple[FakeNode, list[str]]]:
    """Serve the same data at several addresses."""
    node, lock = FakeNode(), threading.Lock()
    with listening(door(node, lock)) as first:
        if count == 1:
            yield node, [first]
            return
        with listening(door(node, lock)) as second:
            yield node, [first, second]


def hangs_up(connection: socket.socket) -> None:
    """Take a request, and close without an answer."""
    connection.recv(65_536)


def answers(reply: bytes) -> Serve:
    """Answer every request alike."""

    def serve(connection: socket.socket) -> None:
        while connection.recv(65_536):
            connection.sendall(reply)

    return serve


def answers_once(reply: bytes) -> Serve:
    """Answer one request, then hang up."""

    def serve(connection: socket.socket) -> None:
        connection.recv(65_536)
        connection.sendall(reply)

    return serve
