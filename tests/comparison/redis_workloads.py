"""Draws what one Redis client sends: its commands, its database, and how it pipelines them."""

import random
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import chain, islice

from tests.clients.kit.redis_collections import GROUPS, CollectionGenerator
from tests.clients.kit.redis_fuzz import (
    CONNECTIONS,
    KEYS,
    CommandGenerator,
    Said,
    Words,
    is_brief,
    turns,
)
from tests.clients.kit.redis_mistakes import mistaken, spread

DATABASES = 16
COMMANDS = 200
_STRING_GROUPS = ("string", "string", "many-keys", "scratch")
# Sorted sets have the most thresholds, and scripts the most paths.
_COLLECTION_GROUPS = (*GROUPS, "sorted-set", "sorted-set", "script")
_SPARE = "<spare>"  # Stands for the client's second database.
_WORDS = {
    "spare": [_SPARE],
    # No two places are equally far from a third, since Anel would order them in its own way.
    "longitude": [f"{2 + number**3 / 1e10:.6f}" for number in range(300, 4_000)],
    "latitude": [f"{48 + number**3 / 1e10:.6f}" for number in range(300, 3_000)],
    "copying": [
        "return redis.call('RESTORE', KEYS[2], 0, redis.call('DUMP', KEYS[1]) or '', 'REPLACE')"
    ],
    "surveying": [
        "local keys = redis.call('KEYS', '*') table.sort(keys) return keys",
        "redis.call('SET', KEYS[1], 'x') return redis.call('DBSIZE')",
        "return {redis.call('RANDOMKEY') ~= false, #redis.call('TIME')}",
        "local keys = redis.call('SCAN', 0, 'COUNT', 1000)[2] table.sort(keys) return keys",
        "redis.call('SET', KEYS[1], 'x') return redis.call('PUBLISH', 'news', 'x')",
        "redis.call('FLUSHDB') return redis.call('SET', KEYS[1], 'x')",
        "redis.call('PUBLISH', 'news', 'x') return redis.call('EXISTS', KEYS[1])",
        "for n = 1, 10 do redis.call('INCR', '{t}n' .. n % 5) end return redis.call('GET', '{t}n1')",
        "local all = {} for n = 1, 300 do all[n] = n % 7 end redis.call('DEL', KEYS[1]) "
        "return redis.call('SADD', KEYS[1], unpack(all))",
    ],
}
# Collections of dozens of elements. With 100, SPOP and its like would not return all of them.
_WIDE_WORDS = {
    "element": [*"abc123", *(f"element:{number}" for number in range(60))],
    "field": ["number", *(f"f{number}" for number in range(60))],
    "index": [*map(str, (0, 0, 1, 3, 5, 8, 13, 21, 34, -1, -1, -2, -5, -9, -17, -30, 100))],
    "count": [*map(str, (0, 1, 2, 3, 5, 9, 20, 100))],
    "plain": [*map(str, range(-2, 12))],
    "bound": ["-inf", "-inf", "+inf", "+inf", "0", "1", "(1", "3", "5", "(7", "9", "10"],
}
# What only a whole ring can run, or tells something only of large collections.
_TEMPLATES = {
    "sorted-set": "ZADD key scored* scored*|ZADD key scored* scored*|ZRANGE key index index"
    "|ZRANGEBYSCORE key bound bound LIMIT count count|ZREVRANGEBYSCORE key +inf bound LIMIT count count",
    "key": "MOVE held spare|MOVE held spare|COPY held held DB spare REPLACE|COPY held held DB spare"
    "|EVAL copying 2 held held|EVAL copying 2 held held|EVAL copying 2 held held"
    "|EVAL surveying 1 held|EVAL surveying 1 held",
    "script": "EVAL surveying 1 any|EVAL surveying 1 any|EVAL surveying 1 any|EVAL copying 2 any any"
    "|FCALL call 1 key RPUSH element*|FCALL call 1 any TYPE|FCALL_RO call 1 key LLEN",
}
LIBRARY = (
    b"#!lua name=comparison\nredis.register_function('call', function(keys, args) "
    b"return redis.pcall(args[1], keys[1], unpack(args, 2)) end)"
)
_READS = (b"GET", b"GET", b"GET", b"MGET", b"MGET", b"EXISTS", b"TYPE", b"PTTL")


