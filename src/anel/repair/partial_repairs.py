"""Remembers the partitions that a repair is writing in parts, so that weak reads avoid them.

Between two parts, a replica may hold only some rows of a batch. A read that asks one replica then goes
to another. A mark expires by itself, since the repair's other side may die at any time.

The marks are in memory, so a repair that is cut off leaves its part visible until the next one.

Source: CORRECTNESS 11; docs/design/write-and-read.md#isolation-within-a-partition.
"""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager

from anel.data.mutation import MUTATION_TABLE, prefix_of_key
from anel.limits import NS_PER_S
from anel.storage.store import Store
from anel.storage.summary import leaf_of

# Longer than the pause between two parts, or before a failed repair is tried again.
MARK_S = 30


class PartialRepairs:
    """The marked partitions of one replica. Each page of a repair marks at most two."""

    def __init__(self, now_ns: Callable[[], int]) -> None:
        self._now_ns = now_ns
        self._until_ns: dict[bytes, int] = {}  # By partition, the earliest first.

    @contextmanager
    def marking(self, store: Store, mutation: bytes, *, is_partial: bool) -> Iterator[None]:
        """Mark a partition if the block writes a partial mutation to it, and that changes a row.

        Most differences in a busy partition are writes in flight, which have arrived by now. They
        must not keep reads away from all its replicas.
        """
        if not is_partial:
            yield
            return
        prefix = prefix_of_key(mutation[MUTATION_TABLE.start :])
        table, leaf = mutation[MUTATION_TABLE], leaf_of(prefix)
        before = store.summary(table).leaf(leaf)
        yield
        summary = store.summary(table)
        if summary.leaf(leaf) != before or not summary.is_known(leaf):
            self._expire()
            self._until_ns.pop(prefix, None)
            self._until_ns[prefix] = self._now_ns() + MARK_S * NS_PER_S

    def has_any(self, keys: Iterable[bytes]) -> bool:
        """Return whether one of these keys is in a marked partition."""
        self._expire()
        return bool(self._until_ns) and any(
            prefix_of_key(key) in self._until_ns for key in keys
        )

    def _expire(self) -> None:
        now_ns, marks = self._now_ns(), self._until_ns
        while marks and marks[oldest := next(iter(marks))] <= now_ns:
            del marks[oldest]
