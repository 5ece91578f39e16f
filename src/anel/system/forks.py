"""What a forked child does about the things that it has inherited. Windows does not fork."""

import os
import socket
import sys
from collections.abc import Callable, Container
from contextlib import suppress


def call_in_forked_children(function: Callable[[], None]) -> None:
    """Register a function that each child calls right after `os.fork`, for good."""
    if sys.platform != "win32":
        os.register_at_fork(after_in_child=function)


def drop_sockets(addresses: Container[tuple[str, int]]) -> None:
    """In a child, release the TCP sockets with these local addresses, listening or not.

    Each descriptor is pointed at the null device instead of being closed, because its owner may
    yet close it, when its number would be that of another file.
    """
    timeout_s = socket.getdefaulttimeout()
    socket.setdefaulttimeout(
        None
    )  # Otherwise a look would make the parent's socket non-blocking.
    try:
        with open(os.devnull, "rb") as nothing:
            for descriptor in map(int, os.listdir("/dev/fd")):
                if _local_address(descriptor) in addresses:
                    os.dup2(nothing.fileno(), descriptor, inheritable=False)
    finally:
        socket.setdefaulttimeout(timeout_s)


def _local_address(descriptor: int) -> tuple[str, int] | None:
    with suppress(OSError):  # It is no socket.
        found = socket.SocketType(fileno=descriptor)  # Tests may have replaced `socket.socket`.
        try:
            is_ip = found.family in (socket.AF_INET, socket.AF_INET6)
            if is_ip and found.type == socket.SOCK_STREAM:
                host, port, *_ = found.getsockname()
                return host, port
        finally:
            found.detach()
    return None
