"""Redis's commands, compared with redis-server.

A seed has some rounds, each of which begins with an empty ring. Two clients work at the same time,
in different databases, and send each pipeline to both servers. Then all 16 databases are compared.
In some rounds a subscriber or a blocked client looks on, since writes then take other paths. Between
rounds, many clients contend for the same keys.
"""

import re
import socket
import time
from collections import Counter
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from itertools import chain

from tests.clients.kit.redis_compare import (
    Address,
    Answered,
    Connections,
    answer,
    exchange,
    pipelines,
    strings_of,
)
from tests.clients.kit.redis_fuzz import CONNECTIONS, Said, Words
from tests.clients.kit.redis_scripts import CALLING, KEEPING, VALUES
from tests.clients.kit.redis_server import RedisServer
from tests.comparison import redis_workloads
from tests.comparison.redis_workloads import DATABASES, LIBRARY, Workload
from tests.comparison.run import Difference, Disturbed, Run
from tests.vectors.conversations import array

# By the number of nodes, since larger rings cost more. Short rounds try what happens only while
# databases are new, such as a first write.
_SHORT_ROUNDS = {1: 30, 3: 20, 5: 6}
_LONG_ROUNDS = {1: 8, 3: 6, 5: 3}
_CONTENDERS, _CONTENDED_REQUESTS = 6, 5
_IDLE_SHARE = 0.2  # Of the rounds; they pause in their middle.
_ONLOOKERS = (b"", b"", b"", b"", b"PSUBSCRIBE __key*", b"BLPOP never-filled 0")
_SCENARIO_COMMANDS = 6
_SHOWN_CHARS = 240
# Too few replicas, overload, a node that is not ready, and timeouts: see docs/reference/errors.md.
_NO_ANSWER = re.compile(rb"\b[A-Z]+ X([2-7]|1[24-6]): [^\r]*")
_CONTENTS = {
    b"+string\r\n": b"GET",
    b"+list\r\n": b"LRANGE 0 -1",
    b"+hash\r\n": b"HGETALL",
    b"+set\r\n": b"SMEMBERS",
    b"+zset\r\n": b"ZRANGE 0 -1 WITHSCORES",
    b"+stream\r\n": b"XRANGE - +",
}


def compare(run: Run) -> int:
    # At its usual 10 Hz, redis-server ends each blocking command a tenth of a second late.
    with RedisServer("--hz", "200") as reference:
        answers = sum(
            _play_round(run, reference.address, is_short=True, is_first=number == 0)
            for number in range(_SHORT_ROUNDS[run.kind.nodes])
        )
        for number in range(_LONG_ROUNDS[run.kind.nodes]):
            answers += _play_round(run, reference.address)
            if number % 2 == 0:
                answers += _contend(run, reference.address)
        return answers


class Nodes(Connections):
    """Connections to a ring, on which a request without an outcome raises `Disturbed`."""

    def answers(self, commands: list[Said]) -> list[bytes]:
        try:
            replies = super().answers(commands)
        except OSError as error:
            raise Disturbed(f"{error!r} for {_shown(commands[0].words)}") from error
        for said, reply in zip(commands, replies, strict=True):
            if found := _NO_ANSWER.search(reply):
                raise Disturbed(f"{_shown([found[0]])} for {_shown(said.words)}")
        return replies


class _Client(ExitStack):
    """Connections to redis-server and to some nodes, and the pipelines that they have sent."""

    def __init__(self, run: Run, reference: Address) -> None:
        super().__init__()
        nodes = [run.address("resp", run.random.randrange(60)) for _ in range(CONNECTIONS)]
        self.theirs = self.enter_context(closing(Connections([reference])))
        self.ours = self.enter_context(closing(Nodes(nodes)))
        self._began = time.monotonic()
        self.history: list[list[Answered]] = []

    def say(self, commands: Iterable[Words]) -> None:
        self.send(pipelines(Said(0, words) for words in commands))

    def send(self, some: Iterable[list[Said]]) -> None:
        """Send pipelines; stop with `_Mismatch` at the first answer that differs."""
        for pipeline in some:
            answers = exchange(self.theirs, self.ours, pipeline, self._began)
            for at, each in enumerate(answers):
                if not each.is_same:
                    self.history.append(answers[:at])
                    raise _Mismatch(self, each)
            self.history.append(answers)


class _Mismatch(Exception):  # noqa: N818 - It is a verdict.
    def __init__(self, client: _Client, answered: Answered) -> None:
        self.client, self.answered = client, answered


