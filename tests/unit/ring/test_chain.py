"""Under test: anel.ring.chain, chain_order and layout: where a chain puts tokens, and what moves."""

from itertools import count
from random import Random

import msgspec
import pytest

from anel.data.replication import by_datacenter, simple
from anel.data.token import is_leaf_end, leaf_end
from anel.env import NodeId
from anel.ring.chain import chained
from anel.ring.layout import moved_share, next_chain, shared_machine, with_vnodes
from anel.ring.ring_view import (
    Change,
    Location,
    Member,
    RingView,
    decode,
    encode,
    in_order,
)
from anel.ring.token_map import TokenMap

THREE = simple(3)
BY_RACK = by_datacenter({"east": 3})
numbers = count(1)


def node(machine="", rack="r", capacity=1.0, datacenter="east"):
    number = next(numbers)
    location = Location(datacenter, rack)
    return Member(
        NodeId(b"%016d" % number), ("n", number), location, (number,), capacity, machine
    )


def nodes(how_many):
    return [node() for _ in range(how_many)]


def chain_of(members, replications=()):
    return RingView(b"", 1, in_order(chained(members, {}, replications)), is_chain=True)


def changing(view, coming=(), going=(), replications=(THREE,)):
    staying = [member for member in view.members if member not in going]
    members = next_chain(view, (*staying, *coming), replications)
    return view.begun(Change("", in_order(members), is_chain=True))


def sets_of(view, replication=THREE):
    return {frozenset(part.replicas) for part in TokenMap(view).ranges(replication)}


def fullest(view, replication=THREE):
    """Return what the fullest node holds, against what its capacity asks for."""
    token_map, total = TokenMap(view), sum(member.capacity for member in view.members)
    copies = min(replication.total, len(view.members))
    return max(
        token_map.share(member.node, replication) / copies / (member.capacity / total)
        for member in view.members
    )


def racks_of(view):
    return "".join(view.member(owner).location.rack for owner in TokenMap(view).owners)


@pytest.mark.parametrize("size", [4, 7, 48])
def test_each_node_has_one_token_and_is_in_three_sets(size):
    view = chain_of(nodes(size))
    assert all(len(member.tokens) == 1 for member in view.members)
    assert len(sets_of(view)) == size
    assert fullest(view) < 1.01


def test_a_ring_that_grows_and_shrinks_stays_balanced_and_moves_little():
    view, random = chain_of(nodes(3)), Random(1)
    for is_join in [True] * 45 + [False] * 44:
        going = [] if is_join else [random.choice(view.members)]
        begun = changing(view, nodes(is_join), going)
        view = begun.ended()
        assert moved_share(begun, THREE) * len(view.members) < (2 if is_join else 3.5)
        assert fullest(view) < 1.11
        assert fullest(view, simple(1)) < 1.11
        assert len(sets_of(view)) == len(view.members)


def test_tokens_far_from_a_newcomer_stay():
    view = chain_of(nodes(48))
    after = changing(view, nodes(1)).ended()
    assert sum(member in after.members for member in view.members) >= 30


def test_nodes_that_join_together_move_less_than_one_after_another():
    view = chain_of(nodes(24))
    together = moved_share(changing(view, nodes(24)), THREE) * 48
    in_turn = 0
    for _ in range(24):
        begun = changing(view, nodes(1))
        view = begun.ended()
        in_turn += moved_share(begun, THREE) * len(view.members)
    assert together < 0.6 * in_turn * 48 / 24
    assert together < 25


def test_an_heir_takes_a_place_and_nothing_else_moves():
    view = changing(chain_of(nodes(11)), nodes(1)).ended()
    dead = view.members[3]
    heir = msgspec.structs.replace(node(), tokens=dead.tokens)
    after = changing(view, [heir], [dead]).ended()
    assert set(after.members) == {heir, *view.members} - {dead}


def test_laying_a_chain_out_again_moves_nothing():
    view = chain_of(nodes(3))
    for _ in range(20):
        view = changing(view, nodes(1)).ended()
        assert next_chain(view, view.members, [THREE], is_asked=True) == view.members


