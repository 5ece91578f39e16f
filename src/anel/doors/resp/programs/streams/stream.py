"""The storage format of a stream: its entries in id order, and the metadata in its head.

::

    element e id         value = (size(4) word)*      fields and values in turn
    id                   each number as size + 1, then its bytes without leading zeros
    head's rest          last id, greatest deleted id, first id, entries ever added: 8 bytes each
    consumer groups      see `programs.streams.consumer_group`

The head stores the first id, so scans skip the tombstones of a trimmed or deleted beginning.
"""

from collections.abc import Iterator, Sequence
from itertools import chain
from struct import Struct
from typing import NamedTuple

from anel.doors.resp.element_rows import State
from anel.doors.resp.layout import KeyType
from anel.doors.resp.programs.collection import Collection
from anel.doors.resp.programs.key_view import KeyView, RefusalError
from anel.doors.resp.protocol.numbers import INTEGER_MAX, unsigned_of
from anel.doors.resp.protocol.reply import error

_ENTRY = b"e"  # On disk: never change it.
_PAST_ENTRIES = b"f"
_MOVED_BYTES_MAX = 4 << 20  # Well below what one program may write.
_REST = Struct(">QQQQQQQ")
_SIZE = Struct(">I")
NUMBER_MAX = (1 << 64) - 1
NOT_KNOWN = -1
"""Stands for a count of entries that deletions have made unknown."""

_INVALID_ID = error("ERR Invalid stream ID specified as stream command argument")


class Id(NamedTuple):
    """An entry's id: milliseconds, then a sequence number."""

    ms: int
    number: int

    def __bytes__(self) -> bytes:
        return b"%d-%d" % self

    def next(self) -> Id:
        """Return the id right after this one."""
        return Id(self.ms, self.number + 1) if self.number < NUMBER_MAX else Id(self.ms + 1, 0)

    @property
    def name(self) -> bytes:
        """The stored form, whose byte order matches the order of ids."""
        return number_name(self.ms) + number_name(self.number)

    @classmethod
    def of(cls, name: bytes) -> Id:
        """Read a stored id."""
        at = name[0]
        return cls(int.from_bytes(name[1:at], "big"), int.from_bytes(name[at + 1 :], "big"))


def number_name(number: int) -> bytes:
    """Encode a number below 2^64 compactly, so that byte order matches numeric order."""
    size = (number.bit_length() + 7) // 8
    return bytes((size + 1,)) + number.to_bytes(size, "big")


def id_of(word: bytes, number: int = 0) -> Id:
    """Parse an id; `number` is the default for a missing sequence number.

    Raises:
        RefusalError: The id is invalid.
    """
    ms, separator, rest = word.partition(b"-")
    parts = unsigned_of(ms), unsigned_of(rest) if separator else number
    if parts[0] is None or parts[1] is None:
        raise RefusalError(_INVALID_ID)
    return Id(parts[0], parts[1])


class Entry(NamedTuple):
    """One entry; `words` alternate between fields and values."""

    id: Id
    words: Sequence[bytes]


_id = tuple.__new__  # Takes a third of the time of `Id(...)`, in every command on a stream.
ZERO_ID = Id(0, 0)
LAST_ID = Id(NUMBER_MAX, NUMBER_MAX)


