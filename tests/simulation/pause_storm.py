"""A storm in which one node pauses, or all, for 1 to 70 seconds, while clients give up and go on.

Some clients send a write before or during the pause, give up, and write a later value through
another node. That value must stay, as far as docs/reference/overload.md promises it. Others send
their requests after the pause, on the same connections and on new ones. None of those may be
refused or dropped as late.
"""

import asyncio  # determinism: its protocols' interface, on a loop of our own
from collections import Counter
from functools import partial
from itertools import count
from random import Random

from anel.data.consistency import ConsistencyLevel
from anel.errors import Late
from anel.limits import LONG_PAUSE_MS
from tests.kit.streams.loop import MS
from tests.kit.streams.statements import Statements
from tests.simulation.return_storm import PASSWORD, TIMEOUT_MS
from tests.simulation.tuned_ring import Wire, tuned_ring

QUORUM = ConsistencyLevel.QUORUM
SAFE_TIMEOUT_MS = 10_000  # Even a request that had begun is safe with it.
INCREMENTS_OUTLAST_MS = 4_500
UNREAD_MS_MIN = 200  # A client waits at least so long.
FRESH_WITHIN_MS = (0, 2, 100, 1_000, 4_000)
_TABLES = (
    "shop.s (k int PRIMARY KEY, v int) WITH serial = true",
    "shop.n (k int PRIMARY KEY, v counter)",
    "shop.l (k int PRIMARY KEY, v list<int>)",
    "shop.anew (k int PRIMARY KEY, v int)",
)
_FRESH_STATEMENTS = (
    "UPDATE shop.n SET v = v + 1 WHERE k = 0",
    "DELETE FROM shop.n WHERE k = 1",
    "UPDATE shop.s SET v = 1 WHERE k = 0",
    "UPDATE shop.t SET v = 1 WHERE k = 0",
    "UPDATE shop.l SET v = v + [1] WHERE k = 0",
    "DROP TABLE IF EXISTS shop.absent",
)


class _Sender(asyncio.Protocol):
    """A Redis client that connects, sends its commands, and closes after a while."""

    def __init__(self, loop, commands, closes_after_ms):
        self._loop, self._commands, self._closes_after_ms = loop, commands, closes_after_ms

    def connection_made(self, transport):
        transport.write(self._commands)
        self._loop.call_later(self._closes_after_ms / 1_000, transport.close)


