"""The log of one group on one node: what was agreed, in order, and how far it is in the rows.

Among the store's named states, each name behind "group" and the group's id::

    t               term(8) vote(16)          the latest term; whom this node voted for in it
    s               applied(8) cut(8) term(8) stamp(8)
    o               what the group has: see `holding`
    e index(8)      term(8) stamp(8) item*    entries after `cut`, none missing

`applied` is written with the rows themselves, so that no entry is applied by half, and those
before `cut` are gone: all were applied here, and the term and stamp are those of the last one.
Stamps grow along a log. A row has the stamp of the program that wrote it, so that merging rows
in any order gives what the log says.

Source: Ongaro and Ousterhout, "In Search of an Understandable Consensus Algorithm" (2014),
sections 5.3 and 7; CORRECTNESS 1 and 5.
"""

from collections import deque
from collections.abc import Callable, Sequence
from struct import Struct

import msgspec

from anel.data.mutation import TABLE_SIZE, stamp_of_record, suffix_in
from anel.env import NodeId
from anel.limits import GROUP_LOG_BYTES_MAX, GROUP_LOG_MS, MIB
from anel.raft.messages import ENTRY, Item, ProgramId, items_in, step_in
from anel.raft.ranges.ownership import Open, RangeOwnership, Span, Step
from anel.raft.result_cache import ResultCache
from anel.raft.write_batch import WriteBatch
from anel.storage.store import Record

GROUP = b"group"
_TERM = Struct(">Q16s")
_STATE = Struct(">QQQQ")
_U64 = Struct(">Q")
_NOBODY = NodeId(bytes(16))
_NS = 1_000_000


