"""What a proposer knows of one partition's rows at one ballot, and what a batch makes of them.

Rows are kept raw, tombstones of the partition and of ranges beside them, so that both merge as
in the store; programs are shown rows with the tombstones over them applied.
"""

from collections.abc import Iterable, Mapping, Sequence

from anel.data import row
from anel.data.covers import Covers
from anel.data.mutation import FIRST_ROW_KIND, decode_deletion, merge_record
from anel.storage.store import Record


class PartitionView:
    """Rows of one partition.

    Attributes:
        rows: Raw rows by suffix, b"" where there is none; what is not here is not known.
        tombstones: Tombstones by suffix.
    """

    __slots__ = ("rows", "tombstones")

    def __init__(self) -> None:
        self.rows: dict[bytes, bytes] = {}
        self.tombstones: dict[bytes, bytes] = {}

    def copy(self) -> "PartitionView":
        """Return a view that can be changed apart."""
        other = PartitionView()
        other.rows = dict(self.rows)
        other.tombstones = dict(self.tombstones)
        return other

    def learn(self, suffixes: Iterable[bytes], reports: Iterable[Iterable[Record]]) -> None:
        """Take in what acceptors reported of some rows."""
        for suffix in suffixes:
            self.rows.setdefault(suffix, b"")
        for records in reports:
            self.merge(records)

    def merge(self, records: Iterable[Record]) -> None:
        """Merge records; of rows that are not known they say too little to be kept."""
        for suffix, value in records:
            where = self.rows if suffix[0] >= FIRST_ROW_KIND else self.tombstones
            if where is self.tombstones or suffix in where:
                where[suffix] = merge_record(suffix, where.get(suffix, b""), value)

    def missing(self, suffixes: Iterable[bytes]) -> list[bytes]:
        """List the rows that are not known, each once."""
        return list(dict.fromkeys(suffix for suffix in suffixes if suffix not in self.rows))

    def shown(self, suffixes: Sequence[bytes]) -> Mapping[bytes, bytes]:
        """Give rows as programs see them."""
        if not self.tombstones:
            return {suffix: self.rows[suffix] for suffix in suffixes}
        covers = Covers(self.tombstones.items())
        shown = {}
        for suffix in suffixes:
            value = self.rows[suffix]
            covered = covers.over(suffix)
            if value and covered is not None:
                value = row.merge(value, row.encode([row.row_deletion(covered, covered)]))
            shown[suffix] = value
        return shown

    def newest(self, suffixes: Iterable[bytes]) -> int:
        """Return the greatest timestamp in some rows and in all tombstones; 0 for none."""
        stamps = [
            row.stamp_of(self.rows[suffix]) for suffix in suffixes if self.rows.get(suffix)
        ]
        stamps += [decode_deletion(value).timestamp for value in self.tombstones.values()]
        return max(stamps, default=0)

    def oldest(self, suffixes: Iterable[bytes]) -> int | None:
        """Return the least timestamp in some rows; None for none."""
        stamps = [
            row.oldest_stamp_of(self.rows[suffix])
            for suffix in suffixes
            if self.rows.get(suffix)
        ]
        return min((stamp for stamp in stamps if stamp is not None), default=None)

    @property
    def size(self) -> int:
        """About how many bytes it takes."""
        return sum(map(len, self.rows.values())) + 64 * (len(self.rows) + len(self.tombstones))
