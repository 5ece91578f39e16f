"""The writes that wait at a node go together, each with a reply of its own."""

from random import Random

import pytest

from anel.data.consistency import ConsistencyLevel
from anel.errors import OutcomeUnknown
from tests.unit.doors.resp.fake_node import FakeConnection


def crowd(slow: FakeConnection, count: int) -> list[FakeConnection]:
    return [FakeConnection(slow.node, slow.door) for _ in range(count)]


def answered(client: FakeConnection, *commands: bytes | list[bytes]) -> bytes:
    early = client.send(*commands)
    client.node.settle()
    return early + client.take()


def sent_by_many(slow: FakeConnection, command: bytes, count: int):
    """Send a command on each of some connections; return a function that takes their replies."""
    clients = crowd(slow, count)
    for client in clients:
        client.send(command)
    return lambda: b"".join(client.take() for client in clients)


def test_what_comes_meanwhile_is_one_program(slow: FakeConnection) -> None:
    clients = crowd(slow, 10)
    for client in clients:
        client.send(b"INCR n")
    slow.node.settle()
    assert [client.take() for client in clients] == [b":%d\r\n" % n for n in range(1, 11)]
    assert len(slow.node.programs.programs) == 2
    assert not slow.door.batches


def test_a_pipeline_on_one_key_takes_few_programs_also_behind_another_command(
    slow: FakeConnection,
) -> None:
    replies = answered(slow, b"DEL q", *[b"RPUSH q a"] * 300, b"LLEN q")
    assert replies == b"".join(b":%d\r\n" % n for n in (*range(301), 300))
    assert len(slow.node.programs.programs) < 15


def test_a_command_that_fails_leaves_its_neighbours_alone(slow: FakeConnection) -> None:
    replies = answered(slow, b"RPUSH k a", b"INCR k", b"RPUSH k", b"RPUSH k b", b"LLEN k")
    assert [reply[:5] for reply in replies.split(b"\r\n")] == [
        b":1", b"-WRON", b"-ERR ", b":2", b":2", b"",
    ]  # fmt: skip


def test_each_client_is_answered_in_its_own_protocol(slow: FakeConnection) -> None:
    old, new = crowd(slow, 2)
    answered(new, b"HELLO 3")
    for client in (old, new):
        client.send(b"LPOP q", b"LPOP q", b"LPOP q")
    slow.node.settle()
    assert (old.take(), new.take()) == (b"$-1\r\n" * 3, b"_\r\n" * 3)


