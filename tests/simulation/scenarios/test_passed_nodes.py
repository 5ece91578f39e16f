"""Serial tables are purged without a dead node, and nothing deleted returns with it."""

import pytest

from anel.data.schema.schema_state import TableDefinition
from anel.internode.messages import MessageType, Status
from anel.simulation.ring import table_of
from tests.kit.passing import HEAL_S, PassingRing


def has_returned(ring: PassingRing, index: int) -> None:
    ring.until(lambda: ring.passed(index) == [index])
    ring.until(lambda: ring.is_back(index))
    assert ring.rows(index) == 1
    assert ring.ask(index, "GET gone") is None
    assert ring.ask(index, "GET kept") == "1"


@pytest.mark.parametrize("dead", [0, 2], ids=["the leader", "a follower"])
def test_a_passed_node_returns_without_what_was_deleted(dead: int) -> None:
    ring = PassingRing()
    ring.stop(dead)
    ring.purge_without(dead)
    ring.start(dead)
    has_returned(ring, dead)
    ring.until(lambda: ring.leaders() == [0])
    assert ring.ask(dead, "KEYS *") == ["kept"]


def test_a_leader_that_was_only_cut_off_drops_its_rows_too() -> None:
    ring = PassingRing()
    ring.cut_off(0)
    ring.purge_without(0)
    ring.heal()
    has_returned(ring, 0)


@pytest.mark.parametrize("other", [0, 1])
def test_a_passed_node_and_either_other_one_serve(other: int) -> None:
    ring = PassingRing()
    ring.stop(2)
    ring.purge_without(2)
    ring.stop(other)
    ring.start(2)
    has_returned(ring, 2)
    assert ring.ask(2, "SET new 1") == "OK"


def test_the_purge_of_all_tables_goes_on_after_the_return() -> None:
    ring = PassingRing()
    ring.stop(2)
    ring.purge_without(2)
    ring.start(2)
    has_returned(ring, 2)
    assert ring.ask(2, "DEL kept") == "1"
    for index in range(3):
        ring.node(index).disk_space.wanted_purge = ring.wish()
    ring.until(lambda: not any(map(ring.rows, range(3))), 200_000)


@pytest.mark.parametrize("settings", [{"pass_dead_nodes": False}, {"heal_after_s": 0}])
def test_a_setting_keeps_the_purge_waiting(settings: dict) -> None:
    ring = PassingRing(**settings)
    ring.stop(2)
    for index in range(2):
        ring.node(index).disk_space.wanted_purge = ring.wish()
    assert not ring.world.run(4_000 * HEAL_S, lambda: bool(ring.passed(0)))


def test_a_node_is_not_passed_before_a_purge_is_needed() -> None:
    ring = PassingRing()
    ring.stop(2)
    assert not ring.world.run(4_000 * HEAL_S, lambda: bool(ring.passed(0)))


def give_groups(ring: PassingRing, name: str, copies: int) -> None:
    """Create a keyspace, and the Raft groups that its first conditional write would."""
    node, outcomes = ring.node(0), []
    node.schema.create_keyspace(name, copies, done=outcomes.append)
    ring.until(lambda: outcomes == [None])
    node.group_keyspaces.begin(node.schema.keyspace(name), outcomes.append)
    ring.until(lambda: outcomes == [None, None])


def test_a_passed_node_waits_for_no_refill_that_cannot_copy() -> None:
    ring, outcomes = PassingRing(), []
    node = ring.node(0)
    definition = TableDefinition(table_of(node).columns)
    node.schema.create_keyspace("alone", 1, done=outcomes.append)
    node.schema.change(
        "create", lambda it, at: it.create_table("alone", "t", definition, at), outcomes.append
    )
    ring.until(lambda: outcomes == [None, None])
    ring.stop(2)
    ring.purge_without(2)
    ring.ring.lose_disk(ring.indexes[1])
    ring.world.run(15_000)
    assert not ring.node(1).refill.is_copying  # It waits for node 2.
    ring.start(2)
    ring.until(lambda: ring.node(1).refill.is_copying)
    ring.until(lambda: ring.is_back(2))
    ring.until(lambda: "keyspace alone" in ring.node(1).refill.waiting_for)
    assert (ring.ask(2, "GET kept"), ring.ask(2, "GET gone")) == ("1", None)


def test_a_returned_node_opens_the_ranges_that_it_was_given_while_passed() -> None:
    ring = PassingRing()
    ring.stop(2)
    ring.purge_without(2)
    give_groups(ring, "alone", 1)
    ring.start(2)
    has_returned(ring, 2)


def test_a_group_of_one_serves_again_after_its_keyspace_was_dropped_to_let_it_be_passed() -> (
    None
):
    ring, outcomes = PassingRing(), []
    give_groups(ring, "alone", 1)
    ring.until(ring.groups(2).is_in_place)
    ring.world.run(1_000)
    ring.stop(2)
    ring.until(lambda: bool(ring.node(0).membership.dead))
    ring.node(0).schema.change("drop", lambda it, _: it.drop_keyspace("alone"), outcomes.append)
    ring.until(lambda: outcomes == [None])
    ring.purge_without(2)
    ring.start(2)
    has_returned(ring, 2)
    give_groups(ring, "again", 1)
    ring.until(lambda: ring.groups(2).number_of("again") and ring.groups(2).is_in_place())


def test_a_member_that_waits_for_a_snapshot_claims_no_ranges() -> None:
    ring = PassingRing()
    give_groups(ring, "early", 3)
    ring.until(lambda: ring.groups(2).number_of("early") and ring.groups(2).is_in_place())
    ring.stop(2)
    ring.purge_without(2)
    ring.loses = lambda _, __, message: message[0] == MessageType.GROUP_SNAPSHOT
    ring.start(2)
    ring.until(lambda: ring.passed(2) == [2])
    ring.until(lambda: not ring.passed(2))
    assert ring.member(2).log.needs_snapshot
    assert ring.groups(2).claimed_spans() == []


def test_an_old_copy_of_the_disk_is_not_read_at_the_epoch_after_the_return() -> None:
    ring = PassingRing()
    machine = ring.ring.machines[ring.indexes[2]]
    image = machine.store.copy()
    ring.stop(2)
    ring.purge_without(2)
    ring.start(2)
    has_returned(ring, 2)
    ring.stop(2)
    machine.store = image
    ring.start(2)
    node, epoch = ring.node(2), ring.node(0).ring.epoch
    node.ring.adopt(ring.node(0).ring.view)
    assert node.replica.readiness(epoch, table_of(node).id) is Status.RECOVERING
    assert node.store.found_corrupt
