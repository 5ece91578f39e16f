"""Chooses the ports of a local ring, checks that they are free, and finds who holds one.

For each door of `anel.registry`, and for internode traffic, node k listens on the base port
plus k plus the ring's offset: Redis is at 6379 + k + offset. If the ports of an optional door
are taken, that door gets its own offset and the other doors do not move.

With `--own-addresses`, node k listens on 127.0.0.(k + 1) instead, at the ports of node 0.
"""

import os
import socket
from collections.abc import Callable, Iterator
from pathlib import Path
from zlib import crc32

from anel.errors import ConfigurationError
from anel.registry import DOORS, base_ports, data_doors, required_ports
from anel.supervisors.failures import PortTaken
from anel.supervisors.up_options import OFFSET_MAX
from anel.system import processes, sockets

HOST = "127.0.0.1"
OFFSET_STEP = 100
# Offsets that an optional door tries; higher ones reach the ports of other doors.
_OWN_OFFSETS_MAX = 10

_claimed: list[Callable[[], None]] = []


def port_of(door: str, node: int, offset: int) -> int:
    """Return the port of a node's door."""
    return base_ports()[door] + node + offset


def address_of(door: str, node: int, offset: int, *, has_own_host: bool) -> str:
    """Return the HOST:PORT of a node's door."""
    if has_own_host:
        return f"127.0.0.{node + 1}:{port_of(door, 0, offset)}"
    return f"{HOST}:{port_of(door, node, offset)}"


def check_own_address(node: int, address: str) -> None:
    """Refuse an address of `--own-addresses` on which a node could not listen.

    Raises:
        ConfigurationError: The system does not have its host.
        PortTaken: Its port is in use.
    """
    host, _, port = address.partition(":")
    if not sockets.is_free(host, 0):
        raise ConfigurationError(
            f"--own-addresses: node {node} needs the address {host}, which this machine lacks; "
            f"on macOS, add it with `sudo ifconfig lo0 alias {host}`"
        )
    if not sockets.is_free(host, int(port)):
        raise PortTaken(
            f"{address} of node {node} is taken by another program; stop it, or choose other "
            "ports with --port-offset"
        )


def all_ports(nodes: int, offset: int) -> Iterator[int]:
    """Yield the required ports of all nodes."""
    for door in required_ports():
        for node in range(nodes):
            yield port_of(door, node, offset)


def claim(offset: int) -> bool:
    """Reserve a port offset until `release`; return False if another ring has it.

    Ports look free until the nodes listen, and again while a node is down, so rings that start
    together would choose the same offset.
    """
    return _claim_name(f"port-offset-{offset}")


def claim_ring(cluster_name: str) -> bool:
    """Reserve a cluster name, so that a copy of the ring's folder cannot start as well.

    The copy's nodes have the same ids, and would take the places of nodes that are down.
    """
    return _claim_name(f"ring-{cluster_name}")


def claim_path(folder: Path) -> bool:
    """Reserve a folder's path. Unlike the folder's lock, this outlasts a deletion of the folder."""
    return _claim_name(f"folder-{crc32(os.fsencode(folder.resolve())):08x}")


def _claim_name(text: str) -> bool:
    if release_name := sockets.claim(text):
        _claimed.append(release_name)
    return release_name is not None


def release() -> None:
    """Release all reservations of this process."""
    while _claimed:
        _claimed.pop()()


def choose_offset(nodes: int, wanted: int | None) -> tuple[int, str]:
    """Find an offset at which every port of the ring is free, and claim it.

    Args:
        wanted: The offset that was asked for, or None for the first free one.

    Returns:
        The offset, and a message for the user if the ports were shifted, else "".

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
    """Return the names of the data doors that `--protocols` lists; by default, all.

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
    """Reserve the first offset, starting at the ring's, where a door's ports are free."""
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
    """Return the first required port of a ring that is in use, or None."""
    for port in all_ports(nodes, offset):
        if not is_free(port):
            return port
    return None


def is_free(port: int) -> bool:
    """Return whether a node could listen on this port now."""
    return sockets.is_free(HOST, port)


def any_free_port() -> int:
    with socket.socket() as trial:
        trial.bind((HOST, 0))
        return int(trial.getsockname()[1])


def holder(port: int) -> str:
    """Describe the process that listens on a port, as far as permissions allow."""
    if (pid := processes.listener_of(port)) is not None:
        return f"process {pid} ({command_of(pid)})"
    command = processes.command_that_names_listener(port)
    return f"an outgoing connection, or by a process of another user ({command} names it)"


def command_of(pid: int, *, shortened: bool = True) -> str:
    """Return a process's command line."""
    words = processes.command_line(pid)
    text = "unknown" if words is None else " ".join(words)
    return text[:67] + "..." if shortened and len(text) > 70 else text
