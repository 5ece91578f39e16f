"""Commands on lists.

Source: redis-server 7.2.11's answers.
"""

from collections.abc import Iterable, Iterator
from itertools import islice

from anel.doors.resp.element_rows import POSITION, position
from anel.doors.resp.layout import KeyType
from anel.doors.resp.programs.collection import Collection
from anel.doors.resp.programs.key_view import KeyView, RefusalError
from anel.doors.resp.programs.trimming import emptied
from anel.doors.resp.protocol.failure import NOT_AN_INTEGER, SYNTAX, out_of_range, wrong_arity
from anel.doors.resp.protocol.numbers import INTEGER_MAX, integer_of
from anel.doors.resp.protocol.reply import OK, ZERO, array, bulk, bulks, error
from anel.errors import InvalidRequest
from anel.limits import RESP_ANSWER_BYTES_MAX

OUT_OF_RANGE = error("ERR value is out of range, must be positive")
_INDEX_RANGE = error("ERR index out of range")
_NO_SUCH_KEY = error("ERR no such key")
_ZERO_RANK = error(
    "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use "
    "negative to start from the end of the list"
)
_NEGATIVE = {
    b"COUNT": error("ERR COUNT can't be negative"),
    b"MAXLEN": error("ERR MAXLEN can't be negative"),
}
_SHORT = 8  # Up to this many elements are read one by one rather than as a range.
_MATCHES_MAX = RESP_ANSWER_BYTES_MAX // 16  # An index takes less than 16 bytes of a reply.
LEFT, RIGHT = b"LEFT", b"RIGHT"


class List(Collection):
    """A list, whose elements are stored at consecutive positions."""

    TYPE = KeyType.LIST

    def at(self, index: int) -> bytes:
        """Return the element at an index, counted from 0."""
        element = self.elements.get(POSITION, position(self.first + index))
        assert element is not None
        return element.value

    def put(self, index: int, value: bytes) -> None:
        """Write the element at an index."""
        self.elements.put(POSITION, position(self.first + index), value)

    def push(self, value: bytes, side: bytes) -> None:
        """Add an element at one end."""
        if side == LEFT:
            self.first -= 1
            self.put(0, value)
        else:
            self.put(self.length, value)
        self.length += 1

    def pop(self, side: bytes) -> bytes:
        """Remove the element at one end and return it."""
        index = 0 if side == LEFT else self.length - 1
        value = self.at(index)
        self.drop(index, index + 1)
        return value

    def drop(self, start: int, stop: int) -> None:
        """Remove the indexes [start, stop), which must be at one end of the list."""
        for index in range(start, stop):
            self.elements.delete(POSITION, position(self.first + index))
        if start == 0:
            self.first += stop
        self.length -= stop - start

    def values(self, start: int, stop: int) -> Iterator[bytes]:
        """Return the elements at the indexes [start, stop)."""
        if stop - start <= _SHORT:
            return map(self.at, range(start, stop))
        self.elements.expect(stop - start)
        first, last = position(self.first + start), position(self.first + stop)
        return (element.value for _, element in self.elements.scan(POSITION, first, last))

    def indexes_of(self, value: bytes, among: int, *, backward: bool) -> Iterator[int]:
        """Lazily yield the indexes of a value in the first or last `among` elements."""
        indexes = range(self.length - among, self.length) if backward else range(among)
        first, last = position(self.first + indexes.start), position(self.first + indexes.stop)
        found = self.elements.scan(POSITION, first, last, backward=backward, is_search=True)
        for index, (_, element) in zip(indexes[:: -1 if backward else 1], found, strict=True):
            if element.value == value:
                yield index

    def splice(self, start: int, stop: int, kept: list[bytes]) -> None:
        """Replace the indexes [start, stop) by `kept`, shifting the list's shorter side."""
        shift = len(kept) - (stop - start)
        if start < self.length - stop:
            moved = [*self.values(0, start), *kept]
            first, self.first = self.first, self.first - shift
            for number in range(first, self.first):
                self.elements.delete(POSITION, position(number))
            self._write(0, moved)
        else:
            self._write(start, [*kept, *self.values(stop, self.length)])
            for index in range(self.length + shift, self.length):
                self.elements.delete(POSITION, position(self.first + index))
        self.length += shift

    def _write(self, start: int, values: Iterable[bytes]) -> None:
        for index, value in enumerate(values, start):
            self.put(index, value)


# ------------------------------------------------------------------ reading


def llen(view: KeyView, words: list[bytes]) -> bytes:
    """LLEN key."""
    found = List.find(view, words[1])
    return ZERO if found is None else b":%d\r\n" % found.length


def lindex(view: KeyView, words: list[bytes]) -> bytes:
    """LINDEX key index."""
    found = List.find(view, words[1])
    if found is None:
        return view.null
    index = _integer(words[2])
    index += found.length if index < 0 else 0
    return bulk(found.at(index)) if 0 <= index < found.length else view.null


