"""No argument causes an internal error: alone, in a transaction or in a script."""

import random

import pytest

from anel.doors.resp.command_table import BY_NAME
from anel.doors.resp.databases import SPREAD
from tests.clients.kit.redis_collections import GROUPS
from tests.clients.kit.redis_compare import generator
from tests.clients.kit.redis_mistakes import EXTREMES, with_mistake
from tests.process.kit.evidence import by_length
from tests.unit.doors.resp.fake_lua import Interpreters, serve_scripts
from tests.unit.doors.resp.fake_node import FakeConnection, pack

COMMANDS = by_length(400, 20_000)
CALL = [b"EVAL", b"return redis.pcall(unpack(ARGV))", b"0"]
TYPES = (b"SET s 1", b"RPUSH l 1 2", b"HSET h 1 1", b"SADD e 1", b"ZADD z 1 1", b"XADD x 1 1 1")


def check(client: FakeConnection, words: list[bytes], chance: random.Random) -> None:
    """Send a command on a connection of its own, since it may block, subscribe or quit."""
    connection = FakeConnection(client.node, client.door)
    forms = ([words], [words], [b"MULTI", words, b"EXEC"], [CALL + words])
    connection.session.receive(b"".join(map(pack, [b"SELECT 1", *chance.choice(forms)])))
    for _ in range(100):  # A command that waits for a key sets timer after timer.
        if client.node.posted:
            client.node.posted.pop(0)()
    connection.session.closed()
    assert b"internal error" not in connection.take(), words


@pytest.fixture
def client() -> FakeConnection:
    connection = FakeConnection()
    serve_scripts(connection.node, Interpreters())
    connection.send(b"SELECT 1")
    return connection


@pytest.mark.parametrize("group", ["string", *GROUPS])
def test_mistakes_in_commands_on_keys(client: FakeConnection, group: str) -> None:
    chance = random.Random(group)
    for _, words in generator(group, 1, COMMANDS):
        changed = words
        while len(changed) > 1 and chance.random() < 0.6:
            changed = with_mistake(changed, chance)
        check(client, changed, chance)


def test_any_words_after_any_command(client: FakeConnection) -> None:
    chance = random.Random(1)
    for command in BY_NAME.values():
        for each in (command, *command.subcommands):
            options = each.arguments.encode().translate(None, b"[]|").split()
            choices = (EXTREMES, options or EXTREMES, b"s l h e z x 0 1".split())
            client.send(b"CLIENT UNPAUSE", *TYPES)
            for _ in range(COMMANDS // 40):
                words = each.name.encode().split(b"|")
                count = each.words_min - len(words) + chance.choice((-1, 0, 0, 0, 1, 2, 3))
                words += [chance.choice(chance.choice(choices)) for _ in range(count)]
                check(client, words, chance)


@pytest.mark.parametrize(
    ("command", "reply"),
    [
        (b"ZPOPMIN z 9223372036854775807", b"*2"),
        (b"ZRANGEBYSCORE z 0 1 LIMIT 9223372036854775807 9223372036854775807", b"*0"),
        (b"XADD x 9-* a b", b"-ERR The ID specified in XADD is equal or smaller"),
        (b"XREADGROUP GROUP g c STREAMS x >", b"*1"),
    ],
)
def test_numbers_do_not_overflow(client: FakeConnection, command: bytes, reply: bytes) -> None:
    client.send(*TYPES, b"XADD x 9-18446744073709551615 a b")
    client.send(b"XGROUP CREATE x g 0 ENTRIESREAD 9223372036854775807")
    assert client.send(command).startswith(reply)


@pytest.mark.parametrize("command", [b"BLMPOP 0 2 a b LEFT COUNT 0", b"BLMOVE a b UP LEFT 0"])
def test_wrong_options_are_refused_before_the_wait(command: bytes) -> None:
    assert (
        BY_NAME[command.split()[0].decode().lower()]
        .plan(command.split(), SPREAD)
        .startswith(b"-ERR")
    )


def test_a_wrong_timeout_pops_nothing_in_a_transaction(client: FakeConnection) -> None:
    replies = client.send(b"RPUSH l a", b"MULTI", b"BLPOP l -1", b"LLEN l", b"EXEC")
    assert replies.endswith(b"*2\r\n-ERR timeout is negative\r\n:1\r\n")
