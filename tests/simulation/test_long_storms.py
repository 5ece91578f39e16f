"""Long storms of 30 to 60 simulated seconds, with all kinds of trouble, plain and CQL.

Some seeds once found something, the others are the first ones; `make soak` plays new ones.
`anel sim --seed N [--cql] --shrink` plays a bad one again and makes it small.
"""

import logging
import os
import subprocess
import sys
from collections.abc import Iterator

import pytest

from anel.cli.lab.sim import SimOptions
from anel.simulation.scripted import scripted
from tests.process.kit.evidence import by_length
from tests.simulation.seeds import seeds

SEEDS = by_length(2, 4)
DIGESTS = 40
DIGEST_PARTS = 4
# By (seed, CQL), faults under which a ring has shown a bug (docs/design/simulation.md#scenarios).
REGRESSIONS = {
    (204, False): "the checker took a copy that a damaged disk lost for one never made",
    (249, False): "a ring whose damaged disk had not been found out was taken for healed",
    (
        514,
        True,
    ): "of a batch that no one acknowledged, a part hung on one disk when it was lost",
    (722, False): "two nodes refilled each other for ever: the end of a refill was not on disk",
    (897, True): "a node that still stood still was asked for its state",
    (949, True): "as 514, with a full disk beside the one that was lost",
    (2288, False): "the checker forgot that a clock's ceiling is lost with its disk",
    (
        3637,
        False,
    ): "the ring's log asked for ever what a lost majority of its voters cannot say",
    (3706, True): "a ring was taken for healed while links still held half of a batch",
    (1845, False): "a change of the schema that a node could not confirm yet was no failure",
}


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


def complaints(seed: int, cql: bool) -> list[str]:
    options = SimOptions(seed=seed, cql=cql)
    verdict = scripted(options.script()).run()
    return [f"{options.command(None)} --shrink: {each}" for each in verdict.complaints]


@pytest.mark.parametrize(("seed", "cql"), sorted(REGRESSIONS))
def test_what_a_seed_once_found_stays_mended(seed: int, cql: bool) -> None:
    assert complaints(seed, cql) == [], REGRESSIONS[seed, cql]


@pytest.mark.parametrize("cql", [False, True])
@pytest.mark.parametrize("seed", seeds(SEEDS))
def test_storms_keep_every_promise(seed: int, cql: bool) -> None:
    assert complaints(seed, cql) == []


@pytest.mark.parametrize("part", range(by_length(1, DIGEST_PARTS)))
def test_seeds_have_one_digest_whatever_the_hash_seed(part: int) -> None:
    code = (
        "import logging; logging.disable(50)\n"
        "from anel.simulation.script import draw_script\n"
        "from anel.simulation.scripted import scripted\n"
        f"for seed in range({part}, {DIGESTS}, {DIGEST_PARTS}):\n"
        "    script = draw_script(seed, cql=bool(seed // 4 % 2), duration_ms=10_000)\n"
        "    verdict = scripted(script).run()\n"
        "    print(seed, verdict.digest, verdict.acknowledged, verdict.reads)\n"
    )
    runs = [
        subprocess.run(
            [sys.executable, "-c", code],
            env={**os.environ, "PYTHONHASHSEED": hash_seed},
            check=True,
            capture_output=True,
            text=True,
        ).stdout
        for hash_seed in ("1", "2")
    ]
    assert runs[0] == runs[1]
    assert len(runs[0].splitlines()) == DIGESTS // DIGEST_PARTS
