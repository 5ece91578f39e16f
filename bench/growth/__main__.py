"""Plays a ring's events beside N and 10 N of quiet data, and exits with 1 if a cost grows too fast."""

import argparse
import os
import sys
import tempfile
from pathlib import Path

import msgspec

from anel.limits import CACHE_BYTES
from bench.counted import unpack
from bench.growth.events import EVENTS, Life, Result
from bench.growth.shapes import SHAPES
from bench.growth.verdict import grown
from bench.meter import Cost
from bench.processes import peak_mib
from bench.servers import ROOT, ring

RESIDENT_MIB_MAX = 512
_CACHE_BYTES = (
    CACHE_BYTES // 8
)  # As the hooks shrink the buffers. N does not fit into its blocks.
_HOOKS = Path(__file__).with_name("hooks")


class _Progress(msgspec.Struct):
    """How many things a ring has, and its results so far by that number and by event."""

    count: int = 0
    results: dict[int, dict[str, Result]] = {}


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
            _play(Path(options.folder or scratch, shape).resolve(), shape, names, options)
            for shape in options.shapes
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
    parser.add_argument("--commit", help="run the nodes of this commit")
    parser.add_argument(
        "--folder", help="keep the rings and the results here, and go on from them"
    )
    parser.add_argument(
        "--counters",
        nargs="+",
        choices=Cost._fields,
        default=Cost._fields,
        help="judge only these",
    )
    return parser


def _play(folder: Path, shape: str, names: list[str], options: argparse.Namespace) -> int:
    """Grow one ring from N to 10 N, print the results, and return how many checks have failed."""
    folder.mkdir(parents=True, exist_ok=True)
    (folder / "compact").touch()
    (folder / "purge").touch()
    os.utime(folder / "purge", (0, 0))
    many = round(SHAPES[shape].LARGE * options.scale)
    few, failed, most_mib = many // 10, 0, 0.0
    saved = folder / "progress.json"
    progress = msgspec.json.decode(
        saved.read_bytes() if saved.exists() else "{}", type=_Progress
    )
    variables = {"GROWTH_ORDERS": str(folder)}
    (settings := folder / "settings.toml").write_text(f"limits.cache_bytes = {_CACHE_BYTES}")
    flags = ["--config", str(settings)]
    with ring(
        folder, 3, replication=3, options=flags, variables=variables, is_kept=True
    ) as server:
        life = Life(server, folder, SHAPES[shape](server), progress.count)
        for count in few, many:
            title, results = f"{shape}, {count:,}", progress.results.setdefault(count, {})
            print(f"{title:20}    CPU s MiB read  written     sent stall ms", flush=True)
            while progress.count < count:
                progress.count = life.grow(few, count)
                saved.write_bytes(msgspec.json.encode(progress))
            for name in names:
                if name not in results:
                    if progress.count != count:
                        sys.exit(f"the ring in {folder} has grown without playing {name}")
                    results[name] = life.play(name)
                    saved.write_bytes(msgspec.json.encode(progress))
                    most_mib = max(most_mib, *(peak_mib(it.pid) for it in life.meter.nodes()))
                counters = grown(
                    EVENTS[name], progress.results[few][name], results[name], count
                )
                failed += _report(
                    name, results[name], [it for it in counters if it in options.counters]
                )
    print(f"A node's memory peaked at {most_mib:.0f} MiB, of {RESIDENT_MIB_MAX} allowed.\n")
    return failed + (most_mib >= RESIDENT_MIB_MAX)


def _report(name: str, result: Result, counters: list[str]) -> bool:
    """Print a result with the counters that have grown too much, and return whether there are any."""
    remark = f"  FAILS in {', '.join(counters)}" if counters else ""
    figures = "".join(f"{each:9.2f}" for each in result.cost)
    print(f"  {name:18}{figures}{result.stall_ms:9.0f}{remark}", flush=True)
    return bool(counters)


if __name__ == "__main__":
    sys.exit(main())