class Stream(Collection):
    """A stream; it may be empty.

    Attributes:
        last: The greatest id that any entry ever had.
        deleted: The greatest id that was deleted.
        begin: A lower bound on the ids of its entries.
        added: How many entries were ever added.
    """

    TYPE = KeyType.STREAM

    def __init__(
        self, view: KeyView, key: bytes, state: State, expire_at_ms: int | None
    ) -> None:
        super().__init__(view, key, state, expire_at_ms)
        numbers = _REST.unpack(self.rest) if self.rest else (0,) * 7
        self.last, self.deleted = _id(Id, numbers[:2]), _id(Id, numbers[2:4])
        self.begin, self.added = _id(Id, numbers[4:6]), int(numbers[6])

    def save(self) -> None:
        """Write the head, even if the stream is empty."""
        self.rest = _REST.pack(*self.last, *self.deleted, *self.begin, self.added)
        state = State(self.elements.key_version, self.length, self.first, self.rest)
        self._view.put(self.key, state.pack(), self._expire_at_ms, self.TYPE)

    def add(self, id_: Id, words: Sequence[bytes]) -> None:
        """Add an entry after all others."""
        self.elements.put(_ENTRY, id_.name, _value_of(words))
        if not self.length:
            self.begin = id_
        self.length += 1
        self.added = min(self.added + 1, INTEGER_MAX)
        self.last = id_

    def between(self, first: Id, last: Id, *, backward: bool = False) -> Iterator[Entry]:
        """Return the entries from one id to another, both included."""
        start = max(first, self.begin).name
        end = last.name + b"\0"  # No name begins with another.
        if start < end:
            for name, element in self.elements.scan(_ENTRY, start, end, backward=backward):
                yield Entry(Id.of(name), _words_of(element.value))

    def get(self, id_: Id) -> Entry | None:
        """Return an entry, or None if it does not exist."""
        found = self.elements.get(_ENTRY, id_.name)
        return None if found is None else Entry(id_, _words_of(found.value))

    @property
    def top(self) -> Id:
        """The id of the last existing entry, or 0-0 if there is none."""
        found = next(self.between(ZERO_ID, LAST_ID, backward=True), None)
        return ZERO_ID if found is None else found.id

    def has_gaps_after(self, id_: Id) -> bool:
        """Return whether an entry at or after `id_` may have been deleted."""
        return bool(self.length) and self.deleted >= max(id_, self.begin)

    def has_removed_unread(self, read: int) -> bool:
        """Return whether more entries are gone than a group has read, so that it skips some."""
        return read < self.added - self.length

    def count_up_to(self, id_: Id) -> int:
        """Return how many entries were ever added up to an id, or `NOT_KNOWN`."""
        if not self.added:
            return 0
        if id_ == self.last or (not self.length and id_ < self.last):
            return self.added
        if id_ > self.last or id_ > self.begin or ZERO_ID < self.deleted >= self.begin:
            return NOT_KNOWN
        return self.added - self.length + (id_ == self.begin)

    def delete(self, gone: Sequence[Id]) -> int:
        """Delete entries and return how many there were."""
        removed = 0
        for id_ in gone:
            if self.elements.get(_ENTRY, id_.name) is not None:
                self.elements.delete(_ENTRY, id_.name)
                self.deleted = max(self.deleted, id_)
                self.length -= 1
                removed += 1
        if removed and self.begin in gone:
            self._find_begin()
        return removed

    def trim(self, gone: Sequence[Id]) -> int:
        """Remove the given entries, which must be the oldest, and return their number."""
        for id_ in gone:
            self.elements.delete(_ENTRY, id_.name)
        self.length -= len(gone)
        if gone:
            self._find_begin()
        return len(gone)

    def keep_only(self, kept: Iterator[Entry]) -> int | None:
        """Trim by copying the kept entries and the consumer groups to a new version of the key.

        Returns:
            How many entries were removed; a later purge frees their rows. If there is too much
            to copy, nothing changes and the result is None.
        """
        old, key_version = self.elements, self._view.new_key_version
        if old.key_version == key_version:
            return None
        rows = chain(
            ((_ENTRY, entry.id.name, _value_of(entry.words)) for entry in kept),
            ((name[:1], name[1:], row.value) for name, row in old.scan(b"", b"", _ENTRY)),
            ((name[:1], name[1:], row.value) for name, row in old.scan(b"", _PAST_ENTRIES)),
        )
        moved, size = [], 0
        for row in rows:
            moved.append(row)
            size += len(self.key) + len(row[1]) + len(row[2])
            if size > _MOVED_BYTES_MAX or len(moved) > self.length // 2:
                return None
        self.elements = self._view.elements(self.key, key_version)
        for row in moved:
            self.elements.put(*row)
        names = [name for kind, name, _ in moved if kind == _ENTRY]
        removed, self.length = self.length - len(names), len(names)
        self.begin = Id.of(min(names)) if names else ZERO_ID
        return removed

    def _find_begin(self) -> None:
        first = next(self.between(self.begin, LAST_ID), None)
        self.begin = ZERO_ID if first is None else first.id


def _value_of(words: Sequence[bytes]) -> bytes:
    return b"".join([_SIZE.pack(len(word)) + word for word in words])


def _words_of(value: bytes) -> list[bytes]:
    words = []
    at = 0
    while at < len(value):
        end = at + 4 + _SIZE.unpack_from(value, at)[0]
        words.append(value[at + 4 : end])
        at = end
    return words