def _play_round(
    run: Run, reference: Address, *, is_short: bool = False, is_first: bool = False
) -> int:
    workloads = redis_workloads.draw(run.random, is_short=is_short)
    is_idle = not is_short and run.random.random() < _IDLE_SHARE
    onlooker = run.random.choice(_ONLOOKERS)
    with ExitStack() as stack:
        keeper, *workers = (stack.enter_context(_Client(run, reference)) for _ in range(3))
        clients = dict(zip(("first", "second", "keeper"), (*workers, keeper), strict=True))
        try:
            if is_first:
                keeper.say(_preparations())
            keeper.say([[b"FLUSHALL"]])
            for node in range(run.kind.nodes if onlooker else 0):
                link = stack.enter_context(socket.create_connection(run.address("resp", node)))
                link.sendall(array(onlooker.split()))
            for half, parts in enumerate(zip(*map(_halves, workloads), strict=True)):
                if half and is_idle:
                    run.idle()
                with ThreadPoolExecutor() as threads:
                    list(threads.map(_Client.send, workers, parts))
            _compare_databases(keeper)
        except _Mismatch as mismatch:
            said, expected, got, _ = mismatch.answered
            name = next(name for name, each in clients.items() if each is mismatch.client)
            what = (
                f"{name}, connection {said.connection}, pipeline {len(mismatch.client.history)}: "
                f"{_shown(said.words)}\n"
                f"  redis-server: {_shown([expected])}\n  anel:         {_shown([got])}"
            )
            intro = [f"first: {workloads[0]}", f"second: {workloads[1]}"]
            intro += [f"a third client has sent {onlooker.decode()}"] * bool(onlooker)
            scenario = _scenario({"first": workers[0], "second": workers[1]}, mismatch.answered)
            raise Difference(what, [*intro, *scenario]) from None
    return sum(len(answers) for client in clients.values() for answers in client.history)


def _preparations() -> Iterator[Words]:
    yield [b"CONFIG", b"SET", b"notify-keyspace-events", b"KEA"]
    yield [b"FUNCTION", b"LOAD", LIBRARY]
    # Otherwise one client's EVAL would decide what the other's EVALSHA gets.
    yield from ([b"SCRIPT", b"LOAD", text.encode()] for text in (*CALLING, *VALUES, *KEEPING))


def _contend(run: Run, reference: Address) -> int:
    """Let many clients repeat one request at the same time, and compare the sorted replies."""
    request = [Said(0, words) for words in redis_workloads.contended(run.random)]
    select = Said(0, [b"SELECT", b"%d" % run.random.choice((0, 0, 0, 1))])

    def repeat(server: Connections) -> list[bytes]:
        answer(server, select)
        return [server.answers(request)[-1] for _ in range(_CONTENDED_REQUESTS)]

    def replies(servers: list[Connections]) -> list[bytes]:
        answer(servers[0], Said(0, [b"FLUSHALL"]))
        with ThreadPoolExecutor(len(servers)) as threads:
            return sorted(chain.from_iterable(threads.map(repeat, servers)))

    with ExitStack() as stack:
        clients = [stack.enter_context(_Client(run, reference)) for _ in range(_CONTENDERS)]
        expected = replies([client.theirs for client in clients])
        got = replies([client.ours for client in clients])
    if got != expected:
        raise Difference(
            f"  only redis-server: {_shown(list(Counter(expected) - Counter(got)))}\n"
            f"  only anel:         {_shown(list(Counter(got) - Counter(expected)))}",
            [
                "many clients sent at once:",
                *(_shown(said.words) for said in (select, *request)),
            ],
        )
    return len(got)


def _halves(workload: Workload) -> tuple[list[list[Said]], list[list[Said]]]:
    whole = list(pipelines(workload.commands(), workload.depth))
    return whole[: len(whole) // 2], whole[len(whole) // 2 :]


def _compare_databases(keeper: _Client) -> None:
    for database in range(DATABASES):
        keeper.say([[b"SELECT", b"%d" % database], [b"KEYS", b"*"]])
        for key in (keys := strings_of(keeper.history[-1][-1].expected)):
            name, *rest = _CONTENTS[answer(keeper.theirs, Said(0, [b"TYPE", key]))].split()
            keeper.say([[name, key, *rest], [b"PTTL", key]])
        keeper.say([[b"DBSIZE"]])
        # Redis may count expired keys, so the count is compared with the list.
        counted = keeper.history[-1][-1]._replace(expected=b":%d\r\n" % len(keys))
        if counted.got != counted.expected:
            raise _Mismatch(keeper, counted)


def _scenario(workers: dict[str, _Client], wrong: Answered) -> Iterator[str]:
    """Yield each client's last commands that concern the keys of a wrong answer, or all keys."""
    name, *rest = wrong.said.words
    keys = set(rest[2:3] if name.startswith((b"EVAL", b"FCALL")) else rest[:2])
    if name == b"KEYS":
        keys = set(strings_of(wrong.expected)) ^ set(strings_of(wrong.got))
    for worker, client in workers.items():
        lines = [
            f"{worker}, connection {said.connection}, pipeline {number}: "
            f"{_shown(said.words)} -> {_shown([got])}"
            for number, answers in enumerate(client.history, 1)
            for said, _, got, _ in answers
            if not keys or said.words[0].upper() == b"FLUSHDB" or keys.intersection(said.words)
        ]
        yield from lines[-_SCENARIO_COMMANDS:]


def _shown(words: Words) -> str:
    text = " ".join(repr(word)[2:-1] or "''" for word in words)
    return (
        text if len(text) <= _SHOWN_CHARS else f"{text[:_SHOWN_CHARS]}... ({len(words)} words)"
    )
