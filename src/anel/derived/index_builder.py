"""Adds the entries that an index lacks: those of earlier rows, and of rows on which it has failed.

The store holds one position for each index, before which no row lacks its entries. An index answers
queries only while that position is the end of its table.

When an index raises on a row, its position is set back to that row before the row is written. So
the write succeeds, and not even a crash lets the index answer without the row. The builder retries
such rows, and the index recovers once they are deleted or can be indexed. After a restart the
builder finds them again, by scanning from the position.

Marking an index as failed for good would need a new stored form, and a whole rebuild even if the
row was only ahead of the schema. A row that a partition or range tombstone covers keeps its index
failed until the purge. The status names only the row's token and the exception's type, since every
role may read it.

Source: CORRECTNESS 5 and 23; docs/design/processes.md#failures-that-all-replicas-share.
"""

import logging
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import NamedTuple

from anel.data.token import token_of_key
from anel.derived.due_index import DUE_INDEX_ID
from anel.derived.index_entries import IndexEntries
from anel.derived.sorted_index import SortedIndex
from anel.env import Env
from anel.errors import CorruptData, DiskFailed, NotSupported, Overloaded
from anel.jobs import Job, bug_text
from anel.limits import SLICE_NS_MAX
from anel.storage.integrity import triage
from anel.storage.store import Changes, Record, Store
from anel.storage.summary import after

STATE = b"index"  # On disk: never change. STATE + table + index holds the position.
_WHOLE = b""
_RECORDS = 100  # In one step, as a purge's.
_BYTES = 256 * 1024
_REST_MS = 1  # Between slices: clients go first.
_RETRY_MS = 1_000  # When the disk refuses.
_ROW_RETRY_MS = 10_000  # A change of the row or of the schema ends this pause.
_FAILED_ROWS_MAX = 1_000  # Remembered for one index. A scan finds the others later.
_NAMED_MAX = 5  # Failed indexes in the status.
# A row under a partition's tombstone stays in the store, and in its indexes, until a purge.
_ADVICE = "Drop it, or delete that row and run `anel reclaim`"
_NEWER = "the row has a field that the schema here lacks. Wait until the schemas agree"

_log = logging.getLogger("anel.indexes")

type Entries = IndexEntries | SortedIndex


class StoredIndex(NamedTuple):
    """An index whose entries are in the store; `title` is such as "view shop.by_day"."""

    table: bytes
    id: bytes
    title: str
    entries: Entries

    @property
    def name(self) -> bytes:
        """The name under which its position is stored."""
        return STATE + self.table + self.id


@dataclass(slots=True)
class _Build:
    """What one index lacks.

    Attributes:
        cursor: Where the scan of its table goes on; None after the end.
        failed: The error of each row on which it has failed, by store key. It is empty for a row
            that is only newer than this node's schema.
    """

    index: StoredIndex
    cursor: bytes | None = None
    failed: dict[bytes, str] = field(default_factory=dict)
    retry_ns: int = 0


def _position(*keys: bytes | None) -> bytes:
    return min(filter(None, keys), default=_WHOLE)


