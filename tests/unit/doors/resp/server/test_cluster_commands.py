"""Under test: CLUSTER shows the ring as a cluster with one primary, as redis-server 7.0 would."""

import pytest

from anel.config import Resp
from anel.doors.resp.server.cluster_commands import slot_of
from anel.env import NodeId
from tests.unit.doors.resp.fake_node import FakeConnection, FakeNode


def primary(client: FakeConnection) -> bytes:
    answer = client.send(b"CLUSTER SLOTS")
    assert answer.startswith(b"*1\r\n*5\r\n:0\r\n:16383\r\n*4\r\n$8\r\n10.0.0.")
    return answer.split(b"\r\n")[6]


def test_slots_are_those_of_redis() -> None:
    # From `CLUSTER KEYSLOT` of redis-server 7.0.15.
    assert [slot_of(key) for key in (b"a", b"{a}b", b"foo", b"{}x", b"")] == [
        *(15_495, 15_495, 12_182, 10_595, 0),
    ]


def test_one_node_has_all_slots_and_another_takes_over_when_it_dies(
    client: FakeConnection,
) -> None:
    first = primary(client)
    assert primary(client) == first
    client.node.down = [int(first[-1:])]
    answer = client.send(b"CLUSTER SLOTS")
    assert answer.startswith(b"*1\r\n*4\r\n:0\r\n:16383\r\n*4\r\n")
    assert first not in answer
    shown = client.send(b"CLUSTER NODES")
    assert shown.count(b" slave") + shown.count(b"myself,slave") == 2
    assert shown.count(b"fail") == shown.count(b"disconnected") == 1
    assert shown.count(b"0-16383") == 1
    assert client.send(b"CLUSTER SHARDS").count(b"online") == 2


def test_clients_of_several_hosts_are_spread() -> None:
    node = FakeNode()

    def primary_of(host: int) -> bytes:
        class Elsewhere(FakeConnection):
            client = f"10.1.0.{host}:5000"

        return primary(Elsewhere(node))

    assert {primary_of(host) for host in range(20)} == {b"10.0.0.1", b"10.0.0.2", b"10.0.0.3"}


def test_processes_that_share_a_port_are_one_node(
    client: FakeConnection, monkeypatch: pytest.MonkeyPatch
) -> None:
    first = [place._replace(is_up=False, is_self=False) for place in client.node.places("resp")]
    second = [
        place._replace(node=NodeId(place.node[:15] + b"2"), bus_port=7001)
        for place in client.node.places("resp")
    ]
    before = [client.send(b"CLUSTER " + what) for what in (b"NODES", b"MYID", b"INFO")]
    monkeypatch.setattr(client.node, "places", lambda _: second + first)
    assert [client.send(b"CLUSTER " + what) for what in (b"NODES", b"MYID", b"INFO")] == before


def test_keys_of_a_slot(client: FakeConnection) -> None:
    client.send(b"MSET {a}1 x {a}2 x b x")
    assert client.send(b"CLUSTER COUNTKEYSINSLOT 15495") == b":2\r\n"
    assert client.send(b"CLUSTER GETKEYSINSLOT 15495 1").startswith(b"*1\r\n$4\r\n{a}")
    assert client.send(b"CLUSTER GETKEYSINSLOT 15495 9").startswith(b"*2\r\n")
    assert client.send(b"CLUSTER COUNTKEYSINSLOT 16384") == b"-ERR Invalid slot\r\n"
    assert client.send(b"CLUSTER GETKEYSINSLOT 1 -1") == (
        b"-ERR Invalid slot or number of keys\r\n"
    )


def test_what_the_node_says_of_itself(client: FakeConnection) -> None:
    assert client.send(b"CLUSTER MYID") == b"$40\r\n" + b"01" * 16 + b"00000000\r\n"
    assert b"cluster_state:ok\r\n" in client.send(b"CLUSTER INFO")
    assert client.send(b"ASKING") == b"+OK\r\n"
    assert client.send(b"CLUSTER RESET").startswith(b"-ERR Q6: CLUSTER RESET manages")


def test_the_replicas_of_the_primary_are_the_other_nodes(client: FakeConnection) -> None:
    primary, *others = client.send(b"CLUSTER NODES").split(b"\r\n")[1].splitlines()
    assert client.send(b"CLUSTER REPLICAS " + primary[:40]).split(b"\r\n")[2::2] == others
    assert b"not a master" in client.send(b"CLUSTER REPLICAS " + others[0][:40])


def test_a_setting_hides_the_cluster(client: FakeConnection) -> None:
    client.door.settings = Resp(cluster_commands=False)
    assert (
        client.send(b"CLUSTER SLOTS") == b"-ERR This instance has cluster support disabled\r\n"
    )


def test_the_keys_of_a_slot_are_those_of_the_database_that_was_asked(client):
    client.send(b"MSET {a}1 x {a}2 x {a}3 x")
    slot = client.send(b"CLUSTER KEYSLOT a")[1:-2]
    client.node.page_records_max = 1
    assert client.send(b"CLUSTER COUNTKEYSINSLOT " + slot, b"SELECT 1") == b":3\r\n+OK\r\n"
