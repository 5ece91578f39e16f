"""Draws what one Redis client sends: its commands, its database, and how it pipelines them."""

import random
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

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
from tests.comparison.rings import Kind

DATABASES = 16
COMMANDS = 200
_STRING_GROUPS = ("string", "string", "many-keys", "scratch")
# Collections of dozens of elements. With 100, SPOP and its like would not return all of them.
_WIDE = {
    "element": [*"abc123", *(f"element:{number}" for number in range(60))],
    "field": ["number", *(f"f{number}" for number in range(60))],
    "index": "0 0 1 3 5 8 13 21 34 -1 -1 -2 -5 -9 -17 -30 100".split(),
    "count": "0 1 2 3 5 9 20 100".split(),
    "plain": [str(number) for number in range(-2, 12)],
    "bound": "-inf -inf +inf +inf 0 1 (1 3 5 (7 9 10".split(),
}
_READS = (b"GET", b"GET", b"GET", b"MGET", b"MGET", b"EXISTS", b"TYPE", b"PTTL")


@dataclass(frozen=True)
class Workload:
    """What one client does in one round.

    Attributes:
        databases: Its own, and one that it copies and moves keys to. No other client uses them.
        depth: The most commands in one pipeline.
        stays: It sends all commands through one connection.
        read_share: How many of its commands are followed by a read of one of their keys.
    """

    seed: int
    group: str
    databases: tuple[int, int]
    protocol: int
    depth: int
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
        commands = _with_reads(commands, chance, self.read_share)
        return self._in_database(spread(commands) if self.is_spread else commands)

    def _of_group(self, chance: random.Random) -> Iterator[Said]:
        match self.group:
            case "string":
                return CommandGenerator(self.seed).commands(COMMANDS)
            case "many-keys":
                return _on_many_keys(chance)
            case "scratch":
                return _on_scratch_data(chance)
        return CollectionGenerator(
            self.group,
            self.seed,
            words=_WIDE if self.is_wide else None,
            stretch=6 if self.is_wide else 1,
        ).commands(COMMANDS)

    def _in_database(self, commands: Iterable[Said]) -> Iterator[Said]:
        """Move commands that were made for database 0 and RESP2."""
        own = b"%d" % self.databases[0]
        greeting = ([b"HELLO", b"%d" % self.protocol], [b"SELECT", own])
        for connection in range(CONNECTIONS):
            yield from (Said(connection, words) for words in greeting)
        for connection, words in commands:
            if words[0] in (b"SELECT", b"COPY"):
                yield Said(connection, [own if _is_database(word) else word for word in words])
            else:
                yield Said(connection, words)
            if words == [b"RESET"]:
                yield from (Said(connection, words) for words in greeting)


def draw(chance: random.Random, kind: Kind) -> tuple[Workload, Workload]:
    """Return the workloads of two clients that work at the same time."""
    databases = chance.sample(range(1, DATABASES), 4)
    if chance.random() < 0.8:
        databases[0] = 0
    groups = [_group(chance, kind) for _ in range(2)]
    if chance.random() < 0.3:  # Two instances of one application.
        groups[1] = groups[0]
    first, second = (
        _workload(chance, kind, group, (databases[at], databases[at + 2]))
        for at, group in enumerate(groups)
    )
    return first, second


def _group(chance: random.Random, kind: Kind) -> str:
    has_collections = kind.has_groups and chance.random() < 0.6
    return chance.choice(list(GROUPS) if has_collections else _STRING_GROUPS)


def _workload(
    chance: random.Random, kind: Kind, group: str, databases: tuple[int, int]
) -> Workload:
    # With rounds, most commands refuse keys of several hash tags.
    takes_any_keys = kind.has_groups or databases[0] != 0 or kind.redis_database_0 == "single"
    return Workload(
        seed=chance.getrandbits(32),
        group=group,
        databases=databases,
        protocol=chance.choice((2, 3)),
        depth=chance.choice((1, 3, 20, 1_000, 1_000)),
        stays=chance.random() < 0.3,
        read_share=chance.choice((0, 0.2, 0.6)),
        is_wide=chance.random() < 0.5,
        is_spread=takes_any_keys and chance.random() < 0.6,
        has_mistakes=kind.has_groups and chance.random() < 0.25,
    )


def _on_many_keys(chance: random.Random) -> Iterator[Said]:
    """Yield commands and transactions on up to a hundred keys, of one, few or many hash tags."""
    tags = chance.choice((1, 3, 100))
    keys = [b"{%d}%d" % (number % tags, number) for number in range(100)]

    def command(count: int) -> Words:
        name = chance.choice(b"MSET MSET MSET MGET MGET DEL UNLINK EXISTS TOUCH".split())
        chosen = chance.choices(keys, k=count)
        if name != b"MSET":
            return [name, *chosen]
        size = chance.choice((1, 1, 10, 200))
        return [name, *(word for key in chosen for word in (key, chance.randbytes(size)))]

    for connection in turns(chance, COMMANDS // 8):
        count = chance.choice((2, 10, 40, 100))
        if chance.random() < 0.75:
            commands = [command(count)]
        else:
            each = chance.choice((1, 2, count // 2))
            commands = [[b"MULTI"], *(command(each) for _ in range(count // each)), [b"EXEC"]]
        yield from (Said(connection, words) for words in commands)


def _on_scratch_data(chance: random.Random) -> Iterator[Said]:
    """Yield what a suite of tests sends: each test has a few commands and an empty database."""
    for connection in turns(chance, COMMANDS // 6):
        keys = chance.sample(KEYS, chance.randint(1, 2))
        writes = ([b"SET", key, chance.randbytes(2)] for key in keys)
        reads = ([chance.choice(_READS), key] for key in keys * chance.randint(1, 2))
        yield from (Said(connection, words) for words in ([b"FLUSHDB"], *writes, *reads))


def _with_reads(
    commands: Iterable[Said], chance: random.Random, share: float
) -> Iterator[Said]:
    for said in commands:
        yield said
        keys = [word for word in said.words[1:] if word in KEYS or word.startswith(b"{")]
        if keys and not is_brief(said.words) and chance.random() < share:
            yield said._replace(words=[chance.choice(_READS), chance.choice(keys)])


def _is_database(word: bytes) -> bool:
    return word in [b"%d" % number for number in range(DATABASES)]
