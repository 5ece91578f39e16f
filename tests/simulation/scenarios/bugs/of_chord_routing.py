"""A coordinator looks replicas up by Chord's fingers while the ring changes (CORRECTNESS 22)."""

from dataclasses import replace

from anel.coordinator.services import Services
from anel.data.replication import simple
from anel.internode.messages import MessageType
from anel.lab.fingers import lookup
from anel.lab.fingers.known_ranges import KnownRanges
from anel.lab.fingers.router import Router
from anel.limits import KNOWN_RANGES_MAX
from anel.simulation.script import draw_script, with_changes
from anel.simulation.storms.conditional_storm import any_scripted
from tests.kit.links import of_kind
from tests.kit.ring import WAIT_MS
from tests.simulation.scenarios.bugs.bug import Bug
from tests.simulation.scenarios.bugs.moving_row import GONE, KEY, MovingRow


def ring_with_a_far_coordinator(patch):
    """Return a ring with one copy of the row, and a node that must look that copy up."""
    ring = MovingRow(patch, 4, replication=1)
    far = ring.order[2]
    ring.ring.crash(far)
    ring.ring.routing = "chord"
    ring.start(far)
    return ring, far


def copies_are_added_while_a_write_looks_its_replica_up(patch):
    patch.setattr(lookup, "HOP_TIMEOUT_MS", WAIT_MS)  # The lookup outlasts the change.
    patch.setattr(lookup, "LOOKUP_TIMEOUT_MS", WAIT_MS)
    ring, far = ring_with_a_far_coordinator(patch)
    ring.delays = of_kind(MessageType.ROUTE_FIND)
    now = ring.node(far).clock.now()  # Without a timestamp, the lookup would be the probe's.
    ring.clients.write(ring.ring.machines[far], KEY, timestamp=now)
    assert ring.world.run(WAIT_MS, lambda: bool(ring.delayed))
    ring.move_to(simple(3))
    ring.deliver()
    ring.await_write()
    assert ring.clients.history.acknowledged()
    _, second, third = ring.replicas()
    return ring.read_from(second, third)


def a_replica_leaves_after_a_coordinator_has_looked_it_up(patch):
    ring, far = ring_with_a_far_coordinator(patch)
    leaver, *staying = ring.order
    ring.write(KEY, through=far)
    assert ring.node(far).chord.router.lookups
    ring.leave(leaver)
    ring.becomes(*staying)
    ring.clients.write(ring.ring.machines[far], KEY)
    ring.await_write()
    if not ring.clients.history.writes[-1].acknowledged:
        return ["a write fails although all members are up"]
    return ring.read_from(far, *staying)


# ---------------------------------------------------------------------- planted bugs


def a_write_goes_to_the_former_replicas_alone(patch):
    def when_located(self, keyspace, token, then):
        self.ring.locate(token, keyspace.replication, lambda: then(keyspace))

    patch.setattr(Services, "when_located", when_located)


def a_range_is_used_in_another_epoch(patch):
    def for_ever(self):
        if self._known_ranges is None:
            self._known_ranges = KnownRanges(self._neighbourhood, KNOWN_RANGES_MAX)
        self._known_ranges.epoch = self.epoch
        return self._known_ranges

    patch.setattr(Router, "token_map", property(for_ever))


def chord_storm(seed):
    script = with_changes(draw_script(seed, nodes=8))
    return any_scripted(replace(script, routing="chord")).run().complaints


BUGS = (
    Bug(
        a_write_goes_to_the_former_replicas_alone,
        copies_are_added_while_a_write_looks_its_replica_up,
        GONE,
        chord_storm,
    ),
    Bug(
        a_range_is_used_in_another_epoch,
        a_replica_leaves_after_a_coordinator_has_looked_it_up,
        "a write fails",
        chord_storm,
    ),
)
