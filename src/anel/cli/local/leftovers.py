"""Nodes of an earlier `anel up` on the same folder that still run although it is gone.

They stop by themselves when it dies; this waits for those that are not done, tells those to stop
that have not noticed, and kills one that does not, so that nothing left behind keeps a ring from
starting.
"""

import contextlib
import os
import signal
import time
from typing import Any

from anel.cli.local.data_folder import DataFolder
from anel.cli.local.ports import command_of, is_free, port_of
from anel.cli.local.telling import Say
from anel.registry import required_ports

PATIENCE_SECONDS = 3.0
STOP_SECONDS_MAX = 60.0  # As `anel up` waits for its own.
STEP_SECONDS = 0.01


def clear(ring: dict[str, Any], folder: DataFolder, say: Say) -> None:
    """Wait until no node of this folder runs; have those end that still do."""
    left = _running(ring, folder)
    if not left:
        return
    ports = [
        port_of(door, node, ring["port_offset"])
        for node, _ in left
        for door in required_ports()
    ]
    names = ", ".join(f"node {node} (process {pid})" for node, pid in left)
    say(f"waiting for nodes of an earlier run that are still stopping: {names}")
    left = _wait(ring, folder, PATIENCE_SECONDS)
    for _, pid in left:
        _signal(pid, signal.SIGTERM)
        _signal(pid, signal.SIGCONT)  # A stopped process could not hear it.
    left = left and _wait(ring, folder, STOP_SECONDS_MAX)
    for node, pid in left:
        say(f"node {node} of an earlier run (process {pid}) did not stop: killed with -9")
        _signal(pid, signal.SIGKILL)
    while _running(ring, folder):
        time.sleep(STEP_SECONDS)
    # A dying process forgets its command line before it gives its ports back.
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not all(map(is_free, ports)) and time.monotonic() < deadline:
        time.sleep(STEP_SECONDS)


def _wait(ring: dict[str, Any], folder: DataFolder, seconds: float) -> list[tuple[int, int]]:
    """Wait until no node runs; give those that still do after so long."""
    deadline = time.monotonic() + seconds
    while (left := _running(ring, folder)) and time.monotonic() < deadline:
        time.sleep(STEP_SECONDS)
    return left


def _signal(pid: int, number: signal.Signals) -> None:
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, number)


def _running(ring: dict[str, Any], folder: DataFolder) -> list[tuple[int, int]]:
    return [
        (node["node"], node["pid"])
        for node in ring["nodes"]
        if node.get("pid") and is_node(node["pid"], folder, node["node"])
    ]


def is_node(pid: int, folder: DataFolder, node: int) -> bool:
    """Return whether a process id is still that node's: its command line names its settings."""
    settings = folder.node_settings(node)
    # A whole word of it: /srv/data is not /mnt/copy/srv/data.
    return f" {settings} " in f" {command_of(pid, shortened=False)} "
