"""Whole rings with a chain of tokens, or with nodes that share machines."""

from functools import partial

from anel.data.replication import simple
from anel.data.token import leaf_end
from anel.errors import InvalidRequest, NotReady
from anel.ring.layout import shared_machine
from anel.ring.ring_view import Location
from anel.simulation.ring import view_of
from anel.simulation.world import World
from tests.kit.ring import WAIT_MS, WholeRing


def town_of(machines, *, is_chain=True, **more):
    """Start a ring with a node for each letter, which names its machine; a dot names none."""
    names = [name.strip(".") for name in machines]
    view = view_of(World(11), len(names), 2, machines=names, is_chain=is_chain)
    return WholeRing(view=view, rows=20, **more)


def restart(town, index, **settings):
    others = town.ring.own_settings
    town.ring.own_settings = lambda each: settings if each.index == index else others(each)
    town.ring.crash(index)
    town.ring.start(index)
    town.world.run(3_000)


def add(town, **settings):
    index, others = len(town.ring.machines), town.ring.own_settings
    town.ring.own_settings = lambda each: settings if each.index == index else others(each)
    return town.ring.add()


def refusal_of(town, index):
    assert town.world.run(WAIT_MS, lambda: town.node(index).refused is not None)
    return str(town.node(index).refused)


def convert(town, is_chain):
    town.world.run(3_000)  # Newcomers gossip their settings.
    town.ask(partial(town.node(0).change_requests.lay_out, is_chain))
    town.becomes(*range(len(town.ring.machines)))


def machines_of_voters(town):
    node = town.ring.living()[0].node
    voters = node.log.position.configuration.nodes
    return sorted(node.ring.view.member(voter).machine for voter in voters)


def test_a_machine_joins_and_another_leaves_in_one_change_each():
    town = town_of("aabbcc")
    town.ring.add(machine="d"), town.ring.add(machine="d")
    town.becomes(*range(8))
    town.leave(2, 3)
    town.becomes(0, 1, 4, 5, 6, 7)
    assert town.node(0).ring_changes.ended == 2
    assert town.has_all()
    assert shared_machine(town.node(0).ring.view.members, simple(3)) == ""
    assert machines_of_voters(town) == ["a", "c", "d"]


def test_a_dead_machine_is_replaced_by_its_name_and_no_other_token_moves():
    town = town_of("aabbcc")
    before = town.node(0).ring.token_map.tokens
    town.ring.dismiss(2), town.ring.dismiss(3)
    for _ in range(2):
        add(town, machine="x", replaces_machine="b")
    town.becomes(0, 1, 4, 5, 6, 7)
    assert town.node(0).ring.token_map.tokens == before
    assert town.has_all()
    add(town, machine="x", replaces_machine="b")  # The setting was left in the file.
    town.becomes(0, 1, 4, 5, 6, 7, 8)
    assert "no machine typo" in refusal_of(
        town, add(town, machine="y", replaces_machine="typo")
    )


def test_a_node_names_its_machine_at_a_restart_and_gets_a_fellow():
    town = town_of("...")
    restart(town, 0, machine="a")
    town.ring.add(machine="a")
    town.becomes(0, 1, 2, 3)
    view = town.node(1).ring.view
    assert [member.machine for member in view.members] == ["a", "", "", "a"]
    assert shared_machine(view.members, simple(3)) == ""
    assert "rack rack1" in refusal_of(
        town, town.ring.add(machine="a", location=Location(rack="b"))
    )


def test_vnodes_refuse_a_second_node_of_a_machine_until_they_are_converted():
    town = town_of("abc", is_chain=False)
    reason = refusal_of(town, town.ring.add(machine="a"))
    assert "two copies on machine a: run `anel ring --token-layout chain`" in reason
    town.ring.dismiss(3)
    town.ask(partial(town.node(0).change_requests.lay_out, True))
    town.ring.add(machine="a")
    town.becomes(0, 1, 2, 4)
    assert town.has_all()
    town.world.run(3_000)
    outcome = town.outcome(partial(town.node(0).change_requests.lay_out, False))
    assert isinstance(outcome, InvalidRequest)


def test_a_second_node_of_a_machine_is_refused_while_the_first_is_down():
    town = town_of("...", is_chain=False)
    restart(town, 2, machine="a")
    town.ring.crash(2)
    assert town.world.run(WAIT_MS, lambda: not town.node(0).membership.is_alive(town.ids[2]))
    assert "two copies on machine a" in refusal_of(town, town.ring.add(machine="a"))


def test_a_keyspace_whose_copies_would_share_a_machine_is_refused_but_can_grow_to_them():
    town = town_of("aabcd")
    create = partial(town.node(0).schema.create_keyspace, "wide")
    assert "and then alter it" in str(town.outcome(lambda done: create(4, done=done)))
    town.ask(lambda done: create(3, done=done))
    town.ask(lambda done: town.node(0).schema.alter_keyspace("wide", 4, done=done))
    town.becomes(*range(5))
    assert shared_machine(town.node(0).ring.view.members, simple(4)) == ""
    assert town.has_all()


def test_a_ring_converts_both_ways_and_tokens_of_the_settings_stay():
    town = town_of("....", is_chain=False)
    own = town.node(1).ring.view.members[1].tokens
    restart(town, 1, tokens=own, initial_ring=None)
    restart(town, 0, tokens=town.node(0).ring.view.members[0].tokens)  # As `anel up` writes it.
    convert(town, True)
    chosen = (leaf_end(77),)
    add(town, tokens=chosen), town.ring.add()
    town.becomes(*range(6))
    tokens = [member.tokens for member in town.node(0).ring.view.members]
    assert (tokens[1], tokens[4], len(tokens[0])) == (own, chosen, 1)
    epoch = town.node(0).ring.epoch
    convert(town, True)
    assert town.node(0).ring.epoch == epoch
    convert(town, False)
    tokens = [member.tokens for member in town.node(0).ring.view.members]
    assert (tokens[1], tokens[4], len(tokens[0])) == (own, chosen, 16)
    assert town.has_all()


def test_a_conversion_that_is_given_up_leaves_vnodes():
    town = town_of("....", is_chain=False)
    before = town.node(0).ring.view.members
    town.ask(partial(town.node(0).change_requests.lay_out, True))
    town.ask(town.node(0).ring_changes.give_up)
    town.becomes(*range(4))
    assert town.node(0).ring.view.members == before
    assert not town.node(0).ring.view.is_chain
    assert town.node(0).ring.view.change is None
    assert town.has_all()


def test_a_conversion_needs_every_node():
    town = town_of("....", is_chain=False)
    town.ring.crash(3)
    assert town.world.run(WAIT_MS, lambda: not town.node(0).membership.is_alive(town.ids[3]))
    assert isinstance(
        town.outcome(partial(town.node(0).change_requests.lay_out, True)), NotReady
    )
