"""Reserves free ports, even while their node is down, so that rings never collide.

On Linux, a socket that is bound but not listening keeps its port from being assigned to any
process that asks for a free one. A listener that names the port can still bind it, since both
set SO_REUSEADDR. On other systems the port is released at once, and very likely stays free.

A forked child gives up its sockets at these ports, since it has no ring that would serve them.
"""

import socket
from contextlib import suppress
from random import SystemRandom

from anel.system.forks import call_in_forked_children, drop_sockets
from anel.system.sockets import CAN_HOLD_PORTS, is_free, reuse_address

HOST = "127.0.0.1"
# Below the ephemeral ports, and 1,500 above the offsets that `anel up` tries first: at an offset
# of 1,500, the port between nodes would be the usual HTTP port.
OFFSETS = range(2_500, 23_000, 100)
_LASTING_PORTS = range(20_000, 32_768)  # Likewise, so no outgoing connection is given one.

_LOOPBACK_NAMES = (HOST, "::1", "localhost", "0.0.0.0")
_reserved: set[int] = set()


def is_loopback(host: str) -> bool:
    return host.lower() in _LOOPBACK_NAMES


def is_ring_address(host: str, port: int | None) -> bool:
    """Return whether an address is reserved for a ring of this process."""
    return host.lower() in (HOST, "localhost") and port in _reserved


def _drop_inherited_sockets() -> None:
    if _reserved:
        drop_sockets({(host, port) for host in (HOST, "::1") for port in _reserved})


call_in_forked_children(_drop_inherited_sockets)


def free_offset(nodes: int) -> int:
    """Return a `--port-offset` at which all ports of a ring are free.

    The offset is random, because other rings may be starting too, or may have a stopped node
    whose ports look free.

    Raises:
        NotReady: No offset is free.
    """
    # Imported late: pytest loads this module with the plugin, and would rewrite its imports.
    from anel.errors import NotReady
    from anel.registry import base_ports

    for offset in SystemRandom().sample(OFFSETS, len(OFFSETS)):
        with suppress(OSError):
            for port in base_ports().values():
                for node in range(nodes):
                    _bound(port + offset + node).close()
            return offset
    raise NotReady(f"there are no free ports for a ring of {nodes} nodes")


def _bound(port: int) -> socket.socket:
    holder = socket.socket()
    try:
        reuse_address(holder)
        holder.bind((HOST, port))
    except OSError:
        holder.close()
        raise
    return holder


class FreePorts:
    """Reserves free ports until `close`."""

    def __init__(self) -> None:
        self._held: list[socket.socket] = []
        self._ports: list[int] = []

    def take(self) -> int:
        """Reserve one more port."""
        return self._hold(_bound(0))

    def take_lasting(self) -> int:
        """Reserve a port that is to stay free while many connections come and go."""
        if not CAN_HOLD_PORTS:
            for port in SystemRandom().sample(_LASTING_PORTS, len(_LASTING_PORTS)):
                if port not in _reserved and is_free(HOST, port):
                    return self._hold(_bound(port))
        return self.take()

    def _hold(self, holder: socket.socket) -> int:
        self._held.append(holder)
        return self.adopt(holder)

    def adopt(self, bound: socket.socket) -> int:
        """Count a socket's port as reserved; the caller closes the socket."""
        port = int(bound.getsockname()[1])
        self._ports.append(port)
        _reserved.add(port)
        return port

    def ready(self) -> None:
        """Allow nodes to listen on the reserved ports."""
        if not CAN_HOLD_PORTS:
            self._unbind()

    def close(self) -> None:
        """Release all ports."""
        self._unbind()
        _reserved.difference_update(self._ports)
        self._ports.clear()

    def _unbind(self) -> None:
        for holder in self._held:
            holder.close()
        self._held.clear()