class GroupLog:
    """One group's log.

    Args:
        journal: Writes it.
        group: The group's id.
        metas: Lists named states, as `Store.metas` does.
        now_ns: The monotonic clock.

    Attributes:
        term: The latest term heard of.
        vote: Whom this node voted for in it; None for nobody.
        last, last_term, last_stamp: Of the last entry.
        applied: The last entry whose changes are in the rows.
        applied_writes, applied_bytes: Totals of the entries applied since this process started.
        cut, cut_term, cut_stamp: Of the last entry that is gone.
        answers: Of the applied entries.
        holding: What the group has, after the applied entries.
    """

    def __init__(
        self,
        batch: WriteBatch,
        group: int,
        metas: Callable[[bytes, bytes, int, int], list[tuple[bytes, bytes]]],
        now_ns: Callable[[], int],
    ) -> None:
        self._batch = batch
        self._name = GROUP + _U64.pack(group)
        self._now_ns = now_ns
        self._unapplied: dict[int, bytes] = {}  # Entries not yet applied.
        self._items: dict[int, Sequence[Item]] = {}  # What is in those that this node made.
        self._ages: deque[tuple[int, int, int, int, int]] = deque()
        # Of each entry: index, since when, bytes, term, stamp.
        self._bytes = 0
        self.applied_writes = self.applied_bytes = 0
        self._pinned = 1 << 63
        self._steps: dict[int, Step] = {}  # In entries not yet applied.
        self.term, self.vote = 0, _NOBODY
        stored = batch.state(self._name + b"t")
        if stored is not None:
            self.term, vote = _TERM.unpack(stored)
            self.vote = NodeId(vote)
        stored = batch.state(self._name + b"s")
        self.applied, self.compacted, self.compacted_term, self.compacted_stamp = state_in(
            stored
        )
        self.last, self.last_term, self.last_stamp = (
            self.compacted,
            self.compacted_term,
            self.compacted_stamp,
        )
        self.results = ResultCache(self.compacted_stamp)
        stored = batch.state(self._name + b"o")
        self.ownership = (
            RangeOwnership()
            if stored is None
            else msgspec.msgpack.decode(stored, type=RangeOwnership)
        )
        self._load(metas)

    def _load(
        self, metas: Callable[[bytes, bytes, int, int], list[tuple[bytes, bytes]]]
    ) -> None:
        entries = self._name + b"e"
        found = metas(entries, entries, 1_000, MIB)
        while found:
            for name, entry in found:
                self.last = _U64.unpack(name[-8:])[0]
                self._track(self.last, entry)
                step = step_in(entry)
                if self.last > self.applied:
                    self._note_step(self.last, step)
                elif step is None:
                    self.results.add(self.last, items_in(entry))
                elif isinstance(step, Open):
                    self.results.forget(self.last_stamp)
            found = metas(entries, found[-1][0] + b"\0", 1_000, MIB)

    def _track(self, index: int, entry: bytes) -> None:
        self.last = index
        self.last_term, self.last_stamp = ENTRY.unpack_from(entry)
        self._ages.append((index, self._now_ns(), len(entry), self.last_term, self.last_stamp))
        self._bytes += len(entry)

    # ------------------------------------------------------------------ terms and votes

    def set_term(self, term: int, vote: NodeId = _NOBODY) -> None:
        """Enter a term, or vote in it; to be synced before anybody hears of a vote."""
        self.term, self.vote = term, vote
        self._batch.put(self._name + b"t", _TERM.pack(term, vote))

    def may_vote_for(self, candidate: NodeId) -> bool:
        """Return whether this node's vote in the present term is free, or the candidate's."""
        return self.vote in (_NOBODY, candidate)

    # ------------------------------------------------------------------ entries

    def append(self, entry: bytes, items: Sequence[Item] = ()) -> None:
        """Add an entry after the last one; its items, where they are at hand."""
        index = self.last + 1
        if items:
            self._items[index] = items
        self._unapplied[index] = entry
        self._note_step(index, step_in(entry))
        self._batch.put(self._name_of(index), entry)
        self._track(index, entry)

    def _note_step(self, index: int, step: Step | None) -> None:
        if step is not None:
            self._steps[index] = step

    def truncate_from(self, index: int) -> None:
        """Remove an entry and all after it: another leader's took their place."""
        assert index > self.applied, "an applied entry was never chosen"
        for each in range(index, self.last + 1):
            self._batch.put(self._name_of(each), None)
            self._unapplied.pop(each, None)
            self._items.pop(each, None)
            self._steps.pop(each, None)
        while self._ages and self._ages[-1][0] >= index:
            self._bytes -= self._ages.pop()[2]
        self.last = index - 1
        self.last_term, self.last_stamp = self.head_of(self.last)

    def entry(self, index: int) -> bytes:
        """Return an entry after `cut`."""
        entry = self._unapplied.get(index) or self._batch.state(self._name_of(index))
        assert entry is not None, f"entry {index} of a group's log is missing"
        return entry

    def changes_of(self, id_: ProgramId) -> tuple[int, Sequence[Record]]:
        """Return the stamp of an answered program's entry, and the rows that it changed."""
        entry = self.entry(self.results.entry_of(id_))
        records = next(records for each, _, _, records in items_in(entry) if each == id_)
        return ENTRY.unpack_from(entry)[1], records

    def term_at(self, index: int) -> int:
        """Return the term of an entry that is `cut` or after it."""
        return self.last_term if index == self.last else self.head_of(index)[0]

    def head_of(self, index: int) -> tuple[int, int]:
        """Return the term and the stamp of an entry that is `cut` or after it."""
        if index == self.compacted:
            return self.compacted_term, self.compacted_stamp
        term, stamp = ENTRY.unpack_from(self.entry(index))
        return term, stamp

    def _name_of(self, index: int) -> bytes:
        return self._name + b"e" + _U64.pack(index)

    # ------------------------------------------------------------------ into the rows

    def apply(
        self,
        committed: int,
        truncated_at: Callable[[bytes], int],
        is_early: Callable[[bytes, int], bool],
    ) -> None:
        """Bring all entries up to a committed one into the rows.

        Args:
            committed: The entry.
            truncated_at: Tells up to which stamp a table's rows are void.
            is_early: Tells whether a table's truncation, yet to come here, would take rows of a
                stamp that came after it: their entry waits, and all after it.
        """
        for index in range(self.applied + 1, committed + 1):
            entry = self.entry(index)
            stamp = ENTRY.unpack_from(entry)[1]
            if index in self._steps:
                step = self._steps[index]
                chosen = step.chosen or () if isinstance(step, Open) else ()
                if any(
                    is_early(key[:TABLE_SIZE], stamp_of_record(suffix_in(key), value))
                    for key, value in chosen
                ):
                    break
                self._batch.merge_stored(chosen)
                self._apply_step(self._steps.pop(index), stamp)
            else:
                items = self._items.get(index) or items_in(entry)
                tables = dict.fromkeys([prefix[:TABLE_SIZE] for _, _, prefix, _ in items])
                if any(is_early(table, stamp) for table in tables):
                    break
                void = [table for table in tables if stamp <= truncated_at(table)]
                for _, _, prefix, records in items:
                    if prefix[:TABLE_SIZE] not in void:
                        self._batch.merge(prefix, records)
                self.results.add(index, items)
                self.applied_writes += len(items)
                self.applied_bytes += len(entry)
            self._unapplied.pop(index, None)
            self._items.pop(index, None)
            self.applied = index
        if self._bytes > GROUP_LOG_BYTES_MAX:  # Else `tidy` is soon enough.
            self._drop_old_entries()
        self._save_state()

    def _apply_step(self, step: Step, stamp: int) -> None:
        self.set_ownership(self.ownership.after(step, stamp))
        if isinstance(step, Open):  # What was answered before, the other group knows.
            self.results.forget(stamp)

    def set_ownership(self, ownership: RangeOwnership) -> None:
        """Keep what the group has."""
        self.ownership = ownership
        self._batch.put(self._name + b"o", msgspec.msgpack.encode(ownership))

    @property
    def opening(self) -> list[Span]:
        """The ranges that entries not yet applied will open, if they are chosen."""
        return [
            span
            for each in self._steps.values()
            if isinstance(each, Open)
            for span in each.spans
        ]

    @property
    def oldest(self) -> int:
        """No row in it has an earlier stamp; above all stamps where it has no entry."""
        return self.compacted_stamp + 1 if self._ages else 1 << 63

    def compact(self) -> None:
        """Forget what is old."""
        if self._drop_old_entries():
            self._save_state()

    def _drop_old_entries(self) -> bool:
        """Forget applied entries that are old, or too many; tell whether there were any."""
        ages, before_ns = self._ages, self._now_ns() - GROUP_LOG_MS * _NS
        has_dropped = False
        end = min(self.applied, self._pinned)
        while ages and ages[0][0] <= end:
            index, since_ns, size, term, stamp = ages[0]
            if since_ns > before_ns and self._bytes <= GROUP_LOG_BYTES_MAX:
                break
            ages.popleft()
            self._bytes -= size
            self._batch.put(self._name_of(index), None)
            self.compacted, self.compacted_term, self.compacted_stamp = index, term, stamp
            has_dropped = True
        if has_dropped:
            self.results.compact(self.compacted, self.compacted_stamp)
        return has_dropped

    def pin(self, index: int | None) -> None:
        """Cut off nothing after an entry, while others are to get it; None lets go."""
        self._pinned = (1 << 63) if index is None else min(index, self._pinned)

    def _save_state(self) -> None:
        stored = _STATE.pack(
            self.applied, self.compacted, self.compacted_term, self.compacted_stamp
        )
        self._batch.put(self._name + b"s", stored)

    def reset_after(self, index: int, term: int, stamp: int, ownership: RangeOwnership) -> None:
        """Begin anew after an entry whose rows, and those of all before it, are here."""
        for each in range(self.compacted + 1, self.last + 1):
            self._batch.put(self._name_of(each), None)
        self.set_ownership(ownership)
        self._unapplied.clear()
        self._items.clear()
        self._steps.clear()
        self._ages.clear()
        self._bytes = 0
        self.results.compact(self.last, max(stamp, self.last_stamp))
        self.applied = self.compacted = self.last = index
        self.compacted_term = self.last_term = term
        self.compacted_stamp = self.last_stamp = stamp
        self._save_state()


def state_in(stored: bytes | None) -> tuple[int, int, int, int]:
    """Return what a log's state "s" says: applied, cut, and the term and stamp of that."""
    return (0, 0, 0, 0) if stored is None else _STATE.unpack(stored)
