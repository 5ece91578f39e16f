"""Copies, voters and leaders follow a ring's datacenters, and the status says what it survives."""

from collections import Counter

import pytest

from anel.data.replication import by_datacenter, simple
from anel.data.schema.schema import KAFKA, REDIS, S3
from anel.metadata import change_draft
from anel.ring.placement import grown
from anel.ring.ring_view import Location, Member, ring_view
from anel.runtime.admin.sites import datacenter_warnings, survivals
from tests.kit.ring import WAIT_MS, WholeRing

EVERYWHERE = by_datacenter({"a": 1, "b": 1, "c": 1})


class Sites(WholeRing):
    """A ring whose nodes have joined one after the other; each letter is one's datacenter."""

    def __init__(self, order, **settings):
        founder = Member(b"%016d" % 1, ("node", 7000), Location(order[0]), (2**63 - 1,))
        super().__init__(view=ring_view(bytes(16), 1, (founder,)), replication=None, rows=0)
        self.order = order[0]
        self.restart(**settings)
        self.node(0).schema.found_tables(S3, {})
        self.join(order[1:])

    def join(self, order):
        for datacenter in order:
            self.ring.add(location=Location(datacenter))
            self.order += datacenter
            self.becomes(*range(len(self.order)))
            self.world.run(3_000)

    def restart(self, *indexes, **settings):
        """Restart some nodes, or all, one after the other with these settings."""
        self.ring.own_settings = lambda _: settings
        for index in indexes or range(len(self.order)):
            self.ring.crash(index)
            self.ring.start(index)
            self.world.run(3_000)

    def placements(self):
        return {each.replication for each in self.node(0).schema.keyspaces()}

    def voters(self):
        nodes = self.node(0).log.position.configuration.nodes
        return Counter(self.order[self.ids.index(node)] for node in nodes)

    def leaders(self):
        return {site for index, site in enumerate(self.order) if self.node(index).groups.led}

    def spread(self):
        node = self.node(0)
        preferred = node.groups.leader_datacenter
        outcome = self.outcome(lambda done: node.change_requests.spread(preferred, done))
        self.becomes(*range(len(self.order)))
        self.world.run(3_000)
        return outcome


@pytest.mark.parametrize("order", ["aabc", "aaabc", "abbac", "aabbc"])
def test_three_sites_get_a_copy_each_and_none_has_most_voters(order):
    ring = Sites(order)
    ring.node(0).schema.found_tables(KAFKA, {})
    assert ring.placements() == {EVERYWHERE}
    assert 2 * max(ring.voters().values()) < ring.voters().total()
    assert survivals(ring.node(0), ()) == [
        "the loss of any one node",
        "the loss of any one datacenter",
    ]
    assert datacenter_warnings(ring.node(0)) == []
    for index, site in enumerate(order):
        if site == "a":
            ring.ring.crash(index)
    ring.world.run(10_000)
    assert ring.create(len(order) - 1, "shop") is None


@pytest.mark.parametrize(("order", "main"), [("aabbb", "a"), ("abbaa", "b"), ("aaabb", "a")])
def test_two_sites_have_all_majorities_in_the_same_one(order, main):
    ring, other = Sites(order), "b" if main == "a" else "a"
    ring.node(0).schema.found_tables(KAFKA, {})
    assert ring.create(0, "shop") is None
    assert ring.placements() == {by_datacenter({main: 2, other: 1})}
    assert ring.voters()[main] > ring.voters()[other]
    assert survivals(ring.node(0), ())[1:] == [
        f"the loss of datacenter {other}",
        f"not the loss of datacenter {main}, which would stop redis, shop, the ring's log, "
        f"{KAFKA} and {S3}",
    ]


def healed_without_a_main_node():
    ring = Sites("aabb", heal_after_s=5)
    ring.ring.crash(1)
    assert ring.world.run(WAIT_MS, lambda: bool(ring.node(0).ring.view.out))
    assert ring.placements() == {by_datacenter({"a": 1, "b": 2})}
    return ring


