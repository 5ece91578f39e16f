"""The stored form of a large Redis string in *pieces*, which all doors show as one value.

Code that runs at the leader uses this module.

::

    head     type = 6, value = key_version(8) first(8) count(8) size(8) piece_bytes(4) checksum(8)
    piece    element = key_version(8) "b" position(8)      value = `piece_bytes` bytes, or the rest

The head begins like a collection's, and the pieces are its elements, so purges, backups and size
limits treat it as one (`anel.doors.resp.element_rows`). Every change writes the head.

The checksum is the XOR of the pieces' hashes. A reader that gets the pieces from other replicas or
at another moment than the head can therefore tell whether they are the value of that head.

Source: docs/design/redis.md#large-strings.
"""

from collections.abc import Callable, Iterable
from functools import partial
from struct import Struct
from typing import NamedTuple

import mmh3

from anel.coordinator.fault import guarded
from anel.data import row
from anel.data.clustering import decode_bytes, encode_bytes
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import ROW, suffix_in
from anel.data.redis_rows import TYPE, VALUE
from anel.doors.kit.backend import Page, PageQuery, Table
from anel.errors import AnelError, CorruptData
from anel.flow import Scheduler
from anel.limits import RANGE_RECORDS_MAX

# On disk since format 9, like the hash: never change them.
PIECE = b"b"  # No collection has elements of this kind.
_PIECED, _STRING = b"\6", b"\0"
_HEAD = Struct(">QQQQIQ")
_FIRST = 0x8080808080808080
_VERSION_SIZE = 8
_NO_ELEMENT = b"\0\0"

# What precedes the value, a head's last cell.
_TYPE_AND_SIZE = _PIECED + _HEAD.size.to_bytes(4)
_HEAD_END_BYTES = 1_024  # The rest of a head may be long, if it has a hash's void patch.

type ReadPage = Callable[[PageQuery, Callable[[Page | AnelError], None]], None]


class Pieces(NamedTuple):
    """What the head of a string says about its pieces.

    Attributes:
        key_version: When the string went into pieces, in microseconds.
        size: The length of the string.
    """

    key_version: int
    size: int
    piece_bytes: int
    checksum: int

    @property
    def length(self) -> int:
        """The number of pieces."""
        return -(-self.size // self.piece_bytes)

    def pack(self) -> bytes:
        return _HEAD.pack(self.key_version, _FIRST, self.length, *self[1:])

    @classmethod
    def unpack(cls, value: bytes) -> Pieces:
        if len(value) != _HEAD.size:
            raise damaged()
        key_version, _, _, size, piece_bytes, checksum = _HEAD.unpack(value)
        return cls(key_version, size, piece_bytes, checksum)

    def keys(self, head_key: bytes) -> list[bytes]:
        """Return the pieces' store keys or suffixes, given the head's."""
        stem, key_version = (
            head_key.removesuffix(_NO_ELEMENT),
            (self.key_version + row.BIAS).to_bytes(8),
        )
        return [
            stem + encode_bytes(key_version + PIECE + (_FIRST + index).to_bytes(8))
            for index in range(self.length)
        ]

    def joined(self, rows: Iterable[bytes]) -> bytes | None:
        """Return the string, or None unless these rows are exactly its pieces, in order."""
        cells = (row.live(row.decode(raw), 0).cells.get((VALUE, b"")) for raw in rows)
        pieces, checksum = [cell.value for cell in cells if cell], 0
        for index, piece in enumerate(pieces):
            checksum ^= hash_of_piece(index, piece)
        value = b"".join(pieces)
        return value if (len(value), checksum) == (self.size, self.checksum) else None


def damaged() -> CorruptData:
    return CorruptData("a part of this string was deleted through CQL: delete the key")


def hash_of_piece(index: int, piece: bytes) -> int:
    return mmh3.hash64(piece, index, signed=False)[0]


def seems_pieced(raw: bytes) -> bool:
    """Return whether `pieces_in` is worth asking; this searches only the row's end."""
    return raw.find(_TYPE_AND_SIZE, -_HEAD_END_BYTES) >= 0


def pieces_in(raw: bytes) -> Pieces | None:
    """Return the `Pieces` of a string's head, even an expired one; None for any other row."""
    if _TYPE_AND_SIZE not in raw:  # Most rows need no decoding.
        return None
    cells = row.live(row.decode(raw), 0).cells
    type_, value = cells.get((TYPE, b"")), cells.get((VALUE, b""))
    return Pieces.unpack(value.value) if type_ and value and type_.value == _PIECED else None


def is_piece(key: bytes) -> bool:
    """Return whether a store key of `redis.data` is that of a piece."""
    suffix = suffix_in(key)
    if not suffix.startswith(ROW):
        return False
    return decode_bytes(suffix, decode_bytes(suffix, 1)[1])[0].startswith(PIECE, _VERSION_SIZE)


def whole_row(head: bytes, value: bytes) -> bytes:
    """Return the head of a string in pieces as it would be stored without them."""
    values = {TYPE: _STRING, VALUE: value}
    return row.encode(
        each._replace(value=values.get(each.name, each.value)) for each in row.decode(head)
    )


def read_whole_row(
    read_page: ReadPage,
    scheduler: Scheduler,
    table: Table,
    head: tuple[bytes, bytes],
    level: ConsistencyLevel,
    done: Callable[[bytes | AnelError | None], None],
) -> None:
    """Read the pieces of a head, given with its store key, and pass `whole_row` to `done`.

    That gets None if they belong to another version of the string, which only a program can avoid.
    """
    pieces = pieces_in(head[1])
    assert pieces is not None
    keys = pieces.keys(head[0])

    def join(rows: list[bytes] | AnelError) -> None:
        if isinstance(rows, AnelError):
            done(rows)
        else:
            value = pieces.joined(rows)
            done(None if value is None else whole_row(head[1], value))

    query = PageQuery(table, keys[0], keys[-1] + b"\0", level, RANGE_RECORDS_MAX)
    _read_pieces(read_page, scheduler, query, [], join)


def _read_pieces(
    read_page: ReadPage,
    scheduler: Scheduler,
    query: PageQuery,
    rows: list[bytes],
    done: Callable[[list[bytes] | AnelError], None],
) -> None:
    def take(page: Page | AnelError) -> None:
        if isinstance(page, AnelError):
            done(page)
            return
        rows.extend(raw for _, raw in page.rows)
        if page.resume is None:
            done(rows)
        else:
            _read_pieces(read_page, scheduler, query._replace(start=page.resume), rows, done)

    # A page may come at once, and many of them must not deepen the stack.
    scheduler.post(guarded(partial(read_page, query, guarded(take, done)), done))
