"""SENTINEL names a node with a quorum, and its clients are moved when that node fails."""

import pytest

from anel.doors.resp.pubsub.subscriptions import RESERVED_CHANNEL
from anel.limits import RESP_SENTINEL_REPLICA_MS, RESP_SENTINEL_TICK_MS
from tests.kit.redis_doors import Doors
from tests.unit.doors.resp.fake_node import FakeConnection, FakeNode, open_door

ASK = "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster"


class Stranger(FakeConnection):
    client = "10.9.9.9:5000"


@pytest.fixture
def ring():
    ring = Doors()
    for index in range(3):
        ring.node(index).membership.update(resp=f"db{index}:6379")
    assert ring.world.run(
        60_000, lambda: all(len(door.backend.places("resp")) == 3 for door in ring.doors)
    )
    return ring


def primary_of(ring, through=0):
    return int(ring.ask(through, ASK)[0][2:])


def fields(reply):
    return dict(zip(reply[::2], reply[1::2], strict=True))


def test_all_nodes_name_one_primary_and_the_others_as_replicas_and_sentinels(ring):
    (primary,) = {primary_of(ring, index) for index in range(3)}
    (master,) = map(fields, ring.ask(0, "SENTINEL MASTERS"))
    assert master == fields(ring.ask(0, "SENTINEL MASTER mymaster"))
    shown = [master[name] for name in ("name", "ip", "port", "flags")]
    assert shown == ["mymaster", f"db{primary}", "6379", "master"]
    for command, left_out in (("REPLICAS", primary), ("SLAVES", primary), ("SENTINELS", 0)):
        hosts = sorted(
            fields(each)["ip"] for each in ring.ask(0, f"SENTINEL {command} mymaster")
        )
        assert hosts == [f"db{index}" for index in range(3) if index != left_out]
    assert ring.connect(0).send(b"SENTINEL CKQUORUM mymaster").startswith(b"+OK 3 ")


def test_listed_replicas_say_so_to_the_host_that_asked_and_only_for_a_while(ring):
    def roles():
        infos = [ring.ask(index, "INFO replication") for index in range(3)]
        found = [ring.ask(index, "ROLE")[0] for index in range(3)]
        assert all(f"role:{role}" in info for role, info in zip(found, infos, strict=True))
        return found

    primary = primary_of(ring)
    ring.world.run(100)
    assert roles() == ["master"] * 3
    ring.ask(0, "SENTINEL REPLICAS mymaster")
    primary_of(ring)
    ring.world.run(100)
    assert roles() == ["master" if index == primary else "slave" for index in range(3)]
    replica = (primary + 1) % 3
    assert ring.ask(replica, "ROLE") == ["slave", f"db{primary}", "6379", "connected", "0"]
    assert ring.ask(replica, "SET k v") == "OK"
    assert b"master" in ring.call(Stranger(door=ring.doors[replica]), b"ROLE")
    ring.world.run(RESP_SENTINEL_REPLICA_MS)
    assert roles() == ["master"] * 3


def test_subscribers_hear_of_the_new_primary_and_a_cut_off_node_names_none(ring):
    lone = primary_of(ring)
    other = (lone + 1) % 3
    listeners = [ring.connect(index) for index in (other, lone)]
    for each in listeners:
        each.send(b"SUBSCRIBE +switch-master")
    stranger = Stranger(door=ring.doors[other])
    ring.call(stranger, b"PSUBSCRIBE *")
    by_pattern = ring.connect(other)
    by_pattern.send(b"PSUBSCRIBE [-+]sdown")
    ring.cut_off(lone)
    assert ring.world.run(60_000, lambda: listeners[0].written and listeners[1].is_closed)
    heir = primary_of(ring, other)
    assert heir != lone
    assert listeners[0].take().endswith(b"mymaster db%d 6379 db%d 6379\r\n" % (lone, heir))
    assert by_pattern.take().endswith(b"master mymaster db%d 6379\r\n" % lone)
    assert not listeners[1].written
    assert not stranger.written
    replicas = map(fields, ring.ask(other, "SENTINEL REPLICAS mymaster"))
    assert [each["flags"] for each in replicas] == ["slave", "s_down,slave,disconnected"]
    asker = ring.connect(lone)
    assert asker.send(ASK.encode(), b"SENTINEL MASTERS") == b"*-1\r\n*0\r\n"
    assert asker.send(b"SENTINEL CKQUORUM mymaster").startswith(b"-NOQUORUM ")


def test_a_cut_off_node_closes_once_the_connections_of_hosts_that_asked_any_node(ring):
    lone = 1
    primary_of(ring, through=0)
    writer, reader = ring.connect(lone), ring.connect(lone)
    stranger = Stranger(door=ring.doors[lone])
    reader.send(b"READONLY")
    ring.world.run(100)
    ring.cut_off(lone)
    assert ring.world.run(60_000, lambda: writer.is_closed)
    later = ring.connect(lone)
    ring.world.run(4 * RESP_SENTINEL_TICK_MS)
    assert not any(each.is_closed for each in (reader, stranger, later))


@pytest.mark.parametrize("command", [b"SET k v", b"GET k", b"BRPOP k 1", b"EVAL return(1) 1 k"])
def test_a_node_that_names_no_primary_refuses_as_a_demoted_one_does(ring, command):
    lone = 1
    primary_of(ring, through=0)
    ring.world.run(100)
    ring.stop(0)
    ring.stop(2)
    assert ring.world.run(60_000, lambda: ring.doors[lone].backend.is_cut_off)
    ring.world.run(2 * RESP_SENTINEL_TICK_MS)  # It has closed the connections that it had.
    assert ring.call(ring.connect(lone), command).startswith(b"-READONLY X2: ")
    stranger = Stranger(door=ring.doors[lone])
    assert ring.call(stranger, command).startswith(b"-NOREPLICAS X2: ")


def test_no_client_publishes_sentinels_events(ring):
    client, listener = ring.connect(0), ring.connect(0)
    listener.send(b"PSUBSCRIBE +*")
    assert client.send(b"PUBLISH +switch-master x") == RESERVED_CHANNEL
    client.send(b"MULTI", b"PUBLISH +switch-master x")
    assert b"reserved" in ring.call(client, b"EXEC")
    assert not listener.written
    assert ring.ask(client, "PUBLISH +15551234 hello") == "1"


def test_other_names_and_management_are_refused():
    client = FakeConnection()
    assert client.send(b"SENTINEL GET-MASTER-ADDR-BY-NAME other") == b"*-1\r\n"
    assert client.send(b"SENTINEL MASTER other") == b"-ERR No such master with that name\r\n"
    assert client.send(b"SENTINEL FAILOVER mymaster").startswith(b"-ERR Q6")


def test_it_needs_a_login():
    client = FakeConnection(FakeNode(passwords="required"))
    assert client.send(ASK.encode()).startswith(b"-NOAUTH ")


def test_an_empty_name_turns_it_off():
    node = FakeNode()
    client = FakeConnection(node, open_door(node, sentinel_name=""))
    assert client.send(b"SENTINEL MASTERS").startswith(b"-ERR unknown command 'SENTINEL'")
