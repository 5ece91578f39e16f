"""Summaries for anti-entropy: per table and leaf of token space, the XOR of the records' hashes.

A record's leaf is the top LEAF_BITS of the biased token in its key. A write XORs the hashes of
the record's old and new bytes into its leaf, so equal replicas always have equal leaves,
without any scan. The disk holds each leaf as of its last checkpoint::

    t table            flags(1)                    the table exists, and may have tombstones
    l table chunk(1)   64 * (xor(16) records(4))   leaves at their last checkpoint; or empty
    d table group(2)   nothing                     dirty mark, set by the first write since then

A dirty mark covers a group of 8 leaves, which saves marks and adds little to re-read. After a
crash only dirty leaves are read again, in time slices, while writes continue. Each leaf has a
state, and only writes to DIRTY leaves take the store's fast path::

    CLEAN ------first write (mark)-----> DIRTY ----checkpoint----> CLEAN
    PENDING --> SCANNING --end of leaf--> DIRTY                    after a crash
    CLEAN, DIRTY --> SCRUBBING, SCRUBBING_DIRTY --> CLEAN, DIRTY   hashed again and compared

A leaf that is being scanned has a cursor. A write before the cursor updates the scan's own XOR;
a write at or after it will be read by the scan. This is exact, because everything runs on one
thread.

Source: CORRECTNESS 7.
"""

from collections.abc import Iterable
from functools import reduce
from itertools import compress, groupby, starmap
from operator import itemgetter, xor
from struct import Struct

import mmh3

from anel.data.mutation import TABLE_SIZE
from anel.data.row import HEADER_SIZE, SHAPE_AT, SIMPLE, stamp_of
from anel.data.row_expiry import EXPIRY, FIRST_CELLS_END
from anel.limits import LEAF_BITS, LEAVES
from anel.storage.parts.stubs import STUB, hash_in
from anel.storage.space.purge_marks import PurgeMarks
from anel.storage.store import RowChanges

CLEAN = 0
DIRTY = 1
PENDING = 2
SCANNING = 3
SCRUBBING = 4
SCRUBBING_DIRTY = 5

HAS_TOMBSTONES = 1  # On disk since format 1: never renumber.
TABLE_STATE = b"t"
LEAF_STATE = b"l"
DIRTY_STATE = b"d"

HASH_SEED = 0x414E454C  # "ANEL". On disk since format 1: a change makes all leaves differ.
LEAF_SHIFT = 16 - LEAF_BITS

GROUP_LEAVES = 8  # Per dirty mark, so that at most 2,048 writes a minute set one, not 16,384.
BLOCK_SHIFT = 5  # 32 leaves, about the square root of a vnode's range, make spans cheapest.
SPANS_KEPT_MAX = 4_096  # Span sums cached until the next write: enough for a large ring.
CHUNK_LEAVES = 64  # Leaves kept under one name: 16,384 small values would slow each start.
SPARSE_LEAVES_MAX = 256  # A table that uses more leaves keeps them in lists, until it shrinks.

_ALL_CLEAN = bytes(LEAVES)
_LEAF = Struct(">16sI")
_U16 = Struct(">H")
_hash128 = mmh3.hash128
_token_head = itemgetter(slice(TABLE_SIZE, TABLE_SIZE + _U16.size))


def record_hash(key: bytes, value: bytes) -> int:
    """Return a record's 128-bit hash; seeding with the key's size separates key from value."""
    if value[:1] == STUB:
        return hash_in(value)
    return _hash128(key + value, HASH_SEED + len(key))


def large_row_hash(key: bytes, whole_row: memoryview) -> int:
    """Return a row's `record_hash` without copying the row."""
    hasher = mmh3.mmh3_x64_128(key, HASH_SEED + len(key))
    hasher.update(whole_row)
    return hasher.uintdigest()


def hash_of(records: Iterable[tuple[bytes, bytes]]) -> int:
    """Return the XOR of the hashes of some records."""
    return reduce(xor, starmap(record_hash, records), 0)


