"""Stores a node's position in the ring's log, and the recent entries that peers may pull.

::

    ring-log          the position, encoded as a snapshot without states
    ring-log/ slot    index(8) entry, for the last LOG_SLOTS entries
    ring-log-store    the store's incarnation; empty for the node's first store

The position is written after the entry's effects, so a crash in between only repeats the entry.
A store that replaces a damaged one gets a new incarnation. It has lost its Paxos promises, so it
does not vote until a new configuration names that incarnation.
"""

from anel.data.log_entry import (
    LogEntry,
    Position,
    Snapshot,
    decode_entry,
    decode_snapshot,
    encode_snapshot,
)
from anel.limits import LOG_SLOTS, LOG_WINDOW_BYTES_MAX
from anel.paxos.acceptor import LOST
from anel.storage.store import Store

META = b"ring-log"  # On disk since format 1, like the others: never change.
ENTRY = b"ring-log/"
INCARNATION = b"ring-log-store"
INCARNATION_SIZE = 8


class LogStore:
    """One node's durable copy of the log.

    Attributes:
        position: The last applied entry and the voters there; None before the node has a log.
        incarnation: Distinguishes this store from the node's earlier, lost ones.
        recent: The latest entries by index, in order and without gaps, up to `position`.
    """

    def __init__(self, store: Store) -> None:
        self._store = store
        self._size = 0
        self.position: Position | None = None
        self.incarnation = b""
        self.recent: dict[int, bytes] = {}

    def load(self, draw: bytes) -> None:
        """Load the position and the recent entries.

        Args:
            draw: Random bytes, used if the store needs a new incarnation.

        Raises:
            UnknownFormat: A newer release wrote the data.
            CorruptData: The data cannot be decoded.
        """
        store = self._store
        kept = store.get_meta(INCARNATION)
        if kept is None and (store.recovering or store.get_meta(LOST) is not None):
            kept = draw[:INCARNATION_SIZE]
            store.put_meta(INCARNATION, kept)
        self.incarnation = kept or b""
        position = store.get_meta(META)
        if position is None:
            return
        self.position = decode_snapshot(position).position
        kept_entries = {
            int.from_bytes(value[:8], "big"): value[8:]
            for _, value in store.metas(ENTRY, ENTRY, LOG_SLOTS)
        }
        index = self.position.index
        while index in kept_entries:
            index -= 1
        for each in range(index + 1, self.position.index + 1):
            self._remember(each, kept_entries[each])

    def keep(self, index: int, data: bytes, position: Position) -> None:
        """Store the next entry, and the position after it, in one batch."""
        self.position = position
        self._remember(index, data)
        slot = ENTRY + bytes((index % LOG_SLOTS,))
        self._store.put_metas(
            [
                (slot, index.to_bytes(8, "big") + data),
                (META, encode_snapshot(Snapshot(position))),
            ]
        )

    def move(self, position: Position) -> None:
        """Jump to a position, as after a snapshot, and forget the recent entries."""
        self.position = position
        self.recent.clear()
        self._size = 0
        self._store.put_meta(META, encode_snapshot(Snapshot(position)))

    def entries_after(self, index: int, count_max: int) -> list[bytes] | None:
        """Return up to `count_max` entries after `index`, or None if they are no longer kept."""
        assert self.position is not None
        last = self.position.index
        if index < last and index + 1 not in self.recent:
            return None
        wanted = range(index + 1, min(last, index + count_max) + 1)
        return [self.recent[each] for each in wanted]

    def last(self, count_max: int) -> list[tuple[int, LogEntry]]:
        """Return the latest entries with their indexes, newest first."""
        newest = sorted(self.recent, reverse=True)[:count_max]
        return [(index, decode_entry(self.recent[index])) for index in newest]

    def _remember(self, index: int, data: bytes) -> None:
        recent = self.recent
        recent[index] = data
        self._size += len(data)
        while len(recent) > LOG_SLOTS or self._size > LOG_WINDOW_BYTES_MAX:
            oldest = next(iter(recent))
            self._size -= len(recent.pop(oldest))
