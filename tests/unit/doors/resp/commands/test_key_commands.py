"""DEL, EXISTS, TYPE, EXPIRE, TTL and their kin, on a node in memory."""

import pytest

from anel.data.consistency import ConsistencyLevel
from anel.errors import ReadTimeout
from tests.unit.doors.resp.fake_node import START_US, FakeConnection

QUORUM = ConsistencyLevel.QUORUM
START_S = START_US // 1_000_000


def test_a_key_written_after_its_deletion_is_there(client: FakeConnection) -> None:
    assert client.send(b"SET a 1", b"DEL a", b"SET a 2", b"GET a").endswith(b"$1\r\n2\r\n")


def test_a_key_named_twice_is_deleted_once_and_exists_twice(client: FakeConnection) -> None:
    assert client.send(b"SET a 1", b"EXISTS a a b", b"DEL a a") == b"+OK\r\n:2\r\n:1\r\n"


@pytest.mark.parametrize(
    "command", [b"DEL a", b"DEL a b", b"EXISTS a", b"EXISTS a b", b"TYPE a"]
)
def test_a_read_that_fails_is_told(client: FakeConnection, command: bytes) -> None:
    client.node.failure = ReadTimeout(QUORUM, 2, 1)
    assert client.send(command).startswith(b"-ERR X7: ")


def test_keys_of_one_tag_are_deleted_by_one_program(client: FakeConnection) -> None:
    client.node.transactions.has_one_group = False
    client.send(b"MSET {t}a 1 {t}b 2 c 3", b"SET e 1 PX 10")
    client.node.pass_ms(10)
    client.node.programs.programs.clear()
    assert client.send(b"DEL {t}a {t}b c d e") == b":3\r\n"
    assert [len(each.suffixes) for each in client.node.programs.programs] == [2, 1, 1, 1]
    assert client.send(b"DEL {t}a {t}b c d e") == b":0\r\n"


@pytest.mark.parametrize(
    "command",
    [
        b"EXPIRE a 10",
        b"PEXPIRE a 10000",
        b"EXPIREAT a %d" % (START_S + 10),
        b"PEXPIREAT a %d" % (START_S * 1000 + 10_000),
    ],
)
def test_a_key_ends_on_time(client: FakeConnection, command: bytes) -> None:
    assert client.send(b"SET a 1", command) == b"+OK\r\n:1\r\n"
    client.node.pass_ms(9_900)
    assert client.send(b"GET a", b"TTL a", b"PTTL a") == b"$1\r\n1\r\n:0\r\n:100\r\n"
    client.node.pass_ms(100)
    assert (
        client.send(b"GET a", b"TTL a", b"EXISTS a", b"DBSIZE") == b"$-1\r\n:-2\r\n:0\r\n:0\r\n"
    )
    assert client.send(command) == b":0\r\n"


def test_ttl_rounds_to_the_nearest_second(client: FakeConnection) -> None:
    client.send(b"SET a 1 PX 1499", b"SET b 1 PX 1500")
    assert client.send(b"TTL a", b"TTL b") == b":1\r\n:2\r\n"


def test_the_instant_is_told_as_well(client: FakeConnection) -> None:
    client.send(b"SET a 1 EX 10")
    expected = b":%d\r\n:%d000\r\n" % (START_S + 10, START_S + 10)
    assert client.send(b"EXPIRETIME a", b"PEXPIRETIME a") == expected


def test_a_condition_is_judged_with_the_change(client: FakeConnection) -> None:
    assert client.send(b"SET a 1", b"EXPIRE a 10 XX", b"EXPIRE a 10 NX").endswith(
        b":0\r\n:1\r\n"
    )
    assert client.send(b"EXPIRE a 5 GT", b"EXPIRE a 5 LT", b"TTL a") == b":0\r\n:1\r\n:5\r\n"
