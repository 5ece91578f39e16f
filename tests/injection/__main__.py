"""Fail or kill each distinct I/O call of some operations in turn; README.md explains it."""

import argparse
import ctypes
import gc
import importlib
import os
import re
import subprocess
import sys
import time
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

from tests.injection.points import Plan, calls_in, points_in
from tests.process.kit.shims import compile_shim

_SET_CHILD_SUBREAPER = 36  # prctl(2): the helpers of a killed command become our children.
_PRELOADED = (
    "backup",
    "cli/backup",
    "cli/copy",
    "cli/machine",
    "doors",
    "functions",
    "node",
    "runtime",
)
_PROGRESS_POINTS = 100


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.injection", description=__doc__)
    parser.add_argument("subjects", nargs="*", help="by default, all")
    parser.add_argument("--only", default="", help="a pattern that the points must match")
    parser.add_argument("--sample", type=int, help="try only so many points of each subject")
    parser.add_argument("--passed", type=Path, help="note passed points here, and skip those")
    parser.add_argument("--plant", help="a bug of planted.py")
    parser.add_argument("--verbose", action="store_true", help="show the output after a flaw")
    options = parser.parse_args()
    if "INJECTION_PLAN" not in os.environ:
        return _run_with_shim()
    # Only now, since the first process needs none of them.
    from tests.injection.planted import PLANTED
    from tests.injection.stage import Stage
    from tests.injection.subjects import SUBJECTS, make_images

    if unknown := set(options.subjects) - set(SUBJECTS):
        parser.error(f"unknown subject {min(unknown)}: choose from {', '.join(SUBJECTS)}")
    ctypes.CDLL(None).prctl(_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    _preload()
    stage = Stage(Path(os.environ["INJECTION_PLAN"]).parent)
    gc.freeze()
    with stage.playing(None):
        make_images(stage)
    if options.plant:
        PLANTED[options.plant][0]()
    names = options.subjects or SUBJECTS
    return min(1, sum(_inject(stage, name, SUBJECTS[name], options) for name in names))


def _run_with_shim():
    with TemporaryDirectory(prefix="injection-") as home:
        shim, plan = Path(home, "shim.so"), Path(home, "plan").resolve()
        compile_shim(Path(__file__).with_name("shim.c"), shim)
        plan.write_bytes(bytes(Plan()))
        own = {name: it for name, it in os.environ.items() if not re.match("ANEL_|AWS_", name)}
        own |= {"INJECTION_PLAN": str(plan), "LD_PRELOAD": str(shim)}
        own |= {"AWS_EC2_METADATA_DISABLED": "true", "OPENBLAS_NUM_THREADS": "1"}
        for side in ("AWS", "ANEL_SOURCE", "ANEL_TARGET"):
            own |= {f"{side}_ACCESS_KEY_ID": "test", f"{side}_SECRET_ACCESS_KEY": "testtest"}
        command = [sys.executable, "-u", "-m", __package__, *sys.argv[1:]]
        return subprocess.run(command, env=own, check=False).returncode


def _preload():
    """Load what each fork would otherwise load anew, which takes longer than most commands."""
    import botocore.loaders
    import botocore.session

    for name in ("boto3", "cryptography.fernet", "uvloop"):
        importlib.import_module(name)
    loader = botocore.loaders.create_loader()
    botocore.session.create_loader = lambda _: loader
    package = Path(importlib.import_module("anel.cli.commands").__file__).parents[1]
    for folder in _PRELOADED:
        for path in sorted((package / folder).rglob("[a-z]*.py")):
            name = ".".join(path.relative_to(package.parent).with_suffix("").parts)
            if not re.search(r"\.child\b|vector", name):
                importlib.import_module(name)


def _inject(stage, name, subject, options):
    """Try a subject's points, and return the number of flaws."""
    from tests.injection.rules import flaws_of, is_exempt

    began = time.monotonic()
    if flaws := list(flaws_of(stage, subject, None)):
        print(f"{name} fails without a fault: {flaws}")
        return 1
    points = points_in(stage.trace.read_text(), subject.depth)
    assert points, "the shim has seen no call"
    Random(0).shuffle(points)
    with open(options.passed or os.devnull, "a+", buffering=1) as passed:
        passed.seek(0)
        known = set(passed.read().splitlines())
        chosen = [it for it in points if re.search(options.only, str(it))][: options.sample]
        chosen = [it for it in chosen if f"{name}: {it}" not in known]
        struck = count = 0
        for number, point in enumerate(chosen, 1):
            lines = (f"{name}: {point}: {flaw}" for flaw in flaws_of(stage, subject, point))
            if flaws := [line for line in lines if not is_exempt(line)]:
                _report(stage, flaws, is_verbose=options.verbose)
            else:
                passed.write(f"{name}: {point}\n")
            count += len(flaws)
            struck += stage.plan.seen >= point.nth  # Threads and timers may change the calls.
            if not number % _PROGRESS_POINTS:
                print(f"{name}: {number} of {len(chosen)}")
    tried = f"{len(chosen)} of {len(points)} points tried, {struck} struck"
    print(f"{name}: {tried}, {count} flaws, in {time.monotonic() - began:.0f} s")
    return count


def _report(stage, flaws, *, is_verbose):
    _, frames = next(calls_in(stage.trace.read_text()), ("", ()))
    lines = [*flaws, f"  at {' < '.join(frames[:4])}"]
    if is_verbose:
        lines += (f"-- {it.name}, exit code {it.code}\n{it.said}" for it in stage.processes)
    print("\n".join(lines).replace(f"{stage.work}/", ""))


if __name__ == "__main__":
    sys.exit(main())
