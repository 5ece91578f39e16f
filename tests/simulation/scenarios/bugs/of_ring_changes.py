"""Rows move to new replicas, and no quorum misses an acknowledged write (CORRECTNESS 7 and 21)."""

from functools import partial

import msgspec

from anel.coordinator.quorums import Quorums
from anel.data.consistency import ConsistencyLevel
from anel.data.replication import by_datacenter, simple
from anel.repair.range_transfer import RangeTransfer
from anel.ring.ring_view import Location, RingView
from anel.ring.sources import is_covered, sources_of
from anel.simulation.script import draw_script, with_changes
from anel.simulation.storms.conditional_storm import any_scripted
from anel.storage.summary import TableSummary
from tests.kit.ring import WAIT_MS, hold_up_transfers
from tests.simulation.scenarios.bugs.bug import Bug
from tests.simulation.scenarios.bugs.moving_row import GONE, KEY, NEVER_MADE, MovingRow


def begin_to_leave(ring, leaver):
    """Ask a node to leave, and wait until all nodes know of that change."""
    ring.leave(leaver)
    assert ring.world.run(
        WAIT_MS, lambda: all(ring.node(i).ring.view.change for i in ring.order)
    )


def kill_once_replaced(ring, leaver):
    """Kill a leaving node as the change ends, before it hands over what is left on its disk."""
    assert ring.world.run(WAIT_MS, lambda: ring.node(leaver).ring.view.change is None)
    ring.ring.crash(leaver)
    assert ring.world.run(WAIT_MS, ring.members)


def a_replica_leaves_with_a_write_that_another_missed(patch):
    ring = MovingRow(patch, 4)
    missed, holder, leaver, heir = ring.order
    ring.write_to(holder, leaver)
    assert ring.clients.history.acknowledged()
    begin_to_leave(ring, leaver)
    kill_once_replaced(ring, leaver)
    return ring.read_from(missed, heir)


def a_replica_dies_with_a_write_that_another_missed(patch):
    """Its heir cannot know which of the other two has the write, and must copy both."""
    ring = MovingRow(patch, 4)
    missed, holder, dead, heir = ring.order
    ring.write_to(holder, dead)
    assert ring.clients.history.acknowledged()
    ring.ring.dismiss(dead)
    node = ring.node(holder)
    assert ring.world.run(WAIT_MS, lambda: not node.membership.is_alive(ring.ids[dead]))
    ring.ask(lambda done: node.change_requests.remove(ring.ids[dead], done))
    ring.becomes(missed, holder, heir)
    return ring.read_from(missed, heir)


def a_write_reaches_only_a_leaving_replica_and_its_heir(patch):
    """They are two, but a quorum of neither the old replicas nor the new ones."""
    ring = MovingRow(patch, 4)
    first, second, leaver, heir = ring.order
    hold_up_transfers(patch)
    begin_to_leave(ring, leaver)
    ring.write_to(leaver, heir)
    return ring.read_from(first, second)


def a_second_change_is_asked_for_before_rows_have_moved(patch):
    ring = MovingRow(patch, 4)
    missed, holder, leaver, heir = ring.order
    assert ring.create(holder, "other") is None
    ring.write_to(holder, leaver)
    assert ring.clients.history.acknowledged()
    with patch.context() as meanwhile:
        hold_up_transfers(meanwhile)
        begin_to_leave(ring, leaver)
        assert ring.place(simple(2), keyspace="other", through=leaver) is None
    kill_once_replaced(ring, leaver)
    return ring.read_from(missed, heir)


def copies_move_to_the_datacenter_that_alone_has_a_write(patch):
    """Two western nodes replace the eastern replicas, and then form a local quorum."""
    local = ConsistencyLevel.LOCAL_QUORUM
    locations = 2 * [Location("east")] + 3 * [Location("west")]
    ring = MovingRow(
        patch, 5, locations=locations, placement=by_datacenter({"east": 2, "west": 1})
    )
    holder, *heirs = (index for index in ring.order if index >= 2)
    assert sorted(ring.replicas()) == [0, 1, holder]
    ring.write_to(holder, level=local)
    assert ring.clients.history.acknowledged()
    western = by_datacenter({"west": 3})
    assert ring.place(western) is None
    return ring.complaints_unless_placed(western) or ring.read_from(*heirs, level=local)


