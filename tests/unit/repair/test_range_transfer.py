"""Rows follow the ranges: whoever joins, leaves or dies, and in the middle of it too."""

import pytest

from anel.data.replication import simple
from anel.repair import range_transfer
from anel.repair.anti_entropy import AntiEntropy
from anel.repair.range_transfer import RangeTransfer
from anel.simulation.ring import PLAIN
from anel.simulation.world import MS, Weather
from tests.kit.ring import (
    WAIT_MS,
    WholeRing,
    hold_up_changes,
    hold_up_handovers,
    hold_up_transfers,
)

pytestmark = pytest.mark.sim


def test_nodes_join_and_leave_and_every_row_is_there() -> None:
    town = WholeRing(3)
    for _ in range(3):
        town.ring.add()
    town.becomes(0, 1, 2, 3, 4, 5)
    assert town.has_all()
    town.leave(0, 1, 2)
    town.becomes(3, 4, 5)
    assert town.has_all()
    assert not town.ring.differences()


def test_distant_nodes_move_rows_in_few_round_trips(monkeypatch) -> None:
    town, round_trip_ms = WholeRing(4), 150
    way_ms = round_trip_ms / 2
    latencies = tuple(tuple(way_ms * (a != b) for a in range(4)) for b in range(4))
    town.world.place({node: site for site, node in enumerate(town.ids)}, latencies)
    town.ring.crash(1)
    assert town.world.run(WAIT_MS, lambda: len(town.node(0).requests.round_trips.far) == 2)
    assert town.world.run(WAIT_MS, lambda: not town.node(0).membership.is_alive(town.ids[1]))
    town.ask(lambda done: town.node(0).change_requests.remove(town.ids[1], done))
    # Node 2 finds the others in a turn of anti-entropy with it whenever it asks.
    partner = property(lambda _: town.ids[2], lambda *_: None)
    monkeypatch.setattr(AntiEntropy, "_partner", partner, raising=False)
    began_ns = town.world.now_ns
    town.becomes(0, 2, 3)
    assert town.world.now_ns - began_ns < 30 * round_trip_ms * MS
    assert town.has_all()


def test_another_takes_a_dead_ones_place() -> None:
    town = WholeRing(4)
    town.ring.crash(1)
    town.ring.add(replaces=1)
    town.becomes(0, 2, 3, 4)
    assert town.has_all()


def test_a_dead_one_is_taken_out() -> None:
    town = WholeRing(4)
    town.ring.crash(1)
    town.world.run(5_000)
    dead = town.ring.machines[1].settings.node
    town.ask(lambda done: town.node(0).change_requests.remove(dead, done))
    town.becomes(0, 2, 3)
    assert town.has_all()


@pytest.mark.parametrize("copies", [1, 2, 5])
def test_a_keyspace_gets_other_copies(copies: int) -> None:
    town = WholeRing(5)
    town.ask(lambda done: town.node(1).schema.alter_keyspace(PLAIN, copies, done=done))
    assert town.world.run(30_000, lambda: town.replication(3, PLAIN) == simple(copies))
    town.becomes(0, 1, 2, 3, 4)
    assert town.has_all()
    town.world.run(5_000)
    rows = sum(town.node(index).rows() for index in range(5))
    assert rows == copies * len(town.keys)


def test_a_newcomer_that_restarts_goes_on() -> None:
    town = WholeRing(3)
    index = town.ring.add()
    assert town.world.run(10_000, lambda: town.node(index).ring.is_formed)
    town.ring.crash(index)
    town.ring.start(index)
    town.becomes(0, 1, 2, 3)
    assert town.has_all()


def test_a_newcomer_that_stays_away_is_given_up() -> None:
    town = WholeRing(3)
    index = town.ring.add()
    assert town.world.run(10_000, lambda: town.node(index).ring.is_formed)
    town.ring.crash(index)
    town.becomes(0, 1, 2)
    assert town.has_all()


