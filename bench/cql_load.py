"""The load generator's CQL: prepared INSERT and SELECT by key, as raw frames of version 4.

Each connection prepares for itself, as drivers do on each node; a pipeline of P is P streams of
one connection, whose answers may come in any order. As with drivers, each request has a timestamp.
"""

import itertools
import random
import socket
import struct
import time
from collections.abc import Iterator, Sequence

from bench.load import RECEIVE_BYTES, REPLY_WAIT_S, Connection, Generator, Workload

TABLES = {"bench.bench": "", "bench.serial": " WITH serial = true"}
GROUPED = {
    "bench.plain": "",
    "bench.people": "CREATE INDEX ON bench.people (c)",
    "bench.viewed": "CREATE MATERIALIZED VIEW bench.by_c AS SELECT * FROM bench.viewed "
    "WHERE c IS NOT NULL AND k IS NOT NULL PRIMARY KEY (c, k)",
}
"""Tables whose rows have a group besides, and the index or the view on it."""
GROUP_ROWS = 10
SETS = "bench.sets"
LEVELS = {"ONE": 1, "QUORUM": 4}
STARTUP, QUERY, PREPARE, EXECUTE, RESULT = 0x01, 0x07, 0x09, 0x0A, 0x08
VALUES, SKIP_METADATA, TIMESTAMP = 0x01, 0x02, 0x20
TIMESTAMP_BYTES = 8
STARTUP_OPTIONS = b"\0\1\0\x0bCQL_VERSION\0\0053.0.0"
HEADER = struct.Struct(">BBhBi")
KEY_BYTES = 14


class Refused(Exception):  # noqa: N818 - what happened, as in anel.errors.
    """The server answered an error; holds its text."""


def frame(opcode: int, body: bytes, stream: int = 0) -> bytes:
    """Make a request."""
    return HEADER.pack(4, 0, stream, opcode, len(body)) + body


def ask(link: socket.socket, opcode: int, body: bytes) -> bytes:
    """Send a request and give the body of its answer.

    Raises:
        Refused: The server answered with an error.
    """
    link.sendall(frame(opcode, body))
    head = receive(link, HEADER.size)
    _, _, _, answered, size = HEADER.unpack(head)
    answer = receive(link, size)
    if answered == 0:
        raise Refused(answer[6:].decode(errors="replace"))
    return answer


def receive(link: socket.socket, size: int) -> bytes:
    """Take so many bytes."""
    found = b""
    while len(found) < size:
        chunk = link.recv(size - len(found))
        if not chunk:
            raise ConnectionError("the server closed a connection")
        found += chunk
    return found


def long_string(text: str) -> bytes:
    """Make a [long string]."""
    return struct.pack(">i", len(text)) + text.encode()


def start(link: socket.socket) -> None:
    """Begin to speak."""
    ask(link, STARTUP, STARTUP_OPTIONS)


def create(
    address: tuple[str, int], copies: int, tables: Sequence[str] = ("bench.bench",)
) -> None:
    """Make tables anew; the others of TABLES have options that only Anel knows."""
    replication = f"{{'class': 'SimpleStrategy', 'replication_factor': {copies}}}"
    with socket.create_connection(address, REPLY_WAIT_S * 6) as link:
        start(link)
        texts = [
            "DROP KEYSPACE IF EXISTS bench",
            f"CREATE KEYSPACE bench WITH replication = {replication}",
        ]
        for name in tables:
            if name in GROUPED:
                texts.append(f"CREATE TABLE {name} (k text PRIMARY KEY, v text, c text)")
                texts += [GROUPED[name]] if GROUPED[name] else []
            elif name == SETS:
                texts.append(f"CREATE TABLE {name} (k int PRIMARY KEY, s set<int>)")
            else:
                texts.append(f"CREATE TABLE {name} (k text PRIMARY KEY, v text){TABLES[name]}")
        for text in texts:
            ask(link, QUERY, long_string(text) + b"\0\1\0")


def prepare(link: socket.socket, operation: str, table: str) -> bytes:
    """Prepare the statement of an operation; give its id as [short bytes]."""
    text = f"INSERT INTO {table} (k, v) VALUES (?, ?)"
    if table in GROUPED:
        text = f"INSERT INTO {table} (k, v, c) VALUES (?, ?, ?)"
    if table == SETS:
        text = f"UPDATE {table} SET s = s + ? WHERE k = ?"
    elif operation == "FIND":
        text = f"SELECT v FROM {table} WHERE c = ?"
    elif operation == "GET":
        text = f"SELECT v FROM {table} WHERE k = ?"
    elif operation == "CAS":
        text = f"UPDATE {table} SET v = :v WHERE k = :k IF EXISTS"
    return prepared_id(ask(link, PREPARE, long_string(text)))


def prepared_id(answer: bytes) -> bytes:
    """Return the statement's id from the body of an answer to PREPARE, as [short bytes]."""
    return answer[4 : 6 + int.from_bytes(answer[4:6], "big")]


