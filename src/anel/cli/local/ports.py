"""The ports of a ring on one machine: which they are, whether they are free, who holds one.

Node k has, for each door of `anel.registry` and for internode, the port that stands there, plus k,
plus the ring's offset: Redis at 6379 + k + offset.
"""

import os
import socket
import sys
from collections.abc import Iterator

from anel.cli.failures import PortTaken
from anel.cli.local.up_options import OFFSET_MAX
from anel.registry import base_ports

HOST = "127.0.0.1"
OFFSET_STEP = 100

_claimed: list[socket.socket] = []


def port_of(door: str, node: int, offset: int) -> int:
    """Return the port of a node's door."""
    return base_ports()[door] + node + offset


def all_ports(nodes: int, offset: int) -> Iterator[int]:
    """List every port of a ring."""
    for door in base_ports():
        for node in range(nodes):
            yield port_of(door, node, offset)


def claim(offset: int) -> bool:
    """Keep other rings from an offset until `release`; False when another has it.

    Its ports look free until the nodes listen, and again while one is down: rings that start
    in the same moment would choose the same. Only Linux has names that end with their process.
    """
    return _claim_name(f"port-offset-{offset}")


def claim_ring(cluster_name: str) -> bool:
    """Keep copies of a ring's folder from starting beside it, likewise.

    Their nodes have its nodes' ids, and would take the places of those that are down.
    """
    return _claim_name(f"ring-{cluster_name}")


def _claim_name(text: str) -> bool:
    if sys.platform != "linux":
        return True
    name = socket.socket(socket.AF_UNIX)
    try:
        name.bind(f"\0anel-{text}")
    except OSError:
        name.close()
        return False
    _claimed.append(name)
    return True


def release() -> None:
    """Let others have what this process has claimed."""
    while _claimed:
        _claimed.pop().close()


def choose_offset(nodes: int, wanted: int | None) -> tuple[int, str]:
    """Find an offset at which every port of the ring is free, and claim it.

    Args:
        nodes: How many nodes the ring has.
        wanted: The offset that was asked for, or None for the first free one.

    Returns:
        The offset, and what to say when it is not the default (empty otherwise).

    Raises:
        PortTaken: A port of the wanted offset is taken, or no offset is free.
    """
    taken = first_taken(nodes, wanted or 0)
    if taken is None and claim(wanted or 0):
        return wanted or 0, ""
    who = "another `anel up`" if taken is None else holder(taken)
    taken = taken or port_of("resp", 0, wanted or 0)
    if wanted is not None:
        raise PortTaken(
            f"port {taken} (needed with --port-offset {wanted}) is taken by {who}; stop it, "
            "or omit --port-offset to use the next free offset"
        )
    for offset in range(OFFSET_STEP, OFFSET_MAX + 1, OFFSET_STEP):
        if first_taken(nodes, offset) is None and claim(offset):
            return offset, (
                f"port {taken} is taken by {who}: all ports are shifted by {offset}"
            )
    raise PortTaken(f"port {taken} is taken by {who}, and no other offset is free; stop it")


def first_taken(nodes: int, offset: int) -> int | None:
    """Try every port of a ring; give the first that cannot be listened on."""
    for port in all_ports(nodes, offset):
        if not is_free(port):
            return port
    return None


def is_free(port: int) -> bool:
    """Return whether a node could listen on this port now.

    Nothing listens here: a node that took the port in the same moment would not get it.
    """
    with socket.socket() as trial:
        # As the node's own listener does: a connection that lingers after close is no obstacle.
        trial.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            trial.bind((HOST, port))
        except OSError:
            return False
    return True


def holder(port: int) -> str:
    """Name the process that listens on a port, as far as this user may know it."""
    inodes = set(_listening_inodes(port))
    try:
        pids = [int(name) for name in os.listdir("/proc") if name.isdecimal()]
    except OSError:
        return f"another process (lsof -i :{port} may name it)"
    for pid in sorted(pids):
        if inodes & set(_socket_inodes(pid)):
            return f"process {pid} ({command_of(pid)})"
    return f"a process of another user (sudo ss -tlnp sport = :{port} names it)"


def command_of(pid: int, *, shortened: bool = True) -> str:
    """Return a process's command line."""
    try:
        with open(f"/proc/{pid}/cmdline", "rb") as file:
            words = file.read(4096).decode("utf-8", "replace").split("\0")
    except OSError:
        return "unknown"
    text = " ".join(word for word in words if word)
    return text[:67] + "..." if shortened and len(text) > 70 else text


def _listening_inodes(port: int) -> Iterator[str]:
    """Read the kernel's socket tables: local address, state 0A (listen), inode."""
    for table in ("/proc/net/tcp", "/proc/net/tcp6"):
        try:
            with open(table, encoding="ascii") as file:
                rows = file.read().splitlines()[1:]
        except OSError:
            continue
        for row in rows:
            fields = row.split()
            if fields[3] == "0A" and fields[1].endswith(f":{port:04X}"):
                yield fields[9]


def _socket_inodes(pid: int) -> Iterator[str]:
    folder = f"/proc/{pid}/fd"
    try:
        names = os.listdir(folder)
    except OSError:
        return
    for name in names:
        try:
            target = os.readlink(f"{folder}/{name}")
        except OSError:
            continue
        if target.startswith("socket:["):
            yield target[8:-1]
