"""Under test: users and their rules allow what they allow at a real redis-server."""

from collections.abc import Iterator

import pytest
import redis

from anel.doors.resp.acl import rules
from anel.doors.resp.command_table import BY_NAME
from tests.clients.kit.acl_compare import compare
from tests.clients.kit.redis_server import RedisServer

pytestmark = pytest.mark.redis_server

ROUNDS = 200
SEEDS = 3


@pytest.fixture
def server() -> Iterator[RedisServer]:
    with RedisServer() as started:
        yield started


@pytest.mark.parametrize("seed", range(SEEDS))
def test_random_rules_allow_what_they_allow_there(server: RedisServer, seed: int) -> None:
    assert compare(server, ROUNDS, seed) == []


def test_a_rule_that_is_read_wrongly_is_noticed(
    server: RedisServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(rules._ACCESS, "R", rules.READ | rules.WRITE)
    assert compare(server, ROUNDS, 1)


def test_commands_are_of_the_categories_that_redis_puts_them_in(server: RedisServer) -> None:
    of_servers = [
        one for one in BY_NAME.values() if one.name != "sentinel" and one.since < "7.4"
    ]
    commands = [each for one in of_servers for each in (one, *one.subcommands)]
    with redis.Redis(port=server.port, decode_responses=True) as client:
        known = 0
        for command in commands:
            (row,) = client.execute_command("COMMAND INFO", command.name)
            if row is not None:
                known += 1
                assert {*row[6]} == {*command.categories}, command.name
        assert known > len(commands) - 5  # Anel's own, and one of a later Redis.
