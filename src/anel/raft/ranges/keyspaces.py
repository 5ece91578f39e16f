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


class Begun(msgspec.Struct, frozen=True, array_like=True):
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


class Anew(msgspec.Struct, frozen=True, array_like=True):
    """Ranges that begin anew, since nobody is left who had them (`lost_ranges`).

    Attributes:
        epoch: Of the ring's view then.
        replications: How keyspaces were placed then, by number.
        spans: The ranges.
    """

    epoch: int
    replications: dict[int, Replication]
    spans: tuple[Span, ...]


class Beginning(NamedTuple):
    """Ranges that groups are to open with the rows that their members have."""

    number: int
    epoch: int
    replication: Replication
    view: RingView
    spans: tuple[Span, ...]


class _Entry(msgspec.Struct, frozen=True, array_like=True):
    """What the ring's log says: a keyspace or some ranges begin, and some keyspaces are gone."""

    begun: Begun | None
    view: bytes
    gone: tuple[int, ...]
    anew: Anew | None = None


class _State(msgspec.Struct, frozen=True, array_like=True):
    """What all entries amount to: the last number, keyspaces by number, views by epoch."""

    last: int = 0
    begun: dict[int, Begun] = {}
    views: dict[int, bytes] = {}
    anew: tuple[Anew, ...] = ()

    def after(self, entry: _Entry) -> "_State":
        """Return the state after one more entry."""
        last, views, anew = self.last, dict(self.views), self.anew
        begun = {n: each for n, each in self.begun.items() if n not in entry.gone}
        if entry.begun is not None:
            if entry.begun in self.begun.values():
                return self
            last += 1
            begun[last] = entry.begun
            views[entry.begun.epoch] = entry.view
        if entry.anew is not None:
            if any(each.epoch >= entry.anew.epoch for each in anew):
                return self
            anew += (entry.anew,)
            views[entry.anew.epoch] = entry.view
        epochs = sorted({*(each.epoch for each in begun.values()), *(a.epoch for a in anew)})
        return _State(last, begun, {epoch: views[epoch] for epoch in epochs}, anew)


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

    def connect(self, log: LogPort, tell_all: Callback) -> None:
        """Take the ring's log, and what tells the others of its entries."""
        self._log = log
        self._tell_all = tell_all

    def load(self) -> None:
        """Read what is on disk.

        Raises:
            CorruptData: It cannot be read.
        """
        self._show(self._store.get_meta(META) or b"")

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
        begun = self._state.begun.get(number)
        return None if begun is None or self._is_dropped(begun) else begun.keyspace

    def names(self) -> list[tuple[int, str]]:
        """List them by number, but for dropped ones."""
        living = [
            (number, each.keyspace)
            for number, each in sorted(self._state.begun.items())
            if not self._is_dropped(each)
        ]
        return [(0, REDIS), *living]

    def is_gone(self, number: int) -> bool:
        """Return whether a keyspace was dropped."""
        return 0 < number <= self._state.last and self.name_of(number) is None

    def _is_dropped(self, begun: Begun) -> bool:
        return self._drops_of(begun.keyspace) > begun.drops

    def beginnings(self) -> list[Beginning]:
        """List how each keyspace was placed first, `redis` but once it begins anew; then the rest."""
        state = self._state
        views = {epoch: decode(view) for epoch, view in state.views.items()}
        first = [
            Beginning(
                n,
                1,
                begun.replication,
                views[begun.epoch],
                ((n * LEAVES, (n + 1) * LEAVES - 1),),
            )
            for n, begun in sorted(state.begun.items())
            if not self._is_dropped(begun)
        ]
        return first + [
            Beginning(number, each.epoch, replication, views[each.epoch], each.spans)
            for each in state.anew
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
            begun = Begun(
                keyspace.name,
                self._drops_of(keyspace.name),
                Replication(present.factors, present.strategy),  # Not where it moves.
                self._ring.epoch,
            )
            gone = [n for n, each in self._state.begun.items() if self._is_dropped(each)]
            entry = _Entry(begun, encode(self._ring.view), tuple(sorted(gone)))
            return f"Raft groups agree on keyspace {keyspace.name}", _encoder.encode(entry)

        def decided(outcome: RequestRefused | RequestFailed | None) -> None:
            if outcome is None:
                self._tell_all()
            for each in self._waiting.pop(keyspace.name):
                each(outcome)

        self._log.propose(EntryKind.GROUPS, make, decided)

    def begin_anew(
        self,
        epoch: int,
        replications: dict[int, Replication],
        spans: tuple[Span, ...],
        done: Done,
    ) -> None:
        """Assign ranges that nobody has, as was found at an epoch, to groups."""

        def make(_: Stamp) -> tuple[str, bytes] | None:
            has_begun = any(each.epoch >= epoch for each in self._state.anew)
            if has_begun or self._ring.epoch != epoch:
                return None
            entry = _Entry(None, encode(self._ring.view), (), Anew(epoch, replications, spans))
            return "ranges that only lost disks had begin anew", _encoder.encode(entry)

        def decided(outcome: RequestRefused | RequestFailed | None) -> None:
            if outcome is None:
                self._tell_all()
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
            self._show(state)
            self._store.put_meta(META, state or None)
            for listener in self.listeners:
                listener()

    def _show(self, state: bytes) -> None:
        try:
            self._state = _state_decoder.decode(state) if state else _State()
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            raise CorruptData(f"the keyspaces of groups cannot be read: {error}") from error
        self._encoded = state
        self._numbers = {
            (each.keyspace, each.drops): number for number, each in self._state.begun.items()
        }
