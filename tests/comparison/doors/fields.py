"""Redis's commands on expiring hash fields, compared with Valkey 9.

Deadlines are absolute and far away, so that replies are equal. Now and then some fields get a life of
a few milliseconds. Valkey counts an expired field until it has removed it, so the comparison then
waits for that. It leaves out what Valkey does against Redis's documentation: several conditions in
HEXPIRE, and another word in place of FIELDS.
"""

import time
from collections.abc import Iterator
from contextlib import closing
from random import Random

from tests.clients.kit.redis_compare import Connections, Server, answer, exchange, pipelines
from tests.clients.kit.redis_fuzz import CONNECTIONS, Said
from tests.clients.kit.redis_server import ValkeyServer
from tests.comparison.doors.redis import Nodes
from tests.comparison.run import Difference, Run
from tests.process.kit.waiting import wait_until

_ROUNDS, _TURNS = 6, 40
_FAR_S = 4_000_000_000
_KEYS = ("{t}a", "{t}a", "{t}a", "{t}b", "c")
_WORDS = {
    "key": _KEYS,
    "any": (*_KEYS, "{t}string"),
    "value": ("1", "7", "2.5", "text", "x" * 70),
    "when": ("", "", "", "NX", "XX", "GT", "LT"),
    "if": ("", "", "", "FNX", "FXX"),
    "s": (*(str(_FAR_S + n) for n in range(9)), "1"),
    "ms": (*(str(_FAR_S * 1000 + 300 * n) for n in range(30)), "0"),
    "wrong": ("x", "-1", "1.5", str(2**63 - 1), str(2**63)),
    "call": ("return redis.pcall(ARGV[1], KEYS[1], unpack(ARGV, 2))",),
    "copying": (
        "local dumped = redis.call('DUMP', KEYS[1]) "
        "return dumped and redis.call('RESTORE', KEYS[2], 0, dumped, 'REPLACE')",
    ),
}
_ORDERED = (
    """
HSET key field value field value|HSETNX key field value|HDEL key field field|HINCRBY key field 2
HINCRBYFLOAT key field 0.5|HGET any field|HMGET key field field|HLEN key|HEXISTS key field
HSTRLEN key field|HEXPIREAT any s when fields|HPEXPIREAT key ms when fields|HPEXPIREAT key ms fields
HEXPIRE key 0 when fields|HPERSIST any fields|HEXPIRETIME any fields|HPEXPIRETIME key fields
HPEXPIRETIME key fields|HTTL absent fields|HGETEX any fields|HGETEX key PXAT ms fields
HGETEX key PERSIST fields|HGETDEL any fields|HSETEX any if pairs|HSETEX key if PXAT ms pairs
HSETEX key EXAT s if pairs|HSETEX key PXAT ms pairs|HSETEX key KEEPTTL if pairs
PEXPIREAT key ms when|PERSIST key|PEXPIRETIME key|EXISTS key key|RENAME key key|COPY key key REPLACE
EVAL copying 2 key key|EVAL call 1 key HPEXPIREAT ms fields|EVAL call 1 key HLEN
HEXPIRE any wrong fields|HGETEX any PX wrong fields|HSETEX any EX wrong pairs
HPERSIST key FIELDS wrong a|HPTTL key FIELDS 2 a|HSETEX key FNX FXX pairs|HEXPIRE key 1 NX XX fields
BITCOUNT any wrong 1|BITPOS absent 1 0 1 wrong
""".strip()
    .replace("\n", "|")
    .split("|")
)
_UNORDERED = "HGETALL key|HKEYS key|HVALS key|HRANDFIELD key 100|HSCAN key 0 NOVALUES COUNT 3"
_ALONE = (*_UNORDERED.split("|"), "COPY key key DB 9 REPLACE")


def compare(run: Run) -> int:
    addresses = [run.address("resp", node) for node in range(CONNECTIONS)]
    with (
        ValkeyServer("--hz", "200") as reference,
        closing(Connections([reference.address])) as theirs,
        closing(Nodes(addresses)) as ours,
    ):
        return sum(_Round(run.random, theirs, ours).play() for _ in range(_ROUNDS))


class _Round:
    """Random commands on a few hashes of one empty database."""

    def __init__(self, random: Random, theirs: Server, ours: Server) -> None:
        self._random, self._theirs, self._ours = random, theirs, ours
        self._fields = [f"f{number}" for number in range(random.choice((3, 8, 60)))]
        self._scenario: list[str] = []

    def play(self) -> int:
        random = self._random
        greeting = f"HELLO {random.choice((2, 3))}", f"SELECT {random.choice((0, 0, 1))}"
        for server in (self._theirs, self._ours):
            for connection in range(CONNECTIONS):
                server.answers([self._said(connection, each) for each in greeting])
        self._send("FLUSHALL", "SET {t}string text")
        for _ in range(_TURNS):
            self._send(*random.choices([*_ORDERED, *_ALONE], k=random.randint(1, 12)))
            if random.random() < 0.3:
                self._send("MULTI", *random.choices(_ORDERED, k=4), "EXEC")
            if random.random() < 0.3:
                self._let_some_expire(random.choice(_KEYS))
        all_fields = f"FIELDS {len(self._fields)} {' '.join(self._fields)}"
        reads = [(f"HGETALL {key}", f"HPEXPIRETIME {key} {all_fields}") for key in _KEYS[2:]]
        reads = [each for pair in reads for each in pair]
        self._send(*reads, "SELECT 9", *reads)
        return len(self._scenario)

    def _let_some_expire(self, key: str) -> None:
        def length() -> int:
            return int(answer(self._theirs, self._said(0, f"HLEN {key}"))[1:])

        before = length()
        names = self._random.sample(self._fields, self._random.randint(1, len(self._fields)))
        reply = self._send(f"HPEXPIRE {key} 5 FIELDS {len(names)} {' '.join(names)}")
        time.sleep(0.007)
        wait_until(lambda: length() == before - reply.count(b":1\r\n"))

    def _send(self, *templates: str) -> bytes:
        connection = self._random.randrange(CONNECTIONS)
        for pipeline in pipelines([self._said(connection, each) for each in templates]):
            for said, expected, got, is_same in exchange(
                self._theirs, self._ours, pipeline, time.monotonic()
            ):
                shown = b" ".join(said.words).decode()
                # `is_same` allows times to differ a little, which these must not.
                if expected != got and not (
                    is_same and f"{said.words[0].decode()} key" in _UNORDERED
                ):
                    raise Difference(
                        f"{shown}\n  valkey: {expected}\n  anel:   {got}", self._scenario[-20:]
                    )
                self._scenario.append(f"{shown} -> {got}")
        return got

    def _said(self, connection: int, template: str) -> Said:
        words = (word for part in template.split() for word in self._filled(part))
        return Said(connection, [word.encode() for word in words if word])

    def _filled(self, part: str) -> Iterator[str]:
        random = self._random
        if part not in ("fields", "pairs"):
            yield random.choice(self._fields if part == "field" else _WORDS.get(part, [part]))
            return
        yield from ("FIELDS", str(count := random.randint(1, 1 + len(self._fields) // 2)))
        for field in random.choices(self._fields, k=count):
            yield from (field, random.choice(_WORDS["value"]) if part == "pairs" else "")
