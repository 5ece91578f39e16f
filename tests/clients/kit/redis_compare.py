"""Random commands, sent to Anel and to a real redis-server, whose answers must be the same.

    python -m tests.clients.kit.redis_compare [--group list] [--commands 100000] [--seed 1]
                                           [--anel HOST:PORT] [--spread] [--mistakes]

The reference is the server that ANEL_REDIS names, as host:port, whose database 0 is emptied;
else a redis-server is started. Anel is its Redis port on rows in memory, unless --anel names
running nodes, separated by commas. Every difference is printed, and how many answers said something:
neither errors nor empty. `tests.comparison` sends the same commands to every kind of ring.
"""

import argparse
import contextlib
import math
import os
import re
import socket
import sys
import time
from collections.abc import Iterable, Iterator
from typing import NamedTuple, Protocol

from anel.doors.resp.protocol.numbers import double_text
from anel.doors.resp.protocol.reply import bulk
from tests.clients.kit.redis_collections import GROUPS, TIMED, CollectionGenerator, is_unordered
from tests.clients.kit.redis_fuzz import CONNECTIONS, SECOND, CommandGenerator, Said, is_brief
from tests.clients.kit.redis_mistakes import mistaken, spread
from tests.clients.kit.redis_server import RedisServer
from tests.process.kit.waiting import TIMEOUT_MS
from tests.unit.doors.resp.fake_lua import Interpreters, serve_scripts
from tests.unit.doors.resp.fake_node import FakeConnection, FakeNode, open_door
from tests.vectors.conversations import array, mask

type Words = list[bytes]
type Address = tuple[str, int]

SHOWN_MAX = 40
# Idle times of XINFO CONSUMERS and of XPENDING's entries, and times of day.
_AGO = re.compile(
    rb"(?<=idle\r\n:)\d+|(?<=inactive\r\n:)\d+|(?<=:)\d+(?=\r\n:\d)|(?<=:)1\d{12}"
)
_CACHED_COUNT = re.compile(rb"(?<=\r\nHYLL.\0\0\0).{8}", re.DOTALL)  # Anel's PFCOUNT has none.
_PROGRESS = re.compile(rb"entries-read\r\n(?::(\d+)|\S+)\r\n\$3\r\nlag\r\n(?::(-?\d+)|\S+)\r\n")
_LONG_DOUBLE = re.compile(rb"(,|\$\d+\r\n)(-?(?=\d+\.|\d{20})[\d.]{17,}(?:e[+-]\d+)?)\r\n")
_WITH_SCORES = (b"Z", b"BZ", b"EXEC", b"EVAL", b"FCALL")
_WALKS = {b"KEYS": 0, b"SCAN": 1, b"HSCAN": 2, b"SSCAN": 2, b"ZSCAN": 2}
"""Commands on many keys or members, and where their cursor stands."""
_ID_OVERFLOW = b"-ERR Elements are too large to be stored\r\n"  # Redis says so by mistake.
_EMPTY = (
    b"$-1\r\n",
    b"*-1\r\n",
    b"_\r\n",
    b"$0\r\n\r\n",
    b"*0\r\n",
    b"+none\r\n",
    b"+QUEUED\r\n",
)


class Server(Protocol):
    """Answers commands."""

    def answers(self, commands: list[Said]) -> list[bytes]:
        """Send commands on one connection as a pipeline and return their whole replies."""


class Connections:
    """Connections to a server, or to several nodes of one ring."""

    def __init__(self, addresses: list[Address]) -> None:
        self._sockets = [
            socket.create_connection(addresses[at % len(addresses)], TIMEOUT_MS / 1000)
            for at in range(CONNECTIONS)
        ]

    def answers(self, commands: list[Said]) -> list[bytes]:
        """Send commands on one connection as a pipeline and return their whole replies."""
        connection = self._sockets[commands[0].connection]
        connection.sendall(b"".join(array(said.words) for said in commands))
        data = b""
        replies: list[bytes] = []
        while len(replies) < len(commands):
            chunk = connection.recv(1 << 18)
            if not chunk:
                raise ConnectionError(f"closed after {len(replies)} replies")
            data += chunk
            while end := end_of_reply(data):
                replies.append(data[:end])
                data = data[end:]
        return replies

    def close(self) -> None:
        """Close them."""
        for connection in self._sockets:
            connection.close()


