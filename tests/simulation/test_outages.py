"""Under test: a node that was away never makes things worse (CORRECTNESS 32 and 33).

`python -m tools.soak outages --seeds 1000` plays many more storms.
"""

from dataclasses import replace
from functools import partial

import pytest

from anel.limits import GROUP_LOG_MS
from anel.node import healing_watch, validator
from anel.node.healing import Healing
from anel.node.health.verdict import State
from anel.node.passed_node import PassedNode
from anel.repair.purging import Phase
from anel.simulation.world import NO_FAULTS
from tests.process.kit.evidence import by_length
from tests.simulation.seeds import seeds
from tests.simulation.storms.healing_storm import node_of
from tests.simulation.storms.outage_storm import (
    COMPARISONS,
    OUTAGE_MS,
    SNAPSHOTS,
    OutageStorm,
    Plot,
    outage_script,
    outage_storm,
)


@pytest.mark.parametrize("seed", seeds(by_length(4, 200)))
def test_no_live_row_is_dropped_too_early_and_every_key_is_served_again(seed):
    assert outage_storm(seed).run().complaints == []


class Scenario(OutageStorm):
    """A storm's ring, clients and checkers, with faults that the test chooses."""

    def __init__(self, nodes, plot=Plot.OVERLAP, *, has_careless_judges=False, **settings):
        script, self.settings = outage_script(0), settings
        super().__init__(
            replace(
                script,
                options=replace(script.options, nodes=nodes, weather=NO_FAULTS, skew_ms=0),
                plot=plot,
                is_chain=False,
                group_layout="per-set",
                has_careless_judges=has_careless_judges,
                has_wide_keyspace=False,
            )
        )
        self.machines = self.ring.machines
        self._begin()

    def _own_settings(self, machine):
        return super()._own_settings(machine) | self.settings

    def node(self, index):
        return node_of(self.machines[index])

    def until(self, holds):
        self._reach("the scenario is stuck", holds)

    def passes(self, *indexes):
        """Ask for a purge, and return whether the ring passes some nodes."""
        self._want_purge(self.world.now_ns)
        machines = [self.machines[index] for index in indexes]
        return self._until(lambda: all(map(self._is_passed, machines)), OUTAGE_MS)

    def obstacle(self, index):
        return self.node(0).passing.obstacle(self.machines[index].settings.node)

    def ends_well(self):
        self._recover()
        return self.ring.complaints == []

    def kill_one_during_a_copy(self, *, is_refill=True):
        """Node 1 dies while node 2 copies its rows, or the writes that it has missed."""
        self._crash(self.machines[2:])
        if is_refill:
            assert self.passes(2)
        else:
            self.until(partial(self.counters.are_served, self.machines[0]))
            self.world.run(GROUP_LOG_MS + 1_000)
        self._hold_up(SNAPSHOTS, COMPARISONS)
        self._bring_back(self.machines[2:])
        self.until(lambda: not self.rules.view.passed and not self.node(0).membership.dead)
        self._crash(self.machines[1:2])

    def cut_two_off_during_a_return(self):
        """Nodes 3 and 4 take writes behind a cut, in groups of a change that is rolled back."""
        self._crash(self.machines[4:])
        self.until(lambda: self.rules.view.out)
        self._hold_up(COMPARISONS)
        self._bring_back(self.machines[4:])
        self.until(lambda: self.rules.view.change)
        self.world.run(3_000)
        self._cut_off(self.machines[3:])
        self._hold_up()
        here = [self.node(index) for index in range(3)]
        with pytest.MonkeyPatch.context() as patch:
            # A node that has not yet heard of both deaths, or of the stuck group, would heal.
            patch.setattr(Healing, "_heal", lambda _: None)
            self.world.run(3_000)
            for key in self.counters.keys:
                self.counters.start(partial(self.counters.increment, self.machines[4], key))
            self.until(lambda: all(len(node.membership.dead) == 2 for node in here))
            self._give_up()
            self.until(lambda: all(node.group_watch.is_any_stuck() for node in here))

    def strand_two(self, patch):
        """Pass both of those nodes, and end the cut while they cannot take their marks back."""
        patch.setattr(PassedNode, "_may_keep_rows", lambda _: False)
        self.cut_two_off_during_a_return()
        assert self.passes(3, 4)
        self._bring_back(self.machines[3:])
        self.until(lambda: all(self.node(at).passed_node.obstacle for at in (3, 4)))
        self.until(
            lambda: self.verdict().state is State.FAILING and not self.node(0).membership.dead
        )

    def verdict(self):
        return self.node(0).health.verdict()


# ------------------------------------------------------------------ the validator


@pytest.mark.parametrize("is_refill", [True, False])
def test_no_node_is_passed_while_another_still_copies(is_refill):
    scenario = Scenario(3)
    scenario.kill_one_during_a_copy(is_refill=is_refill)
    assert not scenario.passes(1)
    assert ("still copying" if is_refill else "still sending rows") in scenario.obstacle(1)
    scenario._hold_up()
    assert scenario.passes(1)


