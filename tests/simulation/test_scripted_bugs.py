"""Planted bugs are caught by long scripted storms too, and one is shrunk in docs/design/simulation.md.

With ANEL_REWRITE=1 in the environment that transcript is searched, shrunk and written anew;
read the difference before you keep it.
"""

import logging
import os
import re
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from anel.cli.lab.sim import SimOptions
from anel.simulation.script import Fault, draw_script
from anel.simulation.scripted import scripted
from anel.simulation.shrinking import shrink, with_steps
from anel.simulation.transcript import transcript
from tests.simulation import test_cql_storms as planted_in_cql
from tests.simulation import test_planted_bugs as planted
from tests.simulation.scenarios.bugs.of_acknowledgements import repeated_ack_counted_twice

SEEDS = 100
PAGE = Path(__file__).resolve().parents[2] / "docs/design/simulation.md"
BLOCK = re.compile(r"(<!-- shrunk -->\n```\n)(.*?)(```\n)", re.DOTALL)
TIME = re.compile(r" *[\d.]+ ms")  # Any new message between nodes shifts these.
Plant = Callable[[pytest.MonkeyPatch], None]


class Hunt(NamedTuple):
    """Where a bug is looked for."""

    cql: bool = False
    faults: tuple[Fault, ...] | None = None


NETWORK, CRASHES, CLOCKS = Fault.NETWORK, Fault.CRASHES, Fault.CLOCKS
HUNTS: dict[Plant, Hunt] = {
    planted.range_tombstone_depends_on_order: Hunt(faults=(NETWORK, CRASHES)),
    planted.expiry_by_the_replicas_clock: Hunt(faults=(NETWORK, CLOCKS)),
    planted.ties_keep_what_came_first: Hunt(),
    planted.unknown_outcome_told_as_failure: Hunt(cql=True),
    planted.anti_entropy_that_only_pretends: Hunt(),
    planted.quorum_of_one: Hunt(),
    planted.ring_forgotten_on_restart: Hunt(),
    planted_in_cql.an_overwritten_map_keeps_its_elements: Hunt(cql=True),
    planted_in_cql.an_overwritten_map_loses_its_new_elements: Hunt(cql=True),
    planted_in_cql.a_range_deletion_that_ends_too_early: Hunt(cql=True, faults=(NETWORK,)),
}


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


def is_caught(seed: int, hunt: Hunt) -> bool:
    script = draw_script(seed, cql=hunt.cql, faults=hunt.faults)
    return bool(scripted(script).run().complaints)


@pytest.mark.parametrize("plant", HUNTS, ids=lambda plant: plant.__name__)
def test_a_planted_bug_is_caught(plant: Plant, monkeypatch: pytest.MonkeyPatch) -> None:
    plant(monkeypatch)
    hunt = HUNTS[plant]
    assert any(is_caught(seed, hunt) for seed in range(SEEDS)), f"{SEEDS} seeds did not notice"


def told(seed: int, steps: tuple[int, ...]) -> str:
    """Play some steps of a seed, and tell what happens as the page does."""
    run = scripted(with_steps(draw_script(seed), steps))
    command = SimOptions(seed=seed).command(steps)
    return f"{command}\n\n{transcript(run, run.run())}\n"


def shrunk() -> str:
    """Find a seed that catches the bug, leave steps out, and tell what happens then."""
    for seed in range(SEEDS):
        script = draw_script(seed)
        verdict = scripted(script).run()
        if verdict.complaints:
            return told(seed, shrink(script, verdict, lambda f: scripted(f).run()).steps)
    raise AssertionError(f"{SEEDS} seeds did not notice")


def test_the_page_shows_a_bug_as_it_is_shrunk_and_played(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    repeated_ack_counted_twice(monkeypatch)
    page = PAGE.read_text()
    if os.environ.get("ANEL_REWRITE"):
        PAGE.write_text(BLOCK.sub(lambda match: f"{match[1]}{shrunk()}{match[3]}", page))
        return
    found = BLOCK.search(page)
    assert found is not None
    words = found[2].splitlines()[0].split()
    steps = tuple(int(step) for step in words[-1].split(","))
    played = told(int(words[3]), steps)
    is_same = TIME.sub("", found[2]) == TIME.sub("", played)
    assert is_same, f"{played}\nANEL_REWRITE=1 writes the page anew"
    assert "BAD" in played
    for index in range(len(steps)):
        fewer = with_steps(draw_script(int(words[3])), steps[:index] + steps[index + 1 :])
        assert not scripted(fewer).run().complaints, "this step can be left out"