def test_replies_that_are_too_large_together_come_one_by_one(
    slow: FakeConnection, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("anel.doors.resp.programs.execution.RESP_ANSWER_BYTES_MAX", 15)
    answered(slow, b"RPUSH q a b c d e")
    assert answered(slow, *[b"LPOP q"] * 5) == b"".join(b"$1\r\n%c\r\n" % c for c in b"abcde")


def test_commands_transactions_and_pipelines_on_any_keys_share_a_program(slow):
    first, *others = crowd(slow, 4)
    slow.node.transactions.has_one_group = True
    first.send(b"INCR a")
    others[0].send(b"INCR b")
    others[1].send(b"MULTI", b"INCR b", b"INCR c", b"EXEC")
    others[2].send(b"INCR c", b"GET b")
    slow.node.settle()
    replies = [b":1\r\n", b"*2\r\n:2\r\n:1\r\n", b":2\r\n$1\r\n2\r\n"]
    assert all(each.take().endswith(reply) for each, reply in zip(others, replies, strict=True))
    assert len(slow.node.programs.programs) == 2


def test_a_watched_key_that_its_own_batch_has_changed_fails_only_that_transaction(slow):
    clients = crowd(slow, 3)
    for client in clients:
        answered(client, b"WATCH n")
    slow.send(b"LPOP n")
    for client in clients:
        client.send(b"MULTI", b"INCR n", b"EXEC")
    slow.node.programs.programs.clear()
    slow.node.settle()
    replies = [client.take().removeprefix(b"+OK\r\n+QUEUED\r\n") for client in clients]
    assert replies == [b"*1\r\n:1\r\n", b"*-1\r\n", b"*-1\r\n"]
    assert len(slow.node.programs.programs) == 2


def test_a_batch_with_an_unknown_outcome_is_not_repeated(slow: FakeConnection) -> None:
    take = sent_by_many(slow, b"INCR n", 4)
    slow.node.answer()
    slow.node.posted.pop()()
    slow.node.failure = OutcomeUnknown(ConsistencyLevel.SERIAL, 2, 0)
    slow.node.answer()
    assert (take().count(b"-UNKNOWN"), slow.node.under_way, slow.door.batches) == (3, [], {})


def test_the_next_batch_does_not_wait_long_for_a_slow_one(slow: FakeConnection) -> None:
    take = sent_by_many(slow, b"INCR n", 4)
    while slow.node.posted:  # The timer, and then the next batch.
        slow.node.posted.pop(0)()
    slow.node.answer(1)
    assert take() == b":1\r\n:2\r\n:3\r\n"
    slow.node.settle()
    assert (take(), slow.door.batches) == (b":4\r\n", {})


def test_pops_of_large_elements_do_not_make_one_huge_answer(
    slow: FakeConnection, monkeypatch: pytest.MonkeyPatch
) -> None:
    answered(slow, [b"RPUSH", b"q", *[bytes(100)] * 21])
    monkeypatch.setattr("anel.doors.resp.programs.execution.KEY_BATCH_BYTES_MAX", 250)
    slow.node.programs.programs.clear()
    take = sent_by_many(slow, b"LPOP q", 21)
    slow.node.settle()
    assert take().count(bytes(100)) == 21
    assert len(slow.node.programs.programs) == 11  # Each batch of three ends before a lone pop.


def test_a_client_with_noloop_is_not_told_of_its_own_pipeline(slow: FakeConnection) -> None:
    answered(slow, b"HELLO 3", b"CLIENT TRACKING ON BCAST NOLOOP")
    assert answered(slow, *[b"INCR n"] * 3) == b":1\r\n:2\r\n:3\r\n"


def test_commands_before_select_stay_in_their_database(slow: FakeConnection) -> None:
    answered(slow, b"SET k a", b"APPEND k b", b"APPEND k c", b"SELECT 1")
    assert answered(slow, b"GET k", b"SELECT 0", b"GET k") == b"$-1\r\n+OK\r\n$3\r\nabc\r\n"


@pytest.mark.parametrize("seed", range(20))
def test_a_pipeline_is_answered_as_its_commands_would_be_one_by_one(
    seed: int, slow: FakeConnection
) -> None:
    random = Random(seed)
    kinds = b"INCR %b,INCR %b x,RPUSH %b v,RPUSH %b w,LPOP %b,DEL %b,GET %b,LLEN %b,SET %b 5"
    commands = [
        random.choice(kinds.split(b",")) % random.choice((b"a", b"b")) for _ in range(200)
    ]
    commands += [b"RENAME {a}x a"]
    random.shuffle(commands)
    alone = FakeConnection()
    slow.session.receive(b"".join(command + b"\r\n" for command in commands))
    while slow.node.under_way or slow.node.posted:
        if slow.node.under_way:
            slow.node.answer(random.randrange(len(slow.node.under_way)))
        else:
            slow.node.posted.pop(0)()
    assert slow.take() == b"".join(alone.send(command) for command in commands)


def test_a_blocking_pop_whose_client_left_while_it_stood_in_line_takes_nothing(
    slow: FakeConnection,
) -> None:
    (leaving,) = crowd(slow, 1)
    slow.send(b"RPUSH q a")
    leaving.send(b"BRPOP q 0")
    leaving.session.closed()
    assert answered(slow, b"LLEN q") == b":1\r\n:1\r\n"
    assert answered(slow, b"LLEN q") == b":1\r\n"
    assert not slow.door.batches
