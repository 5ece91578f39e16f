"""Experiments on Chord rings in order: their arithmetic agrees with tables, and can fail."""

from random import Random

import pytest

from anel.lab.chord.rules import Rule, route, successor
from anel.lab.experiment import Bench, Estimate, Findings, Table
from anel.lab.experiments.chord import (
    chord_failures,
    chord_load,
    chord_path_length,
    chord_rules,
)
from anel.lab.experiments.chord.chord_arrays import draw_ring, percentile, walk, walk_by_tables
from anel.lab.experiments.chord.chord_omissions import Omission, flawed_owner
from anel.lab.experiments.chord.chord_survivors import Survivors
from tests.unit.lab.chord.golden import BITS, EXTRA, OWNER, PAIRS, RING


def test_the_walk_on_arrays_takes_the_hops_of_real_finger_tables() -> None:
    random = Random(4)
    nodes = draw_ring(random, 64)
    for _ in range(100):
        source, key = random.choice(nodes), random.getrandbits(160)
        found = walk(nodes, source, key)
        assert found == walk_by_tables(nodes, source, key)
        assert found.owner == successor(nodes, key)


def test_with_nothing_left_out_the_flawed_rule_is_the_rule() -> None:
    for rule in Rule:
        for pair in PAIRS:
            found = flawed_owner(RING, *pair, BITS, rule=rule, omission=Omission.NOTHING)
            assert found == OWNER[pair[1]] == route(RING, *pair, BITS, rule=rule).owner


@pytest.mark.parametrize(
    ("omission", "beyond", "at_or_beyond"),
    [
        (Omission.NO_LOCAL_CHECK, 81, 9),
        (Omission.NO_WRAP, 98, 93),
        (Omission.NO_LAST, 105, 96),
        (Omission.STRAIGHT, 103, 65),
    ],
)
def test_each_omission_gives_so_many_wrong_answers_of_288(
    omission: Omission, beyond: int, at_or_beyond: int
) -> None:
    for rule, count in ((Rule.BEYOND, beyond), (Rule.AT_OR_BEYOND, at_or_beyond)):
        wrong = [
            pair
            for pair in PAIRS
            if flawed_owner(RING, *pair, BITS, rule=rule, omission=omission) != OWNER[pair[1]]
        ]
        assert len(wrong) == count


def test_all_counts_of_the_chapters_figure_are_met() -> None:
    findings = Findings()
    chord_rules.run(Bench(findings, name="chord-rules"))
    counts = [each.ours.mean for each in findings.comparisons]
    assert counts == [30, 0, 0, 81, 98, 105, 59, 39]
    assert [each.ours.mean for each in findings.comparisons if each.published] == [0, 0]
    assert not findings.broken
    pairs = findings.items[-3]
    assert isinstance(pairs, Table)
    assert [list(row) for row in pairs.rows] == EXTRA["direct_forward_wrong_gt"]


def test_a_join_is_told_in_the_chapters_five_steps() -> None:
    findings = Findings()
    chord_rules.run(Bench(findings, name="chord-rules"))
    told = [item for item in findings.items if isinstance(item, str)]
    assert [line[:4] for line in told[0].splitlines() if line.startswith("> ")][1:] == [
        f"> {step}." for step in range(1, 6)
    ]


def test_the_dead_cost_time_outs_and_no_look_up() -> None:
    random = Random(2)
    left = Survivors(draw_ring(random, 100), 20, 0.3, random)
    found = []
    for _ in range(200):
        key = random.getrandbits(160)
        found.append(left.search(random.choice(left.living), key))
        assert found[-1].owner == left.owner(key)
    assert sum(each.timeouts for each in found) > 0


def test_with_few_successors_half_the_nodes_dying_loses_look_ups() -> None:
    random = Random(2)
    left = Survivors(draw_ring(random, 100), 2, 0.5, random)
    keys = [random.getrandbits(160) for _ in range(200)]
    assert any(left.search(left.living[0], key).owner != left.owner(key) for key in keys)


def test_a_mean_that_is_half_a_hop_off_does_not_hold() -> None:
    findings = Findings()
    bench = Bench(findings, name="chord-path-length")
    for mean in (5.4, 5.0, 5.32):
        chord_path_length.compare_mean(bench, 11, Estimate(mean, 0.1))
    assert [each.holds for each in findings.comparisons] == [True, False, False]


def test_a_look_up_that_finds_somebody_elses_key_is_not_passed_over() -> None:
    found = walk([5, 9], 5, 7)
    with pytest.raises(AssertionError, match="but the owner is 5"):
        chord_path_length.check_owner(found, 5)


def test_a_longer_path_than_the_papers_does_not_hold() -> None:
    findings = Findings()
    bench = Bench(findings)
    chord_failures.compare(
        bench, 0.5, hops=Estimate(5.3, 0.1), on_way=Estimate(5), wrong=Estimate(0.05)
    )
    assert [each.holds for each in findings.comparisons] == [False, False, None]


def test_keys_go_to_the_first_identifier_at_or_after_them() -> None:
    class Fixed(Random):
        def random(self) -> float:
            return drawn.pop()

    drawn = [0.1, 0.2, 0.21, 0.5, 0.95]
    held = [0, 0, 0]
    chord_load.add_keys(held, [0.2, 0.5, 0.9], Fixed(), 5)
    assert held == [3, 2, 0]


def test_a_percentile_is_a_value_that_was_there() -> None:
    assert [percentile([1, 2, 3, 4], share) for share in (0.01, 0.5, 0.99)] == [1, 2, 4]
