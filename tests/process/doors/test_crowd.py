"""Clumsy clients never stop the others, and a node's memory has a bound in total.

Five ask for more than they ever read, a hundred begin large requests and never end them.
"""

import os
import socket
import threading
from contextlib import ExitStack, suppress
from pathlib import Path

from tests.process.kit.cql_pipe import CqlPipe, execute, int4, query
from tests.process.kit.live_ring import cql_address, metric, started
from tests.process.kit.up_process import UpProcess
from tests.process.kit.waiting import wait_until
from tests.process.kit.wire import TIMEOUT_SECONDS, Wire

ROWS, ROW_BYTES = 20, 1 << 20
READERS, STATEMENTS = 5, 200
SENDERS, SENT_BYTES = 100, 10 << 20
HALF = b"*3\r\n$3\r\nSET\r\n$3\r\nbig\r\n$12000000\r\n" + bytes(SENT_BYTES)
RESIDENT_KB_MAX = 700_000  # The senders alone send 1 GB, and the readers ask for 20 GB.
BUFFER_BYTES_MAX = 128 << 20


def fill(up: UpProcess) -> None:
    """Make a table of large rows."""
    with CqlPipe(cql_address(up, 0)) as pipe:
        replication = "{'class': 'SimpleStrategy', 'replication_factor': 3}"
        pipe.run(f"CREATE KEYSPACE k WITH replication = {replication}")
        pipe.run("CREATE TABLE k.big (k int PRIMARY KEY, v blob)")
        insert = pipe.prepare("INSERT INTO k.big (k, v) VALUES (?, ?)")
        for row in range(ROWS):
            assert not pipe.ask(execute(insert, [int4(row), os.urandom(ROW_BYTES)])).is_error


def send_half(client: socket.socket) -> None:
    """Begin a large SET; the node may refuse it in the middle."""
    with suppress(OSError):
        client.sendall(HALF)


def most_resident_kb(pid: int) -> int:
    """Read the most memory that a process has ever had."""
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("VmHWM"))


def test_a_crowd_of_clumsy_clients_leaves_room_for_another(tmp_path: Path) -> None:
    with started(tmp_path / "ring", 3) as up, ExitStack() as stack:
        fill(up)
        redis = ("127.0.0.1", up.port(0))
        for _ in range(READERS):
            pipe = stack.enter_context(CqlPipe(cql_address(up, 0)))
            pipe.send([query("SELECT * FROM k.big")] * STATEMENTS)
        for _ in range(SENDERS):
            client = stack.enter_context(socket.create_connection(redis, TIMEOUT_SECONDS))
            threading.Thread(target=send_half, args=(client,), daemon=True).start()
        with Wire(redis) as wire:
            for number in range(10):
                value = b"%d" % number
                assert wire.ask(b"SET", b"key", value) == b"OK"
                assert wire.ask(b"GET", b"key") == value
            wait_until(lambda: metric(up, 0, "anel_client_buffers_relieved_total") > 0)
            assert metric(up, 0, "anel_client_buffer_bytes") <= BUFFER_BYTES_MAX
            assert wire.ask(b"GET", b"key") == b"9"
        assert max(most_resident_kb(up.pid(node)) for node in range(3)) < RESIDENT_KB_MAX