@pytest.mark.parametrize("arrivals", ["BCABCABC", "AABBBCCC", "BCABCABCAABBCC", "AAABBCCBBCC"])
def test_equal_racks_alternate_in_whichever_order_they_came(arrivals):
    view = chain_of([node(rack="A")])
    for rack in arrivals:
        view = changing(view, [node(rack=rack)]).ended()
    order = racks_of(view)
    assert order == order[:3] * (len(order) // 3)
    assert fullest(view, BY_RACK) < 1.11


@pytest.mark.parametrize(
    "capacities", [(1,) * 7 + (2,), (1, 1, 1.5, 1.5, 2, 2), (0.5, 1, 1, 1, 1)]
)
def test_shares_follow_capacities(capacities):
    view = chain_of([node(capacity=capacity) for capacity in capacities])
    assert fullest(view, simple(1)) < 1.01
    assert fullest(view) < 1.13


def test_unequal_machines_share_their_copy_evenly_among_their_nodes():
    view = chain_of([node(machine) for machine in "aaabbcc"])
    shares = [TokenMap(view).share(member.node, THREE) for member in view.members]
    assert shares == pytest.approx([1 / 3] * 3 + [1 / 2] * 4, abs=0.01)
    assert len(sets_of(view)) == 7


def test_pinned_tokens_never_move():
    tokens = (leaf_end(4095), leaf_end(9000))
    pinned = msgspec.structs.replace(node(), tokens=tokens, is_pinned=True)
    view = chain_of([pinned, *nodes(4)])
    for coming, going in ((3, 0), (0, 2), (1, 1)):
        others = [member for member in view.members if not member.is_pinned]
        view = changing(view, nodes(coming), others[:going]).ended()
        assert pinned in view.members
    assert {each.node: each.tokens for each in with_vnodes(view.members)}[pinned.node] == tokens


def test_a_join_leaves_another_datacenter_alone():
    west = [node(datacenter="west") for _ in range(4)]
    view = chain_of([*nodes(4), *west])
    assert fullest(view, simple(1)) < 1.01
    for datacenter in ("east", "west"):
        after = changing(view, [node(datacenter=datacenter)]).ended()
        others = [each for each in view.members if each.location.datacenter != datacenter]
        assert set(others) <= set(after.members)


@pytest.mark.parametrize("seed", range(40))
def test_no_change_puts_two_copies_on_one_machine(seed):
    random = Random(seed)
    racks = {machine: random.choice("ABC"[: seed % 3 + 1]) for machine in "abcdef"}
    replications = [simple(2), THREE, BY_RACK, simple(random.choice((3, 4, 5)))]

    def some():
        machines = random.choices("abcdef"[: 3 + seed % 4], k=random.randint(1, 4))
        capacities = (1, 1, 1, 2, 0.5) if seed % 5 == 0 else (1,)
        return [node(each, racks[each], random.choice(capacities)) for each in machines]

    view = chain_of(some(), replications)
    for _ in range(6):
        going = random.sample(view.members, random.randint(0, min(2, len(view.members) - 1)))
        view = changing(view, some(), going, replications).ended()
        assert all(is_leaf_end(token) for member in view.members for token in member.tokens)
        machine_of = {member.node: member.machine for member in view.members}
        for replication in replications:
            if replication.total <= len(set(machine_of.values())):
                for replicas in sets_of(view, replication):
                    assert len({machine_of[each] for each in replicas}) == replication.total


def test_vnodes_keep_machines_apart_only_by_racks():
    members = with_vnodes([node(machine, rack=machine) for machine in "aabbcc"])
    assert shared_machine(members, THREE) in ("a", "b", "c")
    assert shared_machine(members, BY_RACK) == ""
    assert shared_machine(members, simple(4)) == ""  # There are not enough machines.


def test_an_encoded_view_keeps_its_chain_and_its_machines():
    plain = RingView(b"", 1, tuple(nodes(2)), incarnations=())
    for view in (
        msgspec.structs.replace(plain, is_chain=True),
        plain.begun(Change("", plain.members, is_chain=True)),
        plain.begun(Change("", (*plain.members, node("a")))),
    ):
        assert decode(encode(view)) == view