def test_a_source_that_dies_is_stood_in_for() -> None:
    town = WholeRing(4)
    index = town.ring.add()
    assert town.world.run(10_000, lambda: town.node(index).ring.is_formed)
    town.ring.crash(2)
    town.becomes(0, 1, 2, 3, 4)
    assert town.has_all()


def test_a_disk_that_is_lost_in_the_middle_keeps_no_change_waiting() -> None:
    """Its refill waited for the change to end, and the change for the refill."""
    town = WholeRing(4)
    leaving = town.ring.machines[3].settings.node
    town.node(0).change_requests.leave(leaving, lambda _: None)
    assert town.world.run(10_000, lambda: town.node(0).ring.view.change is not None)
    town.ring.lose_disk(0)
    town.becomes(0, 1, 2)
    assert town.world.run(30_000, lambda: not town.node(0).store.recovering)
    assert town.has_all()


def is_refilled(town: WholeRing, index: int) -> bool:
    node = town.ring.machines[index].node
    return node is not None and node.is_ready and not node.store.recovering


def test_a_disk_that_is_refilled_while_the_ring_changes_gets_the_ranges_on_the_move(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """It counted in quorums without them, and what only one other replica had was not found."""
    town = WholeRing(4)
    machine = town.ring.machines[0]
    hold_up_transfers(monkeypatch)
    town.ring.add()
    assert town.world.run(10_000, lambda: town.node(0).ring.view.change is not None)
    town.ring.lose_disk(0)
    assert town.world.run(20_000, lambda: is_refilled(town, 0))
    assert town.node(0).ring.view.change is not None
    own = [key for key in town.keys if machine in town.ring.replicas(key)]
    assert [key for key in own if town.ring.held(machine, key) is None] == []


def test_a_lost_disk_whose_rows_were_about_to_get_more_copies_is_told(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """New replicas that still lacked the rows were taken for others that have them."""
    town = WholeRing(3, replication=1)
    hold_up_changes(monkeypatch)
    town.ask(lambda done: town.node(1).schema.alter_keyspace(PLAIN, 3, done=done))
    town.ring.lose_disk(0)
    town.world.run(20_000)
    assert not is_refilled(town, 0)
    assert "accept the loss" in town.node(0).refill.waiting_for


def test_ranges_come_side_by_side_between_far_sites() -> None:
    town = WholeRing(3, rows=20)
    town.world.weather = Weather(delay_ms_min=80, delay_ms_max=80)
    begun_ns = town.world.now_ns
    town.ring.add()
    town.becomes(0, 1, 2, 3)
    assert town.world.now_ns - begun_ns < 12_000_000_000  # One by one it took 38 s.
    assert town.has_all()


def test_a_change_that_ends_before_the_rows_have_come_is_caught(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(RangeTransfer, "is_done", lambda *_: True)
    monkeypatch.setattr(range_transfer, "RETRY_MS", 60_000)
    monkeypatch.setattr(RangeTransfer, "_tasks", lambda _: [])
    monkeypatch.setattr(
        "anel.repair.unowned_rows.LOOK_MS", 60_000
    )  # They would bring the rows.
    town = WholeRing(3, rows=20)
    for _ in range(3):
        town.ring.add()
    town.becomes(0, 1, 2, 3, 4, 5)
    assert not town.has_all()


def test_a_change_waits_for_raft_groups_to_hand_over_their_ranges(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    town = WholeRing(3, rows=5)
    hold_up_handovers(monkeypatch)
    newcomer = town.ring.add()
    town.world.run(10_000)
    assert town.node(newcomer).transfer.is_done(town.node(0).ring.epoch)
    assert town.node(0).ring.view.change is not None
    monkeypatch.undo()
    town.becomes(0, 1, 2, newcomer)


def test_rows_follow_their_ranges_when_two_nodes_join_and_two_leave() -> None:
    town = WholeRing(3)
    town.becomes(0, 1, 2, town.ring.add(), town.ring.add())
    assert town.has_all()
    town.leave(0, 1)
    town.becomes(2, 3, 4)
    assert town.has_all()