class IndexBuilder(Job):
    """Completes this node's indexes in the background.

    Attributes:
        unbuilt: The indexes that lack entries, by `StoredIndex.name`.
    """

    def __init__(self, env: Env, store: Store) -> None:
        super().__init__("build indexes", env)
        self._env = env
        self._store = store
        self.unbuilt: dict[bytes, _Build] = {}
        self._broken: dict[bytes, str] = {}  # Those that have failed as a whole.
        self._is_awake = False

    @property
    def keeps_failing(self) -> bool:
        return bool(self._failures()) or super().keeps_failing

    def has_failed(self, name: bytes) -> bool:
        build = self.unbuilt.get(name)
        return name in self._broken or (build is not None and any(build.failed.values()))

    def begin(self, index: StoredIndex) -> None:
        """Store the position of a new index, which is complete if its table has no rows."""
        has_rows = self._store.page(index.table, after(index.table), 1, 1).records
        self._store.put_meta(index.name, index.table if has_rows else _WHOLE)

    def resume(self, index: StoredIndex) -> None:
        """Go on with an index after a start, or after a change of its table's schema."""
        if build := self.unbuilt.get(index.name):
            build.index = index
        elif (position := self._store.get_meta(index.name)) != _WHOLE:
            self.unbuilt[index.name] = _Build(index, position or index.table)
        self._retry_now(index.name)

    def scan_again(self, index: StoredIndex) -> None:
        self.unbuilt.setdefault(index.name, _Build(index, index.table))
        self._wake()

    def forget(self, name: bytes) -> None:
        self.unbuilt.pop(name, None)
        self._report()

    def give_up(self, name: bytes, title: str, error: Exception) -> None:
        """Report an index that has failed as a whole, and not on one row."""
        self._broken[name] = (
            f"{title} has failed, and refuses queries: {bug_text(error)}. Drop it, and create it "
            "again"
        )
        self._env.report_bug(error)
        self._report()

    def forgive(self, name: bytes) -> None:
        """Undo `give_up`."""
        self._broken.pop(name, None)
        self._report()

    def careful_changes(
        self, index: StoredIndex, key: bytes, before: Sequence[bytes], after: bytes
    ) -> Changes:
        """Return the changes of an index's entries, for a write on which some index has raised."""
        changes: dict[bytes, bytes | None] = {}
        for value in before:
            # Such a version got no entries. Any that it has do no harm, since readers check rows.
            with suppress(Exception):
                changes |= {name: None for name, _ in index.entries.of(key, value)}
        found = self._entries_of(index, key, after)
        if isinstance(found, str):
            self._set_back(index, key, found)
        else:
            changes.update(found)
            self._retry_now(index.name)  # This may have replaced a row on which it had failed.
        return list(changes.items())

    def _set_back(self, index: StoredIndex, key: bytes, error: str) -> None:
        # The commit log keeps this ahead of the row's own write.
        self._store.put_meta(index.name, _position(key, self._store.get_meta(index.name)))
        build = self.unbuilt.setdefault(index.name, _Build(index))
        if key in build.failed or len(build.failed) < _FAILED_ROWS_MAX:
            build.failed[key] = error
        else:
            build.cursor = _position(key, build.cursor)
        self._report()
        self._wake()

    def _entries_of(self, index: StoredIndex, key: bytes, value: bytes) -> list[Record] | str:
        """Return a row's entries, or its error as in `_Build.failed`."""
        try:
            return list(index.entries.of(key, value))
        except Exception as error:
            if index.id == DUE_INDEX_ID:  # A node that missed a lock would break transactions.
                raise
            if isinstance(error, Overloaded):
                return ""
            if isinstance(error, NotSupported):
                return error.text
            self._env.report_bug(error)
            return bug_text(error)

    # ------------------------------------------------------------------ in the background

    def _retry_now(self, name: bytes) -> None:
        if build := self.unbuilt.get(name):
            build.retry_ns = 0
            self._wake()

    def _wake(self) -> None:
        if not self._is_awake:
            self._is_awake = True
            self.after(0, self._work)

    def _work(self) -> None:
        until_ns, delay_ms = self._env.now_ns() + SLICE_NS_MAX, _REST_MS
        try:
            while any(map(self._step, list(self.unbuilt.values()))):
                if self._env.now_ns() >= until_ns:
                    break
            else:
                self._is_awake, delay_ms = False, _ROW_RETRY_MS
            self.failures_in_a_row = 0
        except CorruptData as error:
            if self._store.must_restart:
                return  # The next start goes on.
            self.fail(error)
            delay_ms = triage.RETRY_MS
        except (DiskFailed, Overloaded) as error:
            self.fail(error)
            delay_ms = _RETRY_MS
        if self.unbuilt or self._is_awake:
            self.after(delay_ms, self._work)

    def _step(self, build: _Build) -> bool:
        """Retry one row, or index the next page; return False if neither is due."""
        store, index, cursor = self._store, build.index, build.cursor
        with store.triage.only_reading():
            if build.failed and build.retry_ns <= self._env.now_ns():
                key = next(iter(build.failed))
                records = [(key, store.get(key) or b"")]
            elif cursor is not None and len(build.failed) < _FAILED_ROWS_MAX:
                records, has_more = store.page(cursor, after(index.table), _RECORDS, _BYTES)
                cursor = records[-1][0] + b"\0" if has_more else None
            else:
                return False
        end_run = self.begin_run()
        try:
            self._index(build, records, cursor)
        finally:
            end_run()
        return True

    def _index(self, build: _Build, records: list[Record], cursor: bytes | None) -> None:
        index, failed = build.index, dict(build.failed)
        added: list[Record] = []
        for key, value in records:
            found = self._entries_of(index, key, value)
            if isinstance(found, str):
                failed[key] = found
                build.retry_ns = self._env.now_ns() + _ROW_RETRY_MS * 1_000_000
            else:
                failed.pop(key, None)
                added += found
        position = _position(cursor, *failed)
        self._store.put_entries(added, [(index.name, position)])
        build.cursor, build.failed = cursor, failed
        if position == _WHOLE:
            del self.unbuilt[index.name]
            _log.info("built %s", index.title)
        self._report()

    def _report(self) -> None:
        """Show the present failures as the job's error. They are a warning for as long as they last."""
        if (text := self._failures()) and text != self.last_error:
            self.fail(text)
            self.failures_in_a_row = 0

    def _failures(self) -> str:
        texts = list(self._broken.values())
        for build in self.unbuilt.values():
            if build.failed:
                key, error = next(iter(build.failed.items()))
                why = f"{error}. {_ADVICE}" if error else _NEWER
                texts.append(
                    f"{build.index.title} refuses queries, because it has failed on a row at "
                    f"token {token_of_key(key)} of its table: {why}"
                )
        if len(texts) > _NAMED_MAX:
            texts[_NAMED_MAX:] = [f"and {len(texts) - _NAMED_MAX} more"]
        return "; ".join(texts)