class PauseStorm:
    """One run; `run` returns the promises that were broken.

    Attributes:
        seen: Counts the requests that were judged, by their kind.
    """

    def __init__(self, seed, pause_ms=None):
        self._seed, self._random = seed, Random(f"pause {seed}")
        random = self._random
        self._size = random.choice((3, 3, 5))
        self._has_passwords = random.random() < 0.5
        self._pauses_all = random.random() < 0.3
        self._pause_ms = pause_ms or 1_000 * 70 ** random.random()
        self._node, self._other = random.sample(range(self._size), 2)
        self._keys = count(1)
        self._later_writes = []  # Each with the time at which its client has given up.
        self._checks = []
        self.seen = Counter()

    def run(self):
        settings = {"passwords": "required"} if self._has_passwords else {}
        with tuned_ring("a" * self._size, self._seed, **settings) as self._ring:
            self._set_up()
            self._play()
            faults = [fault for check in self._checks if (fault := check())]
        paused = "all nodes" if self._pauses_all else f"node {self._node}"
        return [f"{paused} paused for {self._pause_ms:.0f} ms: {fault}" for fault in faults]

    def _set_up(self):
        for table in _TABLES:
            self._ring.insist(0, f"CREATE TABLE IF NOT EXISTS {table}")
        # Root creates and drops the tables. It loses their grants, and so its busy connections.
        self._ring.add_role("clerk", is_superuser=True)
        self._login = f"AUTH clerk {PASSWORD}\r\n" * self._has_passwords
        self._drivers = [self._driver() for _ in range(3)]
        self._wires = [self._wire(self._node) for _ in range(3)]
        self._witness = self._wire(self._other)
        self._redis("SET first 1")
        if self._seed % 2:  # Otherwise the first serial write waits for its keyspace's groups.
            self._ring.insist(self._node, "UPDATE shop.s SET v = 0 WHERE k = 0")

    def _play(self):
        ring, random = self._ring, self._random
        paused = ring.servers if self._pauses_all else [ring.servers[self._node]]
        ring.run(random.uniform(0, 500))
        if self._pause_ms > SAFE_TIMEOUT_MS:
            self._abandon_requests(SAFE_TIMEOUT_MS, self._wires.pop(), has_begun=True)
        if is_short := self._pause_ms < INCREMENTS_OUTLAST_MS:
            self._increment()
        ring.run(random.uniform(0, 1.5))
        for server in paused:
            server.pause()
        if is_short:
            self._after(random.uniform(0, self._pause_ms), self._increment)
        if self._pause_ms > LONG_PAUSE_MS:
            sent_ms = random.uniform(0, self._pause_ms - 2 * UNREAD_MS_MIN)
            timeout_ms = random.uniform(UNREAD_MS_MIN, self._pause_ms - sent_ms - 10)
            self._after(sent_ms, self._abandon_requests, timeout_ms, self._wires.pop())
        self._after(self._pause_ms, self._resume, paused)
        ends_ns = ring.loop.now_ns + (self._pause_ms + max(FRESH_WITHIN_MS)) * MS
        resumes_ns = ring.loop.now_ns + self._pause_ms * MS
        while self._later_writes or ring.loop.now_ns <= ends_ns:
            ring.run(50)
            if self._pauses_all and ring.loop.now_ns <= resumes_ns:
                continue
            if self._later_writes and self._later_writes[0][0] <= ring.loop.now_ns:
                self._later_writes.pop(0)[1]()
        ring.until(lambda: not any(driver.waiting for driver in self._drivers))

    def _after(self, delay_ms, function, *arguments):
        self._ring.loop.call_later(delay_ms / 1_000, function, *arguments)

    def _increment(self):
        """Send an increment whose driver waits for it, and would not repeat it."""
        answer = self._drivers[0].ask("UPDATE shop.n SET v = v + 1 WHERE k = 2")

        def check():
            # Groups refuse what a node has begun before it missed the table that was made anew.
            is_outdated = "has missed a change" in answer.message
            return not (answer.is_done or is_outdated) and f"an increment has failed: {answer}"

        self._checks.append(check)

    # ------------------------------------------------------------------ clients that give up

    def _abandon_requests(self, timeout_ms, wire, *, has_begun=False):
        """Send writes of the value 1, and plan those of the value 2 that follow their timeout."""
        random, key = self._random, next(self._keys)
        wire.send(f"SET open{key} 1")
        if not has_begun and random.random() < 0.5:  # Its other threads go on until the end.
            self._after(timeout_ms - 1, wire.send, "GET first")
        self._after(timeout_ms, wire.close)
        writes = [partial(self._set_later, f"open{key}")]
        driver = random.choice(self._drivers[1:])
        driver.ask(f"UPDATE shop.s SET v = 1 WHERE k = {key}")
        writes.append(partial(self._update_later, "shop.s", key))
        if not has_begun:
            self._send_and_close(f"SET new{key} 1", timeout_ms)
            driver.ask(f"UPDATE shop.t SET v = 1 WHERE k = {key}")
            random.choice(self._drivers[1:]).ask("DROP TABLE shop.anew")
            writes.append(partial(self._set_later, f"new{key}"))
            writes.append(partial(self._update_later, "shop.t", key))
            writes.append(self._create_anew)
        given_up_ns = self._ring.loop.now_ns + timeout_ms * MS
        self._later_writes += [(given_up_ns, write) for write in writes]

    def _set_later(self, key):
        self._redis(f"SET {key} 2")
        self._expect_later(key, lambda: self._redis(f"GET {key}") == b"$1\r\n2\r\n")

    def _update_later(self, table, key):
        ask = partial(self._ring.insist, self._other, level=QUORUM)
        ask(f"UPDATE {table} SET v = 2 WHERE k = {key}")
        query = f"SELECT v FROM {table} WHERE k = {key}"

        def is_kept():
            exists = self._ring.servers[self._other].node.schema.schema.table(*table.split("."))
            return exists and ask(query).rows == [[(2).to_bytes(4)]]

        self._expect_later(table, is_kept)

    def _create_anew(self):
        self._ring.insist(self._other, "DROP TABLE IF EXISTS shop.anew")
        self._ring.insist(self._other, f"CREATE TABLE IF NOT EXISTS {_TABLES[-1]}")
        self._update_later("shop.anew", 0)

    def _expect_later(self, name, is_kept):
        self.seen["abandoned"] += 1
        self._checks.append(lambda: not is_kept() and f"a late request has undone {name}")

    # ------------------------------------------------------------------ fresh requests

    def _resume(self, paused):
        for server in paused:
            server.resume()
        for within_ms in FRESH_WITHIN_MS:
            self._after(self._random.uniform(0, within_ms), self._send_fresh)
        self._after(self._random.uniform(0, 100), self._send_on_open_connection)

    def _send_fresh(self):
        random, key = self._random, f"fresh{next(self._keys)}"
        for text in random.sample(_FRESH_STATEMENTS, 3):
            answer = random.choice(self._drivers).ask(text)
            self._checks.append(partial(self._judge_statement, text, answer))
        self._send_and_close(f"SET {key} 1", 0)
        self._checks.append(partial(self._judge_command, key))

    def _send_on_open_connection(self):
        wire = self._wires.pop()
        wire.send("SET fresh 1")
        wire.close()
        self._checks.append(partial(self._judge_command, "fresh"))

    def _judge_statement(self, text, answer):
        self.seen["fresh"] += answer.is_done
        if not answer.has_come:
            return f"the fresh statement {text} has lost its connection"
        return (
            answer.message == Late().text and f"the fresh statement {text} was refused as late"
        )

    def _judge_command(self, key):
        self.seen["fresh"] += 1
        return (
            self._redis(f"EXISTS {key}") != b":1\r\n" and f"the fresh SET of {key} was dropped"
        )

    # ------------------------------------------------------------------ connections

    def _driver(self):
        address = self._ring.address(self._node, "cql")
        driver = Statements(self._ring.network, "client", address, ("clerk", PASSWORD))
        answer = driver.ask("SELECT v FROM shop.t WHERE k = 0")
        self._ring.until(lambda: answer.has_come)
        return driver

    def _wire(self, node):
        wire = Wire(self._ring, node, "resp")
        assert wire.ask(self._login.strip() or "PING") in (b"+OK\r\n", b"+PONG\r\n")
        return wire

    def _send_and_close(self, command, after_ms):
        ring, commands = self._ring, f"{self._login}{command}\r\n".encode()
        sender = partial(_Sender, ring.loop, commands, after_ms)
        address = ring.address(self._node, "resp")
        ring.loop.create_task(ring.network.connect("client", address, sender))

    def _redis(self, command):
        """Run a command through the other node until it succeeds; it may meet an election."""
        for _ in range(TIMEOUT_MS // 200):
            if not (reply := self._witness.ask(command)).startswith(b"-"):
                return reply
            self._ring.run(200)
        raise AssertionError((command, reply))
