"""A cut link is carried through a third node, and becomes direct again.

`ANEL_STORM_SEEDS=0-199 pytest tests/simulation/test_relays.py -k served` plays more seeds.
"""

import pytest

from anel.node.health import relays
from anel.node.health.relays import Relays
from anel.node.health.verdict import State
from anel.ring.ring_view import Location
from anel.runtime.admin.health import health_measures
from anel.runtime.admin.sites import survivals
from anel.simulation.ring import SimulatedRing, view_of
from anel.simulation.world import MS, World
from tests.kit.ring import WholeRing
from tests.simulation.seeds import seeds
from tests.simulation.storms.link_storm import link_storm

pytestmark = pytest.mark.sim

FOUND_MS = 12_000  # In an idle ring only the probes find a cut.


@pytest.mark.parametrize("seed", seeds(4))
def test_every_client_is_served_beside_cut_links(seed):
    assert link_storm(seed).run().complaints == []


@pytest.mark.parametrize(
    ("owner", "name", "bug", "complaint"),
    [
        (Relays, "doubt", lambda *_: None, "was not served"),
        (Relays, "alternatives", lambda *_: [], "was not served"),
        (relays, "PASSES_NEEDED", 10**6, "still relays a link"),
    ],
)
def test_a_planted_bug_is_caught(owner, name, bug, complaint, monkeypatch):
    monkeypatch.setattr(owner, name, bug)
    assert any(
        complaint in "\n".join(link_storm(seed).run().complaints) for seed in range(2, 9)
    )


class Town:
    """An idle ring with one node in each of the given datacenters."""

    def __init__(self, *datacenters, seed=1, machines=()):
        self.world = World(seed)
        view = view_of(
            self.world,
            len(datacenters),
            1,
            locations=list(map(Location, datacenters)),
            machines=machines,
        )
        self.ring = SimulatedRing(self.world, len(datacenters), view=view)
        self.ring.start_all()
        self.world.run(3_000)
        self.ids = [machine.settings.node for machine in self.ring.machines]

    def node(self, index):
        return self.ring.machines[index].node

    def cut(self, one, other):
        self.world.cut_link(self.ids[one], self.ids[other])
        self.world.cut_link(self.ids[other], self.ids[one])

    def helper(self, one, other):
        helper = self.node(one).health.relays.in_use().get(self.ids[other])
        return helper and self.ids.index(helper)

    def bridge(self, one, other):
        self.cut(one, other)
        ways = (one, other), (other, one)
        assert self.world.run(FOUND_MS, lambda: all(self.helper(*each) for each in ways))

    def changes(self):
        return sum(each.node.health.relays.changes for each in self.ring.living())


@pytest.mark.parametrize("near", "ab")
@pytest.mark.parametrize("seed", range(2))
def test_a_helper_in_the_datacenter_of_either_end_is_preferred(near, seed):
    town = Town(*"abccc", near, seed=seed)
    town.bridge(0, 1)
    assert town.helper(0, 1) == town.helper(1, 0) == 5
    town.ring.crash(5)
    assert town.world.run(3_000, lambda: town.helper(0, 1) in (2, 3, 4))


def test_the_only_able_helper_is_found_among_many():
    town = Town(*"aaaaaaa")
    for other in range(1, 6):
        town.cut(0, other)
    assert town.world.run(30_000, lambda: all(town.helper(0, it) == 6 for it in range(1, 6)))


@pytest.mark.parametrize("cuts", [[(3, 0), (0, 3)], [(1, 3)]], ids=["both ways", "one way"])
def test_a_node_joins_although_its_link_to_a_member_is_cut(cuts):
    ring = WholeRing(rows=10)
    ring.ring.add()
    for one, other in cuts:
        ring.world.cut_link(ring.ids[one], ring.ids[other])
    ring.becomes(0, 1, 2, 3)
    assert all(ring.ids[other] in ring.node(one).health.relays.in_use() for one, other in cuts)
    assert ring.has_all()


def test_a_partition_is_not_bridged():
    town = Town(*"aaa")
    town.world.cut(town.ids[0], town.ids[1])
    town.world.cut(town.ids[1], town.ids[0])
    town.world.run(FOUND_MS)
    assert town.changes() == 0