def leaf_of(key: bytes) -> int:
    """Return the leaf of a record's key."""
    return (key[TABLE_SIZE] << 8 | key[TABLE_SIZE + 1]) >> LEAF_SHIFT


def leaf_bounds(table: bytes, leaf: int) -> tuple[bytes, bytes]:
    """Return the keys [start, end) between which a leaf's records lie."""
    start = table + _U16.pack(leaf << LEAF_SHIFT)
    if leaf + 1 < LEAVES:
        return start, table + _U16.pack((leaf + 1) << LEAF_SHIFT)
    return start, after(table)


def after(prefix: bytes) -> bytes:
    """Return the least key above every key that begins with `prefix`."""
    head = prefix.rstrip(b"\xff")
    assert head, "a prefix of only FF bytes has no successor"
    return head[:-1] + bytes((head[-1] + 1,))


def mark_name(table: bytes, leaf: int) -> bytes:
    """Return the name of the dirty mark of a leaf's group."""
    return DIRTY_STATE + table + _U16.pack(leaf // GROUP_LEAVES)


def chunk_name(table: bytes, chunk: int) -> bytes:
    """Return the name of the checkpoint of a chunk of leaves."""
    return LEAF_STATE + table + bytes((chunk,))


class _Sparse(dict[int, int]):
    """A dict from leaf to number, 0 by default, which small tables use in place of a list.

    Two lists with all leaves would take 256 KiB per table.
    """

    __slots__ = ()

    def __missing__(self, _: int) -> int:
        return 0


def _between(values: list[int] | _Sparse, start: int, end: int) -> list[int]:
    if isinstance(values, list):
        return values[start:end]
    found = [0] * (end - start)
    for leaf in values if len(values) < len(found) else range(start, end):
        if start <= leaf < end:
            found[leaf - start] = values.get(leaf, 0)
    return found


class TableSummary:
    """The current leaves of one table, with their bookkeeping; implements `Summary`.

    Attributes:
        has_tombstones: The table may hold partition or range tombstones.
        leaves: XOR per leaf.
        blocks: XOR per BLOCK_LEAVES leaves, so that `span` need not look at each leaf.
        records: Number of records per leaf.
        sums: Cached results of `span`; any change of a leaf must clear it.
        states: Each leaf's state: CLEAN, DIRTY, and so on.
        direct: The states that the store's fast path checks. They are all CLEAN, which disables
            that path, while rows must be written with index entries.
        rows: The total number of records; while incomplete, an estimate from the last
            checkpoint.
        pending: The number of leaves that must still be re-read after a crash.
        removed: The number of records removed since disk space was last reclaimed.
        removing: For each leaf that is partly removed, the last removed key and the XOR of the rest.
        purgeable: Where a purge may find something to remove.
        waiting: The XOR of the pending changes of large rows, by leaf (`large_rows`).
    """

    __slots__ = (
        "_cursor",
        "_scan_records",
        "_scan_xor",
        "blocks",
        "direct",
        "has_tombstones",
        "leaves",
        "pending",
        "purgeable",
        "records",
        "removed",
        "removing",
        "rows",
        "states",
        "sums",
        "table",
        "waiting",
    )

    def __init__(self, table: bytes, *, has_tombstones: bool = False) -> None:
        self.table = table
        self.has_tombstones = has_tombstones
        self.leaves: list[int] | _Sparse = _Sparse()
        self.blocks = [0] * (LEAVES >> BLOCK_SHIFT)
        self.records: list[int] | _Sparse = _Sparse()
        self.states = bytearray(LEAVES)
        self.direct: bytes | bytearray = self.states
        self.purgeable = PurgeMarks()
        self.rows = 0
        self.removed = 0
        self.removing: dict[int, tuple[bytes, int]] = {}
        self.pending = 0
        self._cursor = b""
        self._scan_xor = 0
        self._scan_records = 0
        self.sums: dict[tuple[int, int], int] = {}
        self.waiting: dict[int, int] = {}

    def derive(self, *, is_on: bool) -> None:
        """Disable the store's fast path while rows need index entries, or enable it again."""
        self.direct = _ALL_CLEAN if is_on else self.states

    @property
    def is_complete(self) -> bool:
        """Whether every leaf is what a full scan would give."""
        return not self.pending

    def is_known(self, leaf: int) -> bool:
        """Return whether one leaf is what a scan would give, even if others are not yet."""
        return self.states[leaf] not in (PENDING, SCANNING)

    def leaf(self, index: int) -> int:
        """Return one leaf's XOR."""
        return self.leaves[index] ^ self.waiting.get(index, 0)

    def purgeable_leaves(self) -> list[int]:
        """List the leaves with records in which a purge may find something to remove."""
        marked = self.purgeable.leaves() if self.rows else ()
        return [leaf for leaf in marked if self.records[leaf]]

    def records_between(self, start: int, end: int) -> list[int]:
        """Return the number of records in each leaf from `start` up to `end`."""
        return _between(self.records, start, end)

    def span(self, first: int, last: int) -> int:
        """Return the XOR of leaves first..last, both included.

        Results are cached: peers ask for the same spans repeatedly, mostly without writes in
        between.
        """
        if not (self.leaves or self.waiting):
            return 0
        sums = self.sums
        found = sums.get((first, last))
        if found is None:
            if len(sums) >= SPANS_KEPT_MAX:
                sums.clear()
            found = sums[first, last] = self._sum_span(first, last) ^ self._waiting_in(
                first, last
            )
        return found

    def _waiting_in(self, first: int, last: int) -> int:
        waiting = self.waiting
        if last - first < len(waiting):  # A message asks for hundreds of short spans.
            return reduce(xor, [waiting.get(leaf, 0) for leaf in range(first, last + 1)], 0)
        return reduce(xor, [waiting[leaf] for leaf in waiting if first <= leaf <= last], 0)

    def _sum_span(self, first: int, last: int) -> int:
        end = last + 1
        first_block = -(-first >> BLOCK_SHIFT)
        end_block = end >> BLOCK_SHIFT
        if first_block >= end_block:
            return reduce(xor, _between(self.leaves, first, end), 0)
        found = reduce(xor, self.blocks[first_block:end_block])
        found = reduce(xor, _between(self.leaves, first, first_block << BLOCK_SHIFT), found)
        return reduce(xor, _between(self.leaves, end_block << BLOCK_SHIFT, end), found)

    def note(self, leaf: int, key: bytes, old: bytes, new: bytes) -> None:
        """Update a leaf, in any state, for one record's change.

        Args:
            old: The value before, b"" if there was none.
            new: The value now, b"" if it was removed.
        """
        state = self.states[leaf]
        if state == PENDING:
            return
        change = (record_hash(key, old) if old else 0) ^ (record_hash(key, new) if new else 0)
        added = bool(new) - bool(old)
        if state >= SCANNING and key < self._cursor:
            self._scan_xor ^= change
            self._scan_records += added
        if state != SCANNING:
            self.leaves[leaf] ^= change
            self.blocks[leaf >> BLOCK_SHIFT] ^= change
            self.records[leaf] += added
            self.rows += added
            if self.sums:
                self.sums.clear()
            if not new:
                self._forget_if_empty(leaf)

    def _forget_if_empty(self, leaf: int) -> None:
        """Keep a small table sparse, however many leaves it has used in its life."""
        leaves, records = self.leaves, self.records
        if leaves[leaf] or records[leaf]:
            return
        if isinstance(leaves, _Sparse) and isinstance(records, _Sparse):
            leaves.pop(leaf, None)
            records.pop(leaf, None)
        elif self.is_complete and self.rows <= SPARSE_LEAVES_MAX // 2:
            digests, counts = _between(leaves, 0, LEAVES), _between(records, 0, LEAVES)
            self.leaves = _Sparse(compress(enumerate(digests), digests))
            self.records = _Sparse(compress(enumerate(counts), counts))

    def unmarked(self, keys: Iterable[bytes]) -> list[int]:
        """Return the leaves of `keys` that need a dirty mark written along with the keys."""
        states = self.states
        return [
            leaf
            for high, low in dict.fromkeys(map(_token_head, keys))
            if states[leaf := (high << 8 | low) >> LEAF_SHIFT] in (CLEAN, SCRUBBING)
        ]

    def note_rows(self, rows: RowChanges) -> None:
        """Update the leaves for many written rows, none of which was removed."""
        states, marks = self.states, self.purgeable
        leaves, blocks, records = self.leaves, self.blocks, self.records
        self.sums.clear()
        for (high, low), keys in groupby(rows, _token_head):  # Rows come by partition.
            leaf = (high << 8 | low) >> LEAF_SHIFT
            is_dirty = states[leaf] == DIRTY
            change = 0
            for key in keys:
                old, new = rows[key]
                if not marks.whole[leaf] and (  # As `PurgeMarks.note`, without the calls.
                    new[1] != SIMPLE
                    or new.find(EXPIRY, HEADER_SIZE, FIRST_CELLS_END) >= 0
                    or not (old or new).startswith(marks.plain, SHAPE_AT)
                    or (leaf in marks.kept_to and stamp_of(new) <= marks.kept_to[leaf])
                ):
                    marks.mark(leaf, key)
                if not is_dirty:
                    self.note(leaf, key, old, new)
                    continue
                seed = HASH_SEED + len(key)
                change ^= _hash128(key + new, seed)
                if old:
                    change ^= _hash128(key + old, seed)
                else:
                    records[leaf] += 1
                    self.rows += 1
            leaves[leaf] ^= change
            blocks[leaf >> BLOCK_SHIFT] ^= change

    def note_waiting(self, leaf: int, digest: int) -> None:
        """Add a pending change's hash to a leaf, or remove it."""
        digest ^= self.waiting.pop(leaf, 0)
        if digest:
            self.waiting[leaf] = digest
        self.sums.clear()

    def clear(self, leaf: int) -> None:
        """Note that all records of a leaf were removed, whatever its state."""
        if self.states[leaf] >= SCANNING:
            self._scan_xor = self._scan_records = 0
        if self.leaves[leaf] or self.records[leaf]:
            self.blocks[leaf >> BLOCK_SHIFT] ^= self.leaves[leaf]
            self.rows -= self.records[leaf]
            self.leaves[leaf] = self.records[leaf] = 0
            self.purgeable.whole[leaf] = 1  # The next purge then forgets the leaf's sections.
            self._forget_if_empty(leaf)
        self.sums.clear()
        self.mark(leaf)

    def _sum_block(self, block: int) -> None:
        self.sums.clear()
        first = block << BLOCK_SHIFT
        self.blocks[block] = reduce(
            xor, _between(self.leaves, first, first + (1 << BLOCK_SHIFT))
        )
        self._grow()

    def _grow(self) -> None:
        if isinstance(self.leaves, _Sparse) and len(self.leaves) > SPARSE_LEAVES_MAX:
            self.leaves = _between(self.leaves, 0, LEAVES)
            self.records = _between(self.records, 0, LEAVES)

    def load_chunk(self, chunk: int, checkpoint: bytes) -> None:
        """Load a chunk of leaves from its last checkpoint."""
        leaf = chunk * CHUNK_LEAVES
        for digest, records in _LEAF.iter_unpack(checkpoint):
            if records:
                self.leaves[leaf] = int.from_bytes(digest, "big")
                self.records[leaf] = records
                self.rows += records
                self.purgeable.whole[leaf] = 1  # Until saved marks are loaded.
            leaf += 1
        for block in range(chunk * CHUNK_LEAVES >> BLOCK_SHIFT, leaf >> BLOCK_SHIFT):
            self._sum_block(block)

    def checkpoint_of(self, chunk: int) -> bytes | None:
        """Encode a chunk of leaves for the disk; None if all are empty."""
        first = chunk * CHUNK_LEAVES
        counts = _between(self.records, first, first + CHUNK_LEAVES)
        if not any(counts):
            return None
        digests = _between(self.leaves, first, first + CHUNK_LEAVES)
        return b"".join(
            _LEAF.pack(digest.to_bytes(16, "big"), records)
            for digest, records in zip(digests, counts, strict=True)
        )

    def load_mark(self, group: int) -> None:
        """Note that a group was dirty when the process died: its leaves must be read again."""
        first = group * GROUP_LEAVES
        self.states[first : first + GROUP_LEAVES] = bytes((PENDING,)) * GROUP_LEAVES
        self.purgeable.whole[first : first + GROUP_LEAVES] = b"\1" * GROUP_LEAVES
        self.pending += GROUP_LEAVES

    def mark(self, leaf: int) -> None:
        """Note that a leaf's group has its dirty mark on disk."""
        self._grow()
        first = leaf - leaf % GROUP_LEAVES
        for other in range(first, first + GROUP_LEAVES):
            if self.states[other] == CLEAN:
                self.states[other] = DIRTY
            elif self.states[other] == SCRUBBING:
                self.states[other] = SCRUBBING_DIRTY

    def unmarkable(self, chunk: int) -> list[int]:
        """Return the first leaf of each dirty group in a chunk that is not being scanned."""
        groups = []
        first = chunk * CHUNK_LEAVES
        for leaf in range(first, first + CHUNK_LEAVES, GROUP_LEAVES):
            states = self.states[leaf : leaf + GROUP_LEAVES]
            if DIRTY in states and max(states) == DIRTY:
                groups.append(leaf)
        return groups

    def unmark(self, leaf: int) -> None:
        """Note that a group's dirty mark is gone, because its leaves match the checkpoint."""
        self.states[leaf : leaf + GROUP_LEAVES] = bytes((CLEAN,)) * GROUP_LEAVES

    def next_in(self, state: int, leaf: int) -> int:
        """Find the first leaf from `leaf` on that is in a state; -1 when none is."""
        return self.states.find(state, leaf)

    def matches(self, start: int, end: int, records: Iterable[tuple[bytes, bytes]]) -> bool:
        """Return whether `records` match the hashes and counts of leaves [start, end)."""
        digests, counts = _between(self.leaves, start, end), _between(self.records, start, end)
        for key, value in records:
            at = leaf_of(key) - start
            digests[at] ^= record_hash(key, value)
            counts[at] -= 1
        return not (any(digests) or any(counts))

    def begin_scan(self, leaf: int) -> bytes:
        """Start scanning a leaf, and return the key to begin at."""
        state = self.states[leaf]
        self.states[leaf] = {PENDING: SCANNING, CLEAN: SCRUBBING, DIRTY: SCRUBBING_DIRTY}[state]
        self._cursor = leaf_bounds(self.table, leaf)[0]
        self._scan_xor = 0
        self._scan_records = 0
        return self._cursor

    def scanned(self, records: list[tuple[bytes, bytes]]) -> bytes:
        """Hash records that were read from the cursor on, and return the new cursor."""
        self._scan_xor ^= hash_of(records)
        self._scan_records += len(records)
        if records:
            self._cursor = records[-1][0] + b"\0"
        return self._cursor

    def abandon_scan(self, leaf: int) -> None:
        """Stop scanning a leaf, and restore its state; it is DIRTY if it was written since."""
        state = self.states[leaf]
        self.states[leaf] = {SCANNING: PENDING, SCRUBBING: CLEAN, SCRUBBING_DIRTY: DIRTY}[state]

    def end_scan(self, leaf: int) -> bool:
        """Finish scanning a leaf, and return whether the live leaf matched the scan."""
        state = self.states[leaf]
        found = (self._scan_xor, self._scan_records)
        equal = found == (self.leaves[leaf], self.records[leaf])
        if not equal:
            self.rows += self._scan_records - self.records[leaf]
            self.leaves[leaf], self.records[leaf] = found
        self._sum_block(leaf >> BLOCK_SHIFT)
        if state == SCANNING:
            self.pending -= 1
            self.states[leaf] = DIRTY
        else:
            self.states[leaf] = CLEAN if state == SCRUBBING else DIRTY
        return equal
