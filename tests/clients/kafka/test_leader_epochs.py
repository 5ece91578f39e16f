"""The leader epoch rises when leaders change, and no request makes a client doubt its position."""

import pytest

from anel.doors.kafka.apis.fetch import FETCH
from anel.doors.kafka.apis.metadata import METADATA
from anel.doors.kafka.apis.offsets import OFFSET_FOR_LEADER_EPOCH
from anel.doors.kafka.errors import Code
from anel.doors.kafka.logs import batches
from anel.doors.kafka.topics import evaluator
from anel.testing.local_ring import LocalRing
from tests.kit.kafka import Wire, batch, checked, first_partition, on_partition, with_retries
from tests.process.kit.waiting import wait_until

TOPIC = "topic"


@pytest.fixture(scope="module")
def ring():
    """A ring with the usual timeouts, since requests here have to run into them."""
    with LocalRing(3, durability="none") as started:
        with Wire(started.nodes[0].address("kafka")) as wire:
            wait_until(lambda: wire.describe(TOPIC, creates=True)["partitions"])
            with_retries(lambda: [wire.append(TOPIC, b"x", producer=(1, 0, 0))])
        yield started


def leadership(node):
    """Return the leader and the epoch that a node gives."""

    def described():
        with Wire(node.address("kafka")) as wire:
            return wire.describe(TOPIC)["partitions"]

    (partition,) = wait_until(described)
    return partition["leader_id"], partition["leader_epoch"]


def agreed(nodes, wanted=lambda leader: True):
    def agreement():
        (leader, epoch), *others = {leadership(node) for node in nodes}
        return not others and epoch >= 0 and wanted(leader) and (leader, epoch)

    return wait_until(agreement)


def test_the_broker_that_is_named_for_all_partitions_leads_the_rings_one_group(ring, wire):
    leader, _ = agreed(ring.nodes)
    topic = wire.create(partitions=24)
    assert {each["leader_id"] for each in wire.describe(topic)["partitions"]} == {leader}
    wait_until(lambda: ring.call(lambda: ring.nodes[leader].server.node.groups.led))


def test_the_epoch_rises_when_a_leader_dies_and_when_it_returns(ring):
    leader, first = agreed(ring.nodes)
    ring.nodes[leader].kill()
    _, second = agreed([n for n in ring.nodes if n.index != leader], lambda now: now != leader)
    with Wire(ring.nodes[leader - 1].address("kafka")) as wire:
        assert len(wire.ask(METADATA, topics=[{"name": TOPIC}])["brokers"]) == 3
    ring.restore()
    _, third = agreed(ring.nodes, lambda now: now == leader)
    assert 0 < first < second < third


@pytest.mark.parametrize("change", [-1, 0, 1])
def test_a_position_is_valid_whichever_epoch_its_client_knows(ring, wire, change):
    known = agreed(ring.nodes)[1] + change

    def ask(api, **fields):
        topics = on_partition(TOPIC, current_leader_epoch=known, **fields)
        return with_retries(lambda: checked(first_partition(wire.ask(api, topics=topics))))

    assert batches.header_of(ask(FETCH)["records"]).leader_epoch == 0
    for wanted in (0, known):
        answer = ask(OFFSET_FOR_LEADER_EPOCH, wanted_epoch=wanted)
        assert (answer["leader_epoch"], answer["end_offset"]) == (0, 1)


def test_a_ring_that_has_lost_its_epoch_goes_on_above_it(ring, monkeypatch):
    """A restored backup has an earlier epoch than the ring's clients have seen, or none."""
    _, before = agreed(ring.nodes)
    monkeypatch.setattr(evaluator, "_EPOCH", evaluator.suffix_of(b"f"))
    monkeypatch.setattr(evaluator, "_EPOCH_UNIT_MS", 9_999)  # As if some time had passed.
    assert agreed(ring.nodes)[1] > before


def test_a_node_that_is_cut_off_names_another_leader_and_closes_the_connection(ring):
    alone, _ = agreed(ring.nodes)
    node = ring.nodes[alone]
    leadership(node)
    ring.partition({alone}, {0, 1, 2} - {alone})
    try:
        assert wait_until(lambda: (now := leadership(node))[0] != alone and now)[1] == -1
        with Wire(node.address("kafka")) as wire:
            repeated = batch(b"x", producer=(1, 0, 0))
            assert wire.produce(TOPIC, repeated)["error_code"] == Code.NOT_LEADER_OR_FOLLOWER
            with pytest.raises(ConnectionError):
                wire.read_frame()
    finally:
        ring.heal()
