"""What a job of a queue library costs the servers: one node, three, and a redis-server that syncs.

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

from bench.processes import cpu_s, with_children
from bench.report import APPLICATION_SERVERS
from bench.servers import ROOT, Server, metric, redis_server, ring

BULLMQ = "a BullMQ job"
LOADS = {  # By name and number of workers or clients: how many are run in one turn.
    (BULLMQ, 1): 48,
    (BULLMQ, 16): 96,
    ("a Celery task", 1): 32,
    ("a Celery task", 16): 64,
    ("an RQ job", 1): 24,
    ("an RQ job", 16): 96,
    ("a rate limiter's request", 16): 200,
    ("a one-line script", 16): 400,
    ("INCR", 16): 1_000,
    ("SET", 16): 1_000,
    ("GET", 16): 2_000,
}
_WARM_UP = 16
APPLY_S = 0.06  # Followers apply a turn's last entries with the next heartbeat.
SETTLE_S = 5  # A new ring may still move its leader.
_LOAD_S_MAX = 600
_CLIENTS = ROOT / "tests" / "clients"


def applications(folder: Path, options: argparse.Namespace) -> Iterator[dict[str, Any]]:
    """Yield the server CPU of each load, as the mean of its turns."""
    libraries = folder / "libraries"
    loads = install(libraries)
    with ExitStack() as stack:
        servers = {
            "one_cpu_us": stack.enter_context(ring(folder, 1, replication=1)),
            "cpu_us": stack.enter_context(ring(folder, 3, replication=3)),
        }
        if (peer := stack.enter_context(redis_server(folder, fsync="always"))) is not None:
            servers["synced_cpu_us"] = peer
        time.sleep(SETTLE_S)
        turns = max(1, round(options.seconds * options.rounds))
        for what, workers in loads:
            costs = _in_turns(servers, what, workers, turns, libraries)
            yield {"what": what, "workers": workers} | costs


def _in_turns(
    servers: dict[str, Server], what: str, workers: int, turns: int, libraries: Path
) -> dict[str, float]:
    """Return the CPU that one job costs all of each server's processes, Lua's included."""
    used_s, count = dict.fromkeys(servers, 0.0), LOADS[what, workers]
    with ExitStack() as stack:
        runs = {
            name: stack.enter_context(
                running_load([_leaders_port(each)], what, workers, libraries)
            )
            for name, each in servers.items()
        }
        for turn in range(turns):
            for name in sorted(servers, reverse=turn % 2 == 1):
                before_s = cpu_s(with_children(servers[name].pids))
                runs[name](count)
                time.sleep(APPLY_S)
                used_s[name] += cpu_s(with_children(servers[name].pids)) - before_s
    return {name: each / (turns * count) * 1e6 for name, each in used_s.items()}


def install(folder: Path) -> list[tuple[str, int]]:
    """Install the libraries, and return the loads that can run."""
    pins = _CLIENTS / "libraries" / "requirements.txt"
    pip = [sys.executable, "-m", "pip", "install", "--quiet", "--disable-pip-version-check"]
    packages = ["celery", "rq", "limits", "redis"]
    subprocess.run([*pip, "--target", str(folder), "-c", str(pins), *packages], check=True)
    if shutil.which("npm") is None:
        print("npm is not installed, so BullMQ is not measured")
        return [load for load in LOADS if load[0] != BULLMQ]
    for file in (*(_CLIENTS / "nodejs").glob("package*.json"), ROOT / "bench" / "bullmq.mjs"):
        shutil.copy(file, folder)
    npm = ["npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund", "--silent"]
    subprocess.run(npm, cwd=folder, check=True)
    return list(LOADS)


@contextmanager
def running_load(
    ports: list[int], what: str, workers: int, libraries: Path
) -> Iterator[Callable[[int], None]]:
    """Start a load and warm it up; yield a function that runs so many jobs."""
    command = [sys.executable, "-m", "bench.application_load", what]
    if what == BULLMQ:
        command = ["node", str(libraries / "bullmq.mjs")]
    command += [",".join(map(str, ports)), str(workers)]
    with subprocess.Popen(
        ["timeout", "--foreground", str(_LOAD_S_MAX), *command],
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
                raise RuntimeError(f"the load of {what} has failed on ports {ports}")

        run(_WARM_UP)
        yield run


def _leaders_port(server: Server) -> int:
    """Return the Redis port of a ring's leader, so that no ring is measured with an extra hop."""
    for address, http in zip(server.addresses, server.http, strict=False):
        if metric(http, "anel_groups_led"):
            return address[1]
    return server.addresses[0][1]


def applications_line(result: dict[str, Any]) -> str:
    costs = (
        f"{name} {result[key]:,.0f}"
        for key, name in APPLICATION_SERVERS.items()
        if key in result
    )
    return f"{result['what']:26}{result['workers']:3}  us CPU: {', '.join(costs)}"
