"""The rows that become due while the sweeper works through a backlog of their table.

They wait in memory, where their partitions take turns. This is only a shortcut: a row that is
skipped or dropped here stays in its index, and is handled with the backlog.

Source: docs/design/processes.md#fair-shares-for-due-work.
"""

from collections import OrderedDict, deque
from collections.abc import Callable
from itertools import islice

from anel.data.mutation import prefix_of_key
from anel.derived.due_index import DueEntry, DueIndex, time_key
from anel.derived.sorted_index import SortedRange
from anel.storage.store import Store

_PAGE = 256  # Several times the rows that a turn can handle, so that reading keeps ahead.
_LAG_MS_MAX = 500  # Reading skips ahead if rows become due faster than it can follow.
_ROWS_MAX = 4_096  # A few seconds of work.


class NewlyDue:
    """Follows the clock through one due index, and queues its entries by partition.

    Args:
        start: The position that the work on the backlog has reached.
        is_led: Takes a store key, and returns a true value if this node leads its partition.
    """

    def __init__(
        self, index: DueIndex, start: bytes, now_ms: int, is_led: Callable[[bytes], object]
    ) -> None:
        self._index = index
        self._is_led = is_led
        self._cursor = max(start, time_key(now_ms - _LAG_MS_MAX))
        self._queues: OrderedDict[bytes, deque[DueEntry]] = OrderedDict()  # In turn order.
        self.count = 0

    def collect(self, store: Store, now_ms: int) -> None:
        """Queue the entries that have become due since the last call."""
        end = time_key(now_ms + 1)
        found = []
        if self._cursor < end:
            found = self._index.positions(store, SortedRange(self._cursor, end, _PAGE))
        if len(found) < _PAGE:
            self._cursor = end
        else:
            self._cursor = max(found[-1][0] + b"\0", time_key(now_ms - _LAG_MS_MAX))
        for position, key in found + self._index.watch_before(self._cursor):
            if self._is_led(key):
                self.add((position, key), may_go_first=True)
        if self.count > _ROWS_MAX:
            self._shed()

    def add(self, entry: DueEntry, *, may_go_first: bool = False) -> None:
        """Queue an entry. With `may_go_first`, a partition that had none gets the next turn."""
        partition = prefix_of_key(entry[1])
        if partition not in self._queues:
            self._queues[partition] = deque()
            self._queues.move_to_end(partition, last=not may_go_first)
        self._queues[partition].append(entry)
        self.count += 1

    def pop(self) -> DueEntry:
        """Remove and return the oldest entry of the partition whose turn it is."""
        partition, queue = self._queues.popitem(last=False)
        entry = queue.popleft()
        if queue:
            self._queues[partition] = queue
        self.count -= 1
        return entry

    def _shed(self) -> None:
        """Free half of the room, by cutting each partition down to an equal share."""
        kept = _ROWS_MAX // 2
        while len(self._queues) > kept:
            self._queues.popitem()
        share = kept // len(self._queues)
        for partition, queue in self._queues.items():
            if len(queue) > share:
                self._queues[partition] = deque(islice(queue, share))
        self.count = sum(map(len, self._queues.values()))
