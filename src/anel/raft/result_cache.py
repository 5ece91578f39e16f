"""The results of logged programs, so that a retry is answered without running it again.

This replaces Raft's client sessions. A result is kept for as long as its entry is in the log. An
entry's stamp is later than the ids of its programs, so a single stamp separates the programs that
may have been compacted from those that cannot have been.
"""

from collections import deque
from collections.abc import Sequence

from anel.raft.messages import Item, ProgramId


class ResultCache:
    """The results in one group's applied entries, by program id.

    Attributes:
        forgotten: A program whose id is at or before this stamp may have run without being cached.
    """

    __slots__ = ("_by_id", "_of_entry", "forgotten")

    def __init__(self, forgotten: int) -> None:
        self.forgotten = forgotten
        self._by_id: dict[ProgramId, bytes] = {}
        self._of_entry: deque[tuple[int, dict[ProgramId, bytes]]] = deque()

    def get(self, id_: ProgramId) -> bytes | None:
        """Return a program's result, or None if it has not run or has been forgotten."""
        return self._by_id.get(id_)

    def entry_of(self, id_: ProgramId) -> int:
        """Return the index of the entry that holds a cached program."""
        return next(index for index, ids in self._of_entry if id_ in ids)

    def add(self, index: int, items: Sequence[Item]) -> None:
        """Cache the results of the applied entry at `index`."""
        if items:
            results = {id_: result for id_, result, _, _ in items}
            self._by_id |= results
            self._of_entry.append((index, results))

    def forget(self, stamp: int) -> None:
        """Mark programs with ids up to `stamp` as possibly run, unless they are cached."""
        self.forgotten = max(self.forgotten, stamp)

    def compact(self, index: int, stamp: int) -> None:
        """Drop the results of the entries up to `index`, whose stamp is `stamp`."""
        self.forget(stamp)
        entries = self._of_entry
        while entries and entries[0][0] <= index:
            for id_ in entries.popleft()[1]:
                self._by_id.pop(id_, None)
