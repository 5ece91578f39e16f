"""COMMAND: the table of commands, told to clients and to people."""

import pytest

from anel.doors.resp.command_table import BY_NAME, TABLE
from tests.unit.doors.resp.fake_node import FakeConnection


def test_count_docs_info_and_list_agree(client: FakeConnection) -> None:
    count = len(BY_NAME)
    assert client.send(b"COMMAND COUNT") == b":%d\r\n" % count
    for command in (b"COMMAND", b"COMMAND INFO"):
        assert client.send(command).startswith(b"*%d\r\n" % count)
    count_all = count + sum(len(command.subcommands) for command in BY_NAME.values())
    assert client.send(b"COMMAND LIST").startswith(b"*%d\r\n" % count_all)
    assert client.send(b"COMMAND DOCS").startswith(b"*%d\r\n" % (2 * count))
    client.send(b"HELLO 3")
    assert client.send(b"COMMAND DOCS").startswith(b"%%%d\r\n" % count)


@pytest.mark.parametrize("name", BY_NAME)
def test_every_command_is_complete(name: str) -> None:
    command = BY_NAME[name]
    assert command.summary.endswith(".")
    assert command.since.count(".") == 2
    assert command.group in (
        "string",
        "generic",
        "connection",
        "pubsub",
        "cluster",
        "server",
        "transactions",
        "scripting",
        "list",
        "hash",
        "set",
        "sorted-set",
        "stream",
        "bitmap",
        "hyperloglog",
        "geo",
    )
    needed = 0 if command.subcommands else command.keys.first  # Else each says so itself.
    assert needed == 0 or abs(command.arity) > needed
    assert ("write" in command.flags) + ("readonly" in command.flags) <= 1


def test_info_describes_a_command_as_redis_does(client: FakeConnection) -> None:
    answer = client.send(b"COMMAND INFO mset")
    assert answer.startswith(
        b"*1\r\n*10\r\n$4\r\nmset\r\n:-3\r\n*2\r\n+write\r\n+denyoom\r\n:1\r\n:-1\r\n:2\r\n"
    )


def test_subcommands_are_found_by_their_whole_name(client: FakeConnection) -> None:
    assert client.send(b"COMMAND INFO client|id none|id client|none").endswith(
        b"$-1\r\n$-1\r\n"
    )
    assert b"ID of this connection" in client.send(b"COMMAND DOCS CLIENT|ID")


def test_docs_name_subcommands(client: FakeConnection) -> None:
    assert b"$9\r\nclient|id\r\n" in client.send(b"COMMAND DOCS client")


def test_getkeys_of_a_command_without_keys_says_so(client: FakeConnection) -> None:
    assert client.send(b"COMMAND GETKEYS PING x") == (
        b"-ERR The command has no key arguments\r\n"
    )


def test_list_takes_a_filter(client: FakeConnection) -> None:
    assert (
        client.send(b"COMMAND LIST FILTERBY PATTERN CONFIG|G*")
        == b"*1\r\n$10\r\nconfig|get\r\n"
    )
    assert client.send(b"COMMAND LIST FILTERBY ACLCAT hyperloglog").startswith(b"*3\r\n")
    assert client.send(b"COMMAND LIST FILTERBY MODULE json") == b"*0\r\n"


def test_the_flags_of_keys_say_which_are_written(client: FakeConnection) -> None:
    words = client.send(b"COMMAND GETKEYSANDFLAGS COPY a b").split()
    assert [
        word for word in words if word[:1] not in b"*$"
    ] == b"a +RO +access b +RW +update".split()


@pytest.mark.parametrize("spelling", [b"get", b"GET", b"Get"])
def test_a_name_is_found_in_any_spelling(spelling: bytes) -> None:
    assert (TABLE.by_word.get(spelling) or TABLE.find([spelling])).name == "get"
