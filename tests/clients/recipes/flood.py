"""A flood in which a connection waits for longer than redis-py does, on a machine of any speed."""

import resource
import selectors
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from itertools import cycle
from threading import Event

from tests.process.kit.waiting import HANG_SECONDS

BURST = 64  # Writes that each connection keeps under way.
CONNECTIONS_MIN, CONNECTIONS_MAX = 150, 3_000
WAIT_S = 8  # The servers are given as much work as they do in this time.
LASTS_S = 20  # Then it ends, so that even the most unlucky client gets through.


class _Flood:
    def __init__(self, addresses, stack):
        self._addresses = cycle(addresses)
        self._stack = stack
        self._idle = []
        self._opened = 0
        self.has_sent = Event()

    def grow_to(self, connections):
        for number in range(self._opened, connections):
            link = socket.create_connection(next(self._addresses), HANG_SECONDS)
            burst = "".join(f"SET flood:{number}:{each} x\r\n" for each in range(BURST))
            self._idle.append((self._stack.enter_context(link), burst.encode()))
        self._opened = connections

    def run(self, goes_on):
        """Send a burst on each connection, and another after its replies while `goes_on()`."""
        awaited = {}
        with selectors.DefaultSelector() as busy:
            for link, burst in self._idle:
                busy.register(link, selectors.EVENT_READ, burst)
                link.sendall(burst)
                awaited[link] = BURST
            self.has_sent.set()
            while awaited:
                events = busy.select(HANG_SECONDS)
                assert events, "the flood gets no replies"
                for key, _ in events:
                    link = key.fileobj
                    replies = link.recv(1 << 16)
                    assert replies, "a server has closed a connection of the flood"
                    awaited[link] -= replies.count(b"\n")
                    if not awaited[link] and goes_on():
                        link.sendall(key.data)
                        awaited[link] = BURST
                    elif not awaited[link]:
                        busy.unregister(link)
                        del awaited[link]


@contextmanager
def flooded(addresses):
    """Flood the servers during the block. When it is left, nothing waits at them any more."""
    files = resource.getrlimit(resource.RLIMIT_NOFILE)
    with ExitStack() as stack:
        resource.setrlimit(resource.RLIMIT_NOFILE, (files[1], files[1]))
        stack.callback(resource.setrlimit, resource.RLIMIT_NOFILE, files)
        flood, is_left = _Flood(addresses, stack), Event()
        flood.grow_to(CONNECTIONS_MIN)
        flood.run(lambda: False)  # The first writes are slow.
        began = time.monotonic()
        flood.run(lambda: False)
        connections = int(CONNECTIONS_MIN * WAIT_S / (time.monotonic() - began))
        flood.grow_to(min(max(connections, CONNECTIONS_MIN), CONNECTIONS_MAX))
        flood.has_sent.clear()
        ends = time.monotonic() + LASTS_S
        with ThreadPoolExecutor(1) as pool:
            running = pool.submit(
                flood.run, lambda: not is_left.is_set() and time.monotonic() < ends
            )
            try:
                flood.has_sent.wait(HANG_SECONDS)
                yield
            finally:
                is_left.set()
            running.result()
