"""Plays a ring's events beside N and 10 N of quiet data, and exits with 1 if a cost grows too fast."""

import argparse
import os
import sys
import tempfile
import time
from pathlib import Path

from bench.counted import unpack
from bench.growth.events import EVENTS, Life, Result
from bench.growth.shapes import SHAPES
from bench.growth.verdict import cpu_s_per_million, faults, grown
from bench.processes import peak_mib
from bench.servers import ROOT, ring

RESIDENT_MIB_MAX = 512
_HOOKS = Path(__file__).with_name("hooks")


def main() -> int:
    parser = _parser()
    options = parser.parse_args()
    if ("join" in options.events) != ("leave" in options.events):
        parser.error("join and leave are played only together")
    names = [name for name in EVENTS if name in options.events]
    with tempfile.TemporaryDirectory(prefix="anel-growth-") as scratch:
        sources = unpack(options.commit, Path(scratch)) if options.commit else ROOT / "src"
        if sources is None:
            return 2
        os.environ["PYTHONPATH"] = f"{_HOOKS}{os.pathsep}{sources}"
        failed = sum(
            _play(Path(scratch, shape), shape, names, options.scale) for shape in options.shapes
        )
    print(f"{failed} checks failed.")
    return 1 if failed else 0


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m bench.growth", description=__doc__)
    parser.add_argument("--shapes", nargs="+", choices=SHAPES, default=list(SHAPES))
    parser.add_argument("--events", nargs="+", choices=EVENTS, default=list(EVENTS))
    parser.add_argument(
        "--scale", type=float, default=1, help="of 10 N, which is 400,000 keys or 2 GiB at 1"
    )
    parser.add_argument(
        "--commit", help="run the nodes of this commit, such as 5e4a41a7 for 0.7"
    )
    return parser


def _play(folder: Path, shape: str, names: list[str], scale: float) -> int:
    """Grow one ring from N to 10 N, print the results, and return how many checks have failed."""
    folder.mkdir()
    (folder / "purge").touch()
    os.utime(folder / "purge", (0, 0))
    many = round(SHAPES[shape].LARGE * scale)
    few, failed, most_mib, began = many // 10, 0, 0.0, time.monotonic()
    small: dict[str, Result] = {}
    with ring(folder, 3, replication=3, variables={"GROWTH_ORDERS": str(folder)}) as server:
        life = Life(server, folder, SHAPES[shape](server))
        for count in few, many:
            title = f"{shape}, {count:,}"
            print(f"{title:23}    CPU s MiB read  written     sent stall ms", flush=True)
            life.grow(count)
            for name in names:
                result, remark = life.play(name), ""
                before = small.setdefault(name, result)
                if counters := grown(EVENTS[name], before, result):
                    is_bad = bool(faults(EVENTS[name], before, result, many - few))
                    failed += is_bad
                    remark = (
                        f"  {'FAILS' if is_bad else 'is linear'} in {', '.join(counters)}; "
                        f"{cpu_s_per_million(before, result, many - few):.1f} CPU s a million"
                    )
                figures = "".join(f"{each:9.2f}" for each in result.cost)
                clock = f"[{time.monotonic() - began:4.0f} s]"
                print(f"{clock} {name:14}{figures}{result.stall_ms:9.0f}{remark}", flush=True)
                most_mib = max(most_mib, *(peak_mib(node.pid) for node in life.meter.nodes()))
    print(f"A node's memory peaked at {most_mib:.0f} MiB, of {RESIDENT_MIB_MAX} allowed.\n")
    return failed + (most_mib >= RESIDENT_MIB_MAX)


if __name__ == "__main__":
    sys.exit(main())