class InMemory:
    """The Redis port on rows in memory, by the real clock."""

    def __init__(self) -> None:
        self._node = FakeNode()
        serve_scripts(self._node, Interpreters())
        door = open_door(self._node, version="0.1.0")
        self._connections = [FakeConnection(self._node, door) for _ in range(CONNECTIONS)]

    def answers(self, commands: list[Said]) -> list[bytes]:
        """Run commands one after another."""
        self._node.time_us = max(self._node.time_us, time.time_ns() // 1000)
        return [self._connections[said.connection].send(said.words) for said in commands]

    def close(self) -> None:
        """There is nothing to close."""


class Compared(NamedTuple):
    """What came of a comparison.

    Attributes:
        answers: How many were compared.
        telling: How many of them were neither errors nor empty.
        differences: The number and words of a command, and both answers.
    """

    answers: int
    telling: int
    differences: list[tuple[int, Said, bytes, bytes]]


def compare(theirs: Server, ours: Server, commands: Iterable[Said]) -> Compared:
    """Send all commands to both, pipeline by pipeline."""
    began = time.monotonic()
    telling = number = 0
    differences = []
    for pipeline in pipelines(commands):
        for said, expected, got, is_same in exchange(theirs, ours, pipeline, began):
            number += 1
            telling += not expected.startswith(b"-") and expected not in _EMPTY
            if not is_same:
                differences.append((number, said, expected, got))
    return Compared(number, telling, differences)


class Answered(NamedTuple):
    """A command, the answers of both servers, and whether they say the same."""

    said: Said
    expected: bytes
    got: bytes
    is_same: bool


def exchange(
    theirs: Server, ours: Server, pipeline: list[Said], began: float
) -> list[Answered]:
    """Send a pipeline to both, which were empty at the monotonic second `began`."""
    replies = zip(*(_answers(server, pipeline) for server in (theirs, ours)), strict=True)
    # Each command reaches one later than the other; how much later, a stall decides.
    seconds = time.monotonic() - began + 2
    return [
        Answered(said, expected, got, same(said.words, expected, got, seconds=seconds))
        for said, (expected, got) in zip(pipeline, replies, strict=True)
    ]


def pipelines(commands: Iterable[Said], depth: float = math.inf) -> Iterator[list[Said]]:
    """Group the commands that one connection sends in a row, at most `depth` of them.

    What is looked at before the next command ends a pipeline: walks, and keys that soon expire.
    """
    pipeline: list[Said] = []
    for said in commands:
        # Redis 7.2 does not answer a failed login while earlier replies wait to be sent.
        is_login = said.words[0].upper() == b"AUTH"
        if pipeline and (is_login or pipeline[-1].connection != said.connection):
            yield pipeline
            pipeline = []
        pipeline.append(said)
        if len(pipeline) >= depth or is_brief(said.words) or said.words[0].upper() in _WALKS:
            yield pipeline
            pipeline = []
    if pipeline:
        yield pipeline


def _answers(server: Server, pipeline: list[Said]) -> list[bytes]:
    *replies, last = server.answers(pipeline)
    if is_brief(pipeline[-1].words):  # Else the server's speed decides what is found next.
        time.sleep(0.01)
    return [*replies, _completed(server, pipeline[-1], last)]


def answer(server: Server, said: Said) -> bytes:
    """Return the reply to one command; SCAN makes a whole pass, and keys come sorted."""
    return _answers(server, [said])[0]


def empty(server: Server) -> None:
    """Delete all keys and scripts, and forget what connections have said of themselves."""
    for connection in range(CONNECTIONS):
        answer(server, Said(connection, [b"RESET"]))
    for words in ([b"FLUSHDB"], [b"SCRIPT", b"FLUSH"]):
        while (reply := answer(server, Said(0, words))) != b"+OK\r\n":
            assert reply.startswith(b"-ERR X3")  # Its group is choosing a leader.


def _completed(server: Server, said: Said, reply: bytes) -> bytes:
    name = said.words[0].upper()
    if name == b"KEYS" and reply.startswith(b"*"):
        return array(sorted(strings_of(reply)))
    at = _WALKS.get(name, 0)
    if not at or not reply.startswith(b"*"):
        return reply
    found: set[bytes] = set()
    while True:
        cursor, *items = strings_of(reply)
        found.update(items)
        if cursor == b"0":
            return array(sorted(found))
        words = [*said.words[:at], cursor, *said.words[at + 1 :]]
        (reply,) = server.answers([said._replace(words=words)])


def strings_of(reply: bytes) -> Words:
    """Return all strings in a reply, whatever holds them."""
    found = []
    at = 0
    while at < len(reply):
        end = reply.index(b"\r\n", at)
        kind, size = reply[at : at + 1], reply[at + 1 : end]
        at = end + 2
        if kind == b"$":
            found.append(reply[at : at + int(size)])
            at += int(size) + 2
    return found


def same(words: Words, theirs: bytes, ours: bytes, *, seconds: float) -> bool:
    """Return whether two answers to one command say the same: of times, nearly.

    Args:
        words: The command.
        theirs: The one answer.
        ours: The other.
        seconds: How far two times may differ: one was asked after the other.
    """
    if b"entries-read" in ours:
        ours = _with_lag_of_redis(theirs, ours)
    name = words[0].upper()
    if name.startswith(_WITH_SCORES):
        theirs = _with_shortest_doubles(theirs, ours)
    if theirs == ours or _masked(theirs) == _masked(ours):
        return True
    if is_unordered(words) and sorted(strings_of(theirs)) == sorted(strings_of(ours)):
        return _shape(theirs) == _shape(ours)
    if theirs == _ID_OVERFLOW:
        return ours.startswith(b"-ERR The ID specified in XADD is equal or smaller")
    if name in TIMED:
        return _AGO.sub(b"", theirs) == _AGO.sub(b"", ours)
    if name == b"DBSIZE":  # Redis counts expired keys until it removes them.
        return int(ours[1:]) <= int(theirs[1:])
    second = SECOND.get(name)
    if name.startswith(b"EVAL") or name == b"EXEC":
        return _same_lines(theirs.split(b"\r\n"), ours.split(b"\r\n"), 1_000 * seconds)
    return second is not None and _near(theirs, ours, second * seconds)


def _with_lag_of_redis(theirs: bytes, ours: bytes) -> bytes:
    """Give each group in our reply Redis's progress, if Redis's known fault explains it.

    Redis does not count the entries that were removed before a group read them. Where it
    gives a number, Anel's `entries-read` may thus be higher, and its `lag` lower or unknown.
    """
    groups = _PROGRESS.finditer(theirs)

    def replaced(own: re.Match[bytes]) -> bytes:
        other = next(groups, own)
        (read, lag), (their_read, their_lag) = own.groups(), other.groups()
        if read != their_read and not (read and their_read and int(read) > int(their_read)):
            return own[0]
        if lag != their_lag and not (their_lag and (not lag or int(lag) < int(their_lag))):
            return own[0]
        return other[0]

    return _PROGRESS.sub(replaced, ours)


def _with_shortest_doubles(theirs: bytes, ours: bytes) -> bytes:
    """Respell the long doubles of Redis's reply that ours lacks.

    Redis uses Grisu2, which for a few doubles finds other digits than the fewest and nearest.
    """

    def shortest(found: re.Match[bytes]) -> bytes:
        text = double_text(float(found[2]))
        respelled = b",%b\r\n" % text if found[1] == b"," else bulk(text)
        return found[0] if found[0] in ours else respelled

    return _LONG_DOUBLE.sub(shortest, theirs)


def _masked(reply: bytes) -> bytes:
    return _CACHED_COUNT.sub(b"", mask(reply))


def _shape(reply: bytes) -> bytes:
    """Return how many items of which kind a reply has."""
    return reply[: reply.find(b"\r\n")]


def _same_lines(theirs: Words, ours: Words, slack: float) -> bool:
    return len(theirs) == len(ours) and all(
        each == mine or _near(each, mine, slack) or _is_scripts_error(each, mine)
        for each, mine in zip(theirs, ours, strict=True)
    )


def _is_scripts_error(theirs: bytes, ours: bytes) -> bool:
    """Return whether both are an error of a script.

    The texts may differ, and a script that does not compile is found by EVALSHA.
    """
    if b"Error compiling script" in ours:
        return theirs.startswith((b"-NOSCRIPT", b"-ERR Error compiling script"))
    return theirs.startswith(b"-") and b"user_script:" in theirs and ours.startswith(b"-")


def _near(theirs: bytes, ours: bytes, slack: float) -> bool:
    if not (theirs.startswith(b":") and ours.startswith(b":")):
        return False
    first, second = int(theirs[1:]), int(ours[1:])
    # Only times are as large as this; a count or a number is equal or wrong.
    return min(first, second) > 500 and abs(first - second) <= slack


def end_of_reply(data: bytes) -> int:
    """Return where the first reply ends, 0 if it has not."""
    at, missing = 0, 1
    while missing:
        end = data.find(b"\r\n", at)
        if end < 0:
            return 0
        kind, rest = data[at : at + 1], data[at + 1 : end]
        at = end + 2
        missing -= 1
        if kind in (b"*", b"~", b"%"):
            missing += max(int(rest), 0) * (2 if kind == b"%" else 1)
        elif kind == b"$" and rest != b"-1":
            at += int(rest) + 2
    return at if at <= len(data) else 0


@contextlib.contextmanager
def reference() -> Iterator[Address]:
    """Yield the address of the server that ANEL_REDIS names, or of one of our own."""
    named = os.environ.get("ANEL_REDIS")
    if named:
        yield _address(named)
        return
    with RedisServer() as server:
        yield server.address


def anel(named: str) -> Connections | InMemory:
    """Return the server that --anel names."""
    return Connections([_address(each) for each in named.split(",")]) if named else InMemory()


def _address(text: str) -> Address:
    host, _, port = text.rpartition(":")
    return host, int(port)


def main() -> int:
    """Compare, print what came of it, and return 1 if answers differ."""
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0] if __doc__ else "")
    parser.add_argument("--commands", type=int, default=100_000, help="of each group")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--group", choices=["string", *GROUPS], help="all, unless one is named")
    parser.add_argument("--anel", default="", metavar="HOST:PORT")
    parser.add_argument("--spread", action="store_true", help="keys have different hash tags")
    parser.add_argument("--mistakes", action="store_true", help="with wrong and extreme words")
    options = parser.parse_args()
    if options.spread and not options.anel:
        parser.error("--spread needs --anel")
    differ = 0
    with reference() as address:
        for group in [options.group] if options.group else ["string", *GROUPS]:
            with contextlib.closing(anel(options.anel)) as ours:
                theirs = Connections([address])
                for server in (theirs, ours):
                    empty(server)
                commands = generator(
                    group,
                    options.seed,
                    options.commands,
                    is_spread=options.spread,
                    has_mistakes=options.mistakes,
                )
                compared = compare(theirs, ours, commands)
                theirs.close()
            differ += len(compared.differences)
            for number, said, expected, got in compared.differences[:SHOWN_MAX]:
                print(f"{number} on {said.connection}: {said.words}\n  {expected!r}\n  {got!r}")
            share = compared.telling / max(compared.answers, 1)
            print(
                f"{group}, seed {options.seed}: {compared.answers} answers, "
                f"{len(compared.differences)} differ; {share:.0%} were neither errors nor empty",
                flush=True,
            )
    return bool(differ)


def generator(
    group: str, seed: int, count: int, *, is_spread: bool = False, has_mistakes: bool = False
) -> Iterator[Said]:
    """Return the commands of a group."""
    source = CommandGenerator(seed) if group == "string" else CollectionGenerator(group, seed)
    commands = source.commands(count)
    if has_mistakes:
        commands = mistaken(commands, seed, has_scripts=group == "script")
    return spread(commands) if is_spread else commands


if __name__ == "__main__":
    sys.exit(main())
