"""CLIENT TRACKING: invalidation messages for client-side caches.

In the default modes, the node remembers which clients have read a key until it has sent them one
invalidation for it. In BCAST mode, a client gets invalidations for all keys that match its
prefixes and that its user may read.

A writer with NOLOOP stays a reader of its key, since the node does not know whether its script read
the key before or after writing it.

Source: redis-server 7.0.15.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Protocol
from zlib import crc32

from anel.doors.kit.deadlines import Clock, Deadlines
from anel.doors.resp.protocol.reply import Push, encode
from anel.limits import CLOCK_DRIFT_MS_MAX, RESP_EXPIRIES_MAX, RESP_TRACKED_KEYS_MAX

_CHANNEL = b"__redis__:invalidate"  # The channel on which RESP2 clients get invalidations.
_SLOTS = 1 << 16  # Keys that share one may cause each other a needless invalidation.
INVALIDATE_ALL = encode(Push([b"invalidate", None]), 3)


@dataclass(slots=True)
class Mode:
    """One connection's tracking options.

    Attributes:
        choice: "optin", "optout" or empty.
        is_chosen: CLIENT CACHING was sent for the next command.
        is_caching: Whether the keys that the present command reads are tracked.
        reading: The keys that the latest command reads, whether or not they are tracked.
        is_quiet: Whether the client gets no invalidations for its own writes (NOLOOP).
        prefixes: The key prefixes of BCAST mode.
        redirect: The id of the connection that gets its invalidations; 0 for none.
    """

    choice: str = ""
    is_chosen: bool = False
    is_caching: bool = False
    reading: Collection[bytes] = ()
    is_quiet: bool = False
    prefixes: list[bytes] = field(default_factory=list)
    redirect: int = 0


class Client(Protocol):
    """One connection (`anel.doors.resp.client.Client`)."""

    tracking: Mode | None

    @property
    def protocol(self) -> int:
        """The RESP version: 2 or 3."""

    @property
    def subscribed(self) -> tuple[dict[bytes, None], ...]:
        """Its subscriptions, by kind."""

    def push(self, data: bytes, *, in_turn: bool = False) -> None:
        """Send an unsolicited message; with `in_turn`, after the pending replies."""

    def invalidate(self, message: bytes, is_being_read: bool, /) -> None:
        """Send an invalidation, after the replies that may hold the old value."""

    def may_read(self, key: bytes) -> bool:
        """Return whether its user may read a key."""


class Tracking:
    """The tracking clients of one node.

    Attributes:
        change_count: How many changes of keys it has heard of while a client was tracking.
    """

    def __init__(self, clients: Mapping[int, Client], clock: Clock) -> None:
        self._all = clients
        # When the keys that clients have read expire, by database and key.
        self._expiries: Deadlines[tuple[int, bytes]] = Deadlines(
            clock, lambda named, _: self.release(named[1]), capacity=RESP_EXPIRIES_MAX
        )
        self._clients: dict[Client, set[bytes]] = {}  # With the keys that each has read.
        self._readers: dict[bytes, dict[Client, None]] = {}
        self.change_count = 0
        self._last_changes: dict[int, int] = {}  # The number of each slot's latest change.

    def __len__(self) -> int:
        return len(self._clients)

    @property
    def has_broadcasts(self) -> bool:
        """Whether a client is in BCAST mode."""
        return any(client.tracking and client.tracking.prefixes for client in self._clients)

    def begin(self, client: Client, mode: Mode) -> None:
        """Track what a client reads from now on."""
        client.tracking = mode
        self._clients.setdefault(client, set())

    def end(self, client: Client) -> None:
        """Stop tracking for a client, and forget the keys that it has read."""
        client.tracking = None
        for key in self._clients.pop(client, ()):
            readers = self._readers[key]
            del readers[client]
            if not readers:
                del self._readers[key]

    def forget(self, client: Client) -> None:
        """Invalidate everything that one client has cached."""
        mode = client.tracking
        if mode is None:
            return
        self.end(client)
        self.begin(client, mode)
        self._tell(client, None)

    def read(self, client: Client, keys: Sequence[bytes]) -> Sequence[bytes]:
        """Record that a client starts to read some keys; return those that are tracked for it."""
        mode = client.tracking
        assert mode is not None
        mode.reading = set(keys)
        if mode.prefixes or not mode.is_caching:
            return ()
        self._add_reader(client, keys)
        return keys

    def has_read(self, client: Client, keys: Sequence[bytes], change_count: int) -> list[bytes]:
        """Record a read that began at an earlier `change_count`, and whose reply is not sent yet.

        Invalidate the keys that may have changed since, and return the others.
        """
        mode = client.tracking
        assert mode is not None
        mode.reading = set(keys).union(mode.reading)
        unchanged = []
        for key in keys:
            if self._last_changes.get(crc32(key) % _SLOTS, 0) > change_count:
                self._tell(client, key)
            else:
                unchanged.append(key)
        if client.tracking is None:  # It has been disconnected, since it does not read.
            return []
        self._add_reader(client, unchanged)
        return unchanged

    def _add_reader(self, client: Client, keys: Sequence[bytes]) -> None:
        self._clients[client].update(keys)
        for key in keys:
            self._readers.setdefault(key, {})[client] = None
        while len(self._readers) > RESP_TRACKED_KEYS_MAX:
            self.release(next(iter(self._readers)))

    def expires(self, database: int, key: bytes, ends_ms: int, read_ms: int) -> None:
        """Invalidate a key at its expiry, for a client that began to read it at `read_ms`."""
        if ends_ms < read_ms:
            # The read goes by its leader's clock, on which the key may live a little longer.
            ends_ms += CLOCK_DRIFT_MS_MAX
        if ends_ms >= read_ms and not self._expiries.set((database, key), ends_ms):
            self.release(key)

    def release(self, key: bytes, spared: Client | None = None) -> None:
        """Stop tracking a key, and invalidate it for the clients that have read it."""
        readers = self._readers.pop(key, {})
        if spared is not None and spared in readers:
            self._readers[key] = {spared: readers.pop(spared)}
        for client in readers:
            self._clients[client].remove(key)
        for client in readers:
            self._tell(client, key)

    def changed(self, key: bytes, by: Client | None = None) -> None:
        """Invalidate a key for the clients that may have cached it."""
        if self._clients:
            self.change_count += 1
            self._last_changes[crc32(key) % _SLOTS] = self.change_count
        # A writer with NOLOOP remains a reader: its script or MULTI may have read the new value.
        spared = by if by and by.tracking and by.tracking.is_quiet else None
        self.release(key, spared)
        for client in list(self._clients):  # A client that does not read is disconnected.
            mode = client.tracking
            if mode is None or client is spared:
                continue
            if any(map(key.startswith, mode.prefixes)) and client.may_read(key):
                self._tell(client, key)

    def forget_all(self) -> None:
        """Invalidate everything that clients have cached."""
        self._readers.clear()
        for keys in self._clients.values():
            keys.clear()
        for client in list(self._clients):
            self._tell(client, None)

    def _tell(self, client: Client, key: bytes | None) -> None:
        """Invalidate a key, or with None all keys, in one client's cache."""
        mode = client.tracking
        if mode is None:
            return
        target = self._all.get(mode.redirect) if mode.redirect else client
        if target is None:
            if client.protocol == 3:
                client.push(encode(Push([b"tracking-redir-broken", mode.redirect]), 3))
            return
        if key is not None and target is not client and not target.may_read(key):
            key = None  # The cache must not go stale, but this user may not learn the name.
        keys = None if key is None else [key]
        if target.protocol == 3:
            reading = mode.reading if target is client else ()
            is_being_read = bool(reading) and (key is None or key in reading)
            target.invalidate(encode(Push([b"invalidate", keys]), 3), is_being_read)
        elif _CHANNEL in target.subscribed[0]:
            target.push(encode([b"message", _CHANNEL, keys], 2))
