"""Commands as conditional requests: what is asked, at which level, and what a failure says."""

import pytest

from anel.data.consistency import ConsistencyLevel
from anel.doors.resp.layout import prefix_of_tag, suffix_of
from anel.doors.resp.protocol import failure
from anel.errors import AnelError, OutcomeUnknown, Overloaded, Unavailable
from anel.limits import FANOUT_MAX
from anel.programs.program import Language
from tests.unit.doors.resp.fake_node import FakeConnection, FakeNode, open_door
from tests.unit.doors.resp.fake_runner import FakeProgramRunner


@pytest.fixture
def client() -> FakeConnection:
    return FakeConnection()


def programs(client: FakeConnection) -> FakeProgramRunner:
    return client.node.programs


def test_a_write_is_a_program_on_its_tag(client: FakeConnection) -> None:
    assert client.send(b"SET {t}a 1") == b"+OK\r\n"
    (program,) = programs(client).programs
    assert program.language is Language.RESP
    assert program.prefix == prefix_of_tag(b"T" * 16, b"t")
    assert program.suffixes == (suffix_of(b"{t}a"),)
    assert program.writes
    assert client.node.mutations == []


def test_a_read_is_a_program_that_writes_nothing(client: FakeConnection) -> None:
    client.node.transactions.has_one_group = False
    client.send(b"SET a 1")
    assert client.send(b"GET a", b"MGET a b") == b"$1\r\n1\r\n*2\r\n$1\r\n1\r\n$-1\r\n"
    assert [program.writes for program in programs(client).programs] == [True, *[False] * 3]


def reading_at_one() -> FakeConnection:
    node = FakeNode()
    return FakeConnection(node, open_door(node, consistency=ConsistencyLevel.ONE))


def test_a_connection_that_reads_at_one_asks_for_rows() -> None:
    client = reading_at_one()
    client.send(b"MSET {t}a 1 {t}b 2 c 3")
    before = len(programs(client).programs)
    assert client.send(b"MGET {t}b c none") == b"*3\r\n$1\r\n2\r\n$1\r\n3\r\n$-1\r\n"
    assert client.send(b"TTL c") == b":-1\r\n"
    assert len(programs(client).programs) == before
    assert set(client.node.levels) == {("read", ConsistencyLevel.ONE)}


def test_a_door_whose_setting_is_one_reads_rows_and_writes_programs() -> None:
    node = FakeNode()
    client = FakeConnection(node, open_door(node, consistency=ConsistencyLevel.ONE))
    assert client.send(b"SET a 1") + client.send(b"GET a") == b"+OK\r\n$1\r\n1\r\n"
    assert node.levels == [("read", ConsistencyLevel.ONE)]


def test_a_read_after_watch_is_never_weak() -> None:
    client = reading_at_one()
    client.send(b"SET a 1")
    assert client.send(b"WATCH a") + client.send(b"GET a") == b"+OK\r\n$1\r\n1\r\n"
    assert client.node.levels == []


def test_a_damaged_row_read_at_one_is_an_error() -> None:
    client = reading_at_one()
    client.node.merge(prefix_of_tag(b"T" * 16, b"a") + suffix_of(b"a"), b"\1garbage")
    assert client.send(b"GET a").startswith(b"-ERR internal S2")


def test_an_unknown_outcome_has_a_word_of_its_own(client: FakeConnection) -> None:
    client.node.failure = OutcomeUnknown(ConsistencyLevel.SERIAL, 2, 1)
    assert client.send(b"INCR a").startswith(b"-UNKNOWN X12: ")
    assert client.send(b"DEL a b").startswith(b"-UNKNOWN X12: ")
    client.node.failure = Unavailable(ConsistencyLevel.SERIAL, 2, 1)
    assert client.send(b"INCR a").startswith(b"-NOREPLICAS X2: ")


def test_keys_of_many_tags_are_asked_for_at_once() -> None:
    client = FakeConnection()
    client.node.transactions.has_one_group = False
    client.node.is_slow = True
    client.send(b"MSET a 1 b 2 c 3")
    assert len(client.node.under_way) == 3
    client.node.settle()
    assert client.take() == b"+OK\r\n"


