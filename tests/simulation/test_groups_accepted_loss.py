"""Raft groups that lost most members for good go on with what is left, at an operator's word."""

import logging
from collections.abc import Iterator

import pytest

from anel.simulation.checkers.sequential import Add
from anel.simulation.workloads.conditional_clients import (
    ConditionalClients,
    Result,
    Workload,
    partition_of,
)
from tests.kit.ring import WAIT_MS, WholeRing
from tests.simulation.test_accepted_loss import lose, waits

COUNTERS = [partition_of(number, Workload.COUNT) for number in range(12)]


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


class CountingRing(WholeRing):
    """A ring, and clients that count."""

    def __init__(self, nodes: int, *, replication: int = 3) -> None:
        super().__init__(nodes, rows=0, replication=replication)
        self.asked = ConditionalClients(self.ring)

    def count(self, through: int = 0) -> list[object]:
        """Add one to every counter, and return what they say."""
        machine = self.ring.machines[through]
        asked = [self.asked.ask(machine, counter, Add(1)) for counter in COUNTERS]
        assert self.world.run(
            WAIT_MS, lambda: all(a.result is not Result.NOTHING for a in asked)
        )
        return [each.answer for each in asked]


def test_three_of_five_are_replaced_and_counters_with_a_living_copy_count_on() -> None:
    town = CountingRing(5)
    assert town.count() == [1] * len(COUNTERS)
    town.world.run(1_000)
    kept = [any(m.index < 2 for m in town.ring.replicas(each.tag)) for each in COUNTERS]
    lost = lose(town, 2, 3, 4)
    town.ask(lambda done: town.node(0).log_recovery.begin(lost, done))
    heirs = [town.ring.add(replaces=number) for number in (2, 3, 4)]
    assert town.world.run(WAIT_MS, lambda: waits(town))
    town.ask(town.node(1).ring_changes.accept_loss)
    town.becomes(0, 1, *heirs)
    assert town.count() == [2 if each else 1 for each in kept]


def test_the_only_copies_are_lost_and_counters_begin_anew() -> None:
    town = CountingRing(2, replication=1)
    assert town.count() == [1] * len(COUNTERS)
    kept = [any(m.index == 0 for m in town.ring.replicas(each.tag)) for each in COUNTERS]
    assert 0 < kept.count(True) < len(kept)
    town.ring.lose_disk(1)
    town.world.run(3_000)
    town.node(1).groups.accept_loss()
    town.node(1).refill.accept_loss()
    assert town.world.run(WAIT_MS, lambda: not town.ring.machines[1].store.recovering)
    town.world.run(10_000)
    assert town.count() == [2 if each else 1 for each in kept]


def test_two_of_three_lose_their_disks_and_counters_count_on() -> None:
    town = CountingRing(3)
    assert town.count() == [1] * len(COUNTERS)
    town.world.run(1_000)
    lost = lose(town, 1, 2)
    town.ask(lambda done: town.node(0).log_recovery.begin(lost, done))
    for number in (1, 2):
        town.ring.lose_disk(number)
    town.world.run(5_000)
    for number in (1, 2):
        town.node(number).groups.accept_loss()
        town.node(number).refill.accept_loss()
    machines = town.ring.machines
    assert town.world.run(WAIT_MS, lambda: not any(m.store.recovering for m in machines))
    assert town.count() == [2] * len(COUNTERS)


def test_who_was_given_up_and_returns_follows_what_was_decided_without_it() -> None:
    town = CountingRing(3)
    assert town.count() == [1] * len(COUNTERS)
    town.world.run(1_000)
    lost = lose(town, 1, 2)
    town.ask(lambda done: town.node(0).log_recovery.begin(lost, done))
    town.ask(lambda done: town.node(0).change_requests.remove(lost[1], done))
    assert town.world.run(WAIT_MS, lambda: waits(town))
    town.ask(town.node(0).ring_changes.accept_loss)
    assert town.world.run(WAIT_MS, lambda: town.node(0).ring.view.change is None)
    town.world.run(5_000)
    assert town.count() == [2] * len(COUNTERS)
    town.ring.start(1)
    town.becomes(0, 1)
    town.world.run(10_000)
    assert town.count(through=1) == [3] * len(COUNTERS)


def test_a_removal_goes_on_without_a_dead_node_and_the_earlier_disk_of_a_live_one() -> None:
    town = CountingRing(4)
    assert town.count() == [1] * len(COUNTERS)
    town.world.run(1_000)
    (lost,) = lose(town, 3)
    town.ring.lose_disk(0)
    town.world.run(3_000)
    town.ask(lambda done: town.node(1).change_requests.remove(lost, done))
    assert town.world.run(WAIT_MS, lambda: waits(town))
    town.ask(town.node(1).ring_changes.accept_loss)
    town.becomes(0, 1, 2)
    assert town.count() == [2] * len(COUNTERS)
