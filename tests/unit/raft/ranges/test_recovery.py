"""Handovers whose source or target group is lost before they finish."""

import pytest

from anel.internode.messages import MessageType
from tests.unit.raft.ranges.test_handover import ChangingTown, joined
from tests.unit.raft.test_moves import MovingTown, is_take


def lose_and_accept(town, index):
    """Replace a node's disk, and accept the loss as `anel accept-loss` does."""
    town.ring.lose_disk(town.indexes[index])
    town.world.run(3_000)
    town.groups(index).accept_loss()
    town.node(index).refill.accept_loss()
    town.until(lambda: town.ids[index] in dict(town.node(0).ring.view.accepted_losses))


def sealed_for_node_1(patch, *, opens):
    """Return a ring in which node 0 has sealed the key's range and hears no more of it."""
    town = MovingTown(patch, nodes=3, copies=1)
    town.add(0)
    log = town.member(0).log
    town.loses = lambda _, peer, message: (
        peer == 0 and message[0] == MessageType.GROUP_OPEN_REPLY and bool(log.ownership.leaving)
        if opens
        else is_take(message)
    )
    to = town.wish(1)
    town.until(lambda: town.has(1, to) if opens else log.ownership.leaving)
    town.world.run(100)
    town.wished = None
    return town


@pytest.mark.parametrize("opens", [False, True])
def test_a_source_takes_ranges_back_once_the_loss_of_their_target_is_accepted(
    monkeypatch, opens
):
    town = sealed_for_node_1(monkeypatch, opens=opens)
    lose_and_accept(town, 1)
    town.heal()
    town.until(lambda: town.has(0, town.group) and not town.member(0).log.ownership.leaving)
    assert town.add(2).answer == 2


def test_ranges_stay_sealed_until_the_loss_is_accepted(monkeypatch):
    town = sealed_for_node_1(monkeypatch, opens=True)
    town.ring.lose_disk(town.indexes[1])
    town.heal()
    town.world.run(10_000)
    assert not town.has(0, town.group)


def test_a_source_takes_ranges_back_from_a_target_that_was_removed(monkeypatch):
    town = sealed_for_node_1(monkeypatch, opens=False)
    town.ring.dismiss(town.indexes[1])
    view = town.node(0).ring.view.without(town.ids[1])
    for index in (0, 2):
        town.node(index).ring.adopt(view)
    town.until(lambda: town.has(0, town.group))
    assert town.add(0).answer == 2


@pytest.mark.parametrize("is_open", [True, False])
def test_ranges_that_the_lost_target_handed_on_are_not_taken_back(monkeypatch, is_open):
    """The third group has opened them, or has the rows and gets the request to open them late."""
    town = sealed_for_node_1(monkeypatch, opens=True)
    if not is_open:
        town.delays = lambda _, peer, message: peer == 2 and is_take(message)
    third = town.wish(2)
    town.until(lambda: town.has(2, third) if is_open else town.delayed)
    town.wished = None
    lose_and_accept(town, 1)
    town.heal()
    town.world.run(5_000)
    town.deliver()
    town.until(lambda: town.has(2, third) and not town.member(0).log.ownership.leaving)
    assert not town.has(0, town.group)
    assert town.add(0).answer == 2


def test_nothing_is_taken_back_while_a_node_that_may_have_the_ranges_is_down(monkeypatch):
    town = sealed_for_node_1(monkeypatch, opens=False)
    town.loses = lambda _, peer, message: (
        is_take(message) or (peer == 2 and message[0] == MessageType.GROUP_RANGES)
    )
    lose_and_accept(town, 1)
    town.world.run(10_000)
    assert not town.has(0, town.group)


def test_a_node_retires_that_was_down_for_its_whole_leave_while_peers_lost_disks():
    town = joined(ChangingTown())
    town.world.run(1_000)
    leaver, node = town.ring.machines[3].settings.node, town.ring.machines[2].node
    town.ring.crash(3)
    node.change_requests.leave(leaver, lambda _: None)
    town.load(500)
    town.settle()
    for machine in (0, 1):
        town.world.run(3_000)
        town.ring.lose_disk(machine)
        town.load(1_000)
        town.settle()
        if machine == 0:  # Its refill would wait for the node that is down.
            town.groups_at(0).accept_loss()
            town.ring.machines[0].node.refill.accept_loss()
            assert town.world.run(30_000, lambda: not town.ring.machines[0].store.recovering)
    town.ring.start(3)
    assert town.world.run(30_000, lambda: leaver not in node.ring.members)
    assert town.wrong() == []
