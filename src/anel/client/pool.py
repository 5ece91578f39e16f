"""A client's idle connections, each of which belongs to one process and one event loop.

Replies carry no id, so two processes that share a socket would take each other's replies.

The pool has no lock, which a fork could leave held for ever and which would not suit greenlets.
A connection goes to the one caller whose `list.remove` succeeds.

The pool checks the process and the loop at every call. A hook after each fork would miss servers
that fork from C, and would do nothing for event loops. `AsyncClient` uses plain sockets, because an
idle asyncio stream stays registered with its loop's selector, which a forked child shares.
"""

import os
import socket
from contextlib import suppress

from anel.env import Address
from anel.system.sockets import is_readable


class Connection:
    """A socket to one node, on which one call is made at a time.

    Args:
        loop: The event loop that may use it, or None for a blocking socket.
    """

    def __init__(self, address: Address, sock: socket.socket, loop: object = None) -> None:
        self.address = address
        self.loop = loop
        self._socket = sock
        self._pid = os.getpid()

    def is_open(self) -> bool:
        """Return whether this process opened it, and no data or end of file has arrived."""
        return self._pid == os.getpid() and not is_readable(self._socket)

    def close(self) -> None:
        """Close this process's descriptor. It sends nothing, so a parent's copy stays usable."""
        self._socket.close()


class Pool[Kind: Connection]:
    """The connections that no call is using, the oldest first."""

    def __init__(self, size_max: int) -> None:
        self.idle: list[Kind] = []
        self._size_max = size_max

    def take(self, address: Address, loop: object = None) -> Kind | None:
        """Remove and return a usable connection to a node, if there is one."""
        for connection in self.idle.copy():
            if connection.address != address or connection.loop is not loop:
                continue
            try:
                self.idle.remove(connection)
            except ValueError:  # Another thread has taken it.
                continue
            if connection.is_open():
                return connection
            connection.close()
        return None

    def keep(self, connection: Kind) -> None:
        """Add a connection whose last reply has been read to its end."""
        self.idle.append(connection)
        self._shrink_to(self._size_max)

    def close(self) -> None:
        self._shrink_to(0)

    def _shrink_to(self, size: int) -> None:
        with suppress(IndexError):  # Another thread has taken the last one.
            while len(self.idle) > size:
                self.idle.pop(0).close()
