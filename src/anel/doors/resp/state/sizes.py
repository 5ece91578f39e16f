"""What counts towards a database's size limit: the rows of its keys that exist.

Deleting a collection, or its expiry, changes none of its elements' rows. So the size of each
collection's elements is kept in memory, by its key version (`anel.doors.resp.element_rows`).
"""

from collections.abc import Callable

from anel.data import row
from anel.data.clustering import decode_bytes
from anel.data.mutation import ROW, prefix_of_key, suffix_in
from anel.derived.counting import NEVER
from anel.derived.live_bytes import LiveBytes, Replicas, Span
from anel.doors.resp.databases import SINGLE, database_of
from anel.doors.resp.element_rows import own_expiry_of
from anel.doors.resp.layout import Head, KeyType, lasting_head_of, prefix_of_tag
from anel.doors.resp.programs.key_view import is_head
from anel.storage.gaps import is_deleted_row
from anel.storage.store import Store
from anel.storage.summary import after

_VERSION_SIZE = 8
# An expiry is rounded up by at most 1/64 of the time to live, or 128 ms. That leaves a few thousand
# distinct times, however many keys there are.
_EXPIRY_BITS, _EXPIRY_BITS_DROPPED_MIN = 7, 7


class DatabaseBytes(LiveBytes):
    """A database's name is its number."""

    def __init__(
        self, store: Store, table: bytes, name: str, replicas_of: Callable[[int], Replicas]
    ) -> None:
        super().__init__(store, table, name, replicas_of)
        self._elements: dict[
            bytes, int
        ] = {}  # Also of key versions that have ended, until the purge.
        self._expiries: dict[bytes, float] = {}  # Of the key versions that have a head.
        self._stored_bytes = 0  # Of all rows, live or not.

    @staticmethod
    def name_of(partition_key: bytes) -> str:
        return str(database_of(partition_key).number)

    @staticmethod
    def spans_of(table: bytes, name: str) -> list[Span]:
        prefixes = [prefix_of_tag(table, each.tag_of(b"")) for each in SINGLE]
        if number := int(name):
            return [(prefixes[number], after(prefixes[number]))]
        others = sorted(prefixes[1:])
        return list(zip([table, *map(after, others)], [*others, after(table)], strict=True))

    @staticmethod
    def size_of(key: bytes, raw: bytes) -> int:
        is_live = raw and suffix_in(key).startswith(ROW) and not is_deleted_row((key, raw))
        return len(key) + len(raw) if is_live else 0

    def size_of_key(self, key: bytes, raw: bytes, head: Head) -> int:
        """Return the size of a Redis key, given its head row."""
        elements = (
            0
            if head.type == KeyType.STRING
            else self._elements.get(_versioned_key(key, head), 0)
        )
        return len(key) + len(raw) + elements

    def dead_bytes(self) -> int:
        live_bytes = sum(each.total for each in self.sums.values())
        # The scan skips deleted rows, and their purge is subtracted all the same.
        self._stored_bytes = max(self._stored_bytes, live_bytes)
        return self._stored_bytes - live_bytes

    def _count(self, key: bytes, old: bytes, new: bytes) -> None:
        if not suffix_in(key).startswith(ROW):
            return
        self._stored_bytes += len(new) - len(old) + len(key) * (bool(new) - bool(old))
        if is_head(key):
            self._count_head(key, old, -1)
            self._count_head(key, new, 1)
        elif growth := self.size_of(key, new) - self.size_of(key, old):
            end = decode_bytes(key, len(prefix_of_key(key)) + len(ROW))[1]
            key_version = key[:end] + decode_bytes(key, end)[0][:_VERSION_SIZE]
            if size_bytes := self._elements.pop(key_version, 0) + growth:
                self._elements[key_version] = size_bytes
            if key_version in self._expiries:
                self._add(key, growth, self._expiries[key_version])

    def _count_head(self, key: bytes, raw: bytes, sign: int) -> None:
        if (head := lasting_head_of(raw)) is None:
            return
        expiry_ms = _rounded_expiry_ms(head, raw)
        self._add(key, sign * self.size_of_key(key, raw, head), expiry_ms)
        if head.type != KeyType.STRING:
            if sign > 0:
                self._expiries[_versioned_key(key, head)] = expiry_ms
            else:
                self._expiries.pop(_versioned_key(key, head), None)


def _versioned_key(key: bytes, head: Head) -> bytes:
    """Return a collection's store key up to its elements, and their key version as they have it."""
    key_version = (int.from_bytes(head.value[:_VERSION_SIZE]) + row.BIAS) % (
        1 << 8 * _VERSION_SIZE
    )
    return key.removesuffix(b"\0\0") + key_version.to_bytes(_VERSION_SIZE)


def _rounded_expiry_ms(head: Head, raw: bytes) -> float:
    # A hash that ends with its fields counts until its sweep deletes it.
    if (at_ms := own_expiry_of(head)) is None:
        return NEVER
    ttl_ms = max(at_ms - row.stamp_of(raw) // 1000, 0)
    bits = max(ttl_ms.bit_length() - _EXPIRY_BITS, _EXPIRY_BITS_DROPPED_MIN)
    return (max(at_ms, 0) >> bits) + 1 << bits
