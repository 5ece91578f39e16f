"""A proposer's or a reader's copy of some rows of one partition."""

from collections.abc import Iterable

from anel.data import row
from anel.data.mutation import merge_record
from anel.storage.store import Record


class KnownRows(dict[bytes, bytes]):
    """Raw rows by suffix. b"" means that the row does not exist; no entry means unknown."""

    def learn(self, suffixes: Iterable[bytes], reports: Iterable[Iterable[Record]]) -> None:
        """Mark rows as known, and merge what the acceptors reported for them."""
        for suffix in suffixes:
            self.setdefault(suffix, b"")
        for records in reports:
            self.merge(records)

    def merge(self, records: Iterable[Record]) -> None:
        """Merge records into the rows.

        A write to a row that is not known is skipped, because it may hold only part of that row.
        """
        for suffix, value in records:
            if suffix in self:
                self[suffix] = merge_record(suffix, self[suffix], value)

    def missing(self, suffixes: Iterable[bytes]) -> list[bytes]:
        """Return the suffixes whose rows are unknown."""
        return [suffix for suffix in suffixes if suffix not in self]

    def newest(self, suffixes: Iterable[bytes]) -> int:
        """Return the greatest timestamp in the given rows, or 0 if they are all empty."""
        stamps = [row.stamp_of(self[suffix]) for suffix in suffixes if self.get(suffix)]
        return max(stamps, default=0)

    @property
    def size(self) -> int:
        """The approximate size in bytes."""
        return sum(map(len, self.values())) + 64 * len(self)