def test_no_link_of_a_paused_or_restarted_node_is_relayed():
    town = Town(*"aaaa")
    for pause_ms in range(350, 4_000, 450):
        town.ring.machines[pause_ms % 4].env.stall(pause_ms * MS)
        town.world.run(pause_ms + 700)
        town.ring.crash(1)
        town.world.run(pause_ms // 4)
        town.ring.start(1)
    assert town.changes() == 0


@pytest.mark.parametrize("lag_ms", [0, 2_500])
def test_a_link_that_delivers_stays_although_only_a_helpers_trials_pass(monkeypatch, lag_ms):
    """So it is between starved nodes, where the first trial can pass just before all stand still."""
    town, trials = Town(*"aaa"), []

    def try_route(env, _peer, helper, done):
        if helper is not None:
            env.set_timer(lag_ms if trials else 1, lambda: done(True))
            if not trials:
                town.world.clog(town.ids[1], town.ids[0], town.world.now_ns + lag_ms * MS)
            trials.append(helper)

    monkeypatch.setattr(town.world, "try_route", try_route)
    town.node(0).health.relays.doubt(town.ids[1])
    town.world.run(FOUND_MS)
    assert trials
    assert town.changes() == 0


def test_a_link_that_flaps_stays_with_its_helper():
    town = Town(*"aaa")
    town.bridge(0, 1)
    town.world.heal()
    assert town.world.run(8_000, lambda: town.changes() == 4)
    for _ in range(3):
        town.bridge(0, 1)
        town.world.run(4_000)
        town.world.heal()
        town.world.run(8_000)
    assert town.changes() == 6
    assert town.world.run(15_000, lambda: town.changes() == 8)


def test_what_a_paused_helper_holds_never_follows_newer_messages():
    town, heard = Town(*"aaaa"), []
    town.node(1).door_calls.answerers["test"] = lambda _, news: heard.append(news) or b""
    town.bridge(0, 1)
    paused = town.helper(0, 1)
    town.ring.machines[paused].env.stall(5_000 * MS)
    town.node(0).door_calls.tell("test", b"old", [town.ids[1]])
    assert town.world.run(3_000, lambda: town.helper(0, 1) not in (paused, None))
    town.node(0).door_calls.tell("test", b"new", [town.ids[1]])
    town.world.run(6_000)
    assert heard == [b"new"]


@pytest.mark.parametrize(
    ("sites", "cuts", "vital"),
    [
        ("aaa", [(0, 1)], ["machine 2"]),
        ("aaaa", [(0, 1)], []),
        ("aaaa", [(0, 1), (0, 2)], ["machine 3"]),
        ("abcc", [(0, 1)], ["datacenter c"]),
    ],
)
def test_a_ring_is_not_said_to_survive_the_loss_of_a_links_last_helpers(sites, cuts, vital):
    town = Town(*sites, machines="0123")
    for ends in cuts:
        town.bridge(*ends)
    town.world.run(5_000)
    node = town.node(0)
    verdict = node.health.verdict()
    exposed = [
        line.removeprefix("not the loss of ").partition(",")[0]
        for line in survivals(node, verdict.absent, verdict.cuts)
        if line.startswith("not ")
    ]
    assert exposed == vital
    assert verdict.effect.startswith("one more failure") == ("machine" in str(vital))


def test_every_node_names_the_cut_and_its_helper_and_keeps_its_clients():
    town = Town(*"aaa")
    town.bridge(0, 1)
    town.world.run(5_000)
    helper = town.ids[2].hex()[:8]
    for index in range(3):
        verdict = town.node(index).health.verdict()
        (finding,) = verdict.findings
        assert finding.text.endswith(f"so their link is relayed by node {helper}")
        assert (verdict.state, finding.is_problem) == (State.AT_RISK, False)
        assert verdict.effect.startswith("one more failure could stop")
        assert not town.node(index).health.detour.reason
    labels = town.ids[1].hex()[:8], helper
    assert ("anel_link_relayed", labels, 1) in health_measures(town.node(0))
    town.world.heal()
    town.world.run(10_000)
    assert {town.node(index).health.verdict().state for index in range(3)} == {State.WELL}
