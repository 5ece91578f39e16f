"""Under test: anel.node.health: the verdict says what fails, and what one more failure would stop."""

import pytest

from anel.data.consistency import ConsistencyLevel
from anel.data.replication import by_datacenter
from anel.errors import Overloaded, Unavailable
from anel.metadata.log_gossip import LogGossip
from anel.node.health.availability import Availability
from anel.node.health.verdict import State
from anel.ring.ring_view import Location
from anel.ring.token_map import TokenMap
from anel.runtime.admin.ring_orders import change_ring
from anel.simulation.ring import view_of
from anel.simulation.world import World
from tests.kit.ring import WAIT_MS, hold_up_changes
from tests.unit.runtime.admin.test_admin import ObservedRing


def verdicts(ring):
    return [machine.node.health.verdict() for machine in ring.ring.living()]


def becomes(ring, state, cause=""):
    """Wait until all nodes give this verdict, for this cause; return the first one's."""

    def agree():
        return all(
            each.state is state and cause in " ".join(it.text for it in each.findings)
            for each in verdicts(ring)
        )

    assert any(ring.world.run(500) and agree() for _ in range(WAIT_MS // 500)), verdicts(ring)
    return verdicts(ring)[0]


def test_with_each_dead_node_the_verdict_gets_graver_and_says_since_when():
    ring = ObservedRing(5)
    becomes(ring, State.WELL)
    ring.ring.crash(4)
    assert becomes(ring, State.AT_RISK, "is down").effect.startswith(
        "one more failure could stop"
    )
    ring.world.run(20_000)
    assert 20 <= verdicts(ring)[0].since_s < 30
    ring.ring.crash(3)
    verdict = becomes(ring, State.FAILING, "are down")
    lost = 1 - ring.status(0).keyspaces[0].levels["QUORUM"]
    assert 0 < lost < 1
    assert verdict.effect.endswith(f"fail for {100 * lost:.0f} % of the keys")
    ring.ring.start(3)
    ring.ring.start(4)
    becomes(ring, State.WELL)


def test_a_ring_that_has_grown_is_not_well_while_one_node_votes_in_its_log(monkeypatch):
    ring = ObservedRing(1)
    with monkeypatch.context() as patch:
        patch.setattr(LogGossip, "_mend", lambda *_: None)
        ring.ring.add(), ring.ring.add()
        ring.becomes(0, 1, 2)
        becomes(ring, State.AT_RISK, "all its voters")
        assert ring.status(0).log_lacks_voters
    becomes(ring, State.WELL)
    ring.ring.crash(0)
    becomes(ring, State.FAILING, "is down")  # Its keys have one copy.
    assert ring.create(1, "another") is None


def test_a_node_that_is_only_suspected_is_no_spare_copy_and_fails_no_key():
    ring = ObservedRing()
    becomes(ring, State.WELL)
    ring.ring.crash(2)
    health = ring.node(0).health
    assert ring.world.run(WAIT_MS, lambda: bool(health.findings()))
    verdict = health.verdict()
    assert "does not answer" in verdict.findings[0].text
    assert (verdict.state, verdict.absent) == (State.AT_RISK, ())
    assert verdict.effect == "one more failure could stop all keys"


def test_a_disk_that_hangs_is_noticed_and_is_seen_to_return_without_any_client():
    ring = ObservedRing()
    ring.ring.hang_disk(1)
    assert becomes(ring, State.AT_RISK, "the disk of").effect.endswith("stop all keys")
    status = ring.status(0)
    assert status.problems == [cause.text for cause in status.health.causes]
    assert status.health.causes[0].absent == [status.nodes[1].id]
    assert status.next_step.startswith("check the disk of")
    assert [node.disk for node in status.nodes] == ["", "stalled", ""]
    assert status.keyspaces[0].levels["ALL"] == 0
    ring.ring.hang_disk(2)
    becomes(ring, State.FAILING)
    ring.ring.mend_disk(1)
    ring.ring.mend_disk(2)
    becomes(ring, State.WELL)


def test_a_slow_disk_is_a_risk_but_no_problem():
    ring = ObservedRing()
    ring.ring.machines[1].sync_ms = 1_900
    becomes(ring, State.AT_RISK, "is slow")
    assert ring.status(0).problems == []


def test_a_pause_of_the_process_in_the_middle_of_an_fsync_is_not_blamed_on_the_disk():
    ring = ObservedRing(1)
    ring.node(0).store.when_durable(lambda: None, forced=True)
    ring.ring.machines[0].env.stall(5 * 10**9)
    assert not ring.world.run(15_000, lambda: bool(ring.node(0).health.monitor.own.disk))


def test_a_node_that_cannot_finish_its_start_is_noticed():
    ring = ObservedRing()
    ring.ring.hang_disk(2)
    ring.ring.crash(2)
    ring.ring.start(2)
    becomes(ring, State.AT_RISK, "has not finished its start")


@pytest.mark.parametrize("links", [[(0, 1)], [(0, 1), (1, 0)]], ids=["one way", "both ways"])
def test_a_cut_link_is_named_although_all_nodes_are_up(links):
    ring = ObservedRing(5)
    ring.cut(*links)
    becomes(ring, State.AT_RISK, "do not reach each other")
    assert {node.state for node in ring.status(2).nodes} == {"up"}
    ring.world.heal()
    becomes(ring, State.WELL)


def test_a_lack_of_inodes_is_a_problem():
    ring = ObservedRing()
    ring.node(1).store.free_inodes = lambda: 3
    becomes(ring, State.AT_RISK, "inodes")
    assert ring.status(0).problems


def test_failures_of_an_unknown_cause_show_once_they_last():
    ring = ObservedRing()
    ring.node(1).programs.engine.submit = lambda _, request: request.done(Overloaded("a bug"))
    ring.add(100, through=1)
    ring.world.run(15_000)
    assert {each.state for each in verdicts(ring)} == {State.WELL}
    for _ in range(6):
        ring.add(1, through=1)
        ring.world.run(1_000)
    assert becomes(ring, State.FAILING).effect.startswith("100 % of the requests through")
    assert Overloaded.code in ring.status(0).next_step
    becomes(ring, State.WELL)


def test_a_level_that_no_ring_of_this_size_can_give_is_the_clients_fault():
    ring = ObservedRing(2)
    ring.write(b"k")
    node = ring.node(0)
    table, outcomes = ring.ring.plain_table(node), []
    for _ in range(10):
        key = ring.ring.prefix(table, b"k") + b"\x02"
        node.coordinator.read_row(table, key, ConsistencyLevel.THREE, outcomes.append)
        ring.world.run(1_000)
    assert [type(each) for each in outcomes] == [Unavailable] * 10
    assert verdicts(ring)[0].state is State.WELL


def test_levels_count_the_old_replicas_while_a_removal_waits(monkeypatch):
    ring = ObservedRing(5)
    hold_up_changes(monkeypatch)
    for index in (3, 4):
        ring.ring.crash(index)
    becomes(ring, State.FAILING, "are down")
    before = ring.status(0).keyspaces[0].levels["QUORUM"]
    for index in (3, 4):
        change_ring(ring.node(0), "remove", ring.ids[index].hex(), lambda _: None)
    assert ring.world.run(WAIT_MS, lambda: ring.node(0).ring.token_map.is_moving)
    assert ring.status(0).keyspaces[0].levels["QUORUM"] <= before < 1
    assert verdicts(ring)[0].state is State.FAILING


def test_in_the_smaller_site_a_local_quorum_is_no_majority():
    places = [Location("near")] * 2 + [Location("far")] * 3
    view = view_of(World(1), 5, locations=places)
    ids = [member.node for member in view.members]
    keys = Availability(TokenMap(view), by_datacenter({"near": 2, "far": 3}), ids[0])
    assert keys.share([ConsistencyLevel.LOCAL_QUORUM], ids[2:]) == 1
    assert keys.share([ConsistencyLevel.LOCAL_QUORUM, ConsistencyLevel.QUORUM], ids[2:]) == 0