def options(level: str, values_count: int) -> bytes:
    """Encode what precedes the values of an EXECUTE; a `timestamp` must follow them."""
    return struct.pack(">HBH", LEVELS[level], VALUES | SKIP_METADATA | TIMESTAMP, values_count)


def timestamp() -> bytes:
    return (time.time_ns() // 1_000).to_bytes(TIMESTAMP_BYTES)


def requests(workload: Workload, prepared: bytes) -> Iterator[bytes]:
    """Make requests without end, or, for FILL, one for each key; all of stream 0."""
    count = 1 if workload.operation == "GET" else 2
    head = prepared + options(workload.level, count)
    value = struct.pack(">i", workload.value_bytes) + workload.value
    before = after = b""
    if workload.operation == "CAS":
        before = value  # UPDATE names it first.
    elif count == 2:
        after = value
    head += before + struct.pack(">i", KEY_BYTES)
    size = len(head) + KEY_BYTES + len(after) + TIMESTAMP_BYTES
    head = HEADER.pack(4, 0, 0, EXECUTE, size) + head + b"key:"
    if workload.operation == "FILL":
        for key in range(workload.keys):
            yield b"%s%010d%s%s" % (head, key, after, timestamp())
        return
    draw, keys = random.Random(workload.seed).random, workload.keys
    while True:
        yield b"%s%010d%s%s" % (head, draw() * keys, after, timestamp())


def grouped_requests(workload: Workload, prepared: bytes) -> Iterator[bytes]:
    """Make requests to a table with groups: FILL gives each ten rows, SET moves rows about."""
    finds, keys = workload.operation == "FIND", workload.keys
    size = struct.pack(">i", KEY_BYTES) + b"key:"
    between = struct.pack(">i", workload.value_bytes) + workload.value + size
    head = prepared + options(workload.level, 1 if finds else 3) + size
    body = len(head) + 10 + (0 if finds else len(between) + 10)  # Numbers have 10 digits.
    head = HEADER.pack(4, 0, 0, EXECUTE, body + TIMESTAMP_BYTES) + head
    if workload.operation == "FILL":
        for key in range(keys):
            yield b"%s%010d%s%010d" % (head, key, between, key // GROUP_ROWS) + timestamp()
        return
    draw, groups = random.Random(workload.seed).random, keys // GROUP_ROWS
    while finds:
        yield b"%s%010d" % (head, draw() * groups) + timestamp()
    while True:
        yield b"%s%010d%s%010d" % (head, draw() * keys, between, draw() * groups) + timestamp()


def set_requests(workload: Workload, prepared: bytes) -> Iterator[bytes]:
    """Make requests that add a number each to one set after another."""
    head = prepared + options(workload.level, 2)
    for number in range(workload.keys):
        values = struct.pack(">6i", 12, 1, 4, number, 4, number // workload.elements)
        yield frame(EXECUTE, head + values + timestamp())


class CqlGenerator(Generator):
    """One run of a workload over connections that have prepared."""

    def talk(self) -> tuple[Iterator[bytes], bytes]:
        """Prepare on every connection; take the first answer as the pattern of all."""
        work = self.workload
        ids: dict[bytes, None] = {}
        for connection in self.connections:
            start(connection.socket)
            ids[prepare(connection.socket, work.operation, work.table)] = None
        (prepared,) = ids
        self.streams = [struct.pack(">h", each) for each in range(work.pipeline)]
        is_grouped = work.table in GROUPED and work.operation != "GET"
        make = grouped_requests if is_grouped else requests
        made = (set_requests if work.table == SETS else make)(work, prepared)
        first = next(made)
        link = self.connections[0].socket
        link.sendall(first)
        head = receive(link, HEADER.size)
        reply = head + receive(link, HEADER.unpack(head)[4])
        if head[4] != RESULT or (work.operation in {"GET", "FIND"}) != (work.value in reply):
            raise Refused(repr(reply[:200]))
        return itertools.chain([first], made), reply

    def batch(self) -> list[bytes]:
        """Give each request a stream of its own."""
        found = super().batch()
        return [
            each[:2] + stream + each[4:]
            for each, stream in zip(found, self.streams, strict=False)
        ]

    def take(self, connection: Connection) -> bool:
        """Take what has come; True when the batch is answered."""
        received = connection.socket.recv(RECEIVE_BYTES)
        if not received:
            raise ConnectionError("the server closed a connection under load")
        received = connection.received + received
        if received != self.reply:
            answers = whole(received)
            if len(answers) < connection.wanted:
                connection.received = received
                return False
            wrong = [each for each in answers if each[:2] + b"\0\0" + each[4:] != self.reply]
            self.errors += len(wrong)
            self.first_error = self.first_error or (repr(wrong[0][:200]) if wrong else "")
        connection.received = b""
        self.answered(connection)
        return True


def whole(received: bytes) -> list[bytes]:
    """Cut the answers that are there whole."""
    found, at = [], 0
    while at + HEADER.size <= len(received):
        size = HEADER.size + HEADER.unpack_from(received, at)[4]
        if at + size > len(received):
            break
        found.append(received[at : at + size])
        at += size
    return found
