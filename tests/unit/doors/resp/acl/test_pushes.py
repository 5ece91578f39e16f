"""Whatever is pushed to an open connection obeys its user's current rights."""

import pytest

from anel.security.permissions import Permission
from tests.kit.logins import role
from tests.unit.doors.resp.acl.people import Superuser

FLUSH = b">2\r\n$10\r\ninvalidate\r\n_\r\n"
DATA = "data/redis/data"


@pytest.fixture
def root():
    return Superuser()


def connect(root, name, rules):
    assert root.ask("ACL", "SETUSER", name, "on", ">pw", *rules.split()) == b"OK"
    connection = root.people.connect(name, "pw")
    connection.send(b"HELLO 3")
    return connection


def test_broadcast_tracking_names_only_readable_keys(root) -> None:
    ana = connect(root, "ana", "+@all ~app:* %W~log:*")
    assert ana.send(b"CLIENT TRACKING ON BCAST") == b"+OK\r\n"
    for key in ("secret", "log:1", "app:1"):
        root.ask("SET", key, "v")
    assert ana.take() == b">2\r\n$10\r\ninvalidate\r\n*1\r\n$5\r\napp:1\r\n"


@pytest.mark.parametrize("mode", [b"ON", b"ON BCAST"])
def test_changed_rights_empty_the_cache_and_hide_the_key(root, mode) -> None:
    ana = connect(root, "ana", "+@all ~*")
    ana.send(b"CLIENT TRACKING " + mode, b"GET secret")
    root.ask("ACL", "SETUSER", "ana", "resetkeys", "~app:*")
    root.ask("SET", "secret", "v")
    assert ana.take() == FLUSH
    assert not ana.is_closed


def test_a_redirect_target_without_the_right_is_told_to_drop_everything(root) -> None:
    ana, bob = connect(root, "ana", "+@all ~*"), connect(root, "bob", "+@all")
    target = bob.send(b"CLIENT ID")[1:-2]
    ana.send(b"CLIENT TRACKING ON BCAST REDIRECT " + target)
    root.ask("SET", "secret", "v")
    assert bob.take() == FLUSH


@pytest.mark.parametrize(
    "subscribe", [b"PSUBSCRIBE __keyspace@0__:*", b"SUBSCRIBE __keyevent@0__:set"]
)
def test_keyspace_events_name_only_readable_keys(root, subscribe) -> None:
    root.ask("CONFIG", "SET", "notify-keyspace-events", "KEA")
    ana = connect(root, "ana", "+@all &* ~app:*")
    ana.send(subscribe)
    root.ask("SET", "secret", "v")
    assert ana.take() == b""
    root.ask("SET", "app:1", "v")
    assert b"app:1" in ana.take()


def test_monitor_shows_only_readable_keys_and_channels(root) -> None:
    ana = connect(root, "ana", "+@all ~app:* &news")
    ana.send(b"MONITOR")
    root.ask("MSET", "app:1", "v", "secret", "v")
    root.ask("PUBLISH", "secret", "v")
    assert ana.take() == b""
    root.ask("SET", "app:1", "v")
    root.ask("PUBLISH", "news", "v")
    assert ana.take().count(b"\r\n") == 2


@pytest.mark.parametrize(
    ("listen", "rule"),
    [
        (b"SUBSCRIBE secret", "-subscribe"),
        (b"SUBSCRIBE secret", "resetchannels"),
        (b"PSUBSCRIBE s*", "-psubscribe"),
        (b"SSUBSCRIBE secret", "-ssubscribe"),
        (b"MONITOR", "-monitor"),
        (b"CLIENT TRACKING ON BCAST", "-client|tracking"),
    ],
)
@pytest.mark.parametrize("by_login", [False, True])
def test_a_listener_that_loses_its_right_is_closed(root, listen, rule, by_login) -> None:
    ana = connect(root, "ana", "+@all ~* &*")
    connect(root, "bob", f"+@all ~* &* {rule}")
    ana.send(listen)
    if by_login:
        ana.send(b"AUTH bob pw")
    else:
        root.ask("ACL", "SETUSER", "ana", rule)
    for command in ("SET", "PUBLISH", "SPUBLISH"):
        root.ask(command, "secret", "v")
    assert b"secret" not in ana.take()
    assert ana.is_closed


@pytest.mark.parametrize(
    ("wait", "write"),
    [
        (b"BLPOP q 0", "RPUSH q secret"),
        (b"BZPOPMIN q 0", "ZADD q 1 secret"),
        (b"XREAD BLOCK 0 STREAMS q $", "XADD q * secret v"),
        (b"XREADGROUP GROUP g c BLOCK 0 STREAMS s >", "XADD s * secret v"),
    ],
)
@pytest.mark.parametrize("rule", ["resetkeys", "-@blocking"])
def test_a_blocked_command_that_loses_its_right_is_refused(root, wait, write, rule) -> None:
    root.ask("XGROUP", "CREATE", "s", "g", "$", "MKSTREAM")
    ana = connect(root, "ana", "+@all ~*")
    assert ana.send(wait) == b""
    root.ask("ACL", "SETUSER", "ana", rule)
    root.ask(*write.split())
    answer = ana.take()
    assert answer.startswith(b"-NOPERM")
    assert b"secret" not in answer
    assert root.ask("EXISTS", write.split()[1]) == 1


def test_a_blocked_command_that_keeps_its_right_waits_on(root) -> None:
    ana = connect(root, "ana", "+@all ~*")
    ana.send(b"BLPOP q 0")
    root.ask("ACL", "SETUSER", "ana", "-get")
    root.ask("RPUSH", "q", "job")
    assert b"job" in ana.take()


def test_a_subscriber_that_loses_select_is_closed() -> None:
    writer = role("ana", "pw").granted(DATA, Permission.MODIFY)
    root = Superuser(writer.granted(DATA, Permission.SELECT))
    ana = root.people.connect("ana", "pw")
    ana.send(b"SUBSCRIBE news")
    root.people.roles.take({"ana": writer})
    assert ana.is_closed


@pytest.mark.parametrize(
    ("command", "allowed_to"),
    [
        (b"SCRIPT FLUSH", {"writer"}),
        (b"SCRIPT KILL", {"writer"}),
        (b"FUNCTION KILL", {"writer"}),
        (b"SCRIPT EXISTS a", {"reader", "writer"}),
        (b"SCRIPT LOAD return", {"reader", "writer"}),
        (b"EVAL return 0", {"reader", "writer"}),
        (b"CLIENT TRACKING ON", {"reader"}),
    ],
)
def test_scripts_and_tracking_need_a_permission(command, allowed_to) -> None:
    people = Superuser(
        role("nobody", "pw"),
        role("reader", "pw").granted(DATA, Permission.SELECT),
        role("writer", "pw").granted(DATA, Permission.MODIFY),
    ).people
    for name in ("nobody", "reader", "writer"):
        answer = people.connect(name, "pw").send(command)
        assert answer.startswith(b"-NOPERM") == (name not in allowed_to), name
