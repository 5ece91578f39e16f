"""Under test: clients leave a node that is cut off from its ring, although they still reach it."""

from collections.abc import Iterator
from functools import partial
from http.client import HTTPConnection

import pytest
from cassandra import ConsistencyLevel, CoordinationFailure, Timeout, Unavailable
from cassandra.cluster import EXEC_PROFILE_DEFAULT, ExecutionProfile, NoHostAvailable
from redis import Redis, ResponseError
from redis.cluster import ClusterNode, RedisCluster
from redis.exceptions import ClusterDownError

import anel
from anel import testing
from anel.config import Resp
from anel.errors import RequestFailed
from anel.testing import local_ring
from anel.testing.local_ring import LocalRing
from tests.clients.kit.cut_off import cut_off, eventually
from tests.process.kit.cql_client import long_timeout_cluster


@pytest.fixture
def ring(monkeypatch: pytest.MonkeyPatch) -> Iterator[LocalRing]:
    settings = partial(local_ring.NodeConfig, resp=Resp(cluster_down=True))
    monkeypatch.setattr(local_ring, "NodeConfig", settings)
    with testing.cluster(3) as started:
        yield started


def status_of(ring: LocalRing, index: int, path: str) -> int:
    connection = HTTPConnection(*ring.nodes[index].address("http"))
    try:
        connection.request("GET", path)
        return connection.getresponse().status
    finally:
        connection.close()


def test_redis_clients_move_to_the_majority(ring: LocalRing) -> None:
    addresses = [node.address("resp") for node in ring.nodes]
    with RedisCluster(startup_nodes=[ClusterNode(*each) for each in addresses]) as cluster:
        (primary,) = cluster.get_primaries()
        lone = addresses.index((primary.host, primary.port))
        contacts = [f"{host}:{port}" for host, port in addresses[lone:] + addresses[:lone]]
        with anel.Client(*contacts) as client:
            cluster.set("k", "before")
            assert client.get("k") == b"before"
            cut_off(ring, lone)
            eventually(lambda: cluster.set("k", "after"), ResponseError)
            eventually(lambda: client.get("k") == b"after", RequestFailed)
    with RedisCluster(*addresses[lone]) as newcomer:
        assert newcomer.get("k") == b"after"
    with Redis(*addresses[lone]) as plain:
        with pytest.raises(ClusterDownError, match="nothing was done"):
            plain.get("k")
        ring.heal()
        eventually(lambda: plain.get("k") == b"after", ResponseError)


def test_cassandra_driver_and_a_load_balancer_move_to_the_majority(ring: LocalRing) -> None:
    ring.create_keyspace("k")

    def balanced() -> list[int]:
        return [status_of(ring, index, "/readyz?quorum") for index in range(3)]

    profiles = {
        EXEC_PROFILE_DEFAULT: ExecutionProfile(consistency_level=ConsistencyLevel.QUORUM)
    }
    with long_timeout_cluster(
        [ring.nodes[0].address("cql")], execution_profiles=profiles
    ) as cluster:
        session = cluster.connect("k", wait_for_all_pools=True)
        session.execute("CREATE TABLE numbers (k int PRIMARY KEY)")
        eventually(lambda: balanced() == [200, 200, 200])
        cut_off(ring, 0)
        eventually(lambda: balanced() == [503, 200, 200])
        assert status_of(ring, 0, "/readyz") == 200
        eventually(
            lambda: [
                session.execute(f"INSERT INTO numbers (k) VALUES ({number}){condition}")
                for number in range(15)
                for condition in ("", " IF NOT EXISTS")
            ],
            CoordinationFailure,
            NoHostAvailable,
            Timeout,
            Unavailable,
        )
    ring.heal()
    eventually(lambda: balanced() == [200, 200, 200])