def lrange(view: KeyView, words: list[bytes]) -> bytes:
    """LRANGE key start stop."""
    first, last = _integer(words[2]), _integer(words[3])
    found = List.find(view, words[1])
    if found is None:
        return bulks(())
    start, stop = bounds(first, last, found.length)
    return bulks(found.values(start, stop))


def bounds(first: int, last: int, count: int) -> tuple[int, int]:
    """Convert Redis's inclusive indexes, which may be negative, to a range [start, stop)."""
    start = max(first + count, 0) if first < 0 else first
    stop = min((last + count if last < 0 else last) + 1, count)
    return (start, stop) if start < stop else (0, 0)


def lpos(view: KeyView, words: list[bytes]) -> bytes:
    """LPOS key element [RANK rank] [COUNT count] [MAXLEN length]."""
    rank, wanted, length = 1, None, 0
    for at in range(3, len(words), 2):
        name = words[at].upper()
        if at + 1 == len(words) or name not in (b"RANK", *_NEGATIVE):
            return SYNTAX
        number = integer_of(words[at + 1])
        if name == b"RANK":
            rank = _integer(words[at + 1])
            if rank == 0:
                return _ZERO_RANK
            if number == -INTEGER_MAX - 1:
                return out_of_range(-INTEGER_MAX, INTEGER_MAX)
        elif number is None or number < 0:
            return _NEGATIVE[name]
        elif name == b"COUNT":
            wanted = number
        else:
            length = number
    found = List.find(view, words[1])
    places = [] if found is None else _places(found, words[2], rank, wanted, length)
    if wanted is not None:
        return array([b":%d\r\n" % place for place in places])
    return b":%d\r\n" % places[0] if places else view.null


def _places(found: List, value: bytes, rank: int, wanted: int | None, length: int) -> list[int]:
    seen = min(length or found.length, found.length)
    places = islice(found.indexes_of(value, seen, backward=rank < 0), abs(rank) - 1, None)
    return _matches(islice(places, 1 if wanted is None else wanted or None))


def _matches(indexes: Iterator[int]) -> list[int]:
    """Collect the matches of a search, which no bound on reads limits."""
    found = list(islice(indexes, _MATCHES_MAX + 1))
    if len(found) > _MATCHES_MAX:
        raise InvalidRequest(
            f"one command may match at most {_MATCHES_MAX} elements: give a smaller count"
        )
    return found


# ------------------------------------------------------------------ pushing and popping


def lpush(view: KeyView, words: list[bytes]) -> bytes:
    """LPUSH key element [element ...]."""
    return _push(List.open(view, words[1]), words[2:], LEFT)


def rpush(view: KeyView, words: list[bytes]) -> bytes:
    """RPUSH key element [element ...]."""
    return _push(List.open(view, words[1]), words[2:], RIGHT)


def lpushx(view: KeyView, words: list[bytes]) -> bytes:
    """LPUSHX key element [element ...]."""
    return _push(List.find(view, words[1]), words[2:], LEFT)


def rpushx(view: KeyView, words: list[bytes]) -> bytes:
    """RPUSHX key element [element ...]."""
    return _push(List.find(view, words[1]), words[2:], RIGHT)


def _push(found: List | None, values: list[bytes], side: bytes) -> bytes:
    if found is None:
        return ZERO
    for value in values:
        found.push(value, side)
    found.save()
    return b":%d\r\n" % found.length


def lpop(view: KeyView, words: list[bytes]) -> bytes:
    """LPOP key [count]."""
    return _pop(view, words, LEFT)


def rpop(view: KeyView, words: list[bytes]) -> bytes:
    """RPOP key [count]."""
    return _pop(view, words, RIGHT)


def _pop(view: KeyView, words: list[bytes], side: bytes) -> bytes:
    if len(words) > 3:
        return wrong_arity(words[0].decode())
    count = None if len(words) == 2 else integer_of(words[2])
    if len(words) > 2 and (count is None or count < 0):
        return OUT_OF_RANGE
    found = List.find(view, words[1])
    if found is None:
        return view.null if count is None else view.null_array
    if count is None:
        value = found.pop(side)
        found.save()
        return bulk(value)
    return bulks(_popped(found, side, count))


def _popped(found: List, side: bytes, count: int) -> list[bytes]:
    count = min(count, found.length)
    if side == LEFT:
        start, stop = 0, count
    else:
        start, stop = found.length - count, found.length
    values = list(found.values(start, stop))
    if count:
        found.drop(start, stop)
        found.save()
    return values if side == LEFT else values[::-1]


def lmpop(view: KeyView, words: list[bytes]) -> bytes:
    """LMPOP numkeys key [key ...] LEFT|RIGHT [COUNT count]."""
    numkeys = int(words[1])
    side, count = pop_options(words[2 + numkeys :], (LEFT, RIGHT))
    for key in words[2 : 2 + numkeys]:
        found = List.find(view, key)
        if found is not None:
            return array([bulk(key), bulks(_popped(found, side, count))])
    return view.null_array


