"""The rows of one partition as a program reads them: those it named, and others as it asks."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import filterfalse
from math import inf

from anel.data import row
from anel.limits import PROGRAM_ROWS_BYTES_MAX
from anel.programs.partition_rows import too_large
from anel.storage.store import Page, Record

_RECORDS_FIRST = 4  # Of the first page: most ranges are short, or are left early.
_RECORDS_MAX = 1_024
_PAGE_BYTES = 1 << 20
_READ_AT_ONCE = 16  # They are in memory before their sizes are known.


class ManyDeletedError(Exception):
    """A scan has met more deleted rows than it was to pass over."""


class Rows(dict[bytes, bytes]):
    """Raw rows by suffix; those that the program named are here from the start.

    A program is pure all the same: it sees the partition as of one moment. Where replicas agree
    by rounds it gets a plain mapping of the rows it named, for a proposer has no others.

    Attributes:
        newest: The greatest timestamp in all rows read.
    """

    __slots__ = ("_size", "newest")

    def __init__(self, named: Mapping[bytes, bytes]) -> None:
        self.update(named)
        self.newest = self._size = 0
        for raw in named.values():
            if raw and (stamp := row.stamp_of(raw)) > self.newest:
                self.newest = stamp

    def read(self, suffix: bytes) -> bytes:
        """Read a row; b"" where there is none.

        Raises:
            InvalidRequest: The program has read too much.
        """
        raw = self.get(suffix)
        if raw is None:
            raw = self[suffix] = self._read(suffix)
            if raw:
                self._count(raw)
        return raw

    def read_all(self, suffixes: Iterable[bytes]) -> None:
        """Read rows, several at a time.

        Raises:
            InvalidRequest: The program has read too much.
        """
        unread = list(filterfalse(self.__contains__, suffixes))
        for first in range(0, len(unread), _READ_AT_ONCE):
            some = unread[first : first + _READ_AT_ONCE]
            found = self._read_many(some)
            self.update(zip(some, found, strict=True))
            for raw in filter(None, found):
                self._count(raw)

    def scan(
        self, start: bytes, end: bytes, *, backward: bool = False, deleted_max: float = inf
    ) -> Iterator[Record]:
        """Read the rows with start <= suffix < end in order, but for deleted ones.

        Raises:
            InvalidRequest: The program has read too much.
            ManyDeletedError: There are more than `deleted_max` of these.
        """
        for suffix, raw in self._scan(start, end, backward):
            if raw and not row.is_deleted(raw):
                self._count(raw)
                yield suffix, raw
            elif (deleted_max := deleted_max - 1) < 0:
                raise ManyDeletedError

    def _count(self, raw: bytes) -> None:
        stamp = row.stamp_of(raw)
        if stamp > self.newest:
            self.newest = stamp
        self._size += len(raw)
        if self._size > PROGRAM_ROWS_BYTES_MAX:
            raise too_large()

    def _read(self, suffix: bytes) -> bytes:
        """Read a row that was not named."""
        raise NotImplementedError

    def _read_many(self, suffixes: list[bytes]) -> list[bytes]:
        """Read several rows that were not named."""
        return [self._read(suffix) for suffix in suffixes]

    def _scan(self, start: bytes, end: bytes, backward: bool) -> Iterator[Record]:
        """Read a range, deleted rows too."""
        raise NotImplementedError


def pages(
    page: Callable[[bytes, bytes, int, int], Page], start: bytes, end: bytes, backward: bool
) -> Iterator[Record]:
    """Read a range of a store page by page.

    Args:
        page: `Store.page`, or `Store.page_back` to read backward.
        start: The first store key.
        end: The store key after the last one.
        backward: From the greatest key down.
    """
    count = _RECORDS_FIRST
    while start < end:
        found = page(start, end, count, _PAGE_BYTES)
        yield from found.records
        if not found.more:
            return
        if backward:
            end = found.records[-1][0]
        else:
            start = found.records[-1][0] + b"\0"
        count = min(4 * count, _RECORDS_MAX)


def overlaid(
    below: Iterable[Record], above: Iterable[Record], *, backward: bool = False
) -> Iterator[Record]:
    """Merge two ranges in the same order; of two rows with one key that from above counts."""
    rest = iter(above)
    over = next(rest, None)
    for record in below:
        while over is not None and over[0] != record[0] and (over[0] > record[0]) is backward:
            yield over
            over = next(rest, None)
        if over is not None and over[0] == record[0]:
            yield over
            over = next(rest, None)
        else:
            yield record
    if over is not None:
        yield over
        yield from rest