@dataclass(frozen=True)
class Workload:
    """What one client does in one round.

    Attributes:
        databases: Its own, and one that it copies and moves keys to. No other client uses them.
        depth: The most commands in one pipeline.
        is_wide: Its collections have dozens of elements, and its transactions may list keys.
        length: How many of its commands it sends; None for all.
        stays: It sends all commands through one connection.
        read_share: How many of its commands are followed by a read of one of their keys.
    """

    seed: int
    group: str
    databases: tuple[int, int]
    protocol: int
    depth: int
    length: int | None
    begins_with_flush: bool
    stays: bool
    read_share: float
    is_wide: bool
    is_spread: bool
    has_mistakes: bool

    def commands(self) -> Iterator[Said]:
        chance = random.Random(self.seed)
        commands = self._of_group(chance)
        if self.has_mistakes:
            commands = mistaken(commands, self.seed, has_scripts=False)
        if self.stays:  # Each connection's transactions stay whole.
            commands = (Said(0, words) for _, words in sorted(commands, key=lambda s: s[0]))
        commands = islice(_with_reads(commands, chance, self.read_share), self.length)
        if self.begins_with_flush:
            commands = chain([Said(0, [b"FLUSHDB"])], commands)
        return self._in_database(spread(commands) if self.is_spread else commands)

    def _of_group(self, chance: random.Random) -> Iterator[Said]:
        match self.group:
            case "string":
                return CommandGenerator(self.seed).commands(COMMANDS)
            case "many-keys":
                return _on_many_keys(chance)
            case "scratch":
                return _on_scratch_data(chance, has_transactions=self.is_wide)
        return CollectionGenerator(
            self.group,
            self.seed,
            templates=_TEMPLATES.get(self.group, ""),
            words=_WORDS | _WIDE_WORDS if self.is_wide else _WORDS,
            stretch=6 if self.is_wide else 1,
        ).commands(COMMANDS)

    def _in_database(self, commands: Iterable[Said]) -> Iterator[Said]:
        """Move commands that were made for database 0 and RESP2."""
        own, spare = (b"%d" % number for number in self.databases)
        is_in_multi = [False] * CONNECTIONS  # Where no key may go to another database.
        greeting = ([b"HELLO", b"%d" % self.protocol], [b"SELECT", own])
        for connection in range(CONNECTIONS):
            yield from (Said(connection, words) for words in greeting)
        for connection, words in commands:
            if words[0] in (b"MULTI", b"EXEC"):
                is_in_multi[connection] = words[0] == b"MULTI"
            numbers = {}
            if words[0] in (b"SELECT", b"COPY", b"MOVE"):
                numbers = {b"%d" % number: own for number in range(DATABASES)}
                numbers[_SPARE.encode()] = own if is_in_multi[connection] else spare
            yield Said(connection, [numbers.get(word, word) for word in words])
            if words == [b"RESET"]:
                yield from (Said(connection, words) for words in greeting)


def draw(chance: random.Random, *, is_short: bool) -> tuple[Workload, Workload]:
    """Return the workloads of two clients that work at the same time."""
    databases = chance.sample(range(1, DATABASES), 4)
    if chance.random() < 0.8:
        databases[0] = 0
    groups = [_group(chance) for _ in range(2)]
    # SORT of Redis fails if an earlier command, of any client, has read a number out of range.
    if "sort" in groups:
        groups = ["sort", "sort"]
    elif chance.random() < 0.3:  # Two instances of one application.
        groups[1] = groups[0]
    first, second = (
        _workload(chance, group, (databases[at], databases[at + 2]), is_short=is_short)
        for at, group in enumerate(groups)
    )
    return first, second


