"""The share of the simulation that `make test` plays is there, under the names listed."""

import subprocess
import sys
from pathlib import Path

from tests.simulation.conftest import HERE, QUICK

ROOT = Path(__file__).resolve().parents[2]


def test_make_test_plays_each_test_of_its_share_and_no_other() -> None:
    collect = [
        sys.executable,
        "-m",
        "pytest",
        "-q",
        "--collect-only",
        "-m",
        "not sim",
        *map(str, sorted(HERE.glob("test_*.py"))),
    ]
    found = subprocess.run(collect, cwd=ROOT, capture_output=True, text=True, check=True).stdout
    names = [line for line in found.splitlines() if "::" in line]
    own = [name for name in QUICK if "/" not in name]  # The subfolders have their own marks.
    assert sorted(name.rpartition("/")[2] for name in names) == sorted(own)
