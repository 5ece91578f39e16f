"""Costs of searches are counted in messages, and known graphs give known figures."""

from unittest.mock import Mock

from anel.lab.experiment import Bench
from anel.lab.experiments.overlay.search_dfs import EXPERIMENT as DIVES
from anel.lab.experiments.overlay.search_flood import EXPERIMENT as FLOODS
from anel.lab.experiments.overlay.search_random_walk import EXPERIMENT as WALKS
from anel.lab.experiments.overlay.searching import grow, measure, objects


def test_a_flood_of_one_hop_costs_a_message_a_link() -> None:
    bench = Bench(Mock(), name="x")
    grown = grow(bench, 30)
    keys = [b"nobody has it"] * 5
    degrees = {len(node.links) for node in grown.nodes}
    cost = measure(
        grown, keys, bench.random(), lambda node, key, done: node.searcher.flood(key, 1, done)
    )
    assert cost.found == 0
    assert min(degrees) <= cost.messages.mean <= max(degrees)


def test_objects_lie_on_as_many_nodes_as_asked() -> None:
    bench = Bench(Mock(), name="x")
    grown = grow(bench, 20)
    (key,) = objects(grown, bench, 1, 5)
    assert sum(node.holds(key) for node in grown.nodes) == 5
    assert len(grown.hops_from(0)) == 20


def test_each_join_is_counted_and_all_of_them_are_what_was_sent() -> None:
    grown = grow(Bench(Mock(), name="x"), 30)
    assert len(grown.joins) == 29
    assert min(grown.joins) >= 4
    assert sum(grown.joins) == sum(node.sent for node in grown.nodes)


def test_the_searches_are_in_the_lab() -> None:
    names = [one.name for one in (FLOODS, DIVES, WALKS)]
    assert names == ["search-flood", "search-dfs", "search-random-walk"]