def contended(chance: random.Random) -> list[Words]:
    """Return a request that many clients repeat at once. Any order gives the same set of replies."""
    first, second = b"a", b"b"
    both = b"return {redis.call('INCR', KEYS[1]), redis.call('INCR', KEYS[2])}"
    requests = [
        [[b"INCR", first]],
        [[b"MULTI"], [b"INCR", first], [b"APPEND", second, b"x"], [b"EXEC"]],
        [[b"MULTI"], [b"INCR", first], [b"MGET", first, second], [b"INCR", second], [b"EXEC"]],
        [[b"EVAL", both, b"2", first, second]],
        [[b"EVAL", both, b"2", b"{t}a", b"{t}b"]],
        [
            [b"MULTI"],
            [b"RPUSH", first, b"x", b"y"],
            [b"LMOVE", first, second, b"LEFT", b"LEFT"],
            [b"LLEN", second],
            [b"EXEC"],
        ],
    ]
    return chance.choice(requests)


def _group(chance: random.Random) -> str:
    has_collections = chance.random() < 0.6
    return chance.choice(_COLLECTION_GROUPS if has_collections else _STRING_GROUPS)


def _workload(
    chance: random.Random, group: str, databases: tuple[int, int], *, is_short: bool
) -> Workload:
    return Workload(
        seed=chance.getrandbits(32),
        group=group,
        databases=databases,
        protocol=chance.choice((2, 3)),
        depth=chance.choice((1, 3, 20, 1_000, 1_000)),
        length=chance.randint(2, 8) if is_short else None,
        begins_with_flush=chance.random() < 0.5,
        stays=chance.random() < 0.3,
        read_share=chance.choice((0, 0.2, 0.6)),
        is_wide=chance.random() < 0.6,
        is_spread=chance.random() < 0.6,
        has_mistakes=group != "sort" and chance.random() < 0.25,
    )


def _on_many_keys(chance: random.Random) -> Iterator[Said]:
    """Yield commands and transactions on up to a hundred keys, of one, few or many hash tags."""
    tags = chance.choice((1, 3, 100))
    keys = [b"{%d}%d" % (number % tags, number) for number in range(100)]

    def command(count: int, *sizes: int) -> Words:
        name = chance.choice(b"MSET MSET MSET MGET MGET DEL UNLINK EXISTS TOUCH".split())
        chosen = chance.choices(keys, k=count)
        if name != b"MSET":
            return [name, *chosen]
        size = chance.choice(sizes)
        return [name, *(word for key in chosen for word in (key, chance.randbytes(size)))]

    for connection in turns(chance, COMMANDS // 8):
        count = chance.choice((2, 10, 40, 100))
        if chance.random() < 0.75:
            commands = [command(count, 1, 10, 200, 4_000)]
        else:
            each = chance.choice((1, 2, count // 2))
            commands = [
                [b"MULTI"],
                *(command(each, 1, 10, 200) for _ in range(count // each)),
                [b"EXEC"],
            ]
        yield from (Said(connection, words) for words in commands)


def _on_scratch_data(chance: random.Random, *, has_transactions: bool) -> Iterator[Said]:
    """Yield what a suite of tests sends: each test has a few commands and an empty database."""
    for connection in turns(chance, COMMANDS // 6):
        keys = chance.sample(KEYS, chance.randint(1, 2))
        writes = ([b"SET", key, chance.randbytes(2)] for key in keys)
        reads = ([chance.choice(_READS), key] for key in keys * chance.randint(1, 2))
        listing = [b"DBSIZE"] if len(keys) > 1 else [b"RANDOMKEY"]
        commands = [[b"FLUSHDB"], *writes, *reads, listing]
        if has_transactions and chance.random() < 0.3:
            commands = [[b"MULTI"], *commands, [b"EXEC"]]
        yield from (Said(connection, words) for words in commands)


def _with_reads(
    commands: Iterable[Said], chance: random.Random, share: float
) -> Iterator[Said]:
    for said in commands:
        yield said
        keys = [word for word in said.words[1:] if word in KEYS or word.startswith(b"{")]
        if keys and not is_brief(said.words) and chance.random() < share:
            yield said._replace(words=[chance.choice(_READS), chance.choice(keys)])
