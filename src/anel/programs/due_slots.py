"""Shares a node's slots for the handlers of due rows among tables and kinds of work.

Nothing is reserved. Instead each user's limit is proportional to the slots that are still free, as
with the dynamic thresholds of a switch's shared buffer. So busy users approach equal shares, and
leave some slots for a newcomer, however long their handlers take.

Source: docs/design/processes.md#fair-shares-for-due-work.
"""

from collections import Counter
from typing import NamedTuple

from anel.limits import DUE_ROWS_RUNNING_MAX
from anel.registry import Due

_KIND_FACTOR = 7  # All tables with one kind of work get seven eighths of the slots at most.


class SlotShare(NamedTuple):
    """A user of slots: one kind of work on a table's oldest rows, or on its newly due ones."""

    work: Due
    table: bytes
    is_newly_due: bool = False


class DueSlots:
    """Counts the running handlers. A share that is alone gets half of the slots."""

    def __init__(self) -> None:
        self._free = DUE_ROWS_RUNNING_MAX
        self._by_share: Counter[SlotShare] = Counter()
        self._by_kind: Counter[Due] = Counter()

    def admits(self, share: SlotShare) -> bool:
        free = self._free
        return self._by_share[share] < free and self._by_kind[share.work] < _KIND_FACTOR * free

    def take(self, share: SlotShare) -> None:
        self._free -= 1
        self._by_share[share] += 1
        self._by_kind[share.work] += 1

    def release(self, share: SlotShare) -> None:
        self._free += 1
        self._by_share[share] -= 1
        self._by_kind[share.work] -= 1
        if not self._by_share[share]:
            del self._by_share[share]  # Tables come and go.
