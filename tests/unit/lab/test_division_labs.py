"""identification, load-division and dynamo-strategies: small runs keep their promises."""

from random import Random

import pytest

from anel.lab.experiment import Bench, Findings, Table
from anel.lab.experiments.dynamo import dynamo_strategies, identification, load_division
from anel.lab.experiments.dynamo.people import people
from anel.lab.overlay.division.buckets import BucketPerHost
from anel.lab.overlay.division.consistent import consistent_hashing
from anel.lab.overlay.hashing import POLYNOMIAL

POPULATION = people(1500, Random("people"))


@pytest.fixture
def findings() -> Findings:
    return Findings()


def bench(findings: Findings, name: str) -> Bench:
    return Bench(findings, quick=True, name=name)


def test_names_and_cpfs_have_the_problems_that_the_chapter_says(findings: Findings) -> None:
    identification.compare_names(bench(findings, "identification"), POPULATION)
    identification.compare_cpfs(bench(findings, "identification"), POPULATION)
    assert len(findings.comparisons) == 4
    assert findings.broken == []


def test_a_directory_doubles_the_requests_of_a_get(findings: Findings) -> None:
    identification.compare_counters(bench(findings, "identification"), POPULATION)
    table = findings.items[0]
    assert isinstance(table, Table)
    assert [row[1] for row in table.rows] == [1, 1, 2, identification.HOSTS, 1]
    assert table.rows[2][2] > 1  # type: ignore[operator]  # Whoever has it takes part in all.
    assert findings.broken == []


def test_hashes_spread_what_was_uneven(
    findings: Findings, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(identification, "SEGMENTS", 32)
    identification.compare_hashes(bench(findings, "identification"), POPULATION)
    assert len(findings.comparisons) == 6
    assert findings.broken == []


def test_a_hash_that_does_not_spread_breaks_the_promise(
    findings: Findings, monkeypatch: pytest.MonkeyPatch
) -> None:
    poor = POLYNOMIAL
    monkeypatch.setattr(identification, "KEY_HASHES", (poor,))
    monkeypatch.setattr(identification, "POLYNOMIAL", None)
    with pytest.raises(AttributeError):  # After the poor one comes the missing contrast.
        identification.compare_hashes(bench(findings, "identification"), POPULATION)
    assert len(findings.broken) == 2


def test_crafted_keys_share_a_token_and_guessed_ones_do_not(findings: Findings) -> None:
    identification.show_hot_spot(bench(findings, "identification"))
    table = findings.items[0]
    assert isinstance(table, Table)
    assert [row[4] == 1 for row in table.rows] == [True, False]
    assert findings.broken == []


def test_moves_are_measured_from_one_beginning() -> None:
    samples = load_division._Samples([], [], [], [])
    keys = range(3000)
    load_division.measure(
        samples, lambda hosts, _: BucketPerHost(hosts), (0, 1, 2), keys, random=Random(1)
    )
    assert samples.joins[0].moved == pytest.approx(3 / 4)
    assert samples.leaves[0].needless > 0.2
    assert samples.most == samples.least == [1.0]


def test_ways_are_told_apart_by_what_a_change_moves(findings: Findings) -> None:
    hosts = tuple(range(6))
    chance = Random(3)
    keys = [chance.randrange(1 << load_division.BITS) for _ in range(2000)]
    found = {}
    for name, make in load_division.divisions():
        found[name] = load_division._Samples([], [], [], [])
        for trial in range(5):
            load_division.measure(found[name], make, hosts, keys, random=Random(trial))
    load_division.show_balance(bench(findings, "load-division"), found, len(hosts))
    load_division.show_suffixes(bench(findings, "load-division"), keys)
    load_division.compare_promises(bench(findings, "load-division"), found, len(hosts))
    assert len(findings.comparisons) == 7
    assert findings.broken == []


def test_strategies_differ_as_the_paper_found(
    findings: Findings, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(dynamo_strategies, "KEYS", 400)
    at = bench(findings, "dynamo-strategies")
    shares = [
        sum(
            dynamo_strategies.efficiency(make(900, at.random(name, trial)).shares(3))
            for trial in range(5)
        )
        for name, make in dynamo_strategies.STRATEGIES
    ]
    assert shares[2] > shares[0] > shares[1]


def test_efficiency_is_1_when_all_have_the_same() -> None:
    assert dynamo_strategies.efficiency({0: 2.0, 1: 2.0}) == 1
    assert dynamo_strategies.efficiency({0: 1.0, 1: 3.0}) == pytest.approx(2 / 3)
    ring = consistent_hashing(range(30), 10, 160, Random(1))
    demand = dynamo_strategies.demand(ring, Random(2))
    assert 0 < dynamo_strategies.efficiency(demand) < 1
