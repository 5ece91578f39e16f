"""Under test: anel.runtime.founding, on a founder with an empty store."""

import pytest
from msgspec.structs import replace

from anel.config import InitialMember, NodeConfig
from anel.data.token import leaf_end
from anel.internode.handshake import QUESTION
from anel.ring.first_disks import UNMARKED
from anel.runtime.born import initial_ring
from anel.runtime.founding import Founding
from anel.simulation.ring import SimulatedRing
from anel.simulation.world import World

LISTED = [InitialMember(f"{n:02}" * 16, f"127.0.0.1:700{n}", [leaf_end(n)]) for n in (1, 2, 3)]
CONFIG = NodeConfig(initial_ring=LISTED, node_id=LISTED[0].node_id)
SECOND, THIRD, JOINED_LATER = LISTED[1].id, LISTED[2].id, b"\x04" * 16


def hello(sender, agreement, marks):
    ring_id = initial_ring(replace(CONFIG, agreement=agreement)).ring_id
    return replace(QUESTION, ring_id=ring_id, node_id=sender, first_disks=marks)


@pytest.mark.parametrize(
    ("hellos", "agreement", "has_served"),
    [
        ([], "auto", False),
        ([hello(SECOND, "groups", (0, 7, 8))], "auto", False),
        ([hello(SECOND, "groups", (6, 7, 8))], "auto", True),
        ([hello(SECOND, "groups", UNMARKED)], "auto", True),
        (
            [hello(SECOND, "groups", (0, 7, 0)), hello(THIRD, "rounds", UNMARKED)],
            "rounds",
            True,
        ),
        ([hello(SECOND, "groups", ()), hello(THIRD, "rounds", UNMARKED)], "rounds", True),
        ([hello(SECOND, "groups", (6, 7, 0)), hello(THIRD, "rounds", UNMARKED)], "auto", True),
    ],
)
def test_the_running_members_tell_which_ring_exists_and_whether_the_node_was_in_it(
    hellos, agreement, has_served
):
    founding = Founding(CONFIG)
    founding.hear(hellos)
    assert (founding.config.agreement, founding.has_served) == (agreement, has_served)


def started(founders, after_s):
    """Return the first node of a new ring with groups, in which so many founders have met."""
    ring = SimulatedRing(World(1), 3, view=initial_ring(CONFIG))
    for index in range(founders):
        ring.start(index)
    ring.world.run(1_000 * after_s)
    return ring.machines[0].node


@pytest.mark.parametrize(
    ("founders", "after_s", "sender", "marks", "agreement"),
    [
        (1, 20, THIRD, UNMARKED, "rounds"),
        (2, 2, THIRD, UNMARKED, "rounds"),
        (2, 2, JOINED_LATER, (), "rounds"),
        (2, 2, THIRD, (0, 0, 9), "auto"),
        (2, 20, JOINED_LATER, UNMARKED, "auto"),
    ],
)
def test_a_survivor_with_rounds_corrects_a_guess_that_is_new_or_not_shared(
    founders, after_s, sender, marks, agreement
):
    founding, node = Founding(CONFIG), started(founders, after_s)
    founding.correct(node, [hello(sender, "rounds", marks)])
    assert bool(node.store.damage) == (agreement == "rounds")
    assert founding.config.agreement == agreement


@pytest.mark.parametrize("settings", [{"redis_groups": "one"}, {"redis_database_0": "single"}])
def test_a_ring_over_several_datacenters_begins_with_groups_if_a_setting_needs_them(settings):
    listed = [replace(each, datacenter=each.node_id) for each in LISTED]
    assert replace(CONFIG, initial_ring=listed).begins_without_groups
    assert not replace(CONFIG, initial_ring=listed, **settings).begins_without_groups


def test_agreement_has_no_effect_without_an_initial_ring():
    assert not NodeConfig(agreement="rounds").begins_without_groups
