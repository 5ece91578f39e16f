"""The product's tokens as a division: nearly even, a joiner takes its share from many."""

from random import Random

from anel.lab.experiments.dynamo.own_tokens import own_tokens
from anel.lab.overlay.division.division import counts, movement

BITS = 160
CHANCE = Random(5)
KEYS = [CHANCE.randrange(1 << BITS) for _ in range(4000)]


def test_hosts_are_even_before_and_after_a_join() -> None:
    division = own_tokens(range(6), 16, BITS)
    joined = division.with_host(6, Random(1))
    for each in (division, joined):
        held = counts(each, KEYS)
        assert max(held.values()) / min(held.values()) < 1.5
    moved = movement(division, joined, KEYS)
    assert moved.needless == 0
    assert moved.ends == 6


def test_a_leavers_keys_go_to_those_that_stay() -> None:
    division = own_tokens(range(6), 16, BITS)
    left = division.without_host(0, Random(1))
    assert left.hosts == (1, 2, 3, 4, 5)
    assert movement(division, left, KEYS).needless == 0
