"""What programs of a group's log were answered: one that is sent again is not run again.

An answer is kept as long as the entry that it belongs to. Which ones are forgotten is known by
time alone: an entry has a later stamp than the ids of its programs, so a program whose id is no
later than the last entry cut off may have been in it.
"""

from collections import deque
from collections.abc import Sequence

from anel.raft.messages import Item, ProgramId


class ResultCache:
    """The answers of one group's applied entries.

    Attributes:
        forgotten: A program with an id of up to this stamp may have been answered and forgotten.
    """

    __slots__ = ("_by_id", "_of_entry", "forgotten")

    def __init__(self, forgotten: int) -> None:
        self.forgotten = forgotten
        self._by_id: dict[ProgramId, bytes] = {}
        self._of_entry: deque[tuple[int, dict[ProgramId, bytes]]] = deque()

    def get(self, id_: ProgramId) -> bytes | None:
        """Return what a program was answered; None where it was not run, or that is forgotten."""
        return self._by_id.get(id_)

    def entry_of(self, id_: ProgramId) -> int:
        """Return the index of the entry that a program is in, whose answer is known."""
        return next(index for index, ids in self._of_entry if id_ in ids)

    def add(self, index: int, items: Sequence[Item]) -> None:
        """Keep the answers of an entry."""
        if items:
            results = {id_: result for id_, result, _, _ in items}
            self._by_id |= results
            self._of_entry.append((index, results))

    def forget(self, stamp: int) -> None:
        """Note that programs with ids up to a stamp may have been answered elsewhere."""
        self.forgotten = max(self.forgotten, stamp)

    def compact(self, index: int, stamp: int) -> None:
        """Forget those of the entries up to one."""
        self.forget(stamp)
        entries = self._of_entry
        while entries and entries[0][0] <= index:
            for id_ in entries.popleft()[1]:
                self._by_id.pop(id_, None)
