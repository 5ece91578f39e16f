"""Lists: what is written for each element, and that no pop or walk meets what was removed."""

import pytest

from tests.unit.doors.resp.fake_node import FakeConnection


def words(text: str) -> list[bytes]:
    return text.encode().split()


def answers(connection: FakeConnection, *commands: str) -> list[bytes]:
    return [connection.send(words(command)) for command in commands]


def test_a_change_in_the_middle_moves_the_shorter_side() -> None:
    connection = FakeConnection()
    connection.send(words("RPUSH k " + " ".join(map(str, range(20)))))
    for command, written in (("LREM k 1 2", 4), ("LREM k 1 17", 4), ("LINSERT k AFTER 3 x", 5)):
        before = dict(connection.node.rows)
        connection.send(words(command))
        changed = [key for key, row in connection.node.rows.items() if before.get(key) != row]
        assert len(changed) == written, command
    assert connection.send(words("LRANGE k 0 4")) == b"*5\r\n" + b"".join(
        b"$1\r\n%b\r\n" % each for each in (b"0", b"1", b"3", b"x", b"4")
    )


def test_a_key_made_anew_has_nothing_of_the_one_before() -> None:
    connection = FakeConnection()
    answers(connection, "RPUSH k a b c", "DEL k", "RPUSH k d")
    assert connection.send(words("LRANGE k 0 -1")) == b"*1\r\n$1\r\nd\r\n"
    answers(connection, "MULTI", "RPUSH k e", "DEL k", "LPUSH k f", "LLEN k")
    assert connection.send(words("EXEC")) == b"*4\r\n:2\r\n:1\r\n:1\r\n:1\r\n"
    assert connection.send(words("LRANGE k 0 -1")) == b"*1\r\n$1\r\nf\r\n"


def test_a_pop_reads_as_little_after_many_as_at_first() -> None:
    connection = FakeConnection()
    connection.send(words("RPUSH k " + " ".join(map(str, range(500)))))
    read = []
    for _ in range(400):
        (program,) = connection.node.programs.programs[-1:]
        connection.send(words("LPOP k"))
        read.append(len(connection.node.programs.rows_read))
        assert program.suffixes
    assert set(read) == {2}


@pytest.mark.parametrize(
    ("command", "reply"),
    [
        ("LREM k 1 2", b":1\r\n"),
        ("LREM k -1 497", b":1\r\n"),
        ("LPOS k 2", b":2\r\n"),
        ("LPOS k 497 RANK -1", b":497\r\n"),
    ],
)
def test_a_search_ends_at_its_last_match(command: str, reply: bytes) -> None:
    connection = FakeConnection()
    connection.send(words("RPUSH k " + " ".join(map(str, range(500)))))
    assert connection.send(words(command)) == reply
    assert connection.node.programs.rows_scanned < 10


def test_the_least_count_removes_all() -> None:
    connection = FakeConnection()
    connection.send(words("RPUSH k a b a"))
    assert connection.send(words(f"LREM k {-(1 << 63)} a")) == b":2\r\n"
