"""Under test: a ring that asks for passwords, entered by real clients; each refusal in its own words."""

import asyncio
import subprocess
from collections.abc import Iterator

import pytest
import redis

import anel
from anel import testing
from anel.client import calls
from anel.errors import LoginFailed, NotAuthorised
from anel.testing.local_ring import LocalRing
from tests.clients.kit.redis_client import redis_client

ROOT = ("root", "the first password")


@pytest.fixture(scope="module")
def ring() -> Iterator[LocalRing]:
    with testing.cluster(3, roles=dict([ROOT])) as started:
        with connect(started, *ROOT) as root:
            assert root.acl_setuser(
                "ana",
                enabled=True,
                passwords=["+secret"],
                keys=["a*"],
                categories=["+@all", "-@dangerous"],
            )
        # What it was told holds here; the other nodes hear of it a moment later.
        assert started.until(
            lambda: all(node.server.node.roles.get("ana") for node in started.nodes)
        )
        yield started


def connect(
    ring: LocalRing, name: str | None, password: str | None, **options: object
) -> redis.Redis:
    address = ring.nodes[1].address("resp")
    return redis_client(address, username=name, password=password, **options)


@pytest.mark.parametrize("protocol", [2, 3])
def test_redis_py_enters_with_the_right_password_only(ring: LocalRing, protocol: int) -> None:
    with connect(ring, "ana", "secret", protocol=protocol) as ana:
        assert ana.set("a1", "x")
        for login in ((None, None), ("ana", "wrong"), (None, "secret")):
            stranger = connect(ring, *login, protocol=protocol)
            with stranger, pytest.raises(redis.AuthenticationError):
                stranger.set("a1", "y")
        with pytest.raises(redis.exceptions.NoPermissionError):
            ana.set("b1", "y")
        assert ana.get("a1") == b"x"


def test_redis_py_shows_and_removes_users(ring: LocalRing) -> None:
    with connect(ring, *ROOT) as root, connect(ring, "rui", "whatever") as rui:
        assert root.acl_whoami() == "root"
        assert root.acl_users() == ["ana", "root"]
        assert root.acl_getuser("ana")["keys"] == ["~a*"]
        root.acl_setuser("rui", enabled=True, nopass=True, commands=["+ping"])
        assert rui.ping()
        assert root.acl_deluser("rui") == 1


def test_redis_cli_logs_in_and_runs_a_script_of_commands(ring: LocalRing) -> None:
    host, port = ring.nodes[2].address("resp")
    command = ["redis-cli", "-h", host, "-p", str(port), "--no-auth-warning"]
    said = subprocess.run(
        [*command, "--user", "ana", "--pass", "secret"],
        input="ACL WHOAMI\nSET a2 x\nSET b2 x\n",
        capture_output=True,
        text=True,
        check=True,
    ).stdout.splitlines()
    assert said[:2] == ["ana", "OK"]
    assert said[2].startswith("NOPERM ")
    said = subprocess.run([*command, "GET", "a2"], capture_output=True, text=True, check=False)
    assert said.stdout.startswith("NOAUTH ")


def test_anel_s_own_clients_log_in(ring: LocalRing) -> None:
    doors = ["{}:{}".format(*node.address("resp")) for node in ring.nodes]
    with anel.Client(*doors, user="ana", password="secret") as client:
        assert client.put("a3", "x") is None
        assert client.get("a3") == b"x"
        with pytest.raises(NotAuthorised):
            client.get("b3")
    for wrong in ({}, {"user": "ana", "password": "wrong"}, {"password": "secret"}):
        with pytest.raises(LoginFailed), anel.Client(*doors, **wrong) as client:
            client.get("a3")

    async def scenario() -> None:
        async with anel.AsyncClient(*doors, user="ana", password="secret") as client:
            assert await client.get("a3") == b"x"
        with pytest.raises(LoginFailed):
            await anel.AsyncClient(*doors, user="ana", password="wrong").get("a3")

    asyncio.run(scenario())


def test_buckets_are_entered_with_the_same_name(ring: LocalRing) -> None:
    doors = ["{}:{}".format(*node.address("resp")) for node in ring.nodes]
    with anel.Client(*doors, user=ROOT[0], password=ROOT[1]) as client:
        bucket = client.bucket("carts")
        bucket.put("ana", "book")
        assert bucket.get("ana").values == (b"book",)
    ana = anel.Client(*doors, user="ana", password="secret")
    with ana, pytest.raises(NotAuthorised):
        ana.bucket("carts").get("ana")


def test_a_user_without_a_password_is_refused_at_once() -> None:
    with pytest.raises(anel.errors.ConfigurationError):
        calls.login_of("ana", None)
