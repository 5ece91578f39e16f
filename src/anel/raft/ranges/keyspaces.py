"""The keyspaces that groups agree on, by number, and where the ranges of each one were first.

Keyspace `redis` is number 0, and begins with the ring. Any other begins with the first request
that needs agreement in it: whoever is asked adds an entry to the ring's log. It names the view of
the ring by which the ranges are placed first, so that all nodes find the same groups, whatever the
ring is when they hear of it. These groups open the ranges, each once; from then on ranges pass
from group to group (`anel.raft.ranges.ownership`).

A keyspace that was dropped is forgotten with the next entry. One of the same name is another one.
"""

from collections.abc import Callable
from typing import NamedTuple, Protocol

import msgspec

from anel.data.log_entry import EntryKind
from anel.data.replication import Replication
from anel.data.schema.keyspace import Keyspace
from anel.data.schema.schema import REDIS
from anel.data.schema.schema_state import Stamp
from anel.env import Callback
from anel.errors import CorruptData, RequestFailed, RequestRefused
from anel.limits import LEAVES
from anel.raft.ranges.ownership import Span
from anel.ring.ring import Ring
from anel.ring.ring_view import RingView, decode, encode
from anel.storage.store import Store

META = b"agreement-keyspaces"  # On disk: never change.
# Ids of groups are greater, so a number says that groups opened a range new.
NUMBERS_MAX = 1 << 32


class KeyspaceStart(msgspec.Struct, frozen=True, array_like=True):
    """A keyspace that groups agree on.

    Attributes:
        keyspace: Its name.
        drops: How often a keyspace of this name had been dropped.
        replication: How it was placed then.
        epoch: Of the ring's view then.
    """

    keyspace: str
    drops: int
    replication: Replication
    epoch: int


class RangeRestart(msgspec.Struct, frozen=True, array_like=True):
    """Ranges that begin anew, since nobody is left who had them (`lost_ranges`).

    Attributes:
        epoch: Of the ring's view then.
        replications: How keyspaces were placed then, by number.
        spans: The ranges.
    """

    epoch: int
    replications: dict[int, Replication]
    spans: tuple[Span, ...]


class InitialRanges(NamedTuple):
    """Ranges that groups are to open with the rows that their members have."""

    number: int
    epoch: int
    replication: Replication
    view: RingView
    spans: tuple[Span, ...]


class _Entry(msgspec.Struct, frozen=True, array_like=True):
    """What the ring's log says: a keyspace or some ranges begin, and some keyspaces are gone."""

    started: KeyspaceStart | None
    view: bytes
    gone: tuple[int, ...]
    restarts: RangeRestart | None = None


class _State(msgspec.Struct, frozen=True, array_like=True):
    """What all entries amount to: the last number, keyspaces by number, views by epoch."""

    last: int = 0
    started: dict[int, KeyspaceStart] = {}
    views: dict[int, bytes] = {}
    restarts: tuple[RangeRestart, ...] = ()

    def after(self, entry: _Entry) -> "_State":
        """Return the state after one more entry."""
        last, views, restarts = self.last, dict(self.views), self.restarts
        started = {n: each for n, each in self.started.items() if n not in entry.gone}
        if entry.started is not None:
            if entry.started in self.started.values():
                return self
            last += 1
            started[last] = entry.started
            views[entry.started.epoch] = entry.view
        if entry.restarts is not None:
            if any(each.epoch >= entry.restarts.epoch for each in restarts):
                return self
            restarts += (entry.restarts,)
            views[entry.restarts.epoch] = entry.view
        epochs = sorted(
            {*(each.epoch for each in started.values()), *(a.epoch for a in restarts)}
        )
        return _State(last, started, {epoch: views[epoch] for epoch in epochs}, restarts)


_encoder = msgspec.msgpack.Encoder()
_entry_decoder = msgspec.msgpack.Decoder(_Entry)
_state_decoder = msgspec.msgpack.Decoder(_State)

Done = Callable[[RequestRefused | RequestFailed | None], None]


class LogPort(Protocol):
    """The ring's log (`anel.metadata.log.RingLog`)."""

    def propose(
        self, kind: EntryKind, make: Callable[[Stamp], tuple[str, bytes] | None], done: Done
    ) -> None:
        """Propose an entry; it is applied here once decided."""


