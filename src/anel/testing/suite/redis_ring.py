"""The ring that takes a suite's Redis commands, also at fixed ports.

It is restored by commands, not by a restart, so that the connections, subscriptions and cached
scripts of a worker survive from test to test.
"""

import errno
import socket
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from typing import cast

from anel.doors.resp.acl.users import AclUsers
from anel.doors.resp.client import RespDoor
from anel.errors import ConfigurationError
from anel.runtime.net.sockets import bind
from anel.testing.free_ports import FreePorts
from anel.testing.local_ring import LocalRing
from anel.testing.shared_state import (
    Limits,
    ask,
    connect,
    load_functions,
    load_limits,
    save_functions,
    save_limits,
)

_DATABASES = 16


@dataclass(frozen=True)
class Key:
    database: int
    name: bytes
    ttl_ms: int = field(compare=False)  # 0 for none, as RESTORE takes it.
    dump: bytes


@dataclass(frozen=True)
class Snapshot:
    keys: list[Key]
    limits: Limits
    functions: bytes


@contextmanager
def fixed_ports(ports: Sequence[int]) -> Iterator[list[socket.socket]]:
    """Listen on ports of both loopback addresses, since `localhost` may mean either.

    Raises:
        ConfigurationError: Another program has one of the ports.
    """
    with ExitStack() as stack:
        reserved, taken = stack.enter_context(closing(FreePorts())), []
        for host in ("127.0.0.1", "::1"):
            for port in ports:
                try:
                    taken.append(stack.enter_context(bind("--anel", (host, port))))
                    taken[-1].listen()
                    reserved.adopt(taken[-1])
                except (ConfigurationError, OSError) as error:
                    cause = error.__cause__ or error
                    code = getattr(cause, "errno", None)
                    if host != "::1" or code not in (errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT):
                        raise ConfigurationError(f"port {port} of {host} ({cause})") from error
        yield taken


class RedisRing:
    """One node in memory; implements `Restorable`.

    Args:
        sockets: Further places to serve Redis's clients at. The caller closes them.
    """

    def __init__(self, sockets: Sequence[socket.socket]) -> None:
        self.ring = LocalRing(1, store="memory", replication=1)
        self.node = self.ring.nodes[0]
        self._sockets = sockets
        self._listen()

    @property
    def received_bytes(self) -> int:
        return self.node.server.listeners["resp"].traffic.input_bytes

    def save(self) -> Snapshot:
        keys = []
        with connect(self.node) as link:
            for database in range(_DATABASES):
                ask(link, b"SELECT", database)
                for name in ask(link, b"KEYS", b"*"):
                    dump, ttl_ms = ask(link, b"DUMP", name), ask(link, b"PTTL", name)
                    if dump is not None and (ttl_ms > 0 or ttl_ms == -1):  # It has not expired.
                        keys.append(Key(database, name, max(ttl_ms, 0), dump))
        return Snapshot(keys, save_limits(self.ring), save_functions(self.ring))

    def load(self, data: Snapshot) -> None:
        load_limits(self.ring, {})  # The keys may exceed a limit that was set after them.
        with connect(self.node) as link:
            ask(link, b"FLUSHALL")
            for key in data.keys:
                ask(link, b"SELECT", key.database)
                ask(link, b"RESTORE", key.name, key.ttl_ms, key.dump, b"REPLACE")
        load_functions(self.ring, data.functions)
        load_limits(self.ring, data.limits)

    def restart(self) -> None:
        self.node.kill()
        self.node.start()
        self._listen()

    def _listen(self) -> None:
        listener = self.node.server.listeners["resp"]
        cast("AclUsers", cast("RespDoor", listener.door.shared).users).takes_any_login = True
        for each in self._sockets:
            self.ring.wait(listener.start(each.dup()))
