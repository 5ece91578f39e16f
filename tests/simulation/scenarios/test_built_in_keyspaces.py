"""Only a ring change moves a built-in keyspace, whichever nodes create it, and whenever they do."""

from functools import partial

import pytest

from anel.data.dynamodb_rows import KEYSPACE as DYNAMODB
from anel.data.replication import by_datacenter, simple, target_of
from anel.data.schema.built_in import RANK_CHOSEN, with_own_tables
from anel.data.schema.schema import KAFKA, REDIS, Schema
from anel.ring.ring_view import Location
from tests.kit.ring import WAIT_MS, WholeRing, hold_up_changes


class WatchedRing(WholeRing):
    """A ring that notes every node whose replicas of a keyspace change within one epoch."""

    def __init__(self, nodes, replication=None):
        super().__init__(nodes, replication=replication, rows=0)
        self.moves = []
        self._seen = {}
        self.ring.preparations.append(self._watch)
        for index in range(nodes):
            self._watch(self.node(index))

    def _watch(self, node):
        node.schema.listeners.append(partial(self._note, node))
        self._note(node)

    def _note(self, node):
        for keyspace in node.schema.keyspaces():
            placed = keyspace.replication
            first = self._seen.setdefault((keyspace.name, node.ring.epoch), placed)
            if first != placed:
                self.moves.append((keyspace.name, node.ring.epoch, first, placed))

    def found(self, index, keyspace=KAFKA):
        self.node(index).schema.found_tables(keyspace, {})

    def found_unheard(self, index):
        """Create a keyspace on one node, which dies before any peer has heard of it."""
        for other in range(len(self.ids)):
            self.cut((index, other))
        self.found(index)
        self.ring.machines[index].store.when_durable(lambda: None, forced=True)
        self.world.run(100)
        self.ring.crash(index)
        self.world.heal()

    def settled(self, keyspace=KAFKA):
        """Wait until all schemas are merged, and return the keyspace's replication."""
        assert self.world.run(WAIT_MS, lambda: self.members() and self.ring.has_one_schema())
        assert self.moves == []
        return self.replication(0, keyspace)

    def restart(self, index, **settings):
        self.ring.own_settings = lambda _: settings
        self.ring.crash(index)
        self.ring.start(index)
        assert self.world.run(WAIT_MS, lambda: self.ring.machines[index].serves)


@pytest.mark.parametrize("chosen", [None, 3])
def test_a_keyspace_that_a_ring_change_did_not_know_moves_with_that_change(chosen):
    ring = WatchedRing(4, chosen)
    ring.found_unheard(3)
    ring.ring.add(location=Location("east"))
    ring.becomes(0, 1, 2, 3, 4)
    ring.ring.start(3)
    assert ring.settled() == by_datacenter({"datacenter1": 2, "east": 1})


def test_a_late_founder_does_not_move_a_keyspace_that_was_heard_of_after_a_ring_change():
    ring = WatchedRing(4)
    ring.found_unheard(3)
    ring.ring.add(location=Location("east"))
    ring.becomes(0, 1, 2, 3, 4)
    for other in range(4):
        ring.cut((4, other), (other, 4))
    ring.ring.start(3)
    assert ring.world.run(WAIT_MS, lambda: ring.node(0).schema.keyspace(KAFKA) is not None)
    before = ring.replication(0, KAFKA)
    ring.found(4)
    ring.world.heal()
    assert ring.settled() == before


def test_a_keyspace_that_is_created_during_a_ring_change_takes_part_in_it():
    ring = WatchedRing(1)
    with pytest.MonkeyPatch.context() as patch:
        hold_up_changes(patch)
        ring.ring.add()
        assert ring.world.run(WAIT_MS, lambda: ring.node(0).ring.view.change is not None)
        ring.found(0)
        moving = ring.replication(0, KAFKA)
        assert (moving.total, target_of(moving).total) == (1, 2)
    ring.becomes(0, 1)
    assert ring.settled() == simple(2)


@pytest.mark.parametrize(("chosen", "later"), [(None, 1), (2, 3), (2, None)])
def test_the_setting_replication_counts_only_in_a_new_ring(chosen, later):
    ring = WatchedRing(3, chosen)
    ring.restart(2, replication=later)
    ring.found(0)
    ring.found(2)
    assert ring.settled(REDIS) == ring.settled(KAFKA) == simple(chosen or 3)


def test_a_node_that_has_lost_its_disk_does_not_override_what_its_peers_know():
    ring = WatchedRing(3, 2)
    ring.found(0)
    ring.settled()
    ring.cut((0, 2), (1, 2))
    ring.ring.own_settings = lambda _: {"replication": 3}
    ring.ring.preparations.clear()  # Until it hears from a peer, it can only guess.
    ring.ring.lose_disk(2)
    assert ring.world.run(WAIT_MS, lambda: ring.ring.machines[2].serves)
    ring.found(2)
    ring.world.heal()
    assert ring.settled(REDIS) == ring.settled(KAFKA) == simple(2)


def test_a_restored_keyspace_lies_where_a_node_that_has_missed_the_restore_puts_it():
    ring = WatchedRing(3)
    backup = with_own_tables(Schema(), KAFKA, {}, simple(1), RANK_CHOSEN)
    ring.found_unheard(2)
    ring.outcome(partial(ring.node(0).schema.restore, backup))
    ring.ring.start(2)
    assert ring.settled() == simple(3)


def test_a_built_in_keyspace_that_a_client_creates_keeps_its_replication():
    ring = WatchedRing(4)
    for other in range(3):
        ring.cut((3, other), (other, 3))
    assert ring.world.run(WAIT_MS, lambda: bool(ring.node(0).membership.dead))
    ring.ask(lambda done: ring.node(0).schema.create_keyspace(DYNAMODB, 4, done=done))
    ring.found(3, DYNAMODB)
    ring.world.heal()
    assert ring.settled(DYNAMODB) == simple(4)
