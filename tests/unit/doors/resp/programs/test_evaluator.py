"""The evaluator: commands of a program as a client sees them, and what they do at the edges."""

import pytest

from anel.doors.resp.layout import suffix_of
from anel.doors.resp.programs import payload
from anel.doors.resp.programs.evaluator import evaluate
from anel.limits import MIB
from anel.programs.program import Moment
from tests.unit.doors.resp.fake_node import FakeConnection, FakeNode

MOMENT = Moment(1_000, 5_000, 0)
NIL = b"$-1\r\n"


@pytest.fixture
def client() -> FakeConnection:
    return FakeConnection()


def test_an_unknown_command_is_answered_and_changes_nothing() -> None:
    asked = payload.one_command([b"frobnicate", b"k"], protocol=2, is_read=False)
    outcome = evaluate(asked, {suffix_of(b"k"): b""}, MOMENT)
    assert outcome.answer.startswith(b"-ERR frobnicate is not supported ")
    assert outcome.records == ()


def test_nothing_is_written_by_what_only_reads() -> None:
    asked = payload.one_command([b"set", b"k", b"v"], protocol=2, is_read=True)
    assert evaluate(asked, {suffix_of(b"k"): b""}, MOMENT).records == ()


def test_the_first_put_wins(client: FakeConnection) -> None:
    assert client.send(b"SET k a NX GET") == NIL
    assert client.send(b"SET k b NX GET") == b"$1\r\na\r\n"
    assert client.send(b"SET none b XX GET") == NIL
    assert client.send(b"SET k c XX GET") == b"$1\r\na\r\n"
    assert client.send(b"GETDEL k", b"GETDEL k") == b"$1\r\nc\r\n" + NIL


def test_an_empty_value_differs_from_none(client: FakeConnection) -> None:
    assert client.send([b"SET", b"k", b"", b"NX", b"GET"]) == NIL
    assert client.send(b"SET k b NX GET") == b"$0\r\n\r\n"


def test_a_value_is_compared_and_set(client: FakeConnection) -> None:
    assert client.send(b"SET k b IFEQ a") == NIL
    assert client.send(b"EXISTS k") == b":0\r\n"
    client.send(b"SET k a EX 100")
    assert client.send(b"SET k b IFEQ x GET") == b"$1\r\na\r\n"
    assert client.send(b"SET k b IFEQ a KEEPTTL") == b"+OK\r\n"
    assert client.send(b"TTL k") == b":100\r\n"
    assert client.send(b"SET k c IFNE b") == NIL
    assert client.send(b"SET k c IFNE x", b"GET k", b"TTL k") == b"+OK\r\n$1\r\nc\r\n:-1\r\n"
    assert client.send(b"SET new c IFNE x", b"GET new") == b"+OK\r\n$1\r\nc\r\n"


def test_a_number_keeps_its_expiry(client: FakeConnection) -> None:
    client.send(b"SET k 5 EX 100")
    assert client.send(b"INCRBY k 3", b"TTL k") == b":8\r\n:100\r\n"
    assert client.send(b"APPEND k 0", b"INCRBYFLOAT k 0.5", b"TTL k") == (
        b":2\r\n$4\r\n80.5\r\n:100\r\n"
    )


def test_a_string_may_not_grow_past_the_bound(client: FakeConnection) -> None:
    too_long = b"-ERR string exceeds maximum allowed size (proto-max-bulk-len)\r\n"
    assert client.send([b"SETRANGE", b"k", b"%d" % (16 * MIB), b"x"]) == too_long
    assert client.send([b"SETRANGE", b"k", b"%d" % (16 * MIB - 1), b"x"]) == b":16777216\r\n"
    assert client.send([b"APPEND", b"k", b"x"]) == too_long
    assert client.send(b"STRLEN k") == b":16777216\r\n"


def test_a_fencing_token_grows_with_every_value(client: FakeConnection) -> None:
    assert client.send(b"ANEL.FENCE k") == NIL
    tokens = []
    for _ in range(3):
        client.send(b"SET k v NX", b"EXPIRE k 100")
        tokens.append(int(client.send(b"ANEL.FENCE k")[1:]))
        assert int(client.send(b"ANEL.FENCE k")[1:]) == tokens[-1]
        client.send(b"DEL k")
    assert tokens == sorted(set(tokens))


def test_who_lost_a_lock_gets_no_fencing_token(client: FakeConnection) -> None:
    client.send(b"SET lock me NX PX 1000")
    mine = int(client.send(b"ANEL.FENCE lock me")[1:])
    client.node.pass_ms(1_000)
    assert client.send(b"ANEL.FENCE lock me") == NIL
    client.send(b"SET lock you NX PX 1000")
    assert client.send(b"ANEL.FENCE lock me") == NIL
    assert int(client.send(b"ANEL.FENCE lock you")[1:]) > mine
    assert client.send(b"ANEL.FENCE lock you or me") == (
        b"-ERR wrong number of arguments for 'anel.fence' command\r\n"
    )


def test_two_takings_in_one_transaction_never_share_a_fencing_token(
    client: FakeConnection,
) -> None:
    client.send(b"SET lock zero")
    before = client.send(b"ANEL.FENCE lock")
    client.send(b"MULTI", b"ANEL.FENCE lock zero")
    for taker in (b"one", b"two"):
        client.send(b"DEL lock", b"SET lock %b NX" % taker, b"ANEL.FENCE lock %b" % taker)
    told = client.send(b"EXEC")
    assert told.startswith(b"*7\r\n" + before)
    assert told.count(b"-ERR ANEL.FENCE: ") == 2
    assert told.count(b"call ANEL.FENCE after EXEC") == 2
    assert int(client.send(b"ANEL.FENCE lock two")[1:]) > int(before[1:])


def test_a_lock_is_not_given_away_before_it_has_surely_expired() -> None:
    node = FakeNode()
    client = FakeConnection(node)
    client.send(b"SET lock me NX PX 1000")
    node.programs.skew_ms = 500  # Another node chose that.
    node.pass_ms(999)
    assert client.send(b"SET lock you NX PX 1000") == NIL
    node.pass_ms(1)
    since_ms = node.now_ms()
    assert client.send(b"SET lock you NX PX 1000") == b"+OK\r\n"
    assert node.now_ms() - since_ms == 500  # So long it waited.


def test_replies_past_the_bound_stop_all_of_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("anel.doors.resp.programs.execution.RESP_ANSWER_BYTES_MAX", 50)
    client = FakeConnection()
    client.send(b"SET k " + b"v" * 40)
    client.send(b"MULTI", b"DEL k", b"SET k " + b"w" * 40, b"GET k", b"GET k")
    assert client.send(b"EXEC").startswith(b"-ERR Q3: the replies would exceed")
    assert client.send(b"GET k") == b"$40\r\n%b\r\n" % (b"v" * 40)
