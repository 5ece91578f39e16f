"""Who waits for which keys: the clients here, and the nodes that asked to be told.

What a node tells may be lost, with a link or with the node. Each counts what it told, and answers
with the count when it is asked again, every few seconds: if more was told than was heard, or a
node does not answer, all that wait here try again.
"""

from collections.abc import Iterable, Sequence
from functools import partial
from typing import Protocol

from anel.doors.kit.peer_calls import SELF, PeerCalls
from anel.env import Callback, NodeId, Timer

NOTHING = (b"*-1\r\n", b"$-1\r\n", b"_\r\n")
"""The replies of a program that found none of its keys."""

ONLY_QUEUE = b""
"""Of those that pop a list's or sorted set's elements; each consumer group has its own."""

_KEYS_KEPT = 10_000  # Beyond them those are forgotten of which nobody wants to hear.
_LEASE_MS = 60_000  # For so long a node tells others of a key after they asked.
_RENEWAL_MS = 5_000  # So long a client may wait for an element of which its node was not told.


class Waiter(Protocol):
    """A command that waits."""

    @property
    def queue(self) -> bytes | None:
        """What it gets is there for nobody else in this queue; None: it is there for all."""

    @property
    def is_abandoned(self) -> bool:
        """Its client is gone."""

    def again(self, key: bytes) -> None:
        """Try once more: a key was written."""


class World(Protocol):
    """Time, as the room needs it."""

    def now_ms(self) -> int:
        """Return the wall clock in milliseconds."""

    def post(self, callback: Callback) -> None:
        """Call back soon."""

    def set_timer(self, delay_ms: int, callback: Callback) -> Timer:
        """Call back later."""


class WaitingRoom:
    """The waiting commands of one node's clients, by key, the first to come first.

    Args:
        world: Gives time.
        calls: Reaches the other nodes.

    Attributes:
        hearers: Which nodes want to hear of a key, and until when.
    """

    def __init__(self, world: World, calls: PeerCalls) -> None:
        self._world = world
        self._calls = calls
        calls.functions |= {"await": self._awaited, "written": self._written}
        self._waiters: dict[bytes, dict[Waiter, None]] = {}
        self._asked: dict[bytes, int] = {}  # Keys that others were asked about, and when.
        self._renewed: dict[bytes, None] = {}  # The keys of the last renewal.
        self._heard: dict[NodeId, tuple[int, int]] = {}  # Since when each tells, and how often.
        self.hearers: dict[bytes, dict[NodeId, int]] = {}
        self._since = world.now_ms()
        self._told: dict[NodeId, int] = {}  # How often each was told.
        self._news: dict[bytes, None] = {}
        self._timer: Timer | None = None

    # ------------------------------------------------------------------ waiting

    def enter(self, waiter: Waiter, keys: Sequence[bytes]) -> None:
        """Queue a command: it is retried when this node hears that one of its keys was written."""
        for key in keys:
            self._waiters.setdefault(key, {})[waiter] = None

    def listen(self, keys: Sequence[bytes]) -> None:
        """Subscribe to writes of some keys at all nodes."""
        if self._timer is None:
            self._timer = self._world.set_timer(_RENEWAL_MS, self._renew)
        now_ms = self._world.now_ms()
        late = [key for key in keys if self._asked.get(key, 0) <= now_ms - _LEASE_MS // 2]
        if late:
            # What was written before all others knew is found by trying once they do.
            self._asked.update(dict.fromkeys(late, now_ms))
            self._calls.ask(partial(self._agreed, late), "await", late)

    def leave(self, waiter: Waiter, keys: Iterable[bytes]) -> None:
        """Forget a command."""
        for key in keys:
            waiters = self._waiters.get(key)
            if waiters is not None:
                waiters.pop(waiter, None)
                if not waiters:
                    del self._waiters[key]

    def _renew(self) -> None:
        """Ask again: a node may have forgotten, or never heard."""
        self._timer = None
        self._asked.clear()
        for key, waiters in list(self._waiters.items()):
            for waiter in [each for each in waiters if each.is_abandoned]:
                self.leave(waiter, [key])
        # Those that began to wait since the last renewal look once more.
        new = [key for key in self._waiters if key not in self._renewed]
        self._renewed = dict.fromkeys(self._waiters)
        if self._waiters:
            self._timer = self._world.set_timer(_RENEWAL_MS, self._renew)
            keys = list(self._waiters)
            self._asked.update(dict.fromkeys(keys, self._world.now_ms()))
            self._calls.ask(partial(self._renewal_agreed, new), "await", keys)

    def _renewal_agreed(self, new: list[bytes], counts: dict[NodeId, tuple[int, int]]) -> None:
        # A node that is cut off from this one may still write.
        is_anyone_silent = len(counts) <= self._calls.count_peers()
        self._agreed(list(self._waiters) if is_anyone_silent else new, counts)

    def _agreed(self, new: list[bytes], counts: dict[NodeId, tuple[int, int]]) -> None:
        """Take what each node says it told, and let those try again that may have missed some."""
        del counts[SELF]
        known, self._heard = self._heard, {}
        is_missed = not known.keys() <= counts.keys()
        for peer, (since, told) in counts.items():
            known_since, heard = known.get(peer, (0, 0))
            is_missed |= since != known_since or told > heard
            self._heard[peer] = since, max(told, heard) if since == known_since else told
        self._written(SELF, list(self._waiters) if is_missed else new)

    # ------------------------------------------------------------------ telling

    def _awaited(self, peer: NodeId, keys: list[bytes]) -> tuple[int, int]:
        """Notify a node of writes to some keys for a while; return since when, and how often."""
        now_ms = self._world.now_ms()
        if len(self.hearers) > _KEYS_KEPT:
            self.hearers = {
                key: hearers
                for key, hearers in self.hearers.items()
                if max(hearers.values()) > now_ms
            }
        for key in keys:
            self.hearers.setdefault(key, {})[peer] = now_ms + _LEASE_MS
        return self._since, self._told.get(peer, 0)

    def _written(self, peer: NodeId, keys: list[bytes]) -> None:
        """Let those that wait for a key try again: of each queue the first."""
        if peer in self._heard:
            since, heard = self._heard[peer]
            self._heard[peer] = since, heard + 1
        for key in keys:
            told: set[bytes] = set()
            for waiter in list(self._waiters.get(key, ())):
                if not waiter.is_abandoned and waiter.queue not in told:
                    waiter.again(key)
                    if waiter.queue == ONLY_QUEUE:
                        break
                    if waiter.queue is not None:
                        told.add(waiter.queue)

    def tell(self, keys: Iterable[bytes]) -> None:
        """Notify those who wait for some of these keys that they were written."""
        news = [key for key in keys if key in self.hearers]
        if news and not self._news:
            self._world.post(self._tell)
        self._news.update(dict.fromkeys(news))

    def _tell(self) -> None:
        news, self._news = self._news, {}
        now_ms = self._world.now_ms()
        told: dict[NodeId, list[bytes]] = {}
        for key in news:
            for peer, until_ms in self.hearers.get(key, {}).items():
                if until_ms > now_ms:
                    told.setdefault(peer, []).append(key)
        for peer, keys in told.items():
            if peer == SELF:
                self._written(SELF, keys)
            else:
                self._told[peer] = self._told.get(peer, 0) + 1
                self._calls.tell([peer], "written", keys)
