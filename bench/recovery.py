"""What a restart, a replacement, a backup and a restore cost as a ring of three grows.

    python -m bench.recovery [KEYS ...] [--against CHECKOUT]

Each ring holds small Redis keys, and 300 MiB of objects for every 500,000 of them. The CPU is that
of all nodes and of the command. The command fails if a cost grows a fifth faster than the data, or
if a node takes 512 MiB. With --against, the release in another checkout restores the same backup too.
"""

import argparse
import json
import os
import resource
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from itertools import pairwise
from pathlib import Path
from typing import Any

from bench.parts import fill
from bench.processes import cpu_s, peak_mib
from bench.reclaim import aws_client
from bench.servers import anel, page, ring

MIB = 1 << 20
KEYS = 500_000, 5_000_000
MIB_PER_KEY = 300 / 500_000
GROWTH_MAX = 1.2
RESIDENT_MIB_MAX = 512
WAIT_S = 4 * 3_600
POLL_S = 1


class Meter:
    """Measures the commands on one ring.

    Args:
        checkout: The release that runs them, if it is not this one.

    Attributes:
        peak_mib: The most memory that any of its nodes has had.
        command_mib: The most memory that the last command had.
    """

    def __init__(self, folder: Path, checkout: Path | None = None) -> None:
        [self._ring_file] = folder.glob("*/ring.json")
        self._variables = {"PYTHONPATH": str(checkout / "src")} if checkout else {}
        self.peak_mib = self.command_mib = 0.0

    def run(self, *words: str) -> bytes:
        """Run a command, and return its output."""
        command = [anel(), *words, "--data", str(self._ring_file.parent)]
        with subprocess.Popen(
            command, stdout=subprocess.PIPE, env=os.environ | self._variables
        ) as child:
            assert child.stdout is not None
            output = child.stdout.read()
            _, status, usage = os.wait4(child.pid, 0)
            child.returncode = os.waitstatus_to_exitcode(status)
        if child.returncode:
            raise subprocess.CalledProcessError(child.returncode, command)
        self.command_mib = usage.ru_maxrss / 1024
        return output

    def nodes(self) -> list[dict[str, Any]]:
        return [
            each for each in json.loads(self._ring_file.read_text())["nodes"] if each["pid"]
        ]

    def cost_s(self, *words: str) -> float:
        """Return the CPU seconds from the start of a command until all nodes are in sync."""
        before = self.used_s()
        self.run(*words)
        self.settle()
        return self.used_s() - before

    def settle(self) -> None:
        _wait_until(lambda: len(self.nodes()) == 3 and all(map(_is_whole, self.nodes())))
        peaks = (peak_mib(each["pid"]) for each in self.nodes())
        self.peak_mib = max(self.peak_mib, *peaks)

    def kill(self, node: int) -> None:
        self.run("kill", str(node))
        _wait_until(lambda: len(self.nodes()) == 2)

    def used_s(self) -> float:
        commands = resource.getrusage(resource.RUSAGE_CHILDREN)
        nodes_s = cpu_s([each["pid"] for each in self.nodes()])
        return nodes_s + commands.ru_utime + commands.ru_stime


def _is_whole(node: dict[str, Any]) -> bool:
    host, _, port = node["http"].rpartition(":")
    try:
        status = json.loads(page((host, int(port)), "/status"))
    except OSError:  # It is still starting.
        return False
    states = [(each["state"], each["in_sync"]) for each in status["nodes"]]
    return states == [("up", True)] * 3 and not (status["change"] or status["behind"])


def _wait_until(holds: Callable[[], bool]) -> None:
    end = time.monotonic() + WAIT_S
    while not holds():
        if time.monotonic() > end:
            raise TimeoutError("the ring did not come to rest")
        time.sleep(POLL_S)


def measure(folder: Path, keys: int, against: Path | None) -> tuple[dict[str, float], float]:
    """Return the CPU seconds of each operation, and the most memory of any node in MiB."""
    costs: dict[str, float] = {}
    target = str(folder / "target")

    def note(name: str, meter: Meter, *words: str) -> None:
        costs[name] = meter.cost_s(*words)
        memory = f"{meter.peak_mib:.0f} MiB in a node, {meter.command_mib:.0f} in the command"
        print(f"{keys:,} keys, {name}: {costs[name]:.1f} s, {memory}", flush=True)

    with ring(folder, 3, replication=3) as server:
        fill(server, keys)
        s3 = aws_client(server, "s3")
        s3.create_bucket(Bucket="objects")
        for number in range(round(keys * MIB_PER_KEY)):
            s3.put_object(Bucket="objects", Key=str(number), Body=os.urandom(MIB))
        first = Meter(folder)
        first.settle()
        first.kill(2)
        note("restart", first, "start", "2")
        first.kill(1)
        note("replacement", first, "replace", "1")
        note("backup", first, "backup", "--target", target)
    with ring(folder, 3, replication=3):
        second = Meter(folder)
        note("restore", second, "restore", "--replace", target)  # `ring` has written a key.
    if against is not None:
        with ring(folder, 3, replication=3, checkout=against):
            note(
                name := f"restore by {against}",
                Meter(folder, against),
                "restore",
                "--replace",
                target,
            )
        print(f"the restore takes {costs['restore'] / costs.pop(name):.2f} times the CPU")
    return costs, max(first.peak_mib, second.peak_mib)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("keys", type=int, nargs="*", default=KEYS)
    parser.add_argument("--against", type=Path, metavar="CHECKOUT")
    options, found, is_bad = parser.parse_args(), [], False
    for keys in options.keys:
        with tempfile.TemporaryDirectory() as name:
            costs, most_mib = measure(Path(name), keys, options.against)
        found.append((keys, costs))
        is_bad |= most_mib >= RESIDENT_MIB_MAX
    for (few, small), (many, large) in pairwise(found):
        for name, cost_s in large.items():
            print(
                f"{name}: {cost_s / small[name]:.1f} times the CPU for {many / few:g} times the data"
            )
            is_bad |= cost_s / small[name] > GROWTH_MAX * many / few
    sys.exit(is_bad)


if __name__ == "__main__":
    main()
