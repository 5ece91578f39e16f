"""Rings whose nodes join, leave, die for good and are replaced while clients and trouble go on.

`ANEL_SEED=7 pytest tests/simulation/test_changing_storms.py` plays one seed of each kind;
`anel sim --seed 7 --changes` shows it.
"""

import logging
import os
from collections.abc import Callable, Iterator
from dataclasses import replace

import pytest

from anel.simulation.script import Script, draw_script, with_changes, with_purges
from anel.simulation.storms.conditional_script import draw_conditional_script
from anel.simulation.storms.conditional_storm import any_scripted
from tests.process.kit.evidence import by_length
from tests.simulation.scenarios.bugs import of_ring_changes
from tests.simulation.test_one_copy_storms import with_one_copy
from tools.soak_courses import COURSES

SEEDS = by_length(1, 4)  # Of each kind; `make soak ARGS=changes` plays more.
CHOSEN = os.environ.get("ANEL_SEED")


def plain(seed: int) -> Script:
    return draw_script(seed)


def cql(seed: int) -> Script:
    return draw_script(seed, cql=True)


def conditional(seed: int) -> Script:
    return draw_conditional_script(seed)


def one_copy(seed: int) -> Script:
    return with_one_copy(conditional(seed))


def purged(seed: int) -> Script:
    return with_purges(draw_script(seed, cql=seed % 2 == 1))


def purged_conditional(seed: int) -> Script:
    return with_purges(conditional(seed))


KINDS: dict[str, Callable[[int], Script]] = {
    "plain": plain,
    "cql": cql,
    "conditional": conditional,
    "one copy": one_copy,
    "purged": purged,
    "purged conditional": purged_conditional,
}
# Faults under which a ring has shown a bug; the interleaving may differ
# (docs/design/simulation.md#scenarios).
REGRESSIONS = {
    ("cql", 24): "two former owners kept in step, and each found the other busy for ever",
    ("cql", 12): "who was to replace a dead node was given up, and the dead one stayed",
    ("plain", 63): "a damaged disk waited for a change to end, and the change for the disk",
    ("conditional", 112): "a node that was replaced was waited for when all was judged",
    ("purged conditional", 5): "a newcomer asked one who did not know, for ever",
    ("cql", 1004): "a former owner took hints for rows that nobody asked it for any more",
}
# The same for `soaked`, by number.
SOAKED_SIZES = (5, 5, 6, 5, 8, 5, 12, 5, 7, 20)
SOAKED = {
    15: "a newcomer that had not heard that it was in was asked for a promise, and broke",
    54: "who had left was kept in mind for ever",
    6881: "a node was taken to toil in vain that served a client's long scan",
    10678: "in a large ring each node compares itself with more others than the judge thought",
    20699: "the judge counted timers that had been cancelled",
}

SOAKED_APART = {
    3138: "a keyspace had just been placed anew, and the judge looked at its former replicas",
    4890: "pages that were answered at once nested as deep as a client's scan was long",
    20188: "copies moved while a node left, and the judge looked at former replicas",
}


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


def complaints(kind: str, seed: int) -> list[str]:
    return any_scripted(with_changes(KINDS[kind](seed))).run().complaints


def soaked(number: int) -> Script:
    """Return a storm of the soak's course `changes`, at full length and on up to 20 nodes."""
    options = COURSES["changes"].options(number)
    nodes = SOAKED_SIZES[options.seed % len(SOAKED_SIZES)]
    return replace(options, nodes=nodes, minutes=None).script()


@pytest.mark.parametrize("seed", [int(CHOSEN)] if CHOSEN else range(SEEDS))
@pytest.mark.parametrize("kind", KINDS)
def test_a_changing_ring_keeps_every_promise(kind: str, seed: int) -> None:
    assert complaints(kind, seed) == []


@pytest.mark.parametrize(("kind", "seed"), REGRESSIONS)
def test_seeds_that_found_something_stay_good(kind: str, seed: int) -> None:
    assert complaints(kind, seed) == [], REGRESSIONS[kind, seed]


@pytest.mark.parametrize("number", [*SOAKED, *SOAKED_APART])
def test_what_a_soak_found_stays_good(number: int) -> None:
    script = soaked(number)
    assert any_scripted(script).run().complaints == [], {**SOAKED, **SOAKED_APART}[number]


def test_a_newcomer_that_restarts_has_not_missed_a_purge() -> None:
    script = with_changes(with_purges(draw_script(1011)))
    assert any_scripted(script).run().complaints == []


def test_seeds_that_found_something_stand_where_they_did() -> None:
    """Which runs stand in two datacenters was drawn later, and leaves them alone."""
    scripts = [with_changes(KINDS[kind](seed)) for kind, seed in REGRESSIONS]
    scripts += [soaked(number) for number in SOAKED]
    assert all(script.datacenters == 1 for script in scripts)


def test_a_change_that_ignores_the_new_replicas_is_caught(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    of_ring_changes.a_change_ends_before_rows_came(monkeypatch)
    of_ring_changes.any_replicas_are_a_quorum(monkeypatch)
    complaints = (each for seed in range(10) for each in of_ring_changes.changing_storm(seed))
    assert any("durably hold what was acknowledged" in each for each in complaints)
