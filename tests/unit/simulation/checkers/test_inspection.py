"""What is left over after the liveness phase is seen wherever it lies; a ring at rest has nothing."""

from collections.abc import Iterator

import pytest

from anel.data import mutation, row
from anel.simulation.checkers.inspection import (
    ALLOWANCE,
    EVENTS_PER_NODE,
    asked,
    disagreements,
    oversized,
    sizes,
    strays,
    toiling,
)
from anel.simulation.ring import SimulatedRing, suffix_of, table_of
from anel.simulation.world import World

TOO_MANY = ALLOWANCE + 3 + 1


@pytest.fixture
def ring() -> Iterator[SimulatedRing]:
    ring = SimulatedRing(World(1), 3)
    ring.start_all()
    ring.world.run(15_000)
    assert oversized(ring) == disagreements(ring) == []
    yield ring
    ring.crash_all()


def test_what_lies_deep_in_a_private_queue_is_seen(ring: SimulatedRing) -> None:
    node = ring.machines[1].node
    assert node is not None
    assert ring.world.run(1_000, lambda: not node.requests._waiting)
    for _ in range(TOO_MANY):
        node.requests.again(node.acceptor_refill)  # type: ignore[arg-type]  # Never told.
    node.membership.detector.__dict__["lately"] = [[0] * TOO_MANY]
    assert [complaint.split(" at rest")[0] for complaint in oversized(ring)] == [
        f"node 1 keeps {TOO_MANY} in requests._waiting",
        f"node 1 keeps {TOO_MANY} in membership.detector.lately[]",
    ]


def test_queues_of_one_kind_are_summed_up(ring: SimulatedRing) -> None:
    node = ring.machines[0].node
    assert node is not None
    node.__dict__["by_peer"] = {1: [0] * 9, 2: [0] * 9}
    assert sizes(node)["by_peer[]"] == 18


def test_clients_rows_and_the_tables_of_the_ring_do_not_count(ring: SimulatedRing) -> None:
    node = ring.machines[0].node
    assert node is not None
    assert not [path for path in sizes(node) if path.endswith(("_records", "leaves"))]
    assert {"requests.queues", "store.commit.fresh"} <= sizes(node).keys()


def test_timers_that_pile_up_are_seen(ring: SimulatedRing) -> None:
    for _ in range(3 * EVENTS_PER_NODE + 1):
        ring.world.schedule(10**15, lambda: None)
    assert any("timers wait" in complaint for complaint in oversized(ring))


def test_a_node_that_goes_on_asking_is_seen(ring: SimulatedRing) -> None:
    before = asked(ring)
    ring.world.run(2_000)
    assert toiling(ring, before, 2_000) == []
    node = ring.machines[2].node
    assert node is not None
    for _ in range(30):
        node.requests.start(node.acceptor_refill, 10)  # type: ignore[arg-type]  # Never told.
    assert [complaint[:12] for complaint in toiling(ring, before, 2_000)] == ["node 2 began"]


def test_who_takes_a_living_node_for_dead_is_named(ring: SimulatedRing) -> None:
    alone, *others = [machine.settings.node for machine in ring.machines]
    for other in others:
        ring.world.cut(other, alone)
    ring.world.run(30_000)
    assert disagreements(ring) == [
        "node 0 considers node 1 dead",
        "node 0 considers node 2 dead",
        "node 1 considers node 0 dead",
        "node 2 considers node 0 dead",
    ]


def test_another_view_of_the_ring_is_seen(ring: SimulatedRing) -> None:
    node = ring.machines[2].node
    assert node is not None
    view = node.ring.view
    node.ring.adopt(type(view)(view.ring_id, view.epoch + 1, view.members))
    assert disagreements(ring) == ["node 2 has another view of the ring"]


def test_rows_that_lie_with_who_is_not_asked_for_them_are_seen() -> None:
    ring = SimulatedRing(World(1), 3, replication=1)
    ring.start_all()
    ring.world.run(5_000)
    node = ring.machines[0].node
    assert node is not None
    prefix = ring.prefix(table_of(node), b"key")
    change = mutation.one_row(
        1, prefix, suffix_of(b"key"), row.encode([row.cell(b"value", b"", 1)])
    )
    (owner,) = ring.replicas(b"key")
    owner.store.apply(change)
    assert strays(ring) == []
    other = ring.machines[owner.index - 1]
    other.store.apply(change)
    assert strays(ring) == [
        f"node {other.index} keeps rows of redis.data that belong to other nodes"
    ]
