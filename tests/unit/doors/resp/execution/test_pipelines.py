"""A pipeline's commands share programs, and still behave as if they were sent one by one."""

from random import Random

import pytest

from anel.data.consistency import ConsistencyLevel
from anel.doors.resp.programs import evaluator
from anel.errors import OutcomeUnknown
from anel.limits import KIB, MIB
from anel.programs import rows
from anel.simulation.groupings import ONE_GROUP
from tests.kit.redis_doors import Doors, SpreadDoors
from tests.unit.doors.resp.fake_node import FakeConnection, FakeNode, open_door

RINGS = {
    "one group": {"ring": ONE_GROUP},
    "three groups": {"ring": {"bundles": True}},
    "no order between groups": {"ring": {"bundles": True}, "ordered_pipelines": False},
    "one copy": {"ring": {"bundles": True}, "copies": 1},
}
FORMS = (
    "SET A N,SET A N,GET A,GET A,SET A N NX,INCR A,DEL A B,EXISTS A B A,MSET A N B N,MSET A N B,"
    "MGET A B,RENAME A B,COPY A B,COPY A B DB 2,MOVE A 1,EXPIRE A 0,RPUSH A N,LMPOP 2 A B LEFT,"
    "SORT A,HSET A N N,OBJECT REFCOUNT A,OBJECT HELP,XGROUP CREATE A g 0 MKSTREAM,GET,PING"
)


@pytest.fixture
def answers(monkeypatch):
    """For each piece that was evaluated: whether it only reads, and the size of its answer."""
    found, execute = [], evaluator.execute_batch

    def watched(execution, on_script):
        outcome = execute(execution, on_script)
        found.append((execution.payload.is_read, len(outcome.answer)))
        return outcome

    monkeypatch.setattr(evaluator, "execute_batch", watched)
    return found


@pytest.mark.parametrize("shape", RINGS)
def test_a_pipeline_gets_the_replies_that_its_commands_get_one_by_one(shape):
    random, choices = Random(shape), {"A": "abcd", "B": "abcd", "N": "123"}
    commands = [
        [random.choice(choices.get(word, [word])) for word in form.split()]
        for form in random.choices(FORMS.split(","), k=120)
    ]
    alone = SpreadDoors(**RINGS[shape])
    expected = [str(alone.ask(1, command)) for command in commands]
    assert list(map(str, SpreadDoors(**RINGS[shape]).pipe(1, *commands).replies())) == expected


def test_one_group_takes_a_pipeline_as_one_program(answers):
    commands = [f"INCR k{number}" for number in range(20)]
    assert Doors().pipe(1, *commands).replies() == ["1"] * 20
    assert len(answers) == 1


def test_without_the_order_between_groups_each_group_takes_one_program(answers):
    commands = [f"INCR k{number}" for number in range(40)]
    SpreadDoors(**RINGS["no order between groups"]).pipe(1, *commands).replies()
    assert len(answers) == 3


def test_a_connection_overrides_the_setting_until_its_reset(slow):
    slow.node.transactions.has_one_group = False

    def running_after(*commands):
        slow.node.settle()
        slow.send(*commands, b"SET a 1", b"SET b 1")
        return len(slow.node.under_way)

    slow.node.has_ordered_pipelines = False
    assert slow.send(b"ANEL.ORDER maybe") == b"-ERR syntax error\r\n"
    assert [running_after(), running_after(b"anel.order on"), running_after(b"RESET")] == [
        2,
        1,
        2,
    ]


def test_large_values_are_read_in_bounded_pieces_and_are_not_logged(client, answers):
    value = bytes(100 * KIB)
    client.send(b"SELECT 1", [b"SET", b"page", value])
    assert client.send(b"INCR views", *[b"GET page"] * 60).count(value) == 60
    assert max(size for is_read, size in answers if not is_read) < 100
    assert max(size for _, size in answers) < MIB + 2 * len(value)


def test_a_long_command_runs_without_its_neighbours(monkeypatch, answers):
    ring = Doors()
    ring.ask(0, ["SADD", "set", *range(300)])
    monkeypatch.setattr(rows, "PROGRAM_STEPS_MAX", 100)
    sent = ring.pipe(1, "INCR a", "INCR a", "SUNIONSTORE copy set", "INCR a", "SCARD copy")
    assert sent.replies() == ["1", "2", "300", "3", "300"]
    assert len(answers) == 2


def test_a_read_beside_a_write_does_not_wait_for_an_expiry(client):
    client.send(b"SELECT 1", b"SET a 1 PX 10")
    client.node.programs.skew_ms = 500
    client.node.pass_ms(20)
    before_ms = client.node.now_ms()
    assert client.send(b"INCR n", b"GET a", b"INCR n") == b":1\r\n$-1\r\n:2\r\n"
    assert client.node.now_ms() == before_ms


def test_on_a_full_disk_each_command_is_judged_alone(client):
    client.send(b"SELECT 1", [b"SET", b"old", bytes(KIB)])
    client.node.programs.is_full = True
    replies = client.send(b"DEL old", b"SET new 1", b"SET newer 1", b"EXISTS old new newer")
    assert [each[:4] for each in replies.splitlines()] == [b":1", b"-OOM", b"-OOM", b":0"]


def test_an_unknown_outcome_is_not_repeated_and_stops_no_later_command(slow):
    slow.node.transactions.has_one_group = False
    slow.send(b"INCR a", b"INCR a", b"INCR b", b"GET a")
    slow.node.failure = OutcomeUnknown(ConsistencyLevel.SERIAL, 2, 0)
    slow.node.answer()
    slow.node.failure = None
    slow.node.settle()
    assert [each[:4] for each in slow.take().splitlines()] == [b"-UNK", b"-UNK", b":1", b"$-1"]


def test_a_read_is_not_repeated_after_a_later_write_of_unknown_outcome(slow):
    slow.send(b"READONLY")
    slow.send(b"LRANGE q 0 -1", b"DEL q")
    slow.node.failure = OutcomeUnknown(ConsistencyLevel.SERIAL, 2, 0)
    slow.node.answer()
    slow.node.failure = None
    slow.node.settle()
    assert [each[:4] for each in slow.take().splitlines()] == [b"-UNK", b"-UNK"]


@pytest.mark.parametrize(("level", "first"), [("ONE", "PING"), ("QUORUM", "READONLY")])
def test_weak_reads_beside_writes_need_no_majority(level, first):
    ring = Doors(consistency=level)
    ring.ask(0, "MSET a 1 b 2")
    ring.stop(1)
    ring.stop(2)
    ring.world.run(15_000)
    replies = ring.pipe(0, first, "INCR a", "GET a", "INCR b", "GET b").replies()
    assert [str(each)[:5] for each in replies[1:]] == ["-NORE", "1", "-NORE", "2"]


def test_weak_reads_overlap():
    node = FakeNode()
    node.is_slow = True
    FakeConnection(node, open_door(node, consistency=ConsistencyLevel.ONE)).send(
        b"GET a", b"GET b"
    )
    assert len(node.under_way) == 2


def test_a_key_that_is_read_after_its_write_is_tracked(client):
    client.send(b"HELLO 3", b"CLIENT TRACKING ON NOLOOP", b"SET a 1", b"GET a")
    FakeConnection(client.node, client.door).send(b"SET a 2")
    assert b"invalidate" in client.take()


def test_a_fencing_token_can_follow_its_lock(client):
    assert client.send(b"SET lock t NX", b"ANEL.FENCE lock t").startswith(b"+OK\r\n:")
