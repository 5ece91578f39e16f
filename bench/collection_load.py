"""The load generator's lists, hashes, sorted sets and streams: one large one, as queues have.

LPUSH+BRPOP    by turns, so that the list stays as long as it was filled
HSET, ZADD     on members drawn from as many as there are keys
XADD           entries at the end
FILL           all four, each with as many elements as there are keys
"""

import random
from collections.abc import Iterator
from itertools import count

from bench.load import RECEIVE_BYTES, Connection, Generator, Workload

OPERATIONS = ("LPUSH+BRPOP", "HSET", "ZADD", "XADD")
LINES = {b":": 1, b"+": 1, b"-": 1, b"$": 2, b"*": 5}
"""How many lines a reply has, by how it begins; an array is BRPOP's key and value."""
FILLED_AT_ONCE = 100


def command(*words: bytes) -> bytes:
    """Write a command."""
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%b\r\n" % (len(w), w) for w in words)


def commands(workload: Workload) -> Iterator[bytes]:
    """Make commands without end, or those that fill the four."""
    value, keys = workload.value, workload.keys
    draw = random.Random(workload.seed).random
    match workload.operation:
        case "LPUSH+BRPOP":
            pair = command(b"LPUSH", b"list", value), command(b"BRPOP", b"list", b"0")
            for turn in count():
                yield pair[turn % 2]
        case "HSET":
            while True:
                yield command(b"HSET", b"hash", b"%010d" % (draw() * keys), value)
        case "ZADD":
            while True:
                member = b"%010d" % (draw() * keys)
                yield command(b"ZADD", b"zset", b"%d" % (draw() * 1e9), member)
        case "XADD":
            while True:
                yield command(b"XADD", b"stream", b"*", b"value", value)
        case _:
            yield from filling(keys, value)


def filling(keys: int, value: bytes) -> Iterator[bytes]:
    """Make the commands that fill a list, a hash, a sorted set and a stream."""
    for first in range(0, keys, FILLED_AT_ONCE):
        members = [b"%010d" % key for key in range(first, min(first + FILLED_AT_ONCE, keys))]
        yield command(b"LPUSH", b"list", *[value] * len(members))
        yield command(b"HSET", b"hash", *(word for each in members for word in (each, value)))
        yield command(b"ZADD", b"zset", *(word for each in members for word in (each, each)))
        for _ in members:
            yield command(b"XADD", b"stream", b"*", b"value", value)


def replies_in(received: bytes) -> list[bytes]:
    """List how each whole reply begins."""
    lines = received.split(b"\r\n")[:-1]
    found, at = [], 0
    while at < len(lines) and at + LINES[lines[at][:1]] <= len(lines):
        found.append(lines[at])
        at += LINES[lines[at][:1]]
    return found


class CollectionGenerator(Generator):
    """One run of a workload, whose replies differ."""

    def talk(self) -> tuple[Iterator[bytes], bytes]:
        """Return what to send; no pattern fits all replies."""
        return commands(self.workload), b""

    def take(self, connection: Connection) -> bool:
        """Take what has come; True when the batch is answered."""
        received = connection.socket.recv(RECEIVE_BYTES)
        if not received:
            raise ConnectionError("the server closed a connection under load")
        connection.received += received
        replies = replies_in(connection.received)
        if len(replies) < connection.wanted:
            return False
        wrong = [reply for reply in replies if b"-" in reply[:2]]
        self.errors += len(wrong)
        self.first_error = self.first_error or (repr(wrong[0][:200]) if wrong else "")
        connection.received = b""
        self.answered(connection)
        return True


class PipelineGenerator(Generator):
    """One run of pipelines in MULTI, each of `elements` SETs; with SHARED all have one key alike."""

    def talk(self) -> tuple[Iterator[bytes], bytes]:
        length = self.workload.elements
        reply = b"+OK\r\n" + b"+QUEUED\r\n" * length + b"*%d\r\n" % length + b"+OK\r\n" * length
        return self._pipelines(), reply

    def _pipelines(self) -> Iterator[bytes]:
        workload, value = self.workload, self.workload.value
        draw = random.Random(workload.seed)
        while True:
            keys = [
                b"%010d" % key for key in draw.sample(range(workload.keys), workload.elements)
            ]
            if workload.operation == "SHARED":
                keys[0] = b"shared"
            sets = b"".join(command(b"SET", key, value) for key in keys)
            yield command(b"MULTI") + sets + command(b"EXEC")
