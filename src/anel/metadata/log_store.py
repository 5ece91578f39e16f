"""What one node keeps of the ring's log on disk: its position and the last entries, for others.

::

    ring-log          position                                   as a snapshot without states
    ring-log/ slot    index(8) entry                             the last LOG_SLOTS of them
    ring-log-store    incarnation of the store                   empty: the first it ever had

Written after what an entry changes: a crash in between only means that it is applied again.
A store that was damaged and set aside comes back with another incarnation. It has forgotten
what it promised, so it does not vote until a configuration names it anew.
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
    """One node's copy.

    Attributes:
        position: Up to where the log is known here; None before anything is.
        incarnation: Of the store.
        recent: The last entries by index, in order, without a gap up to the position.
    """

    def __init__(self, store: Store) -> None:
        self._store = store
        self._size = 0
        self.position: Position | None = None
        self.incarnation = b""
        self.recent: dict[int, bytes] = {}

    def load(self, draw: bytes) -> None:
        """Read what is on disk.

        Args:
            draw: Some chance, should the store need an incarnation.

        Raises:
            UnknownFormat: A newer release wrote it.
            CorruptData: It cannot be read.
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
        """Write one more entry and the position after it."""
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
        """Write a position that was not come to entry by entry."""
        self.position = position
        self.recent.clear()
        self._size = 0
        self._store.put_meta(META, encode_snapshot(Snapshot(position)))

    def entries_after(self, index: int, count_max: int) -> list[bytes] | None:
        """Return the entries after one, the oldest first; None when some are not kept."""
        assert self.position is not None
        last = self.position.index
        if index < last and index + 1 not in self.recent:
            return None
        wanted = range(index + 1, min(last, index + count_max) + 1)
        return [self.recent[each] for each in wanted]

    def last(self, count_max: int) -> list[tuple[int, LogEntry]]:
        """List the last entries, the newest first."""
        newest = sorted(self.recent, reverse=True)[:count_max]
        return [(index, decode_entry(self.recent[index])) for index in newest]

    def _remember(self, index: int, data: bytes) -> None:
        recent = self.recent
        recent[index] = data
        self._size += len(data)
        while len(recent) > LOG_SLOTS or self._size > LOG_WINDOW_BYTES_MAX:
            oldest = next(iter(recent))
            self._size -= len(recent.pop(oldest))
