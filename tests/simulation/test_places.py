"""A node with an empty disk replaces the dead member that has its place, and gives nothing up."""

from dataclasses import replace

import pytest

from anel.simulation.ring import view_of
from anel.simulation.world import World
from tests.kit.ring import WAIT_MS, WholeRing, hold_up_changes

HEAL_AFTER_S = 5


def places(ring):
    """Return each member's place by the index of its machine, as the first live node sees them."""
    view = ring.ring.living()[0].node.ring.view
    return {ring.ids.index(member.node): member.place for member in view.members}


def restart(ring, index, **settings):
    machine = ring.ring.machines[index]
    machine.settings = replace(machine.settings, **settings)
    ring.ring.crash(index)
    ring.ring.start(index)


def until(ring, condition):
    assert ring.world.run(WAIT_MS, condition)


def named_ring(nodes=3, *, replication=3, is_chain=False, machines=(), **settings):
    """Return a ring whose members were given the places p0, p1 and so on while it ran."""
    view = view_of(World(11), nodes, is_chain=is_chain, machines=machines)
    ring = WholeRing(nodes, replication=replication, rows=20, view=view)
    for index in range(nodes):
        restart(ring, index, place=f"p{index}", **settings)
    wanted = {index: f"p{index}" for index in range(nodes)}
    until(ring, lambda: len(ring.ring.living()) == nodes and places(ring) == wanted)
    ring.becomes(*wanted)
    return ring


def empty_disk(ring, index, *, keeps_address=False):
    """Start a new node with a machine's settings, and return its index."""
    new, former = len(ring.ids), ring.ring.machines[index].settings
    settings = replace(
        former,
        node=b"%016d" % (new + 1),
        address=former.address if keeps_address else ("node", 7000 + new),
        initial_ring=None,
        seeds=tuple(each.settings.address for each in ring.ring.machines),
    )
    return ring.ring.join(settings).index


def out_ring(*, is_chain=False):
    ring = named_ring(4, is_chain=is_chain, heal_after_s=HEAL_AFTER_S)
    ring.ring.crash(3)
    until(ring, lambda: ring.node(0).ring.view.out == (ring.ids[3],))
    return ring


def turn_up(ring, index):
    """Start a node that is no longer a member; return whether it finds its place taken."""
    ring.ring.start(index)
    node = ring.node(index)
    until(ring, lambda: node.ring.has_left)
    return node.place.is_taken


@pytest.mark.parametrize("is_chain", [False, True])
@pytest.mark.parametrize(("index", "keeps_address"), [(0, True), (2, False)])
def test_an_empty_disk_takes_the_place_of_its_dead_self(index, keeps_address, is_chain):
    ring = named_ring(is_chain=is_chain)
    tokens = ring.node(1).ring.view.member(ring.ids[index]).tokens
    others = [each for each in range(3) if each != index]
    ring.ring.crash(index)
    for each in others:  # Nobody remembers what the dead node gossiped.
        ring.ring.crash(each)
    for each in others:
        ring.ring.start(each)
    heir = empty_disk(ring, index, keeps_address=keeps_address)
    until(ring, lambda: ring.node(heir).is_ready)
    ring.becomes(*others, heir)
    assert places(ring)[heir] == f"p{index}"
    assert ring.node(heir).ring.view.member(ring.ids[heir]).tokens == tokens
    assert all(ring.ring.held(ring.ring.machines[heir], key) for key in ring.keys)


def test_each_process_of_a_machine_takes_its_own_place():
    ring = named_ring(6, is_chain=True, machines=["a", "b", "c"] * 2)
    before = ring.node(0).ring.view
    for index in (2, 5):
        ring.ring.crash(index)
    heirs = {empty_disk(ring, index, keeps_address=True): index for index in (5, 2)}
    ring.becomes(0, 1, 3, 4, *heirs)
    after = ring.node(0).ring.view
    for heir, index in heirs.items():
        assert after.member(ring.ids[heir]).tokens == before.member(ring.ids[index]).tokens
    assert ring.has_all()


def test_a_newcomer_waits_while_its_place_belongs_to_a_live_node():
    ring = named_ring()
    epoch = ring.node(0).ring.epoch
    twin = empty_disk(ring, 2)
    ring.world.run(20_000)
    assert "place p2 belongs to node" in ring.node(twin).joining.waiting_for
    assert "which is alive" in ring.node(twin).joining.waiting_for
    assert ring.node(0).ring.epoch == epoch
    ring.ring.crash(2)
    ring.becomes(0, 1, twin)


def test_of_two_newcomers_with_one_place_only_one_joins():
    ring = named_ring()
    twins = [ring.ring.add(place="p3") for _ in range(2)]
    until(ring, lambda: len(ring.members()) == 4)
    ring.world.run(10_000)
    [joined] = [each for each in twins if ring.node(each).is_ready]
    assert places(ring) == {0: "p0", 1: "p1", 2: "p2", joined: "p3"}


def test_a_member_does_not_take_a_place_that_another_has_and_can_change_its_own(caplog):
    ring = named_ring()
    restart(ring, 2, place="p1")
    until(ring, lambda: "place p1 belongs to node" in caplog.text)
    assert places(ring) == {0: "p0", 1: "p1", 2: "p2"}
    restart(ring, 1, place="")
    until(ring, lambda: places(ring) == {0: "p0", 1: "", 2: "p1"})
    epoch = ring.node(0).ring.epoch
    ring.world.run(10_000)
    assert ring.node(0).ring.epoch == epoch


