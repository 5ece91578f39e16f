"""Under test: `anel chaos`: nodes broken at random keep their promises, careless ones not."""

import json
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import pytest

from tests.process.kit.evidence import IS_LONG, by_length
from tests.process.kit.live_ring import AS_USERS_HAVE_THEM, is_at_rest, started
from tests.process.kit.up_process import REAL, WITH_US, anel, environment
from tests.process.kit.waiting import wait_until

TIMEOUT_S = by_length(900, 3_600)
REST_MS = 120_000


def with_nodes_of(function: str) -> str:
    """Return code that runs `anel` with the nodes of a function in `careless_node`."""
    return (
        (
            "import anel.chaos.run, anel.chaos.workloads.workload as w, anel.supervisors.node_process as p;"
            "w.SERVED_WITHIN_S = 40;"  # The audit would try for minutes to read an object that is lost.
            f"p.SHELL = 'from tests.process.kit.careless_node import {function}; {function}()';"
        )
        + REAL
    )


CARELESS = with_nodes_of("main")


@pytest.fixture
def folder() -> Iterator[Path]:
    """Give a folder whose path is short: each node has a socket below it."""
    with TemporaryDirectory(prefix="anel-") as path:
        yield Path(path)


def chaos(
    folder: Path, *arguments: str, code: str = REAL
) -> tuple[subprocess.CompletedProcess[str], dict[str, Any]]:
    """Run it to its end, with its nodes' data in a folder; give what it reported."""
    ended = subprocess.run(
        [sys.executable, "-c", WITH_US + code, "chaos", "--json", *arguments],
        env=environment() | {"TMPDIR": str(folder)},
        capture_output=True,
        text=True,
        check=False,
        timeout=TIMEOUT_S,
    )
    assert ended.stdout, ended.stderr
    return ended, json.loads(ended.stdout)


def test_a_minute_of_chaos_loses_no_acknowledged_write(folder: Path) -> None:
    """With ANEL_LONG=1 it lasts four minutes, and 30 backups are restored and judged."""
    minutes, backups = by_length(1, 4), by_length(2, 30)
    ended, facts = chaos(
        folder, "--minutes", str(minutes), "--seed", "3", "--backups", str(backups)
    )
    assert ended.returncode == 0, (facts, ended.stderr)
    assert facts["strikes"]  # How many: on a busy machine nodes start slowly.
    assert not facts["skipped"]
    assert facts["backups"]["restored"] == backups
    assert all(seen["answered"] for seen in facts["clients"].values())
    assert facts["acknowledged_writes"] > 100
    assert not list(folder.iterdir())  # It cleans up after a good end.


def test_a_ring_that_runs_is_found_by_one_of_its_doors(folder: Path) -> None:
    with started(folder / "data", 4, "--faults", variables=AS_USERS_HAVE_THEM) as up:
        door = f"127.0.0.1:{up.port(0, 'http')}"
        ended, facts = chaos(folder, "--minutes", "0.2", "--seed", "1", "--contact", door)
        assert ended.returncode == 0, (facts, ended.stderr)
        assert facts["acknowledged_writes"]
        wait_until(lambda: is_at_rest(up), within_ms=REST_MS)


def test_a_ring_that_takes_no_faults_is_left_alone(folder: Path) -> None:
    with started(folder / "data", 1) as up:
        ended = anel("chaos", "--contact", f"127.0.0.1:{up.port(0, 'http')}")
        assert ended.returncode == 2
        assert "does not accept faults" in ended.stderr


def test_nodes_that_forget_what_they_acknowledged_get_a_bad_verdict(folder: Path) -> None:
    ended, facts = chaos(folder, "--minutes", "0.3", "--seed", "6", code=CARELESS)
    assert ended.returncode == 1, (facts, ended.stderr)
    for name in ("plain", "view", "redis_bank", "dynamodb_bank", "queue", "objects", "kafka"):
        assert facts["judgements"][name]["complaints"], name


if IS_LONG:  # In CI, tests/unit/chaos plants the same bugs in nodes of one process.

    def test_bugs_of_the_storms_get_a_bad_verdict(folder: Path) -> None:
        code = with_nodes_of("with_bugs_of_the_storms")
        ended, facts = chaos(folder, "--minutes", "0.3", "--seed", "6", code=code)
        assert ended.returncode == 1, (facts, ended.stderr)
        for name, complaint in (
            ("queue", "after its deletion"),
            ("conditional", "key chaos_"),
            ("objects", "key key-"),
            ("kafka", "lost or moved"),
            ("kafka", "lost a committed offset"),
        ):
            assert complaint in "\n".join(facts["judgements"][name]["complaints"]), name
