"""Roles on a ring of real nodes where everyone has to log in: cassandra-driver, cqlsh, kill -9."""

import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest
from cassandra import AuthenticationFailed, Unauthorized
from cassandra.auth import PlainTextAuthProvider
from cassandra.cluster import Cluster, NoHostAvailable, Session

from tests.process.kit.live_ring import LONG_NODE_TIMEOUTS, cql_address, started
from tests.process.kit.up_process import UpProcess, anel, is_running
from tests.process.kit.waiting import wait_until

SECONDS_MAX = 60.0
REQUIRED = LONG_NODE_TIMEOUTS | {"ANEL_PASSWORDS": "required"}
CQLSH = Path(sys.executable).with_name("cqlsh")


@pytest.fixture(scope="module")
def up(tmp_path_factory: pytest.TempPathFactory) -> Iterator[UpProcess]:
    data = tmp_path_factory.mktemp("roles") / "ring"
    with started(data, 3, variables=REQUIRED) as running:
        # A new ring refuses roles until its nodes have heard of each other's releases.
        wait_until(
            lambda: not try_role(running, "add", "root", "--superuser", password="r").returncode
        )
        wait_for_login(running, "root", "r")
        with session(running, 0, "root", "r") as root:
            root.execute(
                "CREATE KEYSPACE shop WITH replication = "
                "{'class': 'SimpleStrategy', 'replication_factor': 3}"
            )
            root.execute("CREATE TABLE shop.cart (k int PRIMARY KEY, v int)")
        yield running


def role(up: UpProcess, *arguments: str, password: str = "") -> None:
    """Run `anel role`, which must succeed."""
    ended = try_role(up, *arguments, password=password)
    assert ended.returncode == 0, ended.stderr


def try_role(up: UpProcess, *arguments: str, password: str) -> subprocess.CompletedProcess[str]:
    given = []
    if password:
        kept = up.data.parent / "password"
        kept.write_text(password + "\n")
        given = ["--password-file", str(kept)]
    return anel("role", *arguments, *given, "--data", str(up.data))


@contextmanager
def session(up: UpProcess, node: int, name: str, password: str) -> Iterator[Session]:
    """Connect a client to one node."""
    address = cql_address(up, node)
    cluster = Cluster(
        [address],
        auth_provider=PlainTextAuthProvider(name, password) if name else None,
        connect_timeout=SECONDS_MAX,
        control_connection_timeout=SECONDS_MAX,
    )
    try:
        yield cluster.connect()
    finally:
        cluster.shutdown()


def wait_for_login(up: UpProcess, name: str, password: str) -> None:
    """Wait until every node has heard of a role."""

    def enters(node: int) -> bool:
        with suppress(NoHostAvailable), session(up, node, name, password):
            return True
        return False

    wait_until(lambda: all(map(enters, range(3))))


def refusal(up: UpProcess, node: int, name: str, password: str) -> Exception:
    """Try to connect in vain; give the reason."""
    with pytest.raises(NoHostAvailable) as refused, session(up, node, name, password):
        pass
    (reason,) = refused.value.errors.values()
    assert isinstance(reason, Exception)
    return reason


def test_who_enters_and_what_a_role_may_do(up: UpProcess) -> None:
    role(up, "add", "ana", password="a")
    role(up, "grant", "ana", "select", "--on", "shop.cart")
    wait_for_login(up, "ana", "a")
    for node in range(3):
        nobody = refusal(up, node, "", "")
        assert isinstance(nobody, AuthenticationFailed)
        assert "requires authentication" in str(nobody)
        wrong = refusal(up, node, "ana", "b")
        assert isinstance(wrong, AuthenticationFailed)
        assert "Provided username ana and/or password are incorrect" in str(wrong)
    with session(up, 1, "ana", "a") as ana:
        assert ana.execute("SELECT * FROM shop.cart").all() == []
        with pytest.raises(Unauthorized, match="ana has no MODIFY permission on <table shop"):
            ana.execute("INSERT INTO shop.cart (k, v) VALUES (1, 1)")


def test_a_change_reaches_sessions_that_are_open(up: UpProcess) -> None:
    role(up, "add", "bob", password="b")
    wait_for_login(up, "bob", "b")
    with session(up, 2, "bob", "b") as bob, session(up, 1, "root", "r") as root:
        write = bob.prepare("INSERT INTO shop.cart (k, v) VALUES (?, ?)")

        def may_write() -> bool:
            try:
                for key in range(9):  # At each node.
                    bob.execute(write, (key, 1))
            except Unauthorized:
                return False
            return True

        assert not may_write()
        root.execute("GRANT MODIFY ON KEYSPACE shop TO bob")
        wait_until(may_write)
        root.execute("REVOKE MODIFY ON KEYSPACE shop FROM bob")
        wait_until(lambda: not may_write())


def test_cqlsh_logs_in_and_lists_roles(up: UpProcess) -> None:
    host, port = cql_address(up, 0)

    def cqlsh(password: str) -> subprocess.CompletedProcess[str]:
        command = [str(CQLSH), "--no-color", "-u", "root", "-p", password]
        command += ["--connect-timeout=60", "--request-timeout=60", host, str(port)]
        return subprocess.run(
            command, input="LIST USERS;\n", capture_output=True, text=True, check=False
        )

    entered = cqlsh("r")
    assert entered.returncode == 0, entered.stderr
    assert "root |  True |         ALL" in entered.stdout
    refused = cqlsh("x")
    assert refused.returncode != 0
    assert "Provided username root and/or password are incorrect" in refused.stderr


def test_a_role_outlives_the_death_of_all_nodes_at_once(up: UpProcess) -> None:
    with session(up, 1, "root", "r") as root:
        root.execute("CREATE ROLE eva WITH PASSWORD = 'e' AND LOGIN = true")
        pids = [up.signal(node, signal.SIGKILL) for node in range(3)]
    wait_until(lambda: not any(is_running(pid) for pid in pids))
    for node in range(3):
        back = anel("start", str(node), "--data", str(up.data))
        assert back.returncode == 0, back.stderr
    wait_for_login(up, "eva", "e")
    for node in range(3):
        with session(up, node, "eva", "e") as eva:
            assert eva.execute("LIST ROLES").one().role == "eva"
