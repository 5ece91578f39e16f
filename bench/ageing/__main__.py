"""Plays a year at constant live data, and exits with 1 if a figure has grown."""

import argparse
import logging
import os
import subprocess
import sys
import tempfile
import time
from contextlib import nullcontext
from pathlib import Path

from bench.ageing.figures import DISK, OBJECTS, PLAIN_ROWS, SERIAL_ROWS, Sample
from bench.ageing.leaks import LEAKS
from bench.ageing.verdict import peaks_of, table
from bench.ageing.year import SHORT, WHOLE, Year, play
from bench.counted import unpack


def main() -> int:
    options = _parser().parse_args()
    with tempfile.TemporaryDirectory(prefix="anel-ageing-") as folder:
        if options.commit:
            return _run_at(options.commit, Path(folder))
        logging.basicConfig(format="a node logs: %(message)s", level=logging.ERROR)
        year, samples = SHORT if options.short else WHOLE, []
        with LEAKS[options.leak]() if options.leak else nullcontext():
            for week, sample in enumerate(play(year, Path(folder), options.seed)):
                samples.append(sample)
                print(_progress(year, week, sample), flush=True)
    peaks = peaks_of(year, samples)
    grown = sum(bool(each.faults) for each in peaks)
    print(f"\n{table(peaks)}\n\n{grown} of {len(peaks)} figures grew.")
    if options.picture:
        from bench.ageing.picture import draw  # matplotlib would count as resident memory.

        draw(year, samples, options.picture)
    return 1 if grown else 0


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m bench.ageing", description=__doc__)
    parser.add_argument("--short", action="store_true", help=f"play {SHORT.weeks} quiet weeks")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--picture", type=Path, metavar="FILE", help="draw the figures")
    parser.add_argument("--leak", choices=LEAKS, help="plant a leak, which must be found")
    parser.add_argument("--commit", help="run the nodes of this commit")
    return parser


def _run_at(commit: str, folder: Path) -> int:
    """Run this command again, with the product's sources of a commit."""
    sources = unpack(commit, folder)
    if sources is None:
        return 2
    command = [sys.executable, "-m", "bench.ageing", *sys.argv[1:], "--commit="]
    environment = os.environ | {"PYTHONPATH": str(sources)}
    return subprocess.run(command, env=environment, check=False).returncode


def _progress(year: Year, week: int, sample: Sample) -> str:
    return (
        f"[{time.process_time():3.0f} CPU s] week {week + 1:2} of {year.weeks}: "
        f"{sample[SERIAL_ROWS]:6,} serial and {sample[PLAIN_ROWS]:5,} plain rows, "
        f"{sample[DISK]:4.1f} MiB of disk, {sample[OBJECTS]:4.1f} MiB of objects"
        f"{', one node is dead' if week in year.dead_month else ''}"
    )


if __name__ == "__main__":
    sys.exit(main())
