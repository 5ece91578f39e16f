"""What a job of a queue library costs the servers: this checkout, release 0.4 and redis-server.

The three run side by side under the same load, which goes to each ring's leader. They take many
short turns, since a shared machine's speed changes by more than they differ.
The libraries are installed into the run's folder, in the versions that the tests use.
"""

import argparse
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from bench.counted import unpack
from bench.processes import cpu_s, with_children
from bench.servers import ROOT, Server, metric, redis_server, ring

RELEASE_0_4 = "7092583a"
BULLMQ = "a BullMQ job"
LOADS = {  # How many of each are run in one turn.
    BULLMQ: 160,
    "a Celery task": 32,
    "an RQ job": 96,
    "a rate limiter's request": 400,
    "a one-line script": 600,
    "INCR": 3_000,
    "SET": 2_000,
    "GET": 3_000,
}
_WARM_UP = 32
_SETTLE_S = 5  # A new ring may still move its leader.
_LOAD_S_MAX = 600
_CLIENTS = ROOT / "tests" / "clients"


def applications(folder: Path, options: argparse.Namespace) -> Iterator[dict[str, Any]]:
    """Yield the server CPU of each load, with sixteen at once, as the mean of its turns."""
    libraries = folder / "libraries"
    loads = _install(libraries)
    earlier = unpack(RELEASE_0_4, folder)
    with ExitStack() as stack:
        servers = {"cpu_us": stack.enter_context(ring(folder, 3, replication=3))}
        if earlier is not None:
            release = ring(earlier.parent, 3, replication=3, checkout=earlier.parent)
            servers["earlier_cpu_us"] = stack.enter_context(release)
        if (peer := stack.enter_context(redis_server(folder))) is not None:
            servers["peer_cpu_us"] = peer
        time.sleep(_SETTLE_S)
        turns = max(1, round(options.seconds * options.rounds))
        for what in loads:
            yield {"what": what} | _in_turns(servers, what, turns, libraries)


def _in_turns(
    servers: dict[str, Server], what: str, turns: int, libraries: Path
) -> dict[str, float]:
    """Return the CPU that one job costs all of each server's processes, Lua's included."""
    used_s = dict.fromkeys(servers, 0.0)
    with ExitStack() as stack:
        runs = {
            name: stack.enter_context(_load(each, what, libraries))
            for name, each in servers.items()
        }
        for turn in range(turns):
            for name in sorted(servers, reverse=turn % 2 == 1):
                before_s = cpu_s(with_children(servers[name].pids))
                runs[name](LOADS[what])
                used_s[name] += cpu_s(with_children(servers[name].pids)) - before_s
    return {name: each / (turns * LOADS[what]) * 1e6 for name, each in used_s.items()}


def _install(folder: Path) -> list[str]:
    """Install the libraries, and return the loads that can run."""
    pins = _CLIENTS / "libraries" / "requirements.txt"
    pip = [sys.executable, "-m", "pip", "install", "--quiet", "--disable-pip-version-check"]
    packages = ["celery", "rq", "limits", "redis"]
    subprocess.run([*pip, "--target", str(folder), "-c", str(pins), *packages], check=True)
    if shutil.which("npm") is None:
        print("npm is not installed, so BullMQ is not measured")
        return [what for what in LOADS if what != BULLMQ]
    for file in (*(_CLIENTS / "nodejs").glob("package*.json"), ROOT / "bench" / "bullmq.mjs"):
        shutil.copy(file, folder)
    npm = ["npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund", "--silent"]
    subprocess.run(npm, cwd=folder, check=True)
    return list(LOADS)


@contextmanager
def _load(server: Server, what: str, libraries: Path) -> Iterator[Callable[[int], None]]:
    """Start a load and warm it up; yield a function that runs so many jobs."""
    command = [sys.executable, "-m", "bench.application_load", what]
    if what == BULLMQ:
        command = ["node", str(libraries / "bullmq.mjs")]
    with subprocess.Popen(
        ["timeout", "--foreground", str(_LOAD_S_MAX), *command, str(_leaders_port(server))],
        cwd=ROOT,
        env=os.environ | {"PYTHONPATH": str(libraries)},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as load:

        def run(count: int) -> None:
            assert load.stdout is not None
            print(count, file=load.stdin, flush=True)
            if not load.stdout.readline():
                raise RuntimeError(f"the load of {what} has failed on {server.name}")

        run(_WARM_UP)
        yield run


def _leaders_port(server: Server) -> int:
    """Return the Redis port of a ring's leader, so that no ring is measured with an extra hop."""
    for address, http in zip(server.addresses, server.http, strict=False):
        if metric(http, "anel_groups_led"):
            return address[1]
    return server.addresses[0][1]


def applications_line(result: dict[str, Any]) -> str:
    names = {"earlier_cpu_us": "release 0.4", "peer_cpu_us": "redis-server"}
    others = "".join(
        f", {name} {result[key]:,.0f}" for key, name in names.items() if key in result
    )
    return f"{result['what']:26}{result['cpu_us']:8,.0f} us CPU{others}"
