"""One epoch has one view, so a ring change that was acknowledged is made (CORRECTNESS 20)."""

import msgspec

from anel.data.log_entry import Snapshot, encode_snapshot
from anel.data.replication import simple
from anel.internode.messages import REPLY, MessageType
from anel.limits import LOG_PUSHED_MAX
from anel.metadata.change_requests import RingChangeRequests
from anel.metadata.log import RingLog
from anel.metadata.log_gossip import LogGossip
from anel.metadata.ring_changes import RingChanges
from tests.kit.links import of_kind
from tests.kit.ring import WAIT_MS
from tests.simulation.scenarios.bugs.bug import Bug
from tests.simulation.scenarios.bugs.moving_row import NEVER_MADE, MovingRow
from tests.simulation.scenarios.bugs.of_ring_changes import changing_storm


def a_node_that_has_just_left_is_asked_for_a_change(patch):
    """Its last view still names it, and the next epoch's view is the one without it."""
    ring = MovingRow(patch, 4)
    patch.setattr(ring.ring, "dismiss", lambda _: None)  # Its process has not exited yet.
    ring.leave(3)
    assert ring.world.run(WAIT_MS, lambda: ring.node(3).ring.has_left)
    refusal = ring.place(simple(2), through=3)
    ring.ring.crash(3)
    if refusal is not None:
        assert ring.place(simple(2), through=0) is None
    return ring.complaints_unless_placed(simple(2))


def a_node_that_missed_a_view_catches_up_by_a_change_of_the_schema(patch):
    """The push of the schema names a place in the log, but lacks the entry with that view."""
    ring = MovingRow(patch, 4)
    late = 3
    assert ring.ids[late] not in ring.node(0).log.position.configuration.nodes
    assert ring.create(0, "other") is None
    news = (MessageType.LOG_TELL, MessageType.LOG_PULL | REPLY, MessageType.RING_PULL | REPLY)
    ring.loses = of_kind(*news, MessageType.SCHEMA_PUSH, to=late)
    assert ring.place(simple(2), keyspace="other") is None
    schema = ring.node(0).schema
    names = [f"filler{number}" for number in range(LOG_PUSHED_MAX)]
    for name in names:
        schema.create_keyspace(name, 3, done=lambda _: None)
    assert ring.world.run(WAIT_MS, lambda: all(map(schema.keyspace, names)))
    assert ring.node(late).ring.epoch < ring.node(0).ring.epoch
    ring.loses = of_kind(*news, to=late)
    assert ring.create(0, "pushed") is None
    assert ring.place(simple(2), through=late) is None
    ring.heal()
    return ring.complaints_unless_placed(simple(2))


# ---------------------------------------------------------------------- planted bugs


class _NeverLeft:
    """A node's ring, except that it denies having left."""

    has_left = False

    def __init__(self, ring):
        self._ring = ring

    def __getattr__(self, name):
        return getattr(self._ring, name)


def a_node_that_has_left_proposes_views(patch):
    def deceived(init):
        def init_deceived(self, *args, **named):
            init(self, *args, **named)
            self._ring = _NeverLeft(self._ring)

        return init_deceived

    for part in (RingLog, RingChangeRequests, RingChanges):
        patch.setattr(part, "__init__", deceived(part.__init__))


def a_place_in_the_log_comes_without_its_view(patch):
    report = LogGossip.report

    def without_states(self):
        if self._log.position is None:
            return report(self)
        bare = encode_snapshot(Snapshot(self._log.position))
        return msgspec.structs.replace(report(self), snapshot=bare)

    patch.setattr(LogGossip, "report", without_states)


BUGS = (
    Bug(
        a_node_that_has_left_proposes_views,
        a_node_that_has_just_left_is_asked_for_a_change,
        NEVER_MADE,
        changing_storm,
    ),
    Bug(
        a_place_in_the_log_comes_without_its_view,
        a_node_that_missed_a_view_catches_up_by_a_change_of_the_schema,
        NEVER_MADE,
        changing_storm,
    ),
)
