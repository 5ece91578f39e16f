"""LCS: the longest subsequence that two strings share.

Each row of the dynamic programming table is stored as the bits of one integer: bit j is 0 if the
length grows by one at column j.

Source: H. Hyyrö, Bit-parallel LCS-length computation revisited (2004); redis-server 7.0.15's
answers, also for which of several subsequences is given.
"""

from collections.abc import Iterator
from typing import NamedTuple

from anel.doors.resp.layout import KeyType
from anel.doors.resp.programs.key_view import KeyView
from anel.doors.resp.protocol.failure import NOT_AN_INTEGER, SYNTAX
from anel.doors.resp.protocol.numbers import integer_of
from anel.doors.resp.protocol.reply import array, bulk, error
from anel.limits import RESP_LCS_BYTES_MAX

_NO_STRINGS = error("ERR The specified keys must contain string values")
_BOTH = error("ERR If you want both the length and indexes, please just use IDX.")
_TOO_LONG = error(f"ERR LCS compares strings of at most {RESP_LCS_BYTES_MAX} bytes together")


class _Match(NamedTuple):
    """A substring common to both strings: its offset in each of them, and its length."""

    first: int
    second: int
    length: int


def lcs(view: KeyView, words: list[bytes]) -> bytes:
    """LCS key1 key2 [LEN] [IDX] [MINMATCHLEN length] [WITHMATCHLEN]."""
    heads = [view.find_whole(key) for key in words[1:3]]
    if any(head is not None and head.type != KeyType.STRING for head in heads):
        return _NO_STRINGS
    options, least, at = set(), 0, 3
    while at < len(words):
        name = words[at].upper()
        if name == b"MINMATCHLEN" and at + 1 < len(words):
            at += 1
            number = integer_of(words[at])
            if number is None:
                return NOT_AN_INTEGER
            least = number
        elif name in (b"LEN", b"IDX", b"WITHMATCHLEN"):
            options.add(name)
        else:
            return SYNTAX
        at += 1
    if options >= {b"LEN", b"IDX"}:
        return _BOTH
    one, other = (b"" if head is None else head.value for head in heads)
    if len(one) + len(other) > RESP_LCS_BYTES_MAX:
        return _TOO_LONG
    rows = _rows(one, other)
    length = len(other) - rows[-1].bit_count()
    if b"LEN" in options:
        return b":%d\r\n" % length
    matches = list(_matches(one, other, rows))
    if b"IDX" not in options:
        return bulk(b"".join(one[m.first : m.first + m.length] for m in reversed(matches)))
    shown = array([_shown(m, options) for m in matches if m.length >= least])
    head = b"%2\r\n" if view.protocol == 3 else b"*4\r\n"
    return head + bulk(b"matches") + shown + bulk(b"len") + b":%d\r\n" % length


def _shown(match: _Match, options: set[bytes]) -> bytes:
    parts = [
        array([b":%d\r\n" % start, b":%d\r\n" % (start + match.length - 1)])
        for start in (match.first, match.second)
    ]
    if b"WITHMATCHLEN" in options:
        parts.append(b":%d\r\n" % match.length)
    return array(parts)


def _rows(one: bytes, other: bytes) -> list[int]:
    """Return the rows of the table, starting with that for an empty prefix of `one`."""
    places: dict[int, int] = {}
    for at, byte in enumerate(other):
        places[byte] = places.get(byte, 0) | 1 << at
    everything = (1 << len(other)) - 1
    row = everything
    rows = [row]
    for byte in one:
        met = row & places.get(byte, 0)
        row = (row + met | row - met) & everything
        rows.append(row)
    return rows


def _matches(one: bytes, other: bytes, rows: list[int]) -> Iterator[_Match]:
    """Walk back through the table; yield the matches, the last one first."""
    first, second = len(one), len(other)
    length = 0
    while first and second:
        if one[first - 1] == other[second - 1]:
            first, second, length = first - 1, second - 1, length + 1
            continue
        if length:
            yield _Match(first, second, length)
            length = 0
        # On a mismatch, move up only if the length above is greater than that to the left.
        is_above = _length(rows[first - 1], second) > _length(rows[first], second - 1)
        first, second = first - is_above, second - (not is_above)
    if length:
        yield _Match(first, second, length)


def _length(row: int, columns: int) -> int:
    return columns - (row & (1 << columns) - 1).bit_count()