def test_a_newcomer_cannot_have_the_place_of_one_node_and_replace_another():
    ring = named_ring(5)
    ring.ring.crash(4)
    newcomer = ring.ring.add(place="p3", replaces=4)
    until(ring, lambda: ring.node(newcomer).refused is not None)
    assert "but `replaces` names another node" in str(ring.node(newcomer).refused)


@pytest.mark.parametrize("is_chain", [False, True])
def test_the_only_copy_is_waited_for_and_the_old_disk_keeps_its_place(is_chain):
    ring = named_ring(replication=1, is_chain=is_chain)
    ring.ring.crash(2)
    heir = empty_disk(ring, 2, keeps_address=True)
    until(ring, lambda: "--accept-loss" in ring.node(0).ring_changes.waiting_for)
    ring.world.run(60_000)
    assert "--accept-loss" in ring.node(0).ring_changes.waiting_for
    ring.ring.crash(heir)  # The disk had only failed to mount.
    ring.ring.start(2)
    ring.becomes(0, 1, 2)
    assert places(ring)[2] == "p2"
    assert ring.has_all()


def test_a_second_empty_disk_continues_the_replacement(monkeypatch):
    ring = named_ring()
    ring.ring.crash(2)
    hold_up_changes(monkeypatch)
    first = empty_disk(ring, 2)
    until(ring, lambda: ring.node(first).is_ready)
    ring.ring.crash(first)
    second = empty_disk(ring, 2)
    until(ring, lambda: ring.node(second).is_ready)
    monkeypatch.undo()
    ring.becomes(0, 1, second)
    assert ring.has_all()


@pytest.mark.parametrize("is_chain", [False, True])
def test_an_empty_disk_replaces_a_node_that_is_out(is_chain):
    ring = out_ring(is_chain=is_chain)
    heir = empty_disk(ring, 3)
    ring.becomes(0, 1, 2, heir)
    view = ring.node(0).ring.view
    assert not view.out
    assert view.member(ring.ids[heir]).tokens
    assert ring.has_all()
    assert turn_up(ring, 3)


@pytest.mark.parametrize("is_chain", [False, True])
@pytest.mark.parametrize("has_company", [False, True])
def test_a_node_stays_out_if_its_heir_dies_while_joining(monkeypatch, has_company, is_chain):
    ring = out_ring(is_chain=is_chain)
    hold_up_changes(monkeypatch)
    company = [ring.ring.add() for _ in range(has_company)]
    heir = empty_disk(ring, 3)
    until(ring, lambda: all(ring.node(each).is_ready for each in (*company, heir)))
    ring.ring.crash(heir)
    monkeypatch.undo()
    ring.becomes(0, 1, 2, 3, *company)
    assert ring.node(0).ring.view.out == (ring.ids[3],)


def test_a_newcomer_waits_until_its_former_self_has_gone_out(monkeypatch):
    ring = named_ring(4, heal_after_s=HEAL_AFTER_S)
    hold_up_changes(monkeypatch)
    ring.ring.crash(3)
    until(ring, lambda: ring.node(0).ring.view.change is not None)
    heir = empty_disk(ring, 3)
    until(ring, lambda: "must first be copied" in ring.node(heir).joining.waiting_for)
    monkeypatch.undo()
    ring.becomes(0, 1, 2, heir)


def test_only_a_replaced_node_finds_a_successor():
    ring = named_ring(5)
    ring.ring.crash(4)
    heir = empty_disk(ring, 4)
    ring.becomes(0, 1, 2, 3, heir)
    assert turn_up(ring, 4)
    leaver = ring.node(3)
    ring.leave(3)
    until(ring, lambda: leaver.ring.has_left)
    assert not leaver.place.is_taken


def test_a_replaced_node_knows_it_after_its_heir_has_gone():
    ring = named_ring(5)
    ring.ring.crash(4)
    heir = empty_disk(ring, 4)
    ring.becomes(0, 1, 2, 3, heir)
    ring.leave(heir)
    ring.becomes(0, 1, 2, 3)
    ring.ring.start(4)
    node = ring.node(4)
    assert node.ring.adopt(ring.node(0).ring.view) is False  # It learns nothing from the log.
    assert node.place.is_taken


def test_a_newcomer_whose_replacement_was_cancelled_has_no_successor(monkeypatch):
    ring = named_ring()
    ring.ring.crash(2)
    hold_up_changes(monkeypatch)
    heir = ring.node(empty_disk(ring, 2))
    until(ring, lambda: heir.is_ready)
    ring.ask(ring.node(0).ring_changes.give_up)
    assert places(ring) == {0: "p0", 1: "p1", 2: "p2", 3: ""}
    monkeypatch.undo()
    until(ring, lambda: heir.ring.has_left)
    assert not heir.place.is_taken


def test_a_successor_that_dies_while_a_node_leaves_removes_nobody(monkeypatch):
    ring = named_ring(6)
    hold_up_changes(monkeypatch)
    ring.leave(5)
    until(ring, lambda: ring.node(0).ring.view.change is not None)
    view = ring.node(0).ring.view
    former = next(
        ring.ids.index(each.node)
        for each in view.next_members[1:5]
        if each.tokens != view.member(each.node).tokens
    )
    ring.ring.crash(former)
    successor = empty_disk(ring, former)
    until(ring, lambda: ring.ids[successor] in ring.node(0).ring.members)
    ring.ring.crash(successor)
    monkeypatch.undo()
    assert ring.world.run(3 * WAIT_MS, lambda: bool(ring.members()))
    assert former in ring.members()