def pop_options(words: list[bytes], sides: tuple[bytes, bytes]) -> tuple[bytes, int]:
    """Parse the side and the COUNT of LMPOP or ZMPOP.

    Raises:
        RefusalError: The options are invalid.
    """
    side = words[0].upper() if words else b""
    if side not in sides:
        raise RefusalError(SYNTAX)
    if len(words) == 1:
        return side, 1
    if words[1].upper() != b"COUNT" or len(words) == 2:
        raise RefusalError(SYNTAX)
    count = integer_of(words[2])
    if count is None or count < 1:
        raise RefusalError(error("ERR count should be greater than 0"))
    if len(words) > 3:
        raise RefusalError(SYNTAX)
    return side, count


def lmove(view: KeyView, words: list[bytes]) -> bytes:
    """LMOVE source destination LEFT|RIGHT LEFT|RIGHT."""
    sides = [word.upper() for word in words[3:5]]
    if not {*sides} <= {LEFT, RIGHT}:
        return SYNTAX
    source = List.find(view, words[1])
    if source is None:
        return view.null
    destination = source if words[1] == words[2] else List.open(view, words[2])
    value = source.pop(sides[0])
    destination.push(value, sides[1])
    source.save()
    if destination is not source:
        destination.save()
    return bulk(value)


def rpoplpush(view: KeyView, words: list[bytes]) -> bytes:
    """RPOPLPUSH source destination."""
    return lmove(view, [*words[:3], RIGHT, LEFT])


# ------------------------------------------------------------------ waiting, without the wait


def blpop(view: KeyView, words: list[bytes]) -> bytes:
    """BLPOP key [key ...] timeout."""
    return _first_popped(view, words, LEFT)


def brpop(view: KeyView, words: list[bytes]) -> bytes:
    """BRPOP key [key ...] timeout."""
    return _first_popped(view, words, RIGHT)


def _first_popped(view: KeyView, words: list[bytes], side: bytes) -> bytes:
    for key in words[1:-1]:
        found = List.find(view, key)
        if found is not None:
            value = found.pop(side)
            found.save()
            return bulks((key, value))
    return view.null_array


def blmpop(view: KeyView, words: list[bytes]) -> bytes:
    """BLMPOP timeout numkeys key [key ...] LEFT|RIGHT [COUNT count]."""
    return lmpop(view, words[1:])


def blmove(view: KeyView, words: list[bytes]) -> bytes:
    """BLMOVE source destination LEFT|RIGHT LEFT|RIGHT timeout."""
    return lmove(view, words[:5])


def brpoplpush(view: KeyView, words: list[bytes]) -> bytes:
    """BRPOPLPUSH source destination timeout."""
    return rpoplpush(view, words[:3])


# ------------------------------------------------------------------ changing the middle


def lset(view: KeyView, words: list[bytes]) -> bytes:
    """LSET key index element."""
    found = List.find(view, words[1])
    if found is None:
        return _NO_SUCH_KEY
    index = _integer(words[2])
    index += found.length if index < 0 else 0
    if not 0 <= index < found.length:
        return _INDEX_RANGE
    found.put(index, words[3])
    found.save()
    return OK


def linsert(view: KeyView, words: list[bytes]) -> bytes:
    """LINSERT key BEFORE|AFTER pivot element."""
    side = words[2].upper()
    if side not in (b"BEFORE", b"AFTER"):
        return SYNTAX
    found = List.find(view, words[1])
    if found is None:
        return ZERO
    pivot = next(found.indexes_of(words[3], found.length, backward=False), None)
    if pivot is None:
        return b":-1\r\n"
    at = pivot + (side == b"AFTER")
    found.splice(at, at, [words[4]])
    found.save()
    return b":%d\r\n" % found.length


def lrem(view: KeyView, words: list[bytes]) -> bytes:
    """LREM key count element."""
    count = _integer(words[2])
    found = List.find(view, words[1])
    if found is None:
        return ZERO
    indexes = found.indexes_of(words[3], found.length, backward=count < 0)
    gone = sorted(_matches(islice(indexes, min(abs(count), found.length) or None)))
    if gone:
        start, stop = gone[0], gone[-1] + 1
        between = found.values(start, stop)
        found.splice(start, stop, [value for value in between if value != words[3]])
        found.save()
    return b":%d\r\n" % len(gone)


def ltrim(view: KeyView, words: list[bytes]) -> bytes:
    """LTRIM key start stop."""
    first, last = _integer(words[2]), _integer(words[3])
    found = List.find(view, words[1])
    if found is None:
        return OK
    start, stop = bounds(first, last, found.length)
    if start == stop:
        view.delete(found.key)
    elif (rest := emptied(view, found, kept=stop - start)) is not None:
        _push(rest, list(found.values(start, stop)), RIGHT)
    else:
        found.drop(stop, found.length)
        found.drop(0, start)
        found.save()
    return OK


def _integer(word: bytes) -> int:
    number = integer_of(word)
    if number is None:
        raise RefusalError(NOT_AN_INTEGER)
    return number if abs(number) <= INTEGER_MAX else -INTEGER_MAX
