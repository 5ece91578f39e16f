"""Reads and changes parts of a string, at a cost that follows the size of those parts.

SET writes a string as one row. A large one goes into pieces when a part of it is first changed
(`anel.doors.kit.pieced_strings`), and keeps them until it is overwritten.

Source: docs/design/redis.md#large-strings.
"""

from anel.doors.kit.pieced_strings import PIECE, Pieces, hash_of_piece
from anel.doors.resp.element_rows import position
from anel.doors.resp.layout import Head, KeyType
from anel.doors.resp.programs.key_view import KeyView, RefusalError
from anel.doors.resp.protocol.failure import WRONG_TYPE
from anel.doors.resp.protocol.reply import error
from anel.limits import KIB, RESP_BULK_BYTES_MAX, ROW_BYTES_MAX

TOO_LONG = error("ERR string exceeds maximum allowed size (proto-max-bulk-len)")
_WHOLE_BYTES_MAX = 128 * KIB  # Two pieces: below that, a change would save less than half.
_PIECE_BYTES = 64 * KIB  # Smaller pieces make a change a little cheaper, and GET much dearer.
# Each piece's row repeats the key, so longer keys get larger pieces.
_KEY_BYTES_PER_PIECE = 1_024
# A longer string stays one row, which the engine may refuse: COPY and CQL write strings whole.
_PIECED_BYTES_MAX = ROW_BYTES_MAX - KIB


class WholeString:
    """A string in one row, or a missing key, while a command works on it.

    Call `save` after changing it.
    """

    __slots__ = ("_key", "_value", "_view", "expire_at_ms", "size")

    def __init__(
        self, view: KeyView, key: bytes, value: bytes, expire_at_ms: int | None
    ) -> None:
        self._view, self._key, self.size, self.expire_at_ms = (
            view,
            key,
            len(value),
            expire_at_ms,
        )
        self._value: bytes | bytearray = value

    def read(self, start: int, stop: int) -> bytes:
        """Return the bytes from `start` up to `stop`, as far as the string has them."""
        return bytes(self._value[start:stop])

    def write(self, start: int, part: bytes) -> None:
        """Overwrite or add bytes; a gap before them is filled with zeros.

        Raises:
            RefusalError: The string would be too long.
        """
        if (stop := start + len(part)) > RESP_BULK_BYTES_MAX:
            raise RefusalError(TOO_LONG)
        if isinstance(self._value, bytes):
            self._value = bytearray(self._value)
        self._value += bytes(max(start - self.size, 0))
        self._value[start:stop] = part
        self.size = len(self._value)

    def save(self) -> None:
        view, key, value = self._view, self._key, bytes(self._value)
        if not _gets_pieces(view, self.size):
            view.put(key, value, self.expire_at_ms)
            return
        piece_bytes = _PIECE_BYTES * (1 + len(key) // _KEY_BYTES_PER_PIECE)
        empty = Pieces(view.new_key_version, 0, piece_bytes, 0)
        pieced = PiecedString(view, key, empty, self.expire_at_ms)
        pieced.write(0, value)
        pieced.save()


class PiecedString:
    """Like `WholeString`, for a string in pieces."""

    __slots__ = ("_changed", "_elements", "_key", "_stored", "_view", "expire_at_ms", "size")

    def __init__(
        self, view: KeyView, key: bytes, stored: Pieces, expire_at_ms: int | None
    ) -> None:
        self._view, self._key, self._stored = view, key, stored
        self._elements = view.elements(key, stored.key_version)
        self._changed: dict[int, bytearray] = {}
        self.size, self.expire_at_ms = stored.size, expire_at_ms

    def read(self, start: int, stop: int) -> bytes:
        stop, piece_bytes = min(stop, self.size), self._stored.piece_bytes
        if start >= stop:
            return b""
        indexes = range(start // piece_bytes, -(-stop // piece_bytes))
        unchanged = [index for index in indexes if index not in self._changed]
        stored = iter(self._view.pieces(self._key, self._stored, unchanged))
        parts = []
        for index in indexes:
            piece, at = self._changed.get(index) or next(stored), index * piece_bytes
            parts.append(piece[max(start - at, 0) : stop - at])
        return b"".join(parts)

    def write(self, start: int, part: bytes) -> None:
        if (stop := start + len(part)) > RESP_BULK_BYTES_MAX:
            raise RefusalError(TOO_LONG)
        if start > self.size:
            start, part = self.size, bytes(start - self.size) + part
        piece_bytes = self._stored.piece_bytes
        for index in range(start // piece_bytes, -(-stop // piece_bytes)):
            if index not in self._changed:
                self._changed[index] = bytearray(self._stored_piece(index))
            at = index * piece_bytes
            low, high = max(start, at), min(stop, at + piece_bytes)
            self._changed[index][low - at : high - at] = part[low - start : high - start]
        self.size = max(self.size, stop)

    def save(self) -> None:
        if self.size > _PIECED_BYTES_MAX:
            self._view.put(self._key, self.read(0, self.size), self.expire_at_ms)
            return
        key_version, _, piece_bytes, checksum = self._stored
        for index, changed in self._changed.items():
            if old := self._stored_piece(index):
                checksum ^= hash_of_piece(index, old)
            checksum ^= hash_of_piece(index, new := bytes(changed))
            self._elements.put(PIECE, position(index), new)
        pieces = Pieces(key_version, self.size, piece_bytes, checksum)
        self._view.put_pieces(self._key, pieces, self.expire_at_ms)

    def _stored_piece(self, index: int) -> bytes:
        """Return a piece as it was before this command; b"" if the string was shorter."""
        if index >= self._stored.length:
            return b""
        return self._view.piece(self._elements, self._stored, index)


type String = WholeString | PiecedString


def open_string(view: KeyView, key: bytes) -> String:
    """Return the string at a key, or an empty one if the key does not exist.

    Raises:
        RefusalError: The key holds another type.
    """
    head = view.find(key)
    if head is None:
        return WholeString(view, key, b"", None)
    if head.type == KeyType.PIECED_STRING:
        return PiecedString(view, key, Pieces.unpack(head.value), head.expire_at_ms)
    if head.type != KeyType.STRING:
        raise RefusalError(WRONG_TYPE)
    return WholeString(view, key, head.value, head.expire_at_ms)


def change_expiry(view: KeyView, key: bytes, head: Head, expire_at_ms: int) -> None:
    """Set the expiry of a key of any type, given its stored head.

    Each change of a row writes all of it, so a large string whose expiry is renewed goes into
    pieces. A first expiry is mostly the only one, and would not repay that. A program with other
    work is spared too, since the pieces would count towards what it may write.
    """
    if (
        head.expire_at_ms is not None
        and head.type == KeyType.STRING
        and _gets_pieces(view, len(head.value))
        and expire_at_ms > view.now_ms
        and view.is_last_command
        and view.key_count == 1
    ):
        WholeString(view, key, head.value, expire_at_ms).save()
    else:
        view.expire(key, expire_at_ms)


def _gets_pieces(view: KeyView, size: int) -> bool:
    # Pieces take a little more room than one row, and a full disk refuses whatever grows.
    return _WHOLE_BYTES_MAX < size <= _PIECED_BYTES_MAX and not view.is_full
