"""GET, SET and their kin: what they ask of the ring, and what they refuse."""

import pytest

from anel.data import row
from anel.data.consistency import ConsistencyLevel
from anel.data.redis_rows import TYPE
from anel.doors.resp.layout import place
from anel.errors import OutcomeUnknown, Unavailable
from anel.limits import RESP_REPLY_BYTES_MAX
from tests.unit.doors.resp.fake_node import FakeConnection, FakeNode, open_door

QUORUM, ONE, ANY = ConsistencyLevel.QUORUM, ConsistencyLevel.ONE, ConsistencyLevel.ANY


def store(client: FakeConnection, key: bytes, raw: bytes) -> None:
    assert client.node.redis is not None
    client.node.merge(b"".join(place(client.node.redis.id, key)), raw)


@pytest.mark.parametrize("level", [QUORUM, ConsistencyLevel.ALL])
def test_whatever_the_doors_level_writes_and_strong_reads_are_programs(
    level: ConsistencyLevel,
) -> None:
    node = FakeNode()
    client = FakeConnection(node, open_door(node, consistency=level))
    for command in (b"SET a 1", b"GET a", b"MGET a b", b"MSET a 1"):
        client.send(command)
    assert node.levels == []
    assert len(node.programs.programs) == 4


def test_at_any_reads_are_at_one() -> None:
    node = FakeNode()
    client = FakeConnection(node, open_door(node, consistency=ANY))
    for command in (b"SET a 1", b"GET a", b"KEYS *"):
        client.send(command)
    assert node.levels == [("read", ONE), ("page", ONE)]


def test_set_forgets_when_the_old_value_ended(client: FakeConnection) -> None:
    client.send(b"SET a 1 PX 1000", b"SET a 2")
    client.node.pass_ms(2000)
    assert client.send(b"GET a") == b"$1\r\n2\r\n"


def test_a_value_ends_on_time(client: FakeConnection) -> None:
    client.send(b"SET a 1 PX 1000", b"SETEX b 1 2", b"PSETEX c 1000 3")
    client.node.pass_ms(999)
    assert client.send(b"MGET a b c") == b"*3\r\n$1\r\n1\r\n$1\r\n2\r\n$1\r\n3\r\n"
    client.node.pass_ms(1)
    assert client.send(b"MGET a b c") == b"*3\r\n" + b"$-1\r\n" * 3


def test_set_looks_before_it_writes(client: FakeConnection) -> None:
    assert client.send(b"SET a 1 XX", b"SET a 1 NX GET") == b"$-1\r\n$-1\r\n"
    assert client.send(b"SET a 2 NX", b"SET a 3 XX GET") == b"$-1\r\n$1\r\n1\r\n"
    assert client.send(b"SET a 4 IFEQ 1", b"SET a 5 IFEQ 3") == b"$-1\r\n+OK\r\n"
    assert client.send(b"EXPIRE a 9", b"SET a 6 KEEPTTL", b"TTL a").endswith(b":9\r\n")


def test_a_wrong_time_is_told_before_the_condition(client: FakeConnection) -> None:
    assert client.send(b"SET a 1 NX EX 0") == b"-ERR invalid expire time in 'set' command\r\n"


def test_a_split_mset_is_one_program_for_each_tag(client: FakeConnection) -> None:
    client.node.transactions.has_one_group = False
    client.send(b"MSET {t}a 1 {t}b 2 {u}c 3 d 4 {t}a 5")
    assert [len(each.suffixes) for each in client.node.programs.programs] == [2, 1, 1]
    assert client.send(b"GET {t}a") == b"$1\r\n5\r\n"


def test_mget_past_the_bound_is_an_error(client: FakeConnection) -> None:
    half = RESP_REPLY_BYTES_MAX // 8
    for at in range(9):
        client.send([b"SET", b"k%d" % at, bytes(half)])
    assert client.send([b"MGET", *(b"k%d" % at for at in range(9))]).startswith(b"-ERR Q3: ")
    assert client.send([b"MGET", *[b"k1"] * 9]).startswith(b"-ERR Q3: ")


def test_a_failure_of_one_key_fails_mget(client: FakeConnection) -> None:
    client.node.failure = Unavailable(QUORUM, 2, 1)
    assert client.send(b"MGET a b").startswith(b"-NOREPLICAS X2: ")


def test_a_write_of_unknown_outcome_says_so(client: FakeConnection) -> None:
    client.node.failure = OutcomeUnknown(ConsistencyLevel.SERIAL, 2, 1)
    for command in (b"SET a 1", b"MSET a 1 b 2"):
        assert client.send(command).startswith(b"-UNKNOWN X12: ")


def test_a_key_of_another_type_is_no_string(client: FakeConnection) -> None:
    store(client, b"h", row.encode([row.cell(TYPE, b"\x07", 5)]))
    wrong = b"-WRONGTYPE Operation against a key holding the wrong kind of value\r\n"
    for command in (b"GET h", b"STRLEN h", b"GETRANGE h 0 1"):
        assert client.send(command) == wrong
    assert client.send(b"MGET h") == b"*1\r\n$-1\r\n"
    assert client.send(b"EXISTS h", b"TYPE h", b"SET h 1") == b":1\r\n+none\r\n+OK\r\n"


def test_damaged_bytes_are_an_error_and_no_value(client: FakeConnection) -> None:
    assert client.node.redis is not None
    client.node.rows[b"".join(place(client.node.redis.id, b"a"))] = b"\xff" * 20
    for command in (b"GET a", b"MGET a", b"EXISTS a", b"DEL a", b"DEL a b", b"EXPIRE a 5"):
        assert b"-ERR internal S2: " in client.send(command)


def test_a_key_that_is_too_long_is_refused(client: FakeConnection) -> None:
    long = b"k" * 70_000
    for words in ([b"GET", long], [b"SET", long, b""], [b"MGET", b"a", long], [b"DEL", long]):
        assert client.send(words).startswith(b"-ERR Q3: the key is too long")
    assert client.node.programs.programs == []


@pytest.mark.parametrize("is_here", [False, True])
def test_long_keys_are_written(client: FakeConnection, is_here: bool) -> None:
    client.node.programs.single_copy.is_here = is_here
    long = b"k" * 40_000  # Stored twice: as the partition's key, and as the row's.
    writes = [
        [b"SET", long, b"1"],
        [b"MSET", b"a", b"1", long, b"1"],
        [b"SET", long, b"1", b"EX", b"9"],
    ]
    for words in writes:
        assert client.send(words) == b"+OK\r\n"
