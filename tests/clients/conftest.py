"""What the tests of real clients share: a ring for each module.

Requests go in one hop, in a few modules by Chord as well; everywhere with ANEL_ROUTING=chord.
By Chord the ring is larger, so that nodes have to look many keys up.
"""

import os
from collections.abc import Iterator
from pathlib import Path
from typing import cast

import pytest
from cassandra.cluster import Session

from anel import testing
from anel.config import Routing
from anel.testing.local_ring import LocalRing
from tests.clients.kit import cassandra_server, cql_target
from tests.clients.kit.cql_target import CqlTarget
from tests.clients.kit.installing import install_java
from tests.process.kit.timeouts import long_timeouts

WANTED = cast("Routing", os.environ.get("ANEL_ROUTING", "one-hop"))
NODES: dict[Routing, int] = {"one-hop": 3, "chord": 8}
BY_CHORD_TOO = ("test_cql_ring", "test_dht_api")


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    """Play each module with the routing that is wanted, and a few with both."""
    if "routing" not in metafunc.fixturenames:
        return
    is_chosen = "ANEL_ROUTING" in os.environ or cassandra_server.is_target()
    both = metafunc.module.__name__.endswith(BY_CHORD_TOO) and not is_chosen
    wanted = list(NODES) if both else [WANTED]
    metafunc.parametrize("routing", wanted, indirect=True, scope="module")


@pytest.fixture(scope="session", autouse=True)
def long_node_timeouts() -> Iterator[None]:
    with long_timeouts():
        yield


@pytest.fixture(scope="module")
def routing(request: pytest.FixtureRequest) -> Routing:
    """Give how requests find the replicas of a key."""
    # Tests that choose their server later have no parameter.
    found: Routing = getattr(request, "param", WANTED)
    return found


@pytest.fixture(scope="module")
def ring(routing: Routing) -> Iterator[LocalRing | None]:
    """Give a ring of three nodes or more, three copies of each row; none beside Cassandra."""
    if cassandra_server.is_target():
        yield None
        return
    with testing.cluster(NODES[routing], routing=routing) as started:
        yield started


@pytest.fixture(scope="module")
def cql(ring: LocalRing | None) -> CqlTarget:
    """Give the target of CQL clients: the module's ring, or the real Cassandra."""
    if ring is None:
        return CqlTarget([cassandra_server.address()], 1, None)
    return cql_target.of_ring(ring)


@pytest.fixture(scope="module")
def keyspace(cql: CqlTarget) -> Iterator[str]:
    """Give the name of a keyspace of the module's own."""
    with cql.keyspace() as name:
        yield name


@pytest.fixture(scope="module")
def session(cql: CqlTarget, keyspace: str) -> Iterator[Session]:
    """Give a session of cassandra-driver that reads what it wrote."""
    with cql.session(keyspace) as connected:
        yield connected


@pytest.fixture(scope="session")
def java_compression(tmp_path_factory: pytest.TempPathFactory) -> list[str]:
    """The command of a program that compresses with Java's drivers for CQL and Kafka."""
    source = Path(__file__).with_name("java")
    return install_java(source, tmp_path_factory.mktemp("java"), "Compression")
