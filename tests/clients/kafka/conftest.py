"""One ring of three nodes for the tests of Kafka's door; each test makes topics of its own."""

import pytest

from anel.testing.local_ring import LocalRing
from tests.kit.kafka import Wire


@pytest.fixture(scope="module")
def ring(patient_nodes):
    with LocalRing(3, durability="none") as started:
        yield started


@pytest.fixture(scope="module")
def bootstrap(ring):
    return "{}:{}".format(*ring.nodes[0].address("kafka"))


@pytest.fixture
def wire(ring):
    with Wire(ring.nodes[0].address("kafka")) as connection:
        yield connection


@pytest.fixture
def other_wire(ring):
    """A connection to another node."""
    with Wire(ring.nodes[2].address("kafka")) as connection:
        yield connection
