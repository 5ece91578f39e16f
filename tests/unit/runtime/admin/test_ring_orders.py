"""Under test: anel.runtime.admin.ring_orders: who may leave, who is removed, and how it is told."""

import pytest

from anel.data.replication import by_datacenter, simple
from anel.data.schema.schema_state import KeyspaceDefinition
from anel.doors.http.backend import PlanReport, RingQuestion
from anel.errors import AnelError, InvalidRequest, NotReady
from anel.ring.ring_view import Location
from anel.runtime.admin.ring_orders import (
    begin_log_anew,
    change_report,
    change_ring,
    plan_ring,
    way_of,
)
from anel.runtime.identity import begin_generation
from anel.runtime.leaving import departure_of
from anel.simulation.ring import view_of
from anel.simulation.world import World
from tests.kit.ring import WholeRing
from tests.kit.rounds_ring import RoundsRing


def test_a_node_leaves_and_its_ring_tells_how_far_it_is() -> None:
    town = WholeRing(4)
    leaver = town.node(3).settings.node
    answers: list[AnelError | None] = []
    change_ring(town.node(0), "leave", leaver.hex(), answers.append)
    assert town.world.run(20_000, lambda: bool(answers))
    assert answers == [None]
    view = town.node(0).ring.view
    assert (way_of(view, leaver), way_of(view, view.members[0].node)) == ("leaving", "up")
    assert town.world.run(20_000, lambda: bool(town.node(0).ring_changes.progress))
    report = change_report(town.node(0))
    assert report is not None
    assert "leaves" in report.what
    assert len(report.nodes) == 4
    change_ring(town.node(1), "leave", leaver.hex(), answers.append)  # Asked again.
    former = town.node(3)
    town.becomes(0, 1, 2)
    assert change_report(town.node(0)) is None
    assert answers == [None, None]
    assert departure_of(former, "here").is_wanted


def test_only_a_living_member_leaves_and_only_a_dead_one_is_removed() -> None:
    town = WholeRing(3, rows=1)
    answers: list[AnelError | None] = []
    with pytest.raises(InvalidRequest, match="not in the ring"):
        change_ring(town.node(0), "leave", "ab" * 16, answers.append)
    dead = town.node(2).settings.node
    change_ring(town.node(0), "remove", dead.hex(), answers.append)
    assert town.world.run(20_000, lambda: bool(answers))
    assert "only dead nodes can be removed" in str(answers[0])
    town.ring.crash(2)
    assert town.world.run(60_000, lambda: not town.node(0).membership.is_alive(dead))
    with pytest.raises(InvalidRequest, match="anel remove"):
        change_ring(town.node(0), "leave", dead.hex(), answers.append)


def test_the_log_begins_anew_without_members_only() -> None:
    town = WholeRing(3, rows=1)
    answers: list[AnelError | None] = []
    with pytest.raises(InvalidRequest, match="not in the ring"):
        begin_log_anew(town.node(0), ["ab" * 16], answers.append)
    begin_log_anew(town.node(0), [], answers.append)
    assert town.world.run(20_000, lambda: bool(answers))
    assert "works" in str(answers[0])


def test_a_removed_node_did_not_wish_it() -> None:
    town = WholeRing(3, rows=1)
    departure = departure_of(town.node(1), "/data/node1")
    assert not departure.is_wanted
    assert "delete /data/node1" in departure.text


def test_process_0_does_not_advise_deleting_the_other_processes(tmp_path) -> None:
    begin_generation(tmp_path / "process-1", "anel", None)
    text = departure_of(WholeRing(3, rows=1).node(1), str(tmp_path)).text
    assert f"Do not delete {tmp_path}:" in text
    assert f"delete only {tmp_path}/node.json and {tmp_path}/store" in text


def test_a_plan_tells_what_would_move_and_changes_nothing() -> None:
    town = WholeRing(view=view_of(World(11), 5, is_chain=True), rows=0)
    node, epoch = town.node(0), town.node(0).ring.epoch
    two = [each.hex() for each in town.ids[3:]]
    assert plan_ring(node, RingQuestion("chain")) == PlanReport(0.0, 0, 0)
    assert plan_ring(node, RingQuestion("join", count=5)).moved_percent == 50.0
    leaving = plan_ring(node, RingQuestion("leave", two))
    assert (leaving.moved_percent, leaving.receivers) == (40.0, 3)
    assert plan_ring(node, RingQuestion("vnodes")).moved_percent > 20
    with pytest.raises(InvalidRequest, match="is alive"):
        plan_ring(node, RingQuestion("remove", two))
    town.world.run(1_000)
    assert node.ring.epoch == epoch


@pytest.mark.parametrize(
    ("machines", "replication", "loss"),
    [
        ("abc", 3, "too few nodes are left for 3 copies of keyspace"),
        ("ab", 3, "too few nodes are left for 2 copies of keyspace"),
        ("abc", 2, ""),
        ("abcd", 3, ""),
        ("aabc", 3, ""),
        ("abbc", 3, "would be in 2 machines, not in 3"),
    ],
)
def test_a_plan_tells_of_lost_copies_and_machines(machines, replication, loss):
    view = view_of(World(11), len(machines), machines=machines, is_chain=True)
    town = WholeRing(view=view, replication=replication, rows=0)
    town.ring.crash(0)
    assert town.world.run(60_000, lambda: bool(town.node(1).membership.dead))
    told = plan_ring(town.node(1), RingQuestion("remove", [town.ids[0].hex()])).lost_redundancy
    assert loss in told
    assert bool(told) == bool(loss)


def test_a_plan_tells_of_a_datacenter_that_falls_short():
    places = [Location(name, "rack1") for name in ["east"] * 4 + ["west"] * 3]
    town = WholeRing(view=view_of(World(11), 7, locations=places), rows=0)
    node, leaving = town.node(0), RingQuestion("leave", [town.ids[5].hex()])
    assert not plan_ring(node, leaving).lost_redundancy
    both = KeyspaceDefinition(by_datacenter({"east": 3, "west": 3}))
    answers = []
    node.schema.change(
        "create", lambda schema, at: schema.create_keyspace("shop", both, at), answers.append
    )
    assert town.world.run(20_000, lambda: bool(answers))
    assert plan_ring(node, leaving).lost_redundancy.endswith("6 copies of keyspace shop")


def test_a_plan_is_not_blamed_for_what_the_change_in_progress_loses():
    town = WholeRing(5)
    node, answers = town.node(0), []
    node.change_requests.place("redis", simple(2), answers.append)
    assert town.world.run(20_000, lambda: node.ring.view.change is not None)
    assert not plan_ring(node, RingQuestion("join")).lost_redundancy


def test_a_layout_of_groups_can_be_asked_for_again_during_the_switch_to_them():
    town = RoundsRing()
    town.kill()
    town.start(0, 1, 2)
    node = town.node(0)

    def outcome_of(wish):
        answers = []
        change_ring(node, wish, "", answers.append)
        assert town.world.run(20_000, lambda: bool(answers))
        return answers[0]

    town.until(lambda: node.ring.view.is_switching)
    assert isinstance(outcome_of("groups_per_set"), NotReady)
    assert town.world.run(60_000, lambda: not node.ring.view.is_switching)
    assert outcome_of("groups_per_set") is None