def test_no_node_of_a_site_that_is_cut_off_is_passed():
    scenario = Scenario(5, Plot.SITE)
    scenario._cut_off(scenario.machines[3:])
    assert not scenario.passes(3)
    assert scenario.obstacle(3) == "all nodes of datacenter dc1 are down"


def test_the_majority_of_a_misplaced_group_is_neither_passed_nor_taken_out_nor_forgotten():
    scenario = Scenario(5, forget_after_s=15)
    scenario.cut_two_off_during_a_return()
    epoch = scenario.rules.view.epoch
    assert not scenario.passes(3)
    assert not scenario.passes(4)
    assert scenario.rules.view.epoch == epoch
    assert "Raft group that holds some rows has no majority" in scenario.obstacle(3)
    assert scenario.node(0).healing.obstacle == scenario.obstacle(3)
    assert "no Raft group serves" in scenario.verdict().effect
    # Together, since the ring may rightly forget one of them once the other has freed the group.
    scenario._bring_back(scenario.machines[3:])
    assert scenario.ends_well()


def test_a_healing_that_such_a_group_blocks_is_rolled_back(monkeypatch):
    monkeypatch.setattr(healing_watch, "BLOCKED_S", 5)
    scenario = Scenario(5)
    scenario.cut_two_off_during_a_return()
    with monkeypatch.context() as patch:  # A stored view may hold such a change.
        patch.setattr(validator, "_stuck_groups", lambda _: None)
        scenario.until(lambda: scenario.rules.view.change)
    scenario.until(lambda: not scenario.rules.view.change)
    assert scenario.rules.counts["changes rolled back"] == 2


# ------------------------------------------------------------------ after a wrong mark


@pytest.mark.parametrize("is_refill", [True, False])
def test_a_wrongly_passed_node_keeps_one_of_the_last_two_copies(is_refill):
    scenario = Scenario(3, has_careless_judges=True)
    scenario.kill_one_during_a_copy(is_refill=is_refill)
    assert scenario.passes(1)
    scenario.world.run(2 * OUTAGE_MS)  # The purge goes as far as it can.
    assert scenario.ends_well()


def test_it_keeps_that_copy_in_a_ring_that_has_once_accepted_a_loss():
    scenario = Scenario(3, has_careless_judges=True)
    scenario.node(2).passed_node.accept_loss()
    scenario.until(lambda: scenario.rules.view.accepted_losses)
    scenario.until(lambda: all(scenario.node(at).groups.is_in_place() for at in range(3)))
    scenario.kill_one_during_a_copy(is_refill=False)
    assert scenario.passes(1)
    scenario._crash(scenario.machines[2:])
    scenario._bring_back(scenario.machines[1:2])
    scenario.world.run(OUTAGE_MS)
    obstacle = scenario.node(1).passed_node.obstacle
    scenario._recover()
    assert [
        it for it in scenario.ring.complaints if "accepted a loss by itself" not in it
    ] == []
    assert "only a minority" in obstacle


def test_a_drop_of_one_of_the_last_two_copies_is_caught(monkeypatch):
    monkeypatch.setattr(PassedNode, "_count_witnesses", lambda *_: {})
    scenario = Scenario(3, has_careless_judges=True)
    scenario.kill_one_during_a_copy()
    assert scenario.passes(1)
    assert not scenario.ends_well()
    assert "passing drops a live row" in scenario.ring.complaints[0]


def test_a_ring_that_wrong_marks_have_left_stuck_serves_again_after_a_restart(monkeypatch):
    scenario = Scenario(5, has_careless_judges=True)
    scenario.strand_two(monkeypatch)
    assert not scenario._serves_all_keys()
    monkeypatch.undo()
    for machine in scenario.machines:
        scenario._bounce(machine, 100)
    assert scenario.ends_well()


def test_a_purge_that_only_some_nodes_could_close_does_not_keep_a_ring_stuck():
    scenario = Scenario(5, has_careless_judges=True)
    scenario.cut_two_off_during_a_return()
    assert scenario.passes(3, 4)
    purge = scenario.node(0).serial_purging
    purge._is_held = lambda: False  # As if none of its own ranges had moved.
    scenario.until(lambda: purge.progress.phase == Phase.CLOSED)
    assert scenario.ends_well()


@pytest.mark.parametrize("stays_in_groups", [False, True])
def test_keys_serve_again_after_the_loss_of_their_last_writes_is_accepted(
    stays_in_groups, monkeypatch
):
    scenario = Scenario(5, has_careless_judges=True)
    scenario.strand_two(monkeypatch)
    passed = [scenario.node(index).passed_node for index in (3, 4)]
    if stays_in_groups:  # The nodes drop their logs, but remain members of their groups.
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(PassedNode, "_leave_groups", lambda _: None)
            for each in passed:
                each.accept_loss()
            scenario.until(
                lambda: scenario.verdict().findings[0].remedy.count("accept-loss") == 2
            )
            scenario.world.run(OUTAGE_MS)
        assert scenario.verdict().state is State.FAILING
    for each in passed:
        assert each.has_loss_to_accept
        each.accept_loss()
        scenario.world.run(3_000)
    scenario.until(scenario._serves_all_keys)
    scenario.until(lambda: scenario.verdict().state is State.WELL)
