"""Storms over whole nodes: many seeds keep every promise, and a seed replays exactly.

`ANEL_SEED=7 pytest tests/simulation` plays one seed and prints its verdict.
"""

import logging
import os
import subprocess
import sys
from collections.abc import Iterator

import pytest

from anel.simulation.storm import play
from tests.process.kit.evidence import by_length

SEEDS = 64
PARTS = 8  # So that a failure names few seeds, and progress is seen.
# Faults under which a bug has shown; the interleaving may differ
# (docs/design/simulation.md#scenarios).
REGRESSIONS = {
    0: "a restarted node began ten seconds ahead of its peers' clocks and was refused so long",
    22: "anti-entropy compared without a pause while a range had no living replica",
    364: "hints counted twice, or not at all, when the wall clock jumped back over a restart",
    512: "the same, at QUORUM",
    27: "the checker took an expired value for a lost one",
}


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


@pytest.mark.parametrize("part", range(by_length(2, PARTS)))
def test_storms_keep_every_promise(part: int) -> None:
    chosen = os.environ.get("ANEL_SEED")
    seeds = [int(chosen)] if chosen else range(part, SEEDS, PARTS)
    verdicts = [play(seed) for seed in seeds]
    if chosen:
        sys.stdout.writelines(f"{verdict}\n" for verdict in verdicts)
    bad = [str(verdict) for verdict in verdicts if verdict.complaints]
    assert not bad, "\n".join(bad)
    assert sum(verdict.acknowledged for verdict in verdicts) >= 10 * len(verdicts), (
        "too few writes got through to mean anything"
    )


@pytest.mark.parametrize("seed", sorted(REGRESSIONS))
def test_seeds_that_found_something_stay_good(seed: int) -> None:
    assert play(seed).complaints == [], REGRESSIONS[seed]


def test_a_seed_replays_exactly_whatever_the_hash_seed() -> None:
    code = (
        "import logging; logging.disable(50)\n"
        "from anel.simulation.storm import play\n"
        "print([(play(seed).digest, play(seed).acknowledged) for seed in (3, 10, 11)])"
    )
    runs = [
        subprocess.run(
            [sys.executable, "-c", code],
            env={**os.environ, "PYTHONHASHSEED": hash_seed},
            capture_output=True,
            text=True,
            check=True,
        ).stdout
        for hash_seed in ("0", "12345")
    ]
    assert runs[0] == runs[1]
    assert play(3).digest != play(4).digest