def test_a_reply_past_the_bound_is_refused(
    client: FakeConnection, monkeypatch: pytest.MonkeyPatch
) -> None:
    client.node.transactions.has_one_group = False
    monkeypatch.setattr(failure, "RESP_REPLY_BYTES_MAX", 100)
    client.send(b"SET a " + b"v" * 40, b"SET b " + b"v" * 40)
    assert client.send(b"MGET a b").startswith(b"-ERR Q3")
    assert client.send(b"MGET a c a c").startswith(b"-ERR Q3")
    client.door.read_level = ConsistencyLevel.ONE
    assert client.send(b"MGET a b").startswith(b"-ERR Q3")


def test_commands_on_one_key_run_in_their_order(client: FakeConnection) -> None:
    client.node.transactions.has_one_group = False
    client.node.is_slow = True
    client.send(b"ANEL.ORDER OFF")
    client.send(b"SET a 1", b"INCR a", b"SET b 5", b"GET a", b"INCR b")
    assert len(client.node.under_way) == 2
    client.node.answer(1)
    client.node.settle()
    assert client.take() == b"+OK\r\n:2\r\n+OK\r\n$1\r\n2\r\n:6\r\n"


@pytest.mark.parametrize(
    "failure", [Unavailable(ConsistencyLevel.SERIAL, 2, 1), Overloaded("nothing was done")]
)
@pytest.mark.parametrize("command", [b"MSET a 1 b 2", b"DEL a b"])
def test_nothing_was_done_is_said_only_where_no_tag_was_written(
    slow: FakeConnection, command: bytes, failure: AnelError
) -> None:
    slow.node.transactions.has_one_group = False
    assert slow.send(command, b"GET a") == b""
    slow.node.failure = failure
    slow.node.answer(0)
    assert slow.take() == b""  # The other part is under way.
    slow.node.failure = None
    slow.node.answer(0)
    assert slow.take().startswith(b"-UNKNOWN X12: ")
    slow.node.settle()
    slow.take()
    slow.node.failure = failure
    slow.send(command)
    slow.node.settle()
    assert slow.take().startswith((b"-NOREPLICAS X2: ", b"-ERR X3: "))


def test_after_a_failure_no_other_tag_is_written(slow: FakeConnection) -> None:
    slow.node.transactions.has_one_group = False
    count = 3 * FANOUT_MAX
    slow.send([b"DEL", *(b"%d" % number for number in range(count))])
    slow.node.failure = Overloaded("nothing was done")
    asked = 0
    while slow.node.under_way:
        slow.node.answer(0)
        asked += 1
    assert asked == FANOUT_MAX
    assert slow.take().startswith(b"-ERR X3: ")


def test_a_split_mset_writes_no_further_single_copy_once_its_client_has_given_up(
    slow: FakeConnection,
) -> None:
    slow.node.transactions.has_one_group, single_copy = False, programs(slow).single_copy
    single_copy.is_here = True
    pairs = [word for number in range(3 * FANOUT_MAX) for word in (b"%d" % number, b"late")]
    slow.send([b"MSET", *pairs])
    slow.session._client.has_given_up = True
    slow.node.settle()
    assert single_copy.done == FANOUT_MAX
    assert slow.take().startswith(b"-UNKNOWN X12: some keys were written")


def test_a_split_mset_is_not_acknowledged_while_its_only_copy_is_not_on_disk() -> None:
    client = FakeConnection()
    client.node.transactions.has_one_group = False

    def time_out(*arguments) -> bool:
        arguments[-1](OutcomeUnknown(ConsistencyLevel.SERIAL, 1, 0))
        return True

    programs(client).single_copy.overwrite = time_out
    assert client.send(b"MSET a 1 b 2").startswith(b"-UNKNOWN X12: ")
    assert programs(client).programs == []  # It may still be written, so it is not repeated.
