"""HSCAN, SSCAN and ZSCAN: pages of a collection's members, by their places (`members`).

A scan goes down from the last place, so a member that moves into a hole has either been returned
or is still to come, as Redis's SCAN guarantees (see also `former_places`). A collection that
is written anew has other places. So the cursor has a mark of the collection's key version, and the scan
restarts when it finds another. Each restart makes its pages longer, so that it outruns the
rewrites::

    cursor = 2**32 + (place * 8 + restarts) * 262,140 + mark

That is below 2**53, for JavaScript and PHP. Up to 47 million members it also has at most 14 digits,
which is all that Lua's `tostring` keeps. Any cursor below 2**32 begins a scan, as 0 does.

Source: docs/design/redis.md#scans-of-collections.
"""

from collections.abc import Callable
from typing import NamedTuple, Self

from anel.doors.resp.layout import KeyType
from anel.doors.resp.programs.key_view import KeyView, RefusalError
from anel.doors.resp.programs.members import Members
from anel.doors.resp.protocol.failure import NOT_AN_INTEGER, SYNTAX
from anel.doors.resp.protocol.glob import Matcher, matcher
from anel.doors.resp.protocol.numbers import cursor_of, integer_of
from anel.doors.resp.protocol.reply import array, bulk, bulks, error
from anel.limits import RESP_SCAN_BYTES_MAX

_COUNT_DEFAULT = 10
_INVALID_CURSOR = error("ERR invalid cursor")
_PLACES = 1 << 32  # Redis's collections have fewer members too.
_RESTARTS_MAX = 7  # Then the scan goes on from its place, so that it ends.
_GROWTH = 8  # Of a page's length with each restart: five take COUNT 10 past the bound on bytes.
_MARKS = 262_139  # The greatest prime below 2**18, so that round times give different marks.
# The mark of a key version that the running program began, and whose places it may yet change.
_NEW = 0
_MEMBER_OVERHEAD_BYTES = 64  # So that a long page also ends among tiny members.


class _Cursor(NamedTuple):
    """Where a scan stands: the places below `place` are still to come."""

    mark: int
    restarts: int
    place: int

    @classmethod
    def decode(cls, number: int) -> Self:
        if number < _PLACES:
            return cls(_NEW, 0, 0)
        rest, mark = divmod(number - _PLACES, _MARKS + 1)
        place, restarts = divmod(rest, _RESTARTS_MAX + 1)
        return cls(mark, restarts, place)

    def encode(self) -> int:
        rest = self.place * (_RESTARTS_MAX + 1) + self.restarts
        return _PLACES + rest * (_MARKS + 1) + self.mark

    def resumed(self, mark: int, length: int, *, is_in_script: bool) -> _Cursor:
        """Return where the scan goes on in a collection that now has this mark and length."""
        if not self.place:
            return _Cursor(mark, 0, length)
        # Only a script can pass a cursor on within one program.
        is_same_version = self.mark == mark and (mark != _NEW or is_in_script)
        if is_same_version or self.restarts == _RESTARTS_MAX:
            return _Cursor(mark, self.restarts, min(self.place, length))
        return _Cursor(mark, self.restarts + 1, length)


def scan(
    view: KeyView,
    words: list[bytes],
    find: Callable[[KeyView, bytes], Members | None],
    show: Callable[[bytes], bytes] | None,
) -> bytes:
    """HSCAN, SSCAN and ZSCAN key cursor [MATCH pattern] [COUNT count]; HSCAN also takes NOVALUES.

    `show` formats a member's value; with None the reply has no values.
    """
    number = cursor_of(words[2])
    if number is None:
        return _INVALID_CURSOR
    found = find(view, words[1])
    if found is None:
        return array([bulk(b"0"), bulks(())])
    options = words[3:]
    if found.TYPE == KeyType.HASH and (others := _without(b"NOVALUES", options)) != options:
        options, show = others, None
    count, matches = scan_options(options)
    mark = _mark_of(view, found)
    cursor = _Cursor.decode(number).resumed(mark, found.length, is_in_script=view.is_in_script)
    # A script may pass its page to `unpack`, which takes fewer than 8,000 values. And rows that have
    # yet to be fetched have no size, so nothing would bound a longer page of them.
    steps = 1 if view.is_in_script or view.fetches_rows else _GROWTH**cursor.restarts
    chosen, place = _page(found, cursor.place, count, steps, matches, show)
    if place:  # No member may return to a place that this scan has passed.
        found.elements.former_places = None
    number = cursor._replace(place=place).encode() if place else 0
    return array([bulk(b"%d" % number), bulks(chosen)])


def _mark_of(view: KeyView, found: Members) -> int:
    key_version = found.elements.key_version
    # One mark for all new key versions also gives a script the same replies when it is replayed.
    return _NEW if key_version == view.new_key_version else key_version % _MARKS + 1


def _page(
    found: Members,
    place: int,
    count: int,
    steps: int,
    matches: Matcher | None,
    show: Callable[[bytes], bytes] | None,
) -> tuple[list[bytes], int]:
    """Read up to `steps` times `count` places; return the reply's words and the next place."""
    end = max(place - count * steps, 0)
    chosen: list[bytes] = []
    size_bytes = 0
    while place > end and size_bytes < RESP_SCAN_BYTES_MAX:
        place, last = max(place - count, 0), place
        for member in found.members(place, last):
            size_bytes += len(member) + _MEMBER_OVERHEAD_BYTES
            if matches is None or matches(member):
                chosen.append(member)
                if show is not None:
                    chosen.append(show(found.get(member) or b""))
                    size_bytes += len(chosen[-1])
    return chosen, place


def _without(flag: bytes, words: list[bytes]) -> list[bytes]:
    """Remove a flag from among options that each have one argument."""
    others: list[bytes] = []
    for word in words:
        if len(others) % 2 or word.upper() != flag:
            others.append(word)
    return others


def scan_options(words: list[bytes]) -> tuple[int, Matcher | None]:
    """Read COUNT and MATCH."""
    count, matches = _COUNT_DEFAULT, None
    for at in range(0, len(words), 2):
        name = words[at].upper()
        if at + 1 == len(words) or name not in (b"COUNT", b"MATCH"):
            raise RefusalError(SYNTAX)
        if name == b"MATCH":
            matches = matcher(words[at + 1])
            continue
        number = integer_of(words[at + 1])
        if number is None:
            raise RefusalError(NOT_AN_INTEGER)
        if number < 1:
            raise RefusalError(SYNTAX)
        count = number
    return count, matches
