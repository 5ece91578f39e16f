"""Registers a service with Traefik for as long as it runs: `register("catalog", url)`.

Traefik reads its routes from Redis keys in the ring. Each copy of a service holds a slot by a
lease, a key that it renews every second by compare-and-set. A copy whose lease stops changing
counts as dead, and the others delete the lease and its route, since Traefik ignores expiry.

A lease and its route are in different partitions, so a copy that was paused may still change a
route that has a new owner. Every renewal therefore checks the route, and restores it.

    anel/services/catalog/0                                 "http://127.0.0.1:8001 17"
    traefik/http/services/catalog/loadbalancer/servers/0/url    "http://127.0.0.1:8001"
"""

import contextlib
import os
import threading
import time
from typing import Self

from anel.client import calls
from anel.client.synchronous import Client
from anel.client.tls import Tls
from anel.errors import AnelError, NotAuthorised, RequestFailed

SLOTS = 20  # The maximum number of copies of one service.
RENEW_S = 1.0
DEAD_S = 5.0  # Time without a renewal. A copy that was only paused registers again.
# A node that has just started needs up to 5 s to learn that Traefik subscribes at another node.
# So a copy rewrites its route this many renewals after a change, which makes Traefik read all
# routes again.
_REPEAT_AFTER = 7


class _Ring(Client):
    """A client with the calls that leases and routes need beyond the DHT's."""

    def swap(self, key: str, expected: bytes, value: bytes) -> bool:
        return self._do(calls.swap(key, expected, value)) == expected

    def enable_events(self) -> None:
        """Enable keyspace notifications.

        Traefik does this only when it starts, and a ring forgets it when all nodes stop.
        """
        with contextlib.suppress(NotAuthorised):  # Then it must be set in the nodes' settings.
            self._do(calls.enable_keyspace_events())


class Registration:
    """Keeps one copy of a service registered, until `close()` or the `with` block ends.

    It belongs to the process that made it. A forked child neither renews nor ends it.
    """

    def __init__(self, name: str, url: str, ring: _Ring) -> None:
        self._name = name
        self._url = url
        self._ring = ring
        self._pid = os.getpid()
        self._slot: int | None = None
        self._held = b""  # The value of its lease.
        self._renewals = 0
        self._repeat_at = 0
        self._seen: dict[int, tuple[bytes, float]] = {}
        self._is_over = threading.Event()
        self.renew()
        self._thread = threading.Thread(target=self._live, name=f"anel {name}", daemon=True)
        self._thread.start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Unregister the copy, so that Traefik stops sending requests to it."""
        try:
            if self._pid == os.getpid():
                self._is_over.set()
                self._thread.join()
                if self._slot is not None:
                    self._leave(self._slot)
                    self._slot = None
        finally:
            self._ring.close()

    def _live(self) -> None:
        # Under gevent and eventlet this thread is a greenlet, which goes on in a forked child.
        while not self._is_over.wait(RENEW_S) and self._pid == os.getpid():
            # If the ring is down, retry at the next renewal.
            with contextlib.suppress(AnelError):
                self.renew()
                self._remove_dead()

    def renew(self) -> None:
        """Renew the lease, or take another slot if it was lost, and check the route."""
        self._renewals += 1
        value = f"{self._url} {self._renewals}".encode()
        former = slot = self._slot
        if slot is None or not self._ring.swap(self._lease(slot), self._held, value):
            slot = self._take_slot(value)
        self._slot, self._held = slot, value
        is_routed = self._ring.get(self._route(slot)) == self._url.encode()
        if not is_routed:
            self._repeat_at = self._renewals + _REPEAT_AFTER
        if not is_routed or self._renewals == self._repeat_at:
            self._ring.enable_events()
            self._ring.set(self._route(slot), self._url)
        if former is not None and former != slot:
            self._leave(former)

    def _take_slot(self, value: bytes) -> int:
        for slot in range(SLOTS):
            if self._ring.put(self._lease(slot), value) is None:
                return slot
        raise RequestFailed(f"service {self._name!r} has {SLOTS} copies already")

    def _leave(self, slot: int) -> None:
        """Delete this copy's lease and route, unless the slot's new owner has replaced them."""
        if self._ring.get(self._lease(slot)) == self._held:
            self._remove(slot)
        elif self._ring.get(self._route(slot)) == self._url.encode():
            self._ring.delete(self._route(slot))

    def _remove_dead(self) -> None:
        """Remove copies whose lease has not changed for `DEAD_S` by the local clock."""
        now = time.monotonic()
        for slot in range(SLOTS):
            value = self._ring.get(self._lease(slot))
            if value is None or slot == self._slot:
                self._seen.pop(slot, None)
            elif slot not in self._seen or self._seen[slot][0] != value:
                self._seen[slot] = value, now
            elif now - self._seen[slot][1] > DEAD_S:
                self._remove(slot)

    def _remove(self, slot: int) -> None:
        self._repeat_at = self._renewals + _REPEAT_AFTER
        self._ring.enable_events()
        self._ring.delete(self._route(slot))
        self._ring.delete(self._lease(slot))

    def _lease(self, slot: int) -> str:
        return f"anel/services/{self._name}/{slot}"

    def _route(self, slot: int) -> str:
        return f"traefik/http/services/{self._name}/loadbalancer/servers/{slot}/url"


def register(
    name: str,
    url: str,
    *contacts: str,
    rule: str = "",
    timeout_ms: int = 5_000,
    tls: Tls = None,
    user: str | None = None,
    password: str | None = None,
) -> Registration:
    """Register a copy of a service with every Traefik that reads its routes from the ring.

    Args:
        name: The service's name, which all its copies share.
        url: The URL at which this copy listens.
        contacts: The ring's Redis ports, as HOST:PORT or as URLs.
        rule: The Traefik rule for its requests; by default, paths that start with `/NAME`.
        timeout_ms: How long to wait for each contact.
        tls, user, password: As for `anel.Client`.

    Raises:
        AnelError: The ring could not be reached, or the service has too many copies.
    """
    ring = _Ring(*contacts, timeout_ms=timeout_ms, tls=tls, user=user, password=password)
    try:
        ring.set(f"traefik/http/routers/{name}/service", name)
        ring.set(f"traefik/http/routers/{name}/rule", rule or f"PathPrefix(`/{name}`)")
        return Registration(name, url, ring)
    except AnelError:
        ring.close()
        raise
