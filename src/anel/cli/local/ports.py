"""The ports of a ring on one machine: which they are, whether they are free, who holds one.

Node k has, for each door of `anel.registry` and for internode, the port that stands there, plus k,
plus the ring's offset: Redis at 6379 + k + offset. An optional door never moves the others: where
its ports are taken, it gets an offset of its own.
"""

import os
import socket
import sys
from collections.abc import Callable, Iterator

from anel.cli.failures import PortTaken
from anel.cli.local.up_options import OFFSET_MAX
from anel.errors import ConfigurationError
from anel.registry import DOORS, base_ports, data_doors, required_ports

HOST = "127.0.0.1"
OFFSET_STEP = 100
_OWN_OFFSETS_MAX = 10  # That an optional door tries; further up are the ports of other doors.

_claimed: list[socket.socket] = []


def port_of(door: str, node: int, offset: int) -> int:
    """Return the port of a node's door."""
    return base_ports()[door] + node + offset


def all_ports(nodes: int, offset: int) -> Iterator[int]:
    """List the ports that a ring cannot do without."""
    for door in required_ports():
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


def chosen_doors(protocols: str | None) -> list[str]:
    """Return the names of the data doors that `--protocols` lists; without it, of all.

    Raises:
        ConfigurationError: It lists an unknown protocol.
    """
    known = {door.label.lower(): door.name for door in data_doors()}
    wanted = list(known) if protocols is None else protocols.lower().split(",")
    if unknown := [name for name in wanted if name not in known]:
        raise ConfigurationError(
            f"--protocols: unknown protocol {unknown[0]!r}; choose from {', '.join(known)}"
        )
    return [name for protocol, name in known.items() if protocol in wanted]


def door_offsets(
    doors: list[str], nodes: int, offset: int, say: Callable[[str], None]
) -> dict[str, int]:
    """Return the offset of each listener that is to be open, given the chosen data doors."""
    closed = [door.name for door in data_doors() if door.name not in doors]
    offsets = {}
    for name in base_ports():
        if name in closed:
            continue
        own = offset if name in required_ports() else _own_offset(name, nodes, offset, say)
        if own is not None:
            offsets[name] = own
    return offsets


def _own_offset(door: str, nodes: int, offset: int, say: Callable[[str], None]) -> int | None:
    """Claim the first offset, from the ring's on, at which an optional door's ports are free."""
    obstacle = ""
    for own in range(offset, offset + _OWN_OFFSETS_MAX * OFFSET_STEP, OFFSET_STEP):
        ports = [port_of(door, node, own) for node in range(nodes)]
        if not set(ports).isdisjoint(all_ports(nodes, offset)):  # CQL of node 50 is at 9092.
            obstacle = obstacle or f"the ring's other ports include {ports[0]}"
            continue
        taken = next((port for port in ports if not is_free(port)), None)
        if taken is None and _claim_name(f"{door}-offset-{own}"):
            if obstacle:
                say(f"{obstacle}: the {DOORS[door].label} ports start at {ports[0]} instead")
            return own
        if not obstacle:
            who = "another `anel up`" if taken is None else holder(taken)
            obstacle = f"port {taken or ports[0]} is taken by {who}"
    say(f"{obstacle}, and so are the next choices: the {DOORS[door].label} ports stay closed")
    return None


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


def any_free_port() -> int:
    with socket.socket() as trial:
        trial.bind((HOST, 0))
        return int(trial.getsockname()[1])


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
