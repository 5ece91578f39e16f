"""Known scripts: those of the installed redis-py's locks, of its 8.2, and of django-redis."""

import pytest
from redis.asyncio.lock import Lock as AsyncLock
from redis.lock import Lock

from anel.doors.resp.layout import suffix_of
from anel.doors.resp.programs import payload
from anel.doors.resp.programs.evaluator import evaluate
from anel.doors.resp.programs.known_scripts import SCRIPTS
from anel.doors.resp.scripts.script_commands import digest_of
from anel.programs.program import Moment
from tests.unit.doors.resp.fake_node import FakeConnection

RELEASE = b"c3f8721cbb97f72bc19e972846bd7aaf91901658"
PHPREDIS_RELEASE = b"b70c2384248f88e6b75b9f89241a180f856ad852"
EXTENDS = {  # Until redis-py 8.1, and since.
    "8.1": b"a4e8783852e6b949f9ef3a97212805108459a890",
    "8.2": b"f335028e570b0f7f958d558097d9857b8dd9b09b",
}
REACQUIRES = {
    "8.1": b"1cac51482acf5858da00f6d685d68f886cd6b6b2",
    "8.2": b"86adac77e1e4eac7090cbbe12386ad98a2b4124c",
}
ADD_IF_THERE = b"f4a7da3e5d8ea3b46642af08427151cae0190400"
ADD = b"4d15273b16b10c15e1d9202cbe93c959ab7d250b"


@pytest.fixture
def client() -> FakeConnection:
    connection = FakeConnection()
    connection.send(b"SET lock me PX 10000")
    return connection


@pytest.mark.parametrize("kind", [Lock, AsyncLock])
@pytest.mark.parametrize("name", ["RELEASE", "EXTEND", "REACQUIRE"])
def test_the_scripts_are_those_of_the_installed_client(kind: type[Lock], name: str) -> None:
    text: str = getattr(kind, f"LUA_{name}_SCRIPT")
    assert digest_of(text.encode()) in SCRIPTS


def run(client: FakeConnection, digest: bytes, *arguments: bytes) -> bytes:
    return client.send([b"EVALSHA", digest, b"1", b"lock", *arguments])


@pytest.mark.parametrize("release", [RELEASE, PHPREDIS_RELEASE])
def test_only_the_holder_releases(client: FakeConnection, release: bytes) -> None:
    assert run(client, release, b"you") == b":0\r\n"
    assert run(client, release, b"me") == b":1\r\n"
    assert run(client, release, b"me") == b":0\r\n"


@pytest.mark.parametrize("extend", EXTENDS.values(), ids=EXTENDS)
def test_only_the_holder_extends(client: FakeConnection, extend: bytes) -> None:
    assert run(client, extend, b"you", b"5000", b"0") == b":0\r\n"
    assert run(client, extend, b"me", b"5000", b"0") == b":1\r\n"
    assert client.send(b"PTTL lock") == b":15000\r\n"
    assert run(client, extend, b"me", b"5000", b"1") == b":1\r\n"
    assert client.send(b"PTTL lock") == b":5000\r\n"
    assert run(client, extend, b"me", b"x", b"1").startswith(b"-ERR ")


@pytest.mark.parametrize("extend", EXTENDS.values(), ids=EXTENDS)
def test_what_never_ends_is_not_extended(client: FakeConnection, extend: bytes) -> None:
    client.send(b"PERSIST lock")
    assert run(client, extend, b"me", b"5000", b"0") == b":0\r\n"
    assert client.send(b"PTTL lock") == b":-1\r\n"


@pytest.mark.parametrize("reacquire", REACQUIRES.values(), ids=REACQUIRES)
def test_only_the_holder_reacquires(client: FakeConnection, reacquire: bytes) -> None:
    assert run(client, reacquire, b"you", b"5000") == b":0\r\n"
    assert run(client, reacquire, b"me", b"5000") == b":1\r\n"
    assert client.send(b"PTTL lock") == b":5000\r\n"
    assert run(client, reacquire, b"me", b"x").startswith(b"-ERR ")


@pytest.mark.parametrize("milliseconds", [b"0", b"-1", b"-60000"])
def test_a_time_not_above_zero_ends_a_lock_only_before_8_2(
    client: FakeConnection, milliseconds: bytes
) -> None:
    assert run(client, REACQUIRES["8.2"], b"me", milliseconds) == b":1\r\n"
    assert run(client, EXTENDS["8.2"], b"me", milliseconds, b"1") == b":1\r\n"
    assert run(client, EXTENDS["8.2"], b"me", b"-60000", b"0") == b":1\r\n"
    assert client.send(b"PTTL lock") == b":10000\r\n"
    assert run(client, EXTENDS["8.2"], b"me", b"-1000", b"0") == b":1\r\n"
    assert client.send(b"PTTL lock") == b":9000\r\n"
    assert run(client, REACQUIRES["8.1"], b"me", milliseconds) == b":1\r\n"
    assert client.send(b"EXISTS lock") == b":0\r\n"


@pytest.mark.parametrize(
    "arguments",
    [
        *((extend, b"me", b"%d", b"0") for extend in EXTENDS.values()),
        *((reacquire, b"me", b"%d") for reacquire in REACQUIRES.values()),
    ],
)
def test_a_time_past_what_64_bits_hold_is_refused(
    client: FakeConnection, arguments: tuple[bytes, ...]
) -> None:
    words = [b"%d" % (2**63 - 1) if word == b"%d" else word for word in arguments]
    assert run(client, *words) == b"-ERR invalid expire time in 'pexpire' command\r\n"
    assert client.send(b"PTTL lock") == b":10000\r\n"


def test_django_counts_where_the_key_is_there(client: FakeConnection) -> None:
    client.send(b"SET lock 5 PX 10000")
    assert run(client, ADD_IF_THERE, b"-2") == b":3\r\n"
    assert client.send(b"PTTL lock", b"DEL lock") == b":10000\r\n:1\r\n"
    assert run(client, ADD_IF_THERE, b"1") == b"$-1\r\n"
    assert run(client, ADD, b"7") == b":7\r\n"
    client.send(b"SET lock text")
    assert run(client, ADD, b"1") == b"-ERR value is not an integer or out of range\r\n"


def test_a_script_of_a_later_release_is_refused() -> None:
    asked = payload.one_command([b"eval", b"0" * 40, b"1", b"k"], protocol=2, is_read=False)
    outcome = evaluate(asked, {suffix_of(b"k"): b""}, Moment(1_000, 5_000, 0))
    assert outcome.answer.startswith(b"-ERR this script is not supported by the node")


def test_celerys_bindings_are_refreshed_and_swept() -> None:
    client = FakeConnection()
    refresh, sweep = (
        name
        for name, script in SCRIPTS.items()
        if "zadd" in script.calls or "zrem" in script.calls
    )
    client.send(b"SELECT 1")
    for exchange, ttl in ((b"soon", b"100"), (b"late", b"90000"), (b"kept", b"100")):
        words = [b"EVALSHA", refresh, b"2", b"b." + exchange, b"due", b"queue", exchange, ttl]
        assert client.send(words) == b"$-1\r\n"
    client.send(b"SADD p.kept queue")
    client.node.pass_ms(200)
    assert client.send([b"EVALSHA", sweep, b"1", b"due", b"b.", b"p.", b"10"]) == b":2\r\n"
    assert (
        client.send(b"EXISTS b.soon", b"EXISTS b.late", b"EXISTS b.kept")
        == b":0\r\n:1\r\n:1\r\n"
    )
    assert client.send(b"ZRANGE due 0 -1") == b"*1\r\n$4\r\nlate\r\n"
