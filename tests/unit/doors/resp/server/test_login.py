"""Under test: who must log in runs nothing before, and everything behind AUTH as its new user."""

import pytest

from tests.unit.doors.resp.acl.people import People, role
from tests.unit.doors.resp.fake_lua import Interpreters, serve_scripts
from tests.unit.doors.resp.fake_node import pack

NOAUTH = b"-NOAUTH Authentication required.\r\n"
READER = role("ana", "secret", redis="~* -@all +get +ping +acl|whoami +mget +multi +exec")


@pytest.fixture
def people() -> People:
    return People(READER)


def test_before_a_login_nothing_is_done_and_nothing_told(people: People) -> None:
    client = people.connect()
    for command in (b"SET a 1", b"PING", b"INFO", b"ACL WHOAMI", b"nosuch", b"GET", b"MULTI"):
        assert client.send(command) == NOAUTH
    assert client.send(b"HELLO 3").startswith(b"-NOAUTH HELLO must be called")
    assert client.send(b"RESET") == b"+RESET\r\n"
    assert people.node.rows == {}
    assert client.send(b"QUIT") == b"+OK\r\n"


@pytest.mark.parametrize(
    "login", [b"AUTH ana secret", b"HELLO 2 AUTH ana secret", b"hello 3 auth ana secret"]
)
def test_what_comes_behind_a_login_waits_for_it(people: People, login: bytes) -> None:
    people.node.is_slow = True
    client = people.connect()
    keys = b" ".join([b"key"] * 20)  # More words than are taken before a login.
    client.session.receive(pack(login) + pack(b"ACL WHOAMI") + pack(b"MGET " + keys))
    assert client.session.paused
    assert not client.session.is_idle
    client.session.receive(pack(b"SET a 1"))
    assert client.take() == b""
    people.node.settle()
    answer = client.take()
    assert b"$3\r\nana\r\n*20\r\n" in answer
    assert answer.endswith(b"-NOPERM User ana has no permissions to run the 'set' command\r\n")


def test_a_wrong_password_is_answered_late_and_may_be_followed_by_the_right_one(
    people: People,
) -> None:
    client = people.connect()
    client.session.receive(pack(b"AUTH ana wrong") + pack(b"PING") + pack(b"AUTH ana secret"))
    assert client.take() == b""
    people.node.settle()
    assert client.take() == (
        b"-WRONGPASS invalid username-password pair or user is disabled.\r\n"
        + NOAUTH
        + b"+OK\r\n"
    )


def test_who_has_not_logged_in_is_unauthenticated(people: People) -> None:
    connection = people.connect()
    connection.send(b"PING")
    assert connection.session.is_unauthenticated
    assert not people.connect("ana", "secret").session.is_unauthenticated


def test_without_a_name_it_is_the_role_default(people: People) -> None:
    assert people.connect().send(b"AUTH secret").startswith(b"-WRONGPASS ")
    people.roles.take({"default": role("default", "pass", redis="~* +@all")})
    client = people.connect()
    assert client.send(b"PING") == NOAUTH
    assert client.send(b"AUTH pass", b"ACL WHOAMI") == b"+OK\r\n$7\r\ndefault\r\n"


def test_a_default_without_password_needs_no_login(people: People) -> None:
    people.roles.take({"default": role("default", redis="nopass ~open:* -@all +get")})
    client = people.connect()
    assert client.send(b"GET open:1") == b"$-1\r\n"
    assert client.send(b"GET a").startswith(b"-NOPERM ")


@pytest.mark.parametrize("passwords", ["off", "optional"])
def test_where_nobody_has_to_log_in_auth_answers_as_redis_without_a_password(
    passwords: str,
) -> None:
    client = People(READER, passwords=passwords).connect()
    assert client.send(b"SET a 1") == b"+OK\r\n"
    assert client.send(b"AUTH x").startswith(
        b"-ERR AUTH <password> called without any password"
    )
    assert client.send(b"AUTH default x") == b"+OK\r\n"
    assert client.send(b"AUTH nobody x").startswith(b"-WRONGPASS ")
    assert client.send(b"AUTH ana secret") == b"+OK\r\n"
    assert client.send(b"SET a 1").startswith(b"-NOPERM ")
    assert client.send(b"RESET", b"SET a 1") == b"+RESET\r\n+OK\r\n"


@pytest.mark.parametrize(
    ("data", "reason"),
    [
        (b"*11\r\n", b"unauthenticated multibulk length"),
        (b"*1\r\n$16385\r\n", b"unauthenticated bulk length"),
    ],
)
def test_little_is_taken_before_a_login(people: People, data: bytes, reason: bytes) -> None:
    client = people.connect()
    client.session.receive(data)
    assert client.take() == b"-ERR Protocol error: " + reason + b"\r\n"
    assert client.is_closed


def test_many_logins_in_one_chunk_take_turns_with_others(people: People) -> None:
    client = people.connect()
    client.session.receive(pack(b"AUTH a b c") * 2_000)
    assert client.take().count(b"syntax error") == 1
    people.node.settle()
    assert client.take().count(b"syntax error") == 1_999


def test_changed_rules_reach_an_open_connection_and_end_its_transaction(people: People) -> None:
    client = people.connect("ana", "secret")
    assert client.send(b"MULTI", b"GET a") == b"+OK\r\n+QUEUED\r\n"
    people.roles.take({"rui": role("rui", "x")})  # It does not concern her.
    assert client.send(b"EXEC") == b"*1\r\n$-1\r\n"
    client.send(b"MULTI", b"GET a")
    people.roles.take({"ana": role("ana", "secret", redis="~b -@all +get +exec")})
    assert client.send(b"EXEC").startswith(b"-EXECABORT ")
    assert client.send(b"GET a").startswith(b"-NOPERM ")


def test_a_refused_command_aborts_its_transaction(people: People) -> None:
    client = people.connect("ana", "secret")
    assert client.send(b"MULTI", b"SET a 1", b"EXEC").count(b"-") == 2
    assert people.node.rows == {}


@pytest.mark.parametrize("login", [b"AUTH ana secret", b"HELLO 3 AUTH ana secret"])
def test_a_login_is_no_part_of_a_transaction(people: People, login: bytes) -> None:
    client = people.connect("ana", "secret")
    assert b"is not allowed in a transaction" in client.send(b"MULTI", login)


def test_a_script_needs_the_right_to_the_commands_it_calls() -> None:
    people = People(role("ana", "a", redis="~* -@all +eval +get"))
    serve_scripts(people.node, Interpreters())
    command = [b"EVAL", b"redis.call('GET', 'k') return redis.call('DEL', 'k')", b"0"]
    client = people.connect("ana", "a")
    assert b"to run the 'del' command" in client.send(command)
    people.roles.take({"ana": role("ana", "a", redis="~* -@all +eval +get +del")})
    assert client.send(command) == b":0\r\n"
