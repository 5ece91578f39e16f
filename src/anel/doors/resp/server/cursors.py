"""SCAN's cursors: where a scan goes on, as a number below 2**53.

Clients keep a cursor in a signed integer or in JavaScript's `number`, which holds no more bits.
So it names the last row that the scan has seen only nearly::

    cursor = the first 20 bits of the row's token, 33 bits of the hash of its store key

A node remembers the places of the cursors that it gave. Any other finds the row by reading the
table from the first of those tokens on: a few rows, unless many share one hash tag.

Nodes of the first release give the 64-bit token to go on from. So that is what a cursor means
that is greater than ours, or names no row: a scan may see keys twice, and misses none.
"""

from anel.data.mutation import KEY_TOKEN
from anel.data.token import murmur3_token
from anel.limits import RESP_CURSORS_MAX

CURSOR_BITS = 53
_HASH_BITS = 33
_BUCKET_SHIFT = 64 - (CURSOR_BITS - _HASH_BITS)


def cursor_of_row(store_key: bytes) -> int:
    """Return the cursor that goes on after a row; it is never 0."""
    token = int.from_bytes(store_key[KEY_TOKEN], "big")
    digest = murmur3_token(store_key) % ((1 << _HASH_BITS) - 1) + 1
    return (token >> _BUCKET_SHIFT) << _HASH_BITS | digest


def first_token(cursor: int) -> int:
    """Return the first unsigned token that the row of a cursor may have."""
    return cursor >> _HASH_BITS << _BUCKET_SHIFT


class Cursors:
    """The places of the latest cursors of one node."""

    def __init__(self) -> None:
        self._places: dict[int, bytes] = {}  # The last row's store key by cursor, oldest first.

    def give(self, store_key: bytes) -> int:
        """Return the cursor that goes on after a row, and remember its place."""
        cursor = cursor_of_row(store_key)
        # Of two rows with one cursor the first: a scan may see keys twice, but must miss none.
        self._places[cursor] = min(store_key, self._places.pop(cursor, store_key))
        if len(self._places) > RESP_CURSORS_MAX:
            del self._places[next(iter(self._places))]
        return cursor

    def place(self, cursor: int) -> bytes | None:
        """Return the store key of the last row that a scan has seen, if it is remembered."""
        return self._places.get(cursor)
