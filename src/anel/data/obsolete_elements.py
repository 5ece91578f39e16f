"""Finds the leftover elements of deleted Redis keys, which a purge or a restore drops.

Deleting, overwriting or expiring a key with elements changes only its head row. The elements
follow the head in key order, and each carries the *version* of the key that it belongs to. They
are obsolete once the head has another version, or none.

    head      key, empty element
    element   key, key_version(8) ...

Source: CORRECTNESS 8.
"""

from collections.abc import Callable

from anel.data import row
from anel.data.clustering import decode_bytes, encode_bytes
from anel.data.mutation import ROW

_HEAD = b"\0\0"
_VERSION_SIZE = 8


def head_suffix(suffix: bytes) -> bytes:
    """Return the suffix of the head row that an element, or a head, belongs to."""
    return suffix[: decode_bytes(suffix, 1)[1]] + _HEAD


def with_key_version(suffix: bytes, key_version: bytes) -> bytes:
    """Return the suffix that an element has in another version of its key."""
    end = decode_bytes(suffix, 1)[1]
    return suffix[:end] + encode_bytes(
        key_version + decode_bytes(suffix, end)[0][_VERSION_SIZE:]
    )


class ObsoleteElements:
    """Detects obsolete Redis elements while a purge reads one partition's rows in order.

    Args:
        instant: Every replica has all writes issued up to this time, in microseconds.
        key_version_of: Returns the version of the elements of a head row, b"" for none.

    Attributes:
        has_unreplicated: Whether some obsolete elements are too recent for this purge.
    """

    def __init__(self, instant: int, key_version_of: Callable[[bytes], bytes]) -> None:
        self._instant = instant
        self._key_version_of = key_version_of
        self._key = b""
        self._key_version = b""  # Of the key's head; empty: none.
        self._is_replicated = True
        self.has_unreplicated = False

    def is_left_over(self, suffix: bytes, value: bytes, left: bytes) -> bool:
        """Take the next row; return whether it is an obsolete element that may be purged.

        Args:
            left: The row after the purge.
        """
        if suffix[:1] != ROW:
            return False
        end = decode_bytes(suffix, 1)[1]
        if suffix[end:] == _HEAD:
            self._key = suffix[:end]
            self._key_version = self._key_version_of(left)
            self._is_replicated = row.stamp_of(value) <= self._instant
            return False
        if suffix[:end] != self._key:
            self._key, self._key_version, self._is_replicated = suffix[:end], b"", True
        if decode_bytes(suffix, end)[0][:_VERSION_SIZE] == self._key_version:
            return False
        if self._is_replicated and row.stamp_of(value) <= self._instant:
            return True
        self.has_unreplicated = True
        return False
