"""Under test: subscribers hear what is published on any node, as from redis-server 7.0.15."""

import re

import pytest

from anel import limits
from anel.doors.resp.pubsub import subscriptions
from anel.doors.resp.server.pubsub_commands import COMMANDS
from tests.unit.doors.resp.acl.people import Superuser, role
from tests.unit.doors.resp.fake_node import FakeConnection


@pytest.fixture
def ring() -> list[FakeConnection]:
    """Give a connection to each of three nodes."""
    clients = [FakeConnection() for _ in range(3)]
    for client in clients[1:]:
        client.node.door_calls.join(clients[0].node.door_calls)
    return clients


def told(kind: bytes, name: bytes, count: int, *, mark: bytes = b"*") -> bytes:
    words = b"$%d\r\n%b\r\n$%d\r\n%b\r\n" % (len(kind), kind, len(name), name)
    return b"%b3\r\n%b:%d\r\n" % (mark, words, count)


def test_a_message_reaches_the_subscribers_of_all_nodes(ring: list[FakeConnection]) -> None:
    assert ring[0].send(b"SUBSCRIBE news") == told(b"subscribe", b"news", 1)
    assert ring[1].send(b"PSUBSCRIBE n?ws") == told(b"psubscribe", b"n?ws", 1)
    assert ring[2].send(b"PUBLISH news hi") == b":2\r\n"
    assert ring[0].take() == b"*3\r\n$7\r\nmessage\r\n$4\r\nnews\r\n$2\r\nhi\r\n"
    assert ring[1].take() == (
        b"*4\r\n$8\r\npmessage\r\n$4\r\nn?ws\r\n$4\r\nnews\r\n$2\r\nhi\r\n"
    )
    assert ring[2].send(b"PUBLISH olds hi", b"SPUBLISH news hi") == b":0\r\n:0\r\n"


def test_shard_channels_are_apart_from_channels(ring: list[FakeConnection]) -> None:
    ring[0].send(b"SUBSCRIBE news")
    assert ring[0].send(b"SSUBSCRIBE news") == told(b"ssubscribe", b"news", 1)
    assert ring[1].send(b"SPUBLISH news hi") == b":1\r\n"
    assert ring[0].take() == b"*3\r\n$8\r\nsmessage\r\n$4\r\nnews\r\n$2\r\nhi\r\n"


def test_pubsub_tells_of_all_nodes(ring: list[FakeConnection]) -> None:
    ring[0].send(b"SUBSCRIBE a b")
    ring[1].send(b"SUBSCRIBE b", b"PSUBSCRIBE x* y*")
    ring[2].send(b"PSUBSCRIBE x*", b"SSUBSCRIBE s", b"RESET", b"PSUBSCRIBE x*", b"SSUBSCRIBE s")
    asker = FakeConnection(ring[1].node, ring[1].door)
    assert asker.send(b"PUBSUB NUMSUB a b c") == (
        b"*6\r\n$1\r\na\r\n:1\r\n$1\r\nb\r\n:2\r\n$1\r\nc\r\n:0\r\n"
    )
    assert asker.send(b"PUBSUB NUMSUB") == b"*0\r\n"
    assert asker.send(b"PUBSUB NUMPAT") == b":2\r\n"
    assert asker.send(b"PUBSUB CHANNELS") == b"*2\r\n$1\r\nb\r\n$1\r\na\r\n"
    assert asker.send(b"PUBSUB CHANNELS [^b]") == b"*1\r\n$1\r\na\r\n"
    assert asker.send(b"PUBSUB SHARDCHANNELS") == b"*1\r\n$1\r\ns\r\n"
    assert asker.send(b"PUBSUB SHARDNUMSUB s") == b"*2\r\n$1\r\ns\r\n:1\r\n"
    assert asker.send(b"PUBSUB CHANNELS a b") == (
        b"-ERR unknown subcommand or wrong number of arguments for 'CHANNELS'. "
        b"Try PUBSUB HELP.\r\n"
    )


COUNTS = (b"PUBSUB NUMSUB a", b"PUBSUB SHARDNUMSUB a", b"PUBSUB NUMPAT", b"PUBSUB CHANNELS")
ONE = b"*2\r\n$1\r\na\r\n:1\r\n" * 2 + b":1\r\n*1\r\n$1\r\na\r\n"
NONE = b"*2\r\n$1\r\na\r\n:0\r\n" * 2 + b":0\r\n*0\r\n"
GLIDE = b"CLIENT SETINFO LIB-NAME GlidePy"


@pytest.fixture
def subscribed(ring: list[FakeConnection]) -> list[FakeConnection]:
    """Give a connection to each of three nodes, which know their places and have one subscriber."""
    places = ring[0].node.places("resp")
    for client, own in zip(ring, places, strict=True):
        seen = [place._replace(is_self=place is own) for place in places]
        client.node.places = lambda _, seen=seen: seen
    FakeConnection(ring[0].node, ring[0].door).send(
        b"SUBSCRIBE a", b"SSUBSCRIBE a", b"PSUBSCRIBE *a"
    )
    return ring


def test_a_client_that_asks_primary_and_replicas_counts_once(
    subscribed: list[FakeConnection],
) -> None:
    for client in subscribed:
        client.send(b"READONLY")
    primary = int(re.findall(rb"10\.0\.0\.(\d)", subscribed[0].send(b"CLUSTER SLOTS"))[0])
    expected = [ONE if at == primary else NONE for at in (1, 2, 3)]
    assert [client.send(*COUNTS) for client in subscribed] == expected


