"""Plant each bug that has a scenario, and say how often its storm catches it by chance.

    python -m tools.soak_bugs                          100 seeds of each bug: over an hour of CPU
    python -m tools.soak_bugs short_read --seeds 500   more of one
    python -m tools.soak_bugs --first 1000             other seeds

The scenarios in tests/simulation/scenarios/bugs guard these bugs. The rates measure the storms: if one
falls from release to release, the storms have become worse at finding bugs of that kind.
"""

import argparse
import gc
import multiprocessing
import signal
import sys
import time
from collections.abc import Iterator, Sequence
from itertools import islice
from typing import NamedTuple

import pytest

from tests.simulation.scenarios.bugs.all_bugs import BUGS
from tools.soak import CPU_S_MAX, commit, prepare

SEEDS = 100  # Many of the bugs are caught by fewer than one seed in ten.


class Rate(NamedTuple):
    """How one bug fared in its storm."""

    name: str
    caught: int
    seeds: int
    cpu_s: float

    def line(self) -> str:
        """Say it in one line of the table."""
        share = self.caught / self.seeds
        return f"{share:4.0%} {self.caught:4} of {self.seeds} {self.cpu_s:7.1f} s of CPU  {self.name}"


def play(name: str, seed: int) -> tuple[bool, float]:
    """Play one seed with a bug; return whether it was caught, and the CPU seconds."""
    gc.collect()  # Worlds keep the collector away while they live: the last one goes now.
    bug, began_s = BUGS[name], time.process_time()
    bug.prepare()
    signal.setitimer(signal.ITIMER_PROF, CPU_S_MAX)
    with pytest.MonkeyPatch.context() as patch:
        bug.plant(patch)
        try:
            is_caught = bool(bug.storm(seed))
        except Exception as error:  # noqa: BLE001 - A broken invariant or a crash is a catch.
            # The storm's own code may be at fault instead, which the rate would hide.
            print(f"{name}, seed {seed}, counts as caught: {error!r}", file=sys.stderr)
            is_caught = True
        finally:
            signal.setitimer(signal.ITIMER_PROF, 0)
    return is_caught, time.process_time() - began_s


def _play(pair: tuple[str, int]) -> tuple[bool, float]:
    return play(*pair)


def rates(names: Sequence[str], seeds: range, processes: int) -> Iterator[Rate]:
    """Yield each bug's rate as soon as its seeds have been played."""
    context = multiprocessing.get_context("spawn")
    with context.Pool(processes, prepare, maxtasksperchild=200) as pool:
        plays = pool.imap(_play, [(name, seed) for name in names for seed in seeds])
        for name in names:
            catches, times_s = zip(*islice(plays, len(seeds)), strict=True)
            yield Rate(name, sum(catches), len(seeds), sum(times_s))


def main() -> None:
    """Print the rates, and last how many of the bugs only their scenarios catch."""
    parser = argparse.ArgumentParser(prog="python -m tools.soak_bugs", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("bugs", nargs="*", metavar="BUG", help="default: all of them")
    parser.add_argument("--seeds", type=int, default=SEEDS, help="how many of each bug")
    parser.add_argument("--first", type=int, default=0, help="the first seed")
    parser.add_argument("--processes", type=int, default=multiprocessing.cpu_count())
    options = parser.parse_args()
    if unknown := [name for name in options.bugs if name not in BUGS]:
        parser.error(f"no bug is named {unknown[0]!r}: use {', '.join(BUGS)}")
    if options.seeds < 1:
        parser.error("--seeds must be at least 1")
    names = options.bugs or list(BUGS)
    seeds = range(options.first, options.first + options.seeds)
    missed = 0
    for rate in rates(names, seeds, options.processes):
        print(rate.line(), flush=True)
        missed += not rate.caught
    print(f"On {commit()}, seeds {seeds[0]} to {seeds[-1]} miss {missed} of {len(names)} bugs.")


if __name__ == "__main__":
    main()
