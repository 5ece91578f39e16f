"""One ring of three nodes for the tests of Kafka's door; each test makes topics of its own."""

from pathlib import Path

import pytest

from anel.testing.local_ring import LocalRing
from tests.clients.kit.installing import install_java
from tests.kit.kafka import Wire

MEMBERS = Path(__file__).parent / "members"


@pytest.fixture(scope="module")
def ring(long_node_timeouts):
    with LocalRing(3, durability="none") as started:
        yield started


@pytest.fixture(scope="module")
def bootstrap(ring):
    return "{}:{}".format(*ring.nodes[0].address("kafka"))


@pytest.fixture(scope="session")
def java_program(tmp_path_factory):
    return install_java(MEMBERS / "java", tmp_path_factory.mktemp("java"), "Member")


@pytest.fixture
def wire(ring):
    with Wire(ring.nodes[0].address("kafka")) as connection:
        yield connection


@pytest.fixture
def other_wire(ring):
    """A connection to another node."""
    with Wire(ring.nodes[2].address("kafka")) as connection:
        yield connection
