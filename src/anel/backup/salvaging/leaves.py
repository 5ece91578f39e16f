"""Narrows the holes of a copy by the hashes that the damaged store kept of its leaves.

A leaf that still has its hash has lost nothing. If it needs the older values of its doubtful keys
for that, those values are current. Any other leaf tells how many rows it lacks.

Source: CORRECTNESS 7.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping

from anel.backup.reading.damage import Leaf, leaves_in
from anel.backup.salvaging.stores import DamagedStore
from anel.data.mutation import TABLE_SIZE
from anel.storage.damaged.key_ranges import KeyRange, KeyRanges, only
from anel.storage.store import Record
from anel.storage.summary import (
    CHUNK_LEAVES,
    GROUP_LEAVES,
    TableSummary,
    after,
    chunk_name,
    leaf_bounds,
    leaf_of,
    mark_name,
    record_hash,
)


class Narrowing:
    """Takes a store that has been scanned.

    Args:
        summaries: Its dirty marks, and its chunks of leaves, by name.
        copied: Reads the records that the scan has yielded, between two keys.

    Attributes:
        holes, leaves: As in `Damage`.
        current: Covers the doubtful keys whose older values are current.
    """

    def __init__(
        self,
        store: DamagedStore,
        summaries: Mapping[bytes, bytes],
        copied: Callable[[bytes, bytes], Iterable[Record]],
    ) -> None:
        self._store, self._summaries, self._copied = store, summaries, copied
        self.holes, self.current = KeyRanges(), KeyRanges()
        self.leaves: dict[bytes, Leaf] = {}

    def narrow(self, table: bytes) -> None:
        holes = self._store.records.holes
        chunks = {
            chunk: None
            for hole in holes.within(table, after(table))
            if (leaves := leaves_in(table, *hole))
            for chunk in range(leaves[0] // CHUNK_LEAVES, leaves[-1] // CHUNK_LEAVES + 1)
        }
        summary = TableSummary(table)
        for chunk in chunks:
            for suspect in self._suspects(summary, chunk):
                for hole in holes.within(*suspect):
                    self.holes.add(*hole)

    def _suspects(self, summary: TableSummary, chunk: int) -> Iterator[KeyRange]:
        """Yield the keys of a chunk's leaves that are not shown to be whole."""
        store, table, first = self._store, summary.table, chunk * CHUNK_LEAVES
        keys = _keys_of(table, first, CHUNK_LEAVES)
        # After a break in the commit log, the states may be of another time than the rows.
        if store.views.behind or (name := chunk_name(table, chunk)) in store.states.holes:
            yield keys
            return
        if stored := self._summaries.get(name):
            summary.load_chunk(chunk, stored)
        certain, older = defaultdict[int, int](int), defaultdict[int, int](int)
        counts = Counter[int]()
        for key, value in self._copied(*keys):
            is_doubtful = store.records.is_doubtful(key)
            (older if is_doubtful else certain)[leaf_of(key)] ^= record_hash(key, value)
            counts[leaf_of(key)] += not is_doubtful
        for group in range(first, first + CHUNK_LEAVES, GROUP_LEAVES):
            if (
                mark := mark_name(table, group)
            ) in self._summaries or mark in store.states.holes:
                yield _keys_of(table, group, GROUP_LEAVES)
                continue
            for leaf in range(group, group + GROUP_LEAVES) if stored or counts else ():
                digest, bounds = summary.leaves[leaf], leaf_bounds(table, leaf)
                if digest == certain[leaf]:
                    continue
                if digest == certain[leaf] ^ older[leaf]:
                    self.current.add(*bounds)
                else:
                    lost_rows = summary.records[leaf] - counts[leaf]
                    self.leaves[bounds[0]] = Leaf(digest.to_bytes(16, "big"), lost_rows)
                    yield bounds

    def add_lost(self, key: bytes) -> None:
        """Note a lost row that the hash of its leaf does not show."""
        self.holes.add(*only(key))
        self.leaves.pop(leaf_bounds(key[:TABLE_SIZE], leaf_of(key))[0], None)


def _keys_of(table: bytes, first: int, count: int) -> KeyRange:
    return leaf_bounds(table, first)[0], leaf_bounds(table, first + count - 1)[1]
