"""Stops nodes that an earlier `anel up` left running in the same folder.

Nodes normally stop by themselves when `anel up` dies. This module waits for them, then sends
SIGTERM, and finally SIGKILL, so that they cannot prevent the ring from starting.
"""

import contextlib
import os
import signal
import time
from collections.abc import Callable
from typing import Any

from anel.registry import required_ports
from anel.supervisors.data_folder import DataFolder
from anel.supervisors.ports import claim_path, command_of
from anel.system.sockets import is_free

TIMEOUT_SECONDS = 3.0
STOP_SECONDS_MAX = 60.0  # The same limit as `anel up` has for its own nodes.
STEP_SECONDS = 0.01


def await_deleted_ring(folder: DataFolder) -> None:
    """Wait until the ring of a deleted folder with this path has ended, and freed its ports.

    If that folder was only renamed, its ring goes on, and this one gets other ports.
    """
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not claim_path(folder.path) and time.monotonic() < deadline:
        time.sleep(STEP_SECONDS)


def clear(ring: dict[str, Any], folder: DataFolder, say: Callable[[str], None]) -> None:
    """Wait until no node of this folder runs, stopping those that do not exit."""
    left = _running(ring, folder)
    if not left:
        return
    nodes = [node for node in ring["nodes"] if (node["node"], node.get("pid")) in left]
    addresses = [
        node[door].split(":") for node in nodes for door in required_ports() if door in node
    ]
    names = ", ".join(f"node {node} (process {pid})" for node, pid in left)
    say(f"waiting for nodes of an earlier run that are still stopping: {names}")
    left = _wait(ring, folder, TIMEOUT_SECONDS)
    for _, pid in left:
        _signal(pid, signal.SIGTERM)
        _signal(pid, signal.SIGCONT)  # A paused process cannot handle SIGTERM.
    left = left and _wait(ring, folder, STOP_SECONDS_MAX)
    for node, pid in left:
        say(f"node {node} of an earlier run (process {pid}) did not stop: killed with -9")
        _signal(pid, signal.SIGKILL)
    while _running(ring, folder):
        time.sleep(STEP_SECONDS)
    # A dying process loses its command line before it releases its ports.
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while time.monotonic() < deadline and not all(
        is_free(host, int(port)) for host, port in addresses
    ):
        time.sleep(STEP_SECONDS)


def _wait(ring: dict[str, Any], folder: DataFolder, seconds: float) -> list[tuple[int, int]]:
    """Wait up to `seconds` for the nodes to exit; return the remaining (node, pid) pairs."""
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
    """Return whether a pid still belongs to the node, judging by its command line."""
    settings = folder.node_settings(node)
    # Match a whole argument, so that /srv/data does not match /mnt/copy/srv/data.
    return f" {settings} " in f" {command_of(pid, shortened=False)} "
