"""The clients of `load` once more, over CQL: prepared writes and reads at QUORUM.

Half of the clients send timestamps of their own, as drivers do by default, and half let the
server choose.
"""

import threading
import time
from random import Random
from typing import Self

from tests.process.kit.cql_pipe import ALL, Answer, CqlPipe, Request, execute
from tests.process.kit.live_ring import cql_address
from tests.process.kit.load import (
    KEYS_PER_CLIENT,
    LOST,
    NOTHING_WAS_DONE,
    RETRY_SECONDS,
    Promise,
    Trouble,
)
from tests.process.kit.up_process import UpProcess
from tests.process.kit.wire import TIMEOUT_SECONDS

KEYSPACE = (
    "CREATE KEYSPACE q WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}"
)
TABLE = "CREATE TABLE q.t (k blob PRIMARY KEY, v blob)"
TEXTS = {
    "insert": "INSERT INTO q.t (k, v) VALUES (?, ?)",
    "update": "UPDATE q.t SET v = ? WHERE k = ?",
    "delete": "DELETE FROM q.t WHERE k = ?",
    "select": "SELECT v FROM q.t WHERE k = ?",
}


class CqlClient(threading.Thread):
    """One client of one node; its attributes are those of `load.Client`."""

    def __init__(self, load: CqlLoad, node: int, number: int, *, stamps: bool) -> None:
        super().__init__(name=f"CQL client {number} of node {node}", daemon=True)
        self.promises = {b"%d:%d" % (number, k): Promise() for k in range(KEYS_PER_CLIENT)}
        self.acknowledged = 0
        self.reads = 0
        self.troubles: list[Trouble] = []
        self.wrong: list[str] = []
        self._load = load
        self._node = node
        self._number = number
        self._stamps = stamps
        self._random = Random(number)
        self._written = 0
        self._stamped_us = 0
        self._ids: dict[str, bytes] = {}

    def run(self) -> None:
        """Work until the load is stopped, on a new connection whenever one is lost."""
        while not self._load.is_stopped.is_set():
            try:
                with CqlPipe(cql_address(self._load.up, self._node)) as pipe:
                    self._ids = {what: pipe.prepare(text) for what, text in TEXTS.items()}
                    while not self._load.is_stopped.is_set() and self._turn(pipe):
                        pass
            except OSError:
                self._load.is_stopped.wait(RETRY_SECONDS)  # The node is down.

    def _turn(self, pipe: CqlPipe) -> bool:
        keys = self._random.sample(list(self.promises), self._random.choice((1, 4, 8)))
        requests = [self._request(key) for key in keys]
        began = time.monotonic()
        unanswered = dict(enumerate(requests))
        try:
            pipe.send([request for request, _ in requests])
            for _ in requests:
                stream, answer = pipe.next()
                del unanswered[stream]
                self._take(keys[stream], requests[stream][1], answer, began)
        except OSError as error:
            now = time.monotonic()
            self.troubles += [
                Trouble(self._node, began, now, LOST, repr(error)) for _ in unanswered
            ]
            return False
        return True

    def _request(self, key: bytes) -> tuple[Request, bytes | str | None]:
        """Draw what to do with a key; give what it leaves there, or that it reads."""
        chance = self._random.random()
        if chance < 0.35:
            return execute(self._ids["select"], (key,)), "read"
        timestamp = None
        if self._stamps:
            self._stamped_us = max(self._stamped_us + 1, time.time_ns() // 1000)
            timestamp = self._stamped_us
        if chance < 0.42:
            self.promises[key].unknown.append(None)
            return execute(self._ids["delete"], (key,), timestamp=timestamp), None
        self._written += 1
        value = b"%d-%d-" % (self._number, self._written) + b"x" * self._random.randrange(200)
        self.promises[key].unknown.append(value)
        if chance < 0.7:
            return execute(self._ids["update"], (value, key), timestamp=timestamp), value
        return execute(self._ids["insert"], (key, value), timestamp=timestamp), value

    def _take(self, key: bytes, left: bytes | str | None, answer: Answer, began: float) -> None:
        promise = self.promises[key]
        if answer.is_error:
            now = time.monotonic()
            self.troubles.append(Trouble(self._node, began, now, answer.code, answer.text))
            if left != "read" and answer.code in NOTHING_WAS_DONE:
                promise.unknown.pop()
        elif isinstance(left, str):
            self.reads += 1
            self.check(key, answer, f"node {self._node}")
        else:
            promise.acknowledged = left
            promise.unknown.clear()
            self.acknowledged += 1

    def check(self, key: bytes, answer: Answer, where: str) -> None:
        """Note a value that must not be there."""
        rows = answer.rows()
        value = rows[0][0] if rows else None
        promise = self.promises[key]
        if not promise.allows(value):
            self.wrong.append(f"{where} gave {key!r} = {value!r}, promised was {promise}")


class CqlLoad:
    """All clients: two for each node, one of them with timestamps of its own."""

    def __init__(self, up: UpProcess, nodes: int) -> None:
        self.up = up
        self.is_stopped = threading.Event()
        self.clients = [
            CqlClient(self, number // 2, number, stamps=bool(number % 2))
            for number in range(2 * nodes)
        ]

    def __enter__(self) -> Self:
        for client in self.clients:
            client.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.is_stopped.set()
        for client in self.clients:
            client.join(2 * TIMEOUT_SECONDS)

    @property
    def acknowledged(self) -> int:
        """How many writes were."""
        return sum(client.acknowledged for client in self.clients)

    @property
    def reads(self) -> int:
        """How many reads were answered."""
        return sum(client.reads for client in self.clients)

    @property
    def troubles(self) -> list[Trouble]:
        """Requests without a good answer."""
        return [trouble for client in self.clients for trouble in client.troubles]

    @property
    def wrong(self) -> list[str]:
        """Reads of what must not be there."""
        return [text for client in self.clients for text in client.wrong]

    def read_back(self, node: int, level: int = ALL) -> int:
        """Read every key through one node and check it; give how many there are."""
        count = 0
        with CqlPipe(cql_address(self.up, node)) as pipe:
            select = pipe.prepare(TEXTS["select"])
            for client in self.clients:
                for key in client.promises:
                    answer = pipe.ask(execute(select, (key,), level))
                    assert not answer.is_error, answer.text
                    client.check(key, answer, f"node {node}, afterwards,")
                    count += 1
        return count
