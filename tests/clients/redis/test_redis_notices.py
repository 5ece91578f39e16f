"""Under test: redis-py provokes each notice of the Redis door, and its near misses give none."""

import pytest

from anel import testing
from anel.doors.resp import session
from anel.node import door_calls
from anel.notices import Notice
from anel.programs.transactions import coordinator
from anel.runtime.host.door_backend import DoorBackend
from tests.clients.kit.redis_client import redis_client
from tests.kit.notices import noticed
from tests.process.kit.timeouts import TIMEOUT_MS
from tests.process.kit.waiting import wait_until


@pytest.fixture(scope="module", autouse=True)
def _long_peer_timeouts():
    """A peer that a busy machine delays must not seem silent, which adds or withholds a notice."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(door_calls, "TIMEOUT_MS", TIMEOUT_MS)
        yield


@pytest.fixture(scope="module")
def ring():
    with testing.cluster(2, store="memory", replication=1, redis_groups="many") as made:
        yield made


@pytest.fixture
def client(ring):
    with redis_client(ring.nodes[0].address("resp"), single_connection_client=True) as made:
        made.flushall()
        yield made


@pytest.fixture
def notices(ring):
    with noticed(ring) as given:
        yield given


@pytest.mark.parametrize(("in_script", "fitting"), [(False, 24), (True, 12)])
def test_a_group_read_that_a_bound_cuts(client, notices, fitting, in_script):
    value = "v" * (1 << 20)

    def read(group, *count):
        client.xgroup_create("jobs", group, 0)
        words = [
            "XREADGROUP",
            "GROUP",
            group,
            "worker",
            *count,
            "NOACK",
            "STREAMS",
            "jobs",
            ">",
        ]
        if in_script:
            return client.eval("return #redis.call(unpack(ARGV))[1][2]", 1, "jobs", *words)
        client.execute_command(*words)
        return next(
            it["entries-read"] for it in client.xinfo_groups("jobs") if it["name"] == group
        )

    with client.pipeline(transaction=False) as pipeline:
        for _ in range(fitting):
            pipeline.xadd("jobs", {"f": value})
        pipeline.execute()
    assert read(b"all") == fitting
    client.xadd("jobs", {"f": value})
    assert read(b"counted", "COUNT", fitting) == fitting
    assert not notices
    assert read(b"cut") == fitting
    assert notices == {Notice.REDIS_SHORT_GROUP_READ}


def test_a_command_that_is_too_large_to_be_atomic(client, notices, monkeypatch):
    pairs = {f"k{number}": 1 for number in range(40)}
    assert client.mset(pairs)
    assert not notices
    monkeypatch.setattr(coordinator, "TRANSACTION_PARTITIONS_MAX", 2)
    assert client.mset(pairs)
    assert notices == {Notice.REDIS_SPLIT_COMMAND}


def test_a_pipeline_whose_order_nobody_has_given_up(client, notices, monkeypatch):
    def write():
        commands = [("SET", f"k{number}", 1) for number in range(40)]
        client.connection.send_packed_command(client.connection.pack_commands(commands))
        assert [client.connection.read_response() for _ in commands] == [b"OK"] * 40

    write()
    client.execute_command("ANEL.ORDER", "OFF")
    monkeypatch.setattr(DoorBackend, "has_ordered_pipelines", False)
    write()
    assert not notices
    client.connection.disconnect()
    client.connection.connect()
    write()
    assert notices == {Notice.REDIS_UNORDERED_PIPELINE}


def test_writes_that_a_closed_connection_leaves_behind(ring, client, notices, monkeypatch):
    monkeypatch.setattr(session, "_DRAIN_MS", 1)
    with redis_client(ring.nodes[0].address("resp"), single_connection_client=True) as loader:
        connection, loader_id = loader.connection, loader.client_id()
        commands = [("SET", f"k{number}", 1) for number in range(2_000)]

        def send_and_close():
            connection.send_packed_command(connection.pack_commands(commands))
            connection.disconnect()

        ring.call(send_and_close)  # On the nodes' loop, so that they run nothing in between.
    wait_until(lambda: not client.client_list(client_id=[str(loader_id)]))
    assert client.get("k1999") is None
    assert notices == {Notice.REDIS_DROPPED_WRITES}


def test_an_idle_time_that_a_silent_node_lowers():
    with (
        testing.cluster(3, store="memory") as ring,
        redis_client(ring.nodes[0].address("resp")) as client,
        noticed(ring) as notices,
    ):
        client.set("a", 1, nx=True)
        wait_until(lambda: client.object("idletime", "a") > 0)
        assert not notices
        ring.nodes[2].stop()
        assert client.object("idletime", "a") == 0
    assert notices == {Notice.REDIS_LOW_IDLE_TIME}


def test_a_kill_that_reaches_the_clients_of_another_node(ring, client, notices):
    with redis_client(ring.nodes[1].address("resp")) as other, other.pubsub() as subscriber:
        subscriber.subscribe("news")
        wait_until(lambda: client.publish("news", "Are you there?"))
        assert client.client_kill_filter(_type="pubsub") == 1
        wait_until(lambda: not client.publish("news", "Are you still there?"))
    assert not notices


def test_a_kill_that_cannot_reach_a_node():
    with (
        testing.cluster(2, store="memory") as ring,
        redis_client(ring.nodes[0].address("resp")) as client,
        noticed(ring) as notices,
    ):
        ring.nodes[1].stop()
        assert client.client_kill_filter(_type="pubsub") == 0
    assert notices == {Notice.REDIS_PARTIAL_KILL}
