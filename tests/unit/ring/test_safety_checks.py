"""Which absences are outages, and which changes could lose a write or a copy."""

import pytest

from anel.data.replication import by_datacenter, simple
from anel.ring.next_members import left
from anel.ring.obstacle import Cause
from anel.ring.ring_view import Change, Location, in_order
from anel.ring.safety_checks import Moved, check_change, outage
from anel.simulation.ring import view_of
from anel.simulation.world import World

SITES = [Location(name) for name in "aabbcc"]
RACKS = [Location("a", name) for name in "xxyz"]
EVERYWHERE = by_datacenter({"a": 1, "b": 1, "c": 1})


def ring(count, **more):
    view = view_of(World(1), count, 16, **more)
    return view, [member.node for member in view.members]


def check_taking_out_the_last(count, moved, *, dead=(), recovering=(), **more):
    view, ids = ring(count, **more)
    change = Change("out", in_order(left(view.members, ids[-1])), out=(ids[-1],))
    return check_change(
        view.begun(change),
        [("k", moved)],
        dead=[ids[-1], *(ids[index] for index in dead)],
        recovering=[ids[index] for index in recovering],
    )


@pytest.mark.parametrize(
    ("count", "more", "dead", "reason"),
    [
        (3, {}, 1, ""),
        (6, {}, 2, ""),
        (5, {}, 2, "more than a third of the machines are down"),
        (6, {"machines": "xxyyzz"}, 3, ""),
        (6, {"machines": "xxyyzz"}, 4, "more than a third of the machines are down"),
        (6, {"locations": SITES}, 1, ""),
        (6, {"locations": SITES}, 2, "all nodes of datacenter c are down"),
    ],
)
def test_an_outage_is_a_whole_site_or_more_than_a_third(count, more, dead, reason):
    view, ids = ring(count, **more)
    assert str(outage(view, ids[-dead:]) or "") == reason


@pytest.mark.parametrize(
    ("count", "moved", "more"),
    [
        (4, Moved(simple(3), True, True), {}),
        (4, Moved(simple(2), False, True), {}),
        (4, Moved(simple(3), True, True), {"locations": RACKS}),
        (6, Moved(EVERYWHERE, True, False), {"locations": SITES}),
    ],
)
def test_a_change_that_the_live_replicas_can_finish_is_harmless(count, moved, more):
    assert check_taking_out_the_last(count, moved, **more) is None


@pytest.mark.parametrize(
    ("count", "moved", "more", "cause"),
    [
        (3, Moved(simple(3), True, True), {}, Cause.FEWER_COPIES),
        (4, Moved(simple(1), False, True), {}, Cause.QUORUM_WRITES),
        (4, Moved(simple(2), True, True), {}, Cause.NO_MAJORITY),
        (4, Moved(simple(3), False, True), {"recovering": [0]}, Cause.QUORUM_WRITES),
        (6, Moved(EVERYWHERE, True, True), {"locations": SITES}, Cause.LOCAL_QUORUM_WRITES),
        (
            6,
            Moved(EVERYWHERE, False, False),
            {"locations": SITES, "dead": [4]},
            Cause.RECEIVER_DOWN,
        ),
        (
            4,
            Moved(by_datacenter({"a": 3}), True, True),
            {"locations": RACKS},
            Cause.FEWER_DOMAINS,
        ),
    ],
)
def test_harm_is_named(count, moved, more, cause):
    obstacle = check_taking_out_the_last(count, moved, **more)
    assert (obstacle.cause, obstacle.keyspace) == (cause, "k")
