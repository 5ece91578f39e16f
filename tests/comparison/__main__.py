"""Compares each door with its reference, on rings and thresholds that are drawn from seeds.

The exit status is 1 if an answer differed, and 2 if a seed was disturbed at every attempt.
"""

import argparse
import itertools
import os
import signal
import sys
import tempfile
from collections.abc import Iterable
from pathlib import Path

from tests.acceptance.old_release import sources
from tests.comparison.play import DOORS, SOURCES, Outcome, play
from tests.comparison.rings import SHAPES

# What CI plays. A model gets one seed with many small thresholds.
_SEEDS = {
    # Seed 40 is one node whose transactions stay short enough to need no log.
    "redis": [*range(len(SHAPES)), 40],
    "cql": [21],
    "dynamodb": [5],
    "events": [1, 2],
    "fields": [0, 3],
    "kafka": [0],
    "maps": [14],
    "s3": [10],
    "sqs": [15],
}


def main() -> int:
    options = _parser().parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # Stops all servers, too.
    runs = (
        (seed, door) for seed in options.seeds or itertools.count() for door in options.doors
    )
    if not (options.seeds or options.cpu_minutes):
        runs = ((seed, door) for door in options.doors for seed in _SEEDS[door])
    outcomes: list[Outcome] = []
    with tempfile.TemporaryDirectory(prefix="anel-commit-") as folder:
        tree = sources(Path(folder), options.commit) if options.commit else SOURCES
        for seed, door in runs:
            if options.cpu_minutes and _cpu_minutes() >= options.cpu_minutes:
                break
            outcomes.append(outcome := play(door, seed, tree))
            print(f"[{_cpu_minutes():5.1f} CPU min] {outcome}", flush=True)
    different = [each for each in outcomes if each.difference]
    undecided = [each for each in outcomes if each.answers is None and not each.difference]
    print(
        f"{len(outcomes)} runs in {_cpu_minutes():.1f} CPU minutes: "
        f"{sum(each.answers or 0 for each in outcomes)} answers were the same, and "
        f"{sum(len(each.disturbances) for each in outcomes)} attempts were given up\n"
        f"different: {_named(different)}\nwithout a verdict: {_named(undecided)}"
    )
    return 1 if different else 2 if undecided else 0


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m tests.comparison", description=__doc__)
    parser.add_argument("--doors", nargs="+", choices=DOORS, default=DOORS)
    parser.add_argument(
        "--seeds", type=_seeds, metavar="A-B", help="default: those that CI plays"
    )
    parser.add_argument(
        "--cpu-minutes",
        type=float,
        metavar="N",
        help="play further seeds until all processes together have used so much",
    )
    parser.add_argument(
        "--commit",
        default=os.environ.get("ANEL_COMMIT"),
        help="run the nodes of this commit; default: ANEL_COMMIT, or else this checkout",
    )
    return parser


def _seeds(text: str) -> range:
    first, _, last = text.partition("-")
    return range(int(first), int(last or first) + 1)


def _cpu_minutes() -> float:
    """Return the time of this process and of all its descendants that have ended."""
    return sum(os.times()[:4]) / 60


def _named(outcomes: Iterable[Outcome]) -> str:
    return ", ".join(f"{each.door} {each.seed}" for each in outcomes) or "none"


if __name__ == "__main__":
    sys.exit(main())