def a_range_returns_to_a_node_that_has_removed_its_rows(patch):
    """The node keeps other rows of the table, and none is written meanwhile."""
    ring = MovingRow(patch, 2, replication=2, rows=10)
    _, second = ring.order
    ring.write(KEY)
    ring.move_to(simple(1))
    assert ring.world.run(WAIT_MS, lambda: ring.node(second).unowned_rows.is_clean)
    assert ring.ring.held(ring.ring.machines[second], KEY) is None
    ring.move_to(simple(2))
    return ring.read_from(second, level=ConsistencyLevel.ONE)


# ---------------------------------------------------------------------- planted bugs


def a_change_ends_before_rows_came(patch):
    async def nothing(_):
        return ""

    patch.setattr(RangeTransfer, "_attempt", nothing)


def rows_come_from_one_replica(patch):
    def first(*args, **named):
        return sources_of(*args, **named)[:1]

    patch.setattr("anel.repair.range_transfer.sources_of", first)
    patch.setattr("anel.metadata.ring_changes.is_covered", lambda *_: True)


def any_replicas_are_a_quorum(patch):
    patch.setattr(
        Quorums, "at", lambda self, _, replication, level: self.of(replication, level)
    )


def a_change_that_is_added_to_counts_as_done(patch):
    begun = RingView.begun

    def after_the_former(self, change):
        if self.change is None:
            return begun(self, change)
        return msgspec.structs.replace(self.ended(), change=change)

    patch.setattr(RingView, "begun", after_the_former)


def a_place_is_taken_in_another_datacenter(patch):
    """A new replica copies only the one that it replaces, wherever that stands."""

    def overall(node, move, *, is_able):
        return sources_of(node, move.overall, is_able=is_able)

    patch.setattr("anel.repair.range_transfer.sources_of", overall)
    patch.setattr("anel.metadata.ring_changes.sources_of", overall)


def a_change_ignores_local_quorums(patch):
    """The same, and the driver of the change does not notice."""

    def overall(move, *rest):
        return is_covered(move.overall, *rest)

    a_place_is_taken_in_another_datacenter(patch)
    patch.setattr("anel.metadata.ring_changes.is_covered", overall)


def an_emptied_leaf_goes_on_to_count(patch):
    """Cached sums outlive the removal of rows, so replicas that differ compare as equal."""
    clear = TableSummary.clear

    def keep_sums(self, leaf):
        sums = dict(self.sums)
        clear(self, leaf)
        self.sums.update(sums)

    patch.setattr(TableSummary, "clear", keep_sums)


def changing_storm(seed, *, cql=False):
    script = with_changes(draw_script(seed, cql=cql))
    return any_scripted(script).run().complaints


BUGS = (
    Bug(
        a_change_ends_before_rows_came,
        a_replica_leaves_with_a_write_that_another_missed,
        GONE,
        changing_storm,
    ),
    Bug(
        rows_come_from_one_replica,
        a_replica_dies_with_a_write_that_another_missed,
        GONE,
        changing_storm,
    ),
    Bug(
        any_replicas_are_a_quorum,
        a_write_reaches_only_a_leaving_replica_and_its_heir,
        GONE,
        changing_storm,
    ),
    Bug(
        a_change_that_is_added_to_counts_as_done,
        a_second_change_is_asked_for_before_rows_have_moved,
        GONE,
        changing_storm,
    ),
    Bug(
        a_place_is_taken_in_another_datacenter,
        copies_move_to_the_datacenter_that_alone_has_a_write,
        NEVER_MADE,
        changing_storm,
    ),
    Bug(
        a_change_ignores_local_quorums,
        copies_move_to_the_datacenter_that_alone_has_a_write,
        GONE,
        partial(changing_storm, cql=True),
    ),
    Bug(
        an_emptied_leaf_goes_on_to_count,
        a_range_returns_to_a_node_that_has_removed_its_rows,
        GONE,
        changing_storm,
    ),
)
