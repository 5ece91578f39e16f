"""Writes issued again above what hides them (CORRECTNESS 9)."""

import pytest

from anel.coordinator import replica
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import PARTITION_DELETION, ROW, Deletion, encode, encode_deletion
from anel.data.replication import simple
from anel.errors import AnelError
from anel.internode.messages import REPLY, MessageType
from anel.ring.ring_view import Change, ring_view
from anel.ring.token_map import TokenMap
from tests.unit.coordinator.cluster import START_US, TABLE, Cluster, node_id

QUORUM = ConsistencyLevel.QUORUM
ACK = MessageType.MUTATE | REPLY


def test_a_server_stamped_write_that_is_hidden_is_issued_again_above_what_hides_it() -> None:
    cluster = Cluster()
    future = START_US + 3_600_000_000
    for node in cluster.nodes[1:]:
        node.plant(b"older", future)
    outcome = cluster.nodes[0].put(b"newer")
    cluster.run()
    assert outcome == [None]
    assert [node.has() for node in cluster.nodes] == [b"newer"] * 3
    assert cluster.nodes[0].coordinator.counters.reissues >= 1
    assert cluster.nodes[0].clock.last_us < future  # The clock took nothing in.


@pytest.mark.parametrize("copies", [1, 3])
def test_a_partition_that_others_go_on_writing_is_deleted_all_the_same(
    copies: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(replica, "SLICE_NS_MAX", 0)  # A slice looks at one run of rows.
    cluster = Cluster(copies, copies)
    node = cluster.nodes[0]
    suffixes = [ROW + b"%04d" % number for number in range(1000)]
    for suffix in suffixes:
        node.put(b"old", suffix=suffix)
    cluster.run()
    outcome: list[AnelError | None] = []
    now = node.clock.now()
    whole = [(PARTITION_DELETION, encode_deletion(Deletion(now, now)))]
    mutation = encode(now, cluster.prefix(b"cart"), whole)
    node.coordinator.write(TABLE, mutation, QUORUM, outcome.append, server_stamped=True)
    acked: list[AnelError | None] = []
    for _ in range(200):  # Each time it has looked a little further, a row comes behind.
        acked = node.put(b"new", suffix=suffixes[-1])
        for _ in range(4 * copies):
            if cluster.wire:
                source, target, message = cluster.wire.popleft()
                cluster.nodes[target].receive(node_id(source), message)
        if cluster.posted:
            cluster.posted.popleft()()
    assert outcome == [None]
    cluster.run()
    assert acked == [None]
    monkeypatch.undo()  # Reads take turns by the same slice.
    assert node.get(suffix=suffixes[0]) == [None] or copies > 1


def test_the_answer_waits_for_the_reissue_and_not_for_acks_of_the_first_round() -> None:
    cluster = Cluster()
    cluster.nodes[1].plant(b"older", START_US + 3_600_000_000)
    cluster.hold(1, 0)
    cluster.hold(2, 0)
    outcome = cluster.nodes[0].put(b"newer")
    cluster.run()
    cluster.release(1, 0)
    cluster.nodes[0].disk.pause()
    cluster.hold(0, 1)
    cluster.run()  # The ack of node 1 starts a second round, of which nothing arrives.
    assert outcome == []
    cluster.release(2, 0)
    cluster.repeat(ACK)
    assert outcome == []  # Acks of the first round count no more; node 2's second ack does.
    cluster.nodes[0].disk.resume()
    assert outcome == [None]


def test_a_write_issued_again_while_a_range_moves_needs_enough_of_both_sides() -> None:
    cluster = Cluster(4)
    view = ring_view(bytes(16), 1, cluster.members[:3])
    moving = TokenMap(view.begun(Change("one joins", cluster.members)))
    sides = moving.sides(cluster.token(b"cart"), simple(3))
    assert sides is not None
    stay = [node[0] - 1 for node in sides.old if node in sides.new]
    leaves = next(node[0] - 1 for node in sides.old if node not in sides.new)
    for node in cluster.nodes:
        node.ring.token_map = TokenMap(view)
    for number in stay:
        cluster.nodes[number].plant(b"older", START_US + 3_600_000_000)
        cluster.hold(number, leaves)
    outcome = cluster.nodes[leaves].put(b"newer")
    cluster.run()
    for node in cluster.nodes:
        node.ring.token_map = moving
        node.ring.move_to(2)
    for number in stay:
        cluster.release(number, leaves)
        cluster.hold(leaves, number)
    cluster.run()  # Of the second round the newcomer hears, and one of the old replicas.
    assert cluster.nodes[leaves].coordinator.counters.reissues == 1
    assert outcome == []
    cluster.release(leaves, stay[0])
    cluster.run()
    assert outcome == [None]


def test_a_client_stamped_write_is_never_stamped_anew() -> None:
    cluster = Cluster()
    cluster.nodes[1].plant(b"older", START_US + 50)
    outcome = cluster.nodes[0].put(b"newer", timestamp=START_US)
    cluster.run()
    assert outcome == [None]
    assert cluster.nodes[0].coordinator.counters.reissues == 0
