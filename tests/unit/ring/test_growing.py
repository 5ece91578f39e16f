"""Under test: anel.ring.placement: the ring's own keyspace has three copies once it can."""

from itertools import pairwise, permutations

from anel.data.replication import by_datacenter, simple
from anel.ring.placement import grown, spread_anew
from anel.ring.ring_view import Location, Member, Placed
from tests.kit.nodes import node_id


def nodes_on(machines):
    return tuple(
        Member(node_id(number), ("node", number), Location(), (number,), machine=machine)
        for number, machine in enumerate(machines)
    )


def copies_on(machines, present=1):
    placed = Placed("redis", 0, simple(present), grows=True)
    return grown([placed], nodes_on(machines))[0].replication.total


def test_copies_follow_the_ring_up_to_three() -> None:
    assert [copies_on([""] * nodes) for nodes in range(1, 6)] == [1, 2, 3, 3, 3]


def test_the_nodes_of_one_machine_add_one_copy() -> None:
    assert [copies_on(each) for each in ("aaaa", "aabb", "aabbc", "abcd")] == [1, 2, 3, 3]


def test_a_copy_is_given_up_only_for_want_of_nodes() -> None:
    assert [copies_on(each, present=3) for each in ("aaa", "aab", "ab")] == [3, 3, 2]


def test_what_somebody_chose_stays() -> None:
    placed = Placed("shop", 0, simple(2))
    assert grown([placed], nodes_on([""] * 5)) == (placed,)


def nodes_in(datacenters):
    return tuple(
        Member(node_id(number), ("node", number), Location(datacenter), (number,))
        for number, datacenter in enumerate(datacenters)
    )


def after_joins(order):
    placed = (Placed("redis", 0, simple(1), grows=True),)
    for count in range(1, len(order)):
        placed = grown(placed, nodes_in(order[: count + 1]), nodes_in(order[:count]))
    assert (
        spread_anew(placed, nodes_in(order)) == placed
    )  # So the status has nothing to warn of.
    return placed[0].replication


def test_three_datacenters_get_a_copy_each_in_whatever_order_nodes_join() -> None:
    placements = {after_joins(order) for order in set(permutations("aaabbc"))}
    assert placements == {by_datacenter({"a": 1, "b": 1, "c": 1})}


def test_of_two_datacenters_the_first_with_two_nodes_keeps_the_majority() -> None:
    for order in set(permutations("aaabbbb")):
        assert after_joins(order).copies_in(sorted(order[:3])[1]) == 2


def test_a_fourth_datacenter_moves_nothing() -> None:
    assert after_joins("bcdaaa") == by_datacenter({"b": 1, "c": 1, "d": 1})


def test_majorities_that_an_earlier_release_has_parted_are_brought_to_that_of_redis() -> None:
    in_a, in_b = by_datacenter({"a": 2, "b": 1}), by_datacenter({"a": 1, "b": 2})
    placed = (Placed("dynamodb", 0, in_b, grows=True), Placed("redis", 0, in_a, grows=True))
    assert grown(placed, nodes_in("aabbb"), nodes_in("aabb")) == placed
    assert {each.replication for each in spread_anew(placed, nodes_in("aabbb"))} == {in_a}


def in_turn(*rings, placed=None):
    """Return the placement of `redis` after each of some changes, which begin with the first ring."""
    placed = placed or Placed("redis", 0, by_datacenter({"a": 2, "b": 1}), grows=True)
    found = [placed]
    for former, members in pairwise(rings):
        found += grown(found[-1:], members, former)
    return [(dict(each.replication.factors), each.home) for each in found[1:]]


def in_racks(names):
    return tuple(
        Member(node_id(number), ("node", number), Location(*name), (number,))
        for number, name in enumerate(names.split())
    )


def test_a_majority_that_had_to_move_returns_with_the_machines() -> None:
    assert in_turn(*map(nodes_in, ["aabbb", "abbb", "abb", "aabb"])) == [
        ({"a": 1, "b": 2}, "a"),
        ({"a": 1, "b": 2}, "a"),
        ({"a": 2, "b": 1}, ""),
    ]


def test_a_home_is_forgotten_with_its_last_machine_and_for_a_third_datacenter() -> None:
    for then in ("bbb", "abbc"):
        assert in_turn(*map(nodes_in, ["aabbb", "abbb", then]))[-1][1] == ""


def test_an_unspread_keyspace_that_loses_a_machine_keeps_its_majority() -> None:
    placed = Placed("redis", 0, by_datacenter({"a": 3}), grows=True)
    rings = in_racks("a1 a2 a3 b1 b2 b3"), in_racks("a1 a2 b1 b2 b3")
    assert in_turn(*rings, placed=placed) == [({"a": 2, "b": 1}, "")]


def test_a_majority_whose_return_would_cost_a_rack_waits_for_the_operator() -> None:
    whole = in_racks("a1 a1 b1 b2")
    assert in_turn(whole, whole[1:], whole)[-1] == ({"a": 1, "b": 2}, "a")
    away = Placed("redis", 0, by_datacenter({"a": 1, "b": 2}), grows=True, home="a")
    assert spread_anew([away], whole[1:]) == spread_anew([away], whole, "b") == (away,)
    assert spread_anew([away], whole) == (
        Placed("redis", 0, by_datacenter({"a": 2, "b": 1}), grows=True),
    )