def test_glide_counts_once_as_a_client_of_one_node_and_of_a_cluster(
    subscribed: list[FakeConnection],
) -> None:
    for client in subscribed:
        client.send(GLIDE)
    assert [client.send(*COUNTS) for client in subscribed] == [ONE] * 3
    for client in subscribed:
        management = FakeConnection(client.node, client.door)
        management.send(GLIDE, b"CLIENT SETNAME glide_management_connection")
        assert FakeConnection(client.node, client.door).send(*COUNTS) == ONE
    assert sorted(client.send(*COUNTS) for client in subscribed) == [NONE, NONE, ONE]


def test_in_version_2_a_subscriber_may_run_few_commands(client: FakeConnection) -> None:
    client.send(b"SUBSCRIBE a")
    for command, name in ((b"GET x", b"get"), (b"CLIENT ID", b"client|id")):
        assert client.send(command) == (
            b"-ERR Can't execute '%b': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / "
            b"RESET are allowed in this context\r\n" % name
        )
    assert client.send(b"EXEC").startswith(
        b"-EXECABORT Transaction discarded because of: Can't"
    )
    assert client.send(b"SET x") == b"-ERR wrong number of arguments for 'set' command\r\n"
    assert client.send(b"PING", b"PING hi") == (
        b"*2\r\n$4\r\npong\r\n$0\r\n\r\n*2\r\n$4\r\npong\r\n$2\r\nhi\r\n"
    )
    for command in COMMANDS:
        if command.name.endswith("subscribe"):
            assert client.send(command.name.encode() + b" b").startswith(b"*3\r\n")
    assert client.send(b"UNSUBSCRIBE") == told(b"unsubscribe", b"a", 0)
    assert client.send(b"UNSUBSCRIBE") == b"*3\r\n$11\r\nunsubscribe\r\n$-1\r\n:0\r\n"
    assert client.send(b"GET x") == b"$-1\r\n"


def test_in_version_3_messages_are_pushed_between_replies(client: FakeConnection) -> None:
    client.send(b"HELLO 3")
    assert client.send(b"SUBSCRIBE a", b"PUBLISH a x", b"GET x", b"PING") == (
        told(b"subscribe", b"a", 1, mark=b">")
        + b">3\r\n$7\r\nmessage\r\n$1\r\na\r\n$1\r\nx\r\n:1\r\n_\r\n+PONG\r\n"
    )


def test_a_message_comes_after_the_writes_before_it(slow: FakeConnection) -> None:
    listener = FakeConnection(slow.node, slow.door)
    listener.send(b"SUBSCRIBE a")
    listener.take()
    slow.send(b"SET k v", b"PUBLISH a k")
    assert listener.take() == b""
    slow.node.settle()
    assert slow.take() == b"+OK\r\n:1\r\n"
    assert listener.take().endswith(b"$1\r\na\r\n$1\r\nk\r\n")


def test_a_transaction_publishes_once_it_has_run(ring: list[FakeConnection]) -> None:
    ring[0].send(b"SUBSCRIBE a")
    publisher = ring[1]
    assert publisher.send(b"MULTI", b"SET k v", b"PUBLISH a x").endswith(b"+QUEUED\r\n")
    assert ring[0].take() == b""
    assert publisher.send(b"EXEC") == b"*2\r\n+OK\r\n:1\r\n"
    assert ring[0].take().endswith(b"$1\r\nx\r\n")


def test_who_leaves_is_forgotten(client: FakeConnection) -> None:
    others = [FakeConnection(client.node, client.door) for _ in range(3)]
    for other in others:
        other.send(b"SUBSCRIBE a", b"PSUBSCRIBE b")
    others[0].send(b"RESET")
    others[1].send(b"UNSUBSCRIBE", b"PUNSUBSCRIBE b")
    others[2].session.closed()
    assert client.send(b"PUBLISH a x", b"PUBSUB CHANNELS", b"PUBSUB NUMPAT") == (
        b":0\r\n*0\r\n:0\r\n"
    )


def test_a_subscriber_that_does_not_read_is_cut_off(client: FakeConnection) -> None:
    listener = FakeConnection(client.node, client.door)
    listener.send(b"SUBSCRIBE a")
    listener.session.pause()
    listener.buffer_bytes = limits.RESP_UNREAD_BYTES_MAX
    client.send(b"PUBLISH a x")
    assert not listener.is_closed
    listener.buffer_bytes += 1
    client.send(b"PUBLISH a x")
    assert listener.is_closed
    assert client.door.statistics.slow_subscribers == 1


def test_subscriptions_have_a_bound(
    client: FakeConnection, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(subscriptions, "RESP_SUBSCRIPTION_BYTES_MAX", 1_000)
    answer = client.send(b"SUBSCRIBE a b c d e")
    assert answer.startswith(b"-ERR Q3: the subscriptions of this node would exceed")
    assert client.send(b"SUBSCRIBE f") == told(b"subscribe", b"f", 1)


def test_users_are_held_to_their_channels() -> None:
    root = Superuser(role("ana", "a", redis="~* &news* &x +@all"))
    ana = root.people.connect("ana", "a")
    refused = b"-NOPERM No permissions to access a channel\r\n"
    for command in (b"SUBSCRIBE x a", b"PSUBSCRIBE new*", b"PUBLISH a b", b"SSUBSCRIBE a"):
        assert ana.send(command) == refused, command
    assert ana.send(b"PUBLISH news1 b") == b":0\r\n"
    assert ana.send(b"PSUBSCRIBE news*") == told(b"psubscribe", b"news*", 1)
    assert root.ask("ACL", "DRYRUN", "ana", "SUBSCRIBE", "a") == (
        b"User ana has no permissions to access the 'a' channel"
    )
    root.ask("ACL", "SETUSER", "ana", "~more")
    assert not ana.is_closed
    root.ask("ACL", "SETUSER", "ana", "resetchannels")
    assert ana.is_closed
