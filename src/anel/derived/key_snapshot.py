"""Lists the keys of a partition or a table as of one moment, while writes go on.

The rows are read a page at a time. Meanwhile the store reports every change, and the snapshot keeps
what a key was before its first change, unless that key has been listed already.

Source: CORRECTNESS 23; docs/design/redis.md#whole-databases.
"""

from collections.abc import Callable, Iterator

from anel.data import row
from anel.data.mutation import FIRST_ROW_KIND, TABLE_SIZE, covered_to, prefix_of_key, suffix_in
from anel.derived.counting import observe, observers_of, stop_observing
from anel.derived.tally import Keys
from anel.limits import KIB, MIB, RANGE_BYTES_MAX
from anel.storage.store import Record, Store

_PAGE_FIRST, _PAGE_MAX = 32, 512  # Rows. The last takes about a millisecond.
_BYTES_PER_STEP = 4 * KIB  # Reading so many takes as long as handling a short row.
_KEPT_BYTES_MAX = 64 * MIB  # Half a million keys that change before they are listed.
_KEPT_OVERHEAD_BYTES = 100


class SpoiledError(Exception):
    """The store has changed in a way that the snapshot could not follow, or too much."""


class KeySnapshot:
    """One listing of the keys under a prefix, as they are when its iteration begins.

    Args:
        step: Counts the work of each page. It may pause.

    Attributes:
        newest: The greatest timestamp among the rows of the listed keys that have not changed.
    """

    def __init__(
        self, store: Store, prefix: bytes, keys: Keys, step: Callable[[int], None]
    ) -> None:
        self._store, self._prefix, self._keys, self._step = store, prefix, keys, step
        self._has_tombstones = store.has_tombstones(prefix[:TABLE_SIZE])
        self._listed_to = keys.start
        # The former expiry of each changed key. If a range tombstone may cover it, its former row.
        self._before: dict[bytes, float | bytes | None] = {}
        self._kept_bytes = self.newest = 0

    def __iter__(self) -> Iterator[tuple[bytes, float]]:
        """Yield each key's suffix and expiry, even if that has passed.

        Raises:
            SpoiledError: The listing must begin again.
        """
        observe(self._store, self._prefix, self)
        try:
            count = _PAGE_FIRST
            while self._listed_to < self._keys.end:
                yield from self._next_page(count)
                self._check()
                count = min(2 * count, _PAGE_MAX)
            for suffix, before in self._before.items():  # Their rows have been deleted.
                if (expiry_ms := self._former_expiry(suffix, before)) is not None:
                    yield suffix, expiry_ms
                self._step(1)
            self._check()
        finally:
            self._close()

    def _next_page(self, count: int) -> list[tuple[bytes, float]]:
        store, prefix, keys = self._store, self._prefix, self._keys
        start, end = prefix + self._listed_to, prefix + keys.end
        page = store.page(start, end, count, RANGE_BYTES_MAX)
        is_continued = self._listed_to != keys.start
        runs = store.gaps.learn(page, start, end, backward=False, is_continued=is_continued)
        found = self._keys_in([it for run in runs if run.newest is None for it in run.records])
        if not page.more:
            self._listed_to = keys.end
        elif runs[-1].newest is None:
            self._listed_to = keys.past(page.records[-1][0][len(prefix) :])
        else:  # Only pages that adjoin make one gap of their deleted rows.
            past = runs[-1].far_end(backward=False) or page.records[-1][0] + b"\0"
            self._listed_to = min(past, end)[len(prefix) :]
        self._step(sum([1 + len(raw) // _BYTES_PER_STEP for _, raw in page.records]))
        return found

    def _keys_in(self, records: list[Record]) -> list[tuple[bytes, float]]:
        size, changed, found = len(self._prefix), self._before, []
        expiry_of = self._shown_expiry if self._has_tombstones else self._keys.expiry_of
        for key, raw in records:
            suffix = key[size:]
            if suffix in changed:
                if (expiry_ms := self._former_expiry(suffix, changed.pop(suffix))) is not None:
                    found.append((suffix, expiry_ms))
            elif (expiry_ms := expiry_of(suffix, raw)) is not None:
                found.append((suffix, expiry_ms))
                self.newest = max(self.newest, row.stamp_of(raw))
        return found

    def _former_expiry(self, suffix: bytes, before: float | bytes | None) -> float | None:
        return self._shown_expiry(suffix, before) if isinstance(before, bytes) else before

    def _shown_expiry(self, suffix: bytes, raw: bytes) -> float | None:
        """Apply `Keys.expiry_of` to a row under its partition's range tombstones."""
        if self._keys.expiry_of(suffix, raw) is None:
            return None
        key = self._prefix + suffix
        tombstones = self._store.tombstones.over(prefix_of_key(key), (suffix_in(key),))
        if (covered := covered_to(suffix_in(key), tombstones)) is not None:
            raw = row.merge(raw, row.encode([row.row_deletion(covered, covered)]))
        return self._keys.expiry_of(suffix, raw)

    def on_change(self, suffix: bytes, old: bytes, new: bytes) -> None:
        if suffix_in(self._prefix + suffix)[0] < FIRST_ROW_KIND:
            self._close()
        elif self._listed_to <= suffix < self._keys.end and suffix not in self._before:
            try:
                self._keep(suffix, old, new)
            except Exception:  # noqa: BLE001 - The write goes on, and the next listing meets it.
                self._close()

    def _keep(self, suffix: bytes, old: bytes, new: bytes) -> None:
        expiry_ms = self._keys.expiry_of(suffix, old)
        if self._has_tombstones and expiry_ms is not None:
            self._before[suffix] = old
            self._kept_bytes += len(old)
        elif expiry_ms != self._keys.expiry_of(suffix, new):
            self._before[suffix] = expiry_ms
        else:
            return
        self._kept_bytes += len(suffix) + _KEPT_OVERHEAD_BYTES
        if self._kept_bytes > _KEPT_BYTES_MAX:
            self._close()

    def _check(self) -> None:
        if self not in observers_of(self._store, self._prefix):
            raise SpoiledError

    def _close(self) -> None:
        stop_observing(self._store, self._prefix, self)
