"""A ring that lost most copies of some rows for good changes all the same, at a word.

What becomes of agreed values is in `test_groups_accepted_loss.py`.
"""

import logging
from collections.abc import Iterator

import pytest

from anel.data import row
from anel.data.mutation import one_row
from anel.data.schema.schema import REDIS
from anel.env import NodeId
from anel.errors import InvalidRequest
from anel.simulation.ring import COLUMN, suffix_of, table_of
from tests.kit.ring import QUORUM, WAIT_MS, WholeRing

LOST = (2, 3, 4)


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


def lose(town: WholeRing, *numbers: int) -> list[NodeId]:
    """Kill nodes for good, and wait until the first one knows."""
    lost = [town.ring.machines[number].settings.node for number in numbers]
    for number in numbers:
        town.ring.crash(number)
    alive = town.node(0).membership.is_alive
    assert town.world.run(WAIT_MS, lambda: not any(map(alive, lost)))
    return lost


def waits(town: WholeRing) -> bool:
    return "--accept-loss" in town.node(0).ring_changes.waiting_for


def test_three_of_five_are_replaced_and_every_row_with_a_living_copy_is_there() -> None:
    town = WholeRing(5)
    kept = [
        key for key in town.keys if any(m.index not in LOST for m in town.ring.replicas(key))
    ]
    assert 0 < len(kept) < len(town.keys)
    lost = lose(town, *LOST)
    town.ask(lambda done: town.node(0).log_recovery.begin(lost, done))
    heirs = [town.ring.add(replaces=number) for number in LOST]
    assert town.world.run(WAIT_MS, lambda: waits(town))
    town.ask(town.node(1).ring_changes.accept_loss)
    town.becomes(0, 1, *heirs)
    assert all(town.read(key) for key in kept)
    town.write(b"after")
    changes = town.node(0).ring_changes
    assert (changes.begun, changes.ended, changes.given_up) == (1, 1, 0)


def test_a_node_with_the_only_copy_of_rows_is_removed_once_they_are_given_up() -> None:
    town = WholeRing(4, replication=1)
    (lost,) = lose(town, 3)
    town.ask(lambda done: town.node(0).change_requests.remove(lost, done))
    assert town.world.run(WAIT_MS, lambda: waits(town))
    town.ask(town.node(0).ring_changes.accept_loss)
    town.becomes(0, 1, 2)


def test_there_is_nothing_to_accept_while_nobody_is_dead() -> None:
    town = WholeRing(3, rows=1)
    answers: list[object] = []
    town.node(0).ring_changes.accept_loss(answers.append)
    assert isinstance(answers[0], InvalidRequest)


def write_directly(town: WholeRing, key: bytes) -> None:
    """Write a plain row to keyspace redis, the only one that a node knows without the log."""
    node = town.node(0)
    table, now = table_of(node), node.coordinator.now()
    value = row.encode([row.cell(COLUMN, b"value", now)])
    change = one_row(now, town.ring.prefix(table, key), suffix_of(key), value)
    town.ask(
        lambda done: node.coordinator.write(table, change, QUORUM, done, server_stamped=True)
    )


def test_who_went_on_without_its_disk_is_no_old_copy_when_others_return() -> None:
    # They knew of purges that it had forgotten, and all that it had taken since was set aside.
    town = WholeRing(2, replication=1, rows=5)
    nodes = [town.node(number) for number in (0, 1)]
    town.world.run(7_000)
    for node in nodes:
        node.purging.interval_s, node.purging.settle_us = 1, 0
    assert town.world.run(WAIT_MS, lambda: all(node.purging.rounds for node in nodes))
    lose(town, 1)
    town.ring.lose_disk(0)
    town.world.run(3_000)
    town.node(0).refill.accept_loss()
    machine = town.ring.machines[0]
    assert town.world.run(10_000, lambda: not machine.store.recovering)
    town.world.run(1_000)
    keys = [b"n%d" % number for number in range(20)]
    own = [key for key in keys if town.ring.replicas(key) == [machine]]
    for key in own:
        write_directly(town, key)
    town.ring.crash(0)
    town.ring.start(0)
    town.world.run(1_000)
    town.ring.start(1)
    town.world.run(10_000)
    assert not machine.store.recovering
    assert own
    assert all(town.ring.held(machine, key, REDIS) for key in own)


def test_a_lost_disk_is_refilled_without_the_dead_ones_that_were_given_up() -> None:
    # Its refill waited for the dead one, whose removal waited for the refill.
    town = WholeRing(4)
    (lost,) = lose(town, 3)
    town.ring.lose_disk(0)
    town.world.run(3_000)
    town.ask(lambda done: town.node(1).change_requests.remove(lost, done))
    assert town.world.run(WAIT_MS, lambda: waits(town))
    town.ask(town.node(1).ring_changes.accept_loss)
    town.becomes(0, 1, 2)
    assert not town.node(0).store.recovering
    assert town.has_all()


def test_groups_that_lack_a_dead_node_and_a_lost_disk_go_on_once_both_are_given_up() -> None:
    town = WholeRing(4)
    (lost,) = lose(town, 3)
    town.ring.lose_disk(0)
    town.world.run(3_000)
    town.ask(lambda done: town.node(1).change_requests.remove(lost, done))
    town.ask(town.node(1).ring_changes.accept_loss)
    town.node(0).refill.accept_loss()
    town.node(0).groups.accept_loss()
    town.becomes(0, 1, 2)
    assert town.world.run(WAIT_MS, lambda: not town.node(0).store.recovering)
    assert town.has_all()


def test_what_another_node_has_as_well_is_not_given_up_with_a_disk() -> None:
    # The node counted at once, without what only it and one other had: a quorum knew nothing.
    town = WholeRing(3, rows=1)
    lose(town, 2)
    town.write(b"key")
    written = town.read(b"key")
    assert written is not None
    town.ring.lose_disk(0)
    town.world.run(3_000)
    town.node(0).refill.accept_loss()
    assert town.world.run(10_000, lambda: not town.node(0).store.recovering)
    town.world.run(1_000)
    town.ring.crash(1)
    town.ring.start(2)
    town.world.run(3_000)
    assert town.read(b"key") == written