class Keyspaces:
    """They, on one node: the applier of the log's GROUPS entries.

    Args:
        store: Keeps them.
        ring: The node's.
        drops_of: Tells how often a keyspace's name was dropped.

    Attributes:
        listeners: Called after each change.
    """

    def __init__(self, store: Store, ring: Ring, drops_of: Callable[[str], int]) -> None:
        self._store = store
        self._ring = ring
        self._drops_of = drops_of
        self._state = _State()
        self._encoded = b""  # Empty until there has been an entry.
        self._numbers: dict[tuple[str, int], int] = {}
        self._waiting: dict[str, list[Done]] = {}
        self.listeners: list[Callback] = []

    def connect(self, log: LogPort, broadcast: Callback) -> None:
        """Take the ring's log, and what tells the others of its entries."""
        self._log = log
        self._broadcast = broadcast

    def load(self) -> None:
        """Read what is on disk.

        Raises:
            CorruptData: It cannot be read.
        """
        self._decode(self._store.get_meta(META) or b"")

    # ------------------------------------------------------------------ reading

    def number_of(self, keyspace: str) -> int | None:
        """Return a keyspace's number; None while groups do not agree on it."""
        if keyspace == REDIS:
            return 0
        return self._numbers.get((keyspace, self._drops_of(keyspace)))

    def name_of(self, number: int) -> str | None:
        """Return a keyspace's name; None once it is dropped, and where it is not known yet."""
        if not number:
            return REDIS
        started = self._state.started.get(number)
        return None if started is None or self._is_dropped(started) else started.keyspace

    def names(self) -> list[tuple[int, str]]:
        """List them by number, but for dropped ones."""
        living = [
            (number, each.keyspace)
            for number, each in sorted(self._state.started.items())
            if not self._is_dropped(each)
        ]
        return [(0, REDIS), *living]

    def is_gone(self, number: int) -> bool:
        """Return whether a keyspace was dropped."""
        return 0 < number <= self._state.last and self.name_of(number) is None

    def _is_dropped(self, started: KeyspaceStart) -> bool:
        return self._drops_of(started.keyspace) > started.drops

    def initial_ranges(self) -> list[InitialRanges]:
        """List how each keyspace was placed first, `redis` but once it begins anew; then the rest."""
        state = self._state
        views = {epoch: decode(view) for epoch, view in state.views.items()}
        first = [
            InitialRanges(
                n,
                1,
                started.replication,
                views[started.epoch],
                ((n * LEAVES, (n + 1) * LEAVES - 1),),
            )
            for n, started in sorted(state.started.items())
            if not self._is_dropped(started)
        ]
        return first + [
            InitialRanges(number, each.epoch, replication, views[each.epoch], each.spans)
            for each in state.restarts
            for number, replication in each.replications.items()
            if not self.is_gone(number)
        ]

    # ------------------------------------------------------------------ beginning

    def begin(self, keyspace: Keyspace, done: Done) -> None:
        """Switch a keyspace to groups; `done` is called once it is decided."""
        waiting = self._waiting.setdefault(keyspace.name, [])
        waiting.append(done)
        if len(waiting) > 1:
            return

        def make(_: Stamp) -> tuple[str, bytes] | None:
            if self.number_of(keyspace.name) is not None:
                return None
            present = keyspace.replication
            started = KeyspaceStart(
                keyspace.name,
                self._drops_of(keyspace.name),
                Replication(present.factors, present.strategy),  # Not where it moves.
                self._ring.epoch,
            )
            gone = [n for n, each in self._state.started.items() if self._is_dropped(each)]
            entry = _Entry(started, encode(self._ring.view), tuple(sorted(gone)))
            return f"Raft groups agree on keyspace {keyspace.name}", _encoder.encode(entry)

        def decided(outcome: RequestRefused | RequestFailed | None) -> None:
            if outcome is None:
                self._broadcast()
            for each in self._waiting.pop(keyspace.name):
                each(outcome)

        self._log.propose(EntryKind.GROUPS, make, decided)

    def restart_ranges(
        self,
        epoch: int,
        replications: dict[int, Replication],
        spans: tuple[Span, ...],
        done: Done,
    ) -> None:
        """Assign ranges that nobody has, as was found at an epoch, to groups."""

        def make(_: Stamp) -> tuple[str, bytes] | None:
            has_begun = any(each.epoch >= epoch for each in self._state.restarts)
            if has_begun or self._ring.epoch != epoch:
                return None
            entry = _Entry(
                None, encode(self._ring.view), (), RangeRestart(epoch, replications, spans)
            )
            return "ranges that only lost disks had begin anew", _encoder.encode(entry)

        def decided(outcome: RequestRefused | RequestFailed | None) -> None:
            if outcome is None:
                self._broadcast()
            done(outcome)

        self._log.propose(EntryKind.GROUPS, make, decided)

    # ------------------------------------------------------------------ the log's applier

    def apply(self, body: bytes) -> None:
        """Take in a decided entry."""
        try:
            entry = _entry_decoder.decode(body)
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            raise CorruptData(f"a keyspace's groups cannot be read: {error}") from error
        self.install(_encoder.encode(self._state.after(entry)))

    def state(self) -> bytes:
        """Return all keyspaces; nothing while there has been no entry."""
        return self._encoded

    def install(self, state: bytes) -> None:
        """Take in all keyspaces in the place of those known here."""
        if state != self._encoded:
            self._decode(state)
            self._store.put_meta(META, state or None)
            for listener in self.listeners:
                listener()

    def _decode(self, state: bytes) -> None:
        try:
            self._state = _state_decoder.decode(state) if state else _State()
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            raise CorruptData(f"the keyspaces of groups cannot be read: {error}") from error
        self._encoded = state
        self._numbers = {
            (each.keyspace, each.drops): number for number, each in self._state.started.items()
        }