def test_the_main_site_gets_its_majorities_back_with_its_node():
    ring = healed_without_a_main_node()
    ring.node(0).schema.found_tables(KAFKA, {})
    assert datacenter_warnings(ring.node(0)) == []
    ring.ring.start(1)
    assert ring.world.run(WAIT_MS, lambda: not ring.node(0).ring.view.out)
    assert ring.placements() == {by_datacenter({"a": 2, "b": 1})}
    assert ring.world.run(WAIT_MS, lambda: ring.voters() == {"a": 2, "b": 1})
    assert "the loss of datacenter b" in survivals(ring.node(0), ())


def test_a_node_that_is_down_leaves_fewer_losses_to_survive():
    ring = Sites("aabc")
    assert survivals(ring.node(0), [ring.ids[3]])[-1].startswith(
        "not the loss of a datacenter, which would stop"
    )


@pytest.mark.parametrize("chosen", [{"a": 2, "b": 1}, {"a": 2}], ids=["as it was", "another"])
def test_a_replication_that_the_operator_has_set_stays(chosen):
    ring = Sites("aab")
    schema = ring.node(0).schema
    ring.ask(lambda done: schema.alter_keyspace(REDIS, by_datacenter(chosen), done=done))
    ring.becomes(0, 1, 2)
    ring.join("c")
    assert ring.spread() is None
    assert ring.replication(0, REDIS) == by_datacenter(chosen)
    assert ring.replication(0, S3) == EVERYWHERE
    assert datacenter_warnings(ring.node(0)) == []


def test_a_ring_with_simple_placement_in_several_sites_is_told_the_command_and_moves_only_then(
    monkeypatch,
):
    with monkeypatch.context() as patch:  # The copies do not follow new datacenters.
        patch.setattr(change_draft, "grown", lambda placed, members, _: grown(placed, members))
        ring = Sites("aaabc")
    assert ring.placements() == {simple(3)}
    ring.join("b")
    assert ring.placements() == {simple(3)}
    assert datacenter_warnings(ring.node(0)) == [
        f"the copies of {S3} and redis do not follow the ring's datacenters: run "
        "`anel ring --spread`, which puts 1 in a, 1 in b and 1 in c"
    ]
    assert ring.spread() is None
    assert ring.placements() == {EVERYWHERE}
    assert datacenter_warnings(ring.node(0)) == []
    assert survivals(ring.node(0), ())[-1] == "the loss of any one datacenter"


def test_simple_strategy_in_several_sites_is_warned_of():
    ring = Sites("aabc")
    schema = ring.node(0).schema
    ring.ask(lambda done: schema.create_keyspace("shop", simple(3), done=done))
    (warning,) = datacenter_warnings(ring.node(0))
    assert warning.endswith("run `anel keyspace alter shop --replication 3`")
    ring.ask(lambda done: schema.alter_keyspace("shop", 3, done=done))
    ring.becomes(0, 1, 2, 3)
    assert ring.placements() == {EVERYWHERE}


def test_the_preferred_site_leads_once_all_nodes_name_it():
    ring = Sites("abc")

    def elections():
        return sum(ring.node(index).groups.counters.elections for index in range(3))

    ring.restart(0, 1, leader_datacenter="c")
    ring.world.run(30_000)
    before = elections()
    ring.world.run(30_000)
    assert (elections(), ring.leaders()) == (before, set("abc"))
    assert "leader_datacenter has no effect" in datacenter_warnings(ring.node(2))[0]
    ring.restart(2, leader_datacenter="c")
    assert ring.world.run(WAIT_MS, lambda: ring.leaders() == {"c"})
    assert datacenter_warnings(ring.node(0)) == []


def test_a_preferred_site_that_no_node_is_in_is_named():
    ring = Sites("ab", leader_datacenter="paris")
    assert datacenter_warnings(ring.node(0)) == [
        "leader_datacenter is 'paris', but no node is in that datacenter: set it to a or b, or "
        "remove it"
    ]


def test_of_two_sites_the_preferred_one_gets_the_majorities_by_command():
    ring = Sites("aabb", leader_datacenter="b")
    assert datacenter_warnings(ring.node(0))[0].endswith("which puts 1 in a and 2 in b")
    assert ring.spread() is None
    assert ring.placements() == {by_datacenter({"a": 1, "b": 2})}
    assert ring.voters() == {"a": 1, "b": 2}
