"""FUNCTION and FCALL with real Lua; `tests/clients/redis/test_redis_functions.py` compares the replies."""

import pytest

from anel.errors import NotReady
from anel.limits import RESP_LIBRARIES_BYTES_MAX, RESP_LIBRARIES_LEASE_MS
from anel.programs.program import Language
from tests.unit.doors.resp.acl.people import Superuser
from tests.unit.doors.resp.fake_lua import Interpreters, serve_scripts
from tests.unit.doors.resp.fake_node import FakeConnection, FakeNode


def library(name: str, **bodies: str) -> bytes:
    lines = [
        f"redis.register_function('{function}', function(keys, args) {body} end)"
        for function, body in bodies.items()
    ]
    return "\n".join([f"#!lua name={name}", *lines]).encode()


def load(client: FakeConnection, name: str, **bodies: str) -> bytes:
    return client.send([b"FUNCTION", b"LOAD", b"REPLACE", library(name, **bodies)])


def reads_of(node: FakeNode) -> int:
    programs = node.programs.programs
    return sum(
        each.language is Language.RESP_FUNCTIONS and not each.writes for each in programs
    )


@pytest.fixture
def client() -> FakeConnection:
    connection = FakeConnection()
    serve_scripts(connection.node, Interpreters())
    assert load(connection, "counters", add="return redis.call('INCR', keys[1])") == (
        b"$8\r\ncounters\r\n"
    )
    return connection


@pytest.fixture
def other(client: FakeConnection) -> FakeConnection:
    """A connection to a second node, which has the same rows."""
    node = FakeNode()
    node.programs = client.node.programs
    node.door_calls.join(client.node.door_calls)
    return FakeConnection(node)


def test_calls_share_one_read_of_the_libraries(client: FakeConnection) -> None:
    assert (
        client.send(b"FCALL add 1 n", b"fcall ADD 1 n", b"GET n") == b":1\r\n:2\r\n$1\r\n2\r\n"
    )
    assert reads_of(client.node) == 1


def test_a_transaction_waits_for_the_libraries(client: FakeConnection) -> None:
    replies = client.send(b"MULTI", b"FCALL add 1 n", b"FCALL none 0", b"INCR n", b"EXEC")
    assert replies.endswith(b"*3\r\n:1\r\n-ERR Function not found\r\n:2\r\n")


def test_libraries_outlast_flushall(client: FakeConnection) -> None:
    assert client.send(b"FLUSHALL", b"FCALL add 1 n") == b"+OK\r\n:1\r\n"


def test_a_change_reaches_a_node_with_a_valid_copy(client, other) -> None:
    assert other.send(b"FCALL add 1 n") == b":1\r\n"
    load(client, "counters", add="return 'new'")
    assert other.send(b"FCALL add 1 n") == b"$3\r\nnew\r\n"


def test_a_change_waits_out_the_lease_of_a_silent_node(client, other, monkeypatch) -> None:
    assert other.send(b"FCALL add 1 n") == b":1\r\n"
    timers = []
    monkeypatch.setattr(client.node.door_calls, "ask", lambda door, question, done: done({}))
    monkeypatch.setattr(client.node, "set_timer", lambda *timer: timers.append(timer))
    assert client.send(b"FUNCTION DELETE counters") == b""
    ((delay_ms, ring),) = timers
    assert delay_ms > RESP_LIBRARIES_LEASE_MS
    other.node.pass_ms(RESP_LIBRARIES_LEASE_MS)
    ring()
    assert client.take() == b"+OK\r\n"
    assert other.send(b"FCALL add 1 n") == b"-ERR Function not found\r\n"


def test_a_read_that_a_change_overtook_gives_no_lease(client, other, monkeypatch) -> None:
    run, late = client.node.programs.run, []
    with monkeypatch.context() as patch:
        patch.setattr(
            client.node.programs,
            "run",
            lambda *request: run(
                *request[:-1], lambda result: late.append((request[-1], result))
            ),
        )
        assert other.send(b"FCALL add 1 n") == b""
    load(client, "counters", add="return 'new'")
    ((done, result),) = late
    done(result)
    assert other.send(b"FCALL add 1 n") == b":1\r\n$3\r\nnew\r\n"


def test_an_old_copy_is_not_used_when_the_read_fails(client: FakeConnection) -> None:
    client.send(b"FCALL add 1 n")
    client.node.pass_ms(RESP_LIBRARIES_LEASE_MS)
    client.node.failure = NotReady("not now")
    assert client.send(b"FCALL none 0").startswith(b"-LOADING")
    assert client.send(b"FUNCTION LIST").startswith(b"-LOADING")
    client.node.failure = None
    assert client.send(b"FCALL add 1 n") == b":2\r\n"


def test_a_refused_restore_changes_nothing(client: FakeConnection) -> None:
    load(client, "second", taken="return 1")
    payload = client.send(b"FUNCTION DUMP").partition(b"\r\n")[2][:-2]
    client.send(b"FUNCTION FLUSH")
    load(client, "third", TAKEN="return 3")
    assert b"already exists" in client.send([b"FUNCTION", b"RESTORE", payload, b"REPLACE"])
    assert client.send(b"FCALL add 1 n") == b"-ERR Function not found\r\n"


def test_all_libraries_together_are_bounded(client: FakeConnection) -> None:
    body = f"--[[{'x' * (RESP_LIBRARIES_BYTES_MAX // 3)}]]"
    replies = [load(client, name, **{name: body}) for name in "abc"]
    assert [reply[:7] for reply in replies] == [b"$1\r\na\r\n", b"$1\r\nb\r\n", b"-ERR Q3"]


def test_a_function_has_the_rights_of_its_caller() -> None:
    root = Superuser()
    serve_scripts(root.people.node, Interpreters())
    root.ask("FUNCTION", "LOAD", library("counters", add="return redis.call('INCR', keys[1])"))
    root.ask("ACL", "SETUSER", "ana", "on", ">secret", "~a*", "+@all", "-@write")
    ana = root.people.connect("ana", "secret")
    assert b"User ana has no permissions to run the 'incr'" in ana.send(b"FCALL add 1 a")
    assert ana.send(b"FCALL add 1 b").startswith(b"-NOPERM")
    assert ana.send(b"FUNCTION FLUSH").startswith(b"-NOPERM")
    assert root.ask("FCALL", "add", "1", "a") == 1
