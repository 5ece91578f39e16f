"""SCAN cursors: a scan's position as a number below 2**53.

Clients keep a cursor in a signed integer or in JavaScript's `number`, which holds only 53 bits.
So a cursor identifies the scan's last row only approximately::

    cursor = the first 20 bits of the row's token, 33 bits of the hash of its store key

A node remembers the exact positions of the cursors that it has returned. Any other node finds
the row by scanning from the first token with those 20 bits. That scan reads only a few rows,
unless many keys share one hash tag.

If the row is gone, as a deleted one may be, the scan continues from that first token. It may then
return keys twice, but misses none. A cursor that has more than 53 bits begins a scan, as 0 does.
"""

from anel.data.mutation import KEY_TOKEN
from anel.data.token import murmur3_token
from anel.limits import RESP_CURSORS_MAX

CURSOR_BITS = 53
_HASH_BITS = 33
_BUCKET_SHIFT = 64 - (CURSOR_BITS - _HASH_BITS)


def cursor_of_row(store_key: bytes) -> int:
    """Return the cursor that continues after a row; it is never 0."""
    token = int.from_bytes(store_key[KEY_TOKEN], "big")
    digest = murmur3_token(store_key) % ((1 << _HASH_BITS) - 1) + 1
    return (token >> _BUCKET_SHIFT) << _HASH_BITS | digest


def first_token(cursor: int) -> int:
    """Return the smallest unsigned token that a cursor's row can have."""
    return cursor >> _HASH_BITS << _BUCKET_SHIFT


class Cursors:
    """The exact positions of one node's most recent cursors."""

    def __init__(self) -> None:
        self._places: dict[int, bytes] = {}  # The last row's store key by cursor, oldest first.

    def give(self, store_key: bytes) -> int:
        """Return the cursor that continues after a row, and remember its position."""
        cursor = cursor_of_row(store_key)
        # If two rows share a cursor, keep the first: a scan may repeat keys but must miss none.
        self._places[cursor] = min(store_key, self._places.pop(cursor, store_key))
        if len(self._places) > RESP_CURSORS_MAX:
            del self._places[next(iter(self._places))]
        return cursor

    def place(self, cursor: int) -> bytes | None:
        """Return the store key of the last row that a scan has seen, if it is remembered."""
        return self._places.get(cursor)
