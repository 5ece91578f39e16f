"""Under test: random commands and transactions are answered as redis-server answers them.

The rows are in memory here. `tests.comparison` sends such commands to running rings.
"""

from collections.abc import Iterator

import pytest

from tests.clients.kit.redis_collections import GROUPS, CollectionGenerator
from tests.clients.kit.redis_compare import (
    Connections,
    InMemory,
    answer,
    compare,
    empty,
    reference,
)
from tests.clients.kit.redis_fuzz import BRIEF_MS, CommandGenerator, Said

pytestmark = pytest.mark.redis_server

SEEDS = 30
COMMANDS = 300
GROUP_SEEDS = 10


@pytest.fixture(scope="module")
def address() -> Iterator[tuple[str, int]]:
    with reference() as named:
        yield named


@pytest.fixture
def theirs(address: tuple[str, int]) -> Iterator[Connections]:
    connections = Connections([address])
    empty(connections)
    yield connections
    connections.close()


@pytest.mark.parametrize("seed", range(SEEDS))
def test_programs_answer_as_redis_does(theirs: Connections, seed: int) -> None:
    compared = compare(theirs, InMemory(), CommandGenerator(seed).commands(COMMANDS))
    assert compared.differences == []
    assert compared.telling > compared.answers / 2


@pytest.mark.parametrize("group", GROUPS)
def test_commands_on_collections_answer_as_redis_does(theirs: Connections, group: str) -> None:
    answers = telling = 0
    for seed in range(GROUP_SEEDS):
        empty(theirs)
        compared = compare(
            theirs, InMemory(), CollectionGenerator(group, seed).commands(COMMANDS)
        )
        assert compared.differences == [], seed
        answers += compared.answers
        telling += compared.telling
    assert telling > answers / 2


def test_a_brief_key_has_expired_before_the_next_command(theirs: Connections) -> None:
    for server in (theirs, InMemory()):
        assert answer(server, Said(0, [b"PSETEX", b"key", BRIEF_MS, b"x"])) == b"+OK\r\n"
        assert answer(server, Said(0, [b"EXISTS", b"key"])) == b":0\r\n"


def test_a_wrong_answer_is_noticed(theirs: Connections) -> None:
    class Wrong(InMemory):
        def answers(self, commands: list[Said]) -> list[bytes]:
            return [
                b":0\r\n" if said.words[0] == b"APPEND" else reply
                for said, reply in zip(commands, super().answers(commands), strict=True)
            ]

    assert compare(theirs, Wrong(), CommandGenerator(1).commands(COMMANDS)).differences
