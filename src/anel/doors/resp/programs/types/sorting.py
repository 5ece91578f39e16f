"""SORT and SORT_RO: sorts a list, set or sorted set, optionally by other keys' values.

Source: redis-server 7.0.15's answers.
"""

import sys
from dataclasses import dataclass, field

from anel.doors.resp.layout import KeyType
from anel.doors.resp.programs.key_view import KeyView, RefusalError
from anel.doors.resp.programs.types.hashes import find_hash
from anel.doors.resp.programs.types.lists import RIGHT, List
from anel.doors.resp.programs.types.sets import Set
from anel.doors.resp.programs.types.sorted_set import SortedSet
from anel.doors.resp.programs.types.strings import bounded
from anel.doors.resp.protocol.failure import NOT_AN_INTEGER, SYNTAX, WRONG_TYPE
from anel.doors.resp.protocol.numbers import double_of, integer_of
from anel.doors.resp.protocol.reply import array, bulk, error
from anel.limits import PARTITION_KEY_BYTES_MAX

_NOT_NUMBERS = error("ERR One or more scores can't be converted into double")


@dataclass
class _Options:
    by: bytes | None = None
    gets: list[bytes] = field(default_factory=list)
    limit: tuple[int, int] = (0, -1)
    is_descending: bool = False
    is_alpha: bool = False
    destination: bytes | None = None

    @property
    def has_order(self) -> bool:
        """Whether to sort; a BY pattern without a star keeps the stored order."""
        return self.by is None or b"*" in self.by


def sort(view: KeyView, words: list[bytes]) -> bytes:
    """SORT key [BY pattern] [LIMIT offset count] [GET pattern ...] [ASC | DESC] [ALPHA] [STORE key]."""
    options = _read(words)
    elements = _elements(view, words[1], options)
    if options.has_order:
        elements = _ordered(view, elements, options)
    offset, count = options.limit
    start = max(offset, 0)
    elements = elements[start : None if count < 0 else start + count]
    found = bounded(
        element if pattern == b"#" else _value(view, pattern, element)
        for element in elements
        for pattern in options.gets or (b"#",)
    )
    if options.destination is None:
        return array([view.null if each is None else bulk(each) for each in found])
    destination = List.replace(view, options.destination)
    for each in found:
        destination.push(each or b"", RIGHT)
    destination.save()
    return b":%d\r\n" % len(found)


def _read(words: list[bytes]) -> _Options:
    options = _Options()
    at = 2
    while at < len(words):
        name, left = words[at].upper(), len(words) - at - 1
        if name in (b"ASC", b"DESC"):
            options.is_descending = name == b"DESC"
        elif name == b"ALPHA":
            options.is_alpha = True
        elif name == b"LIMIT" and left > 1:
            offset, count = integer_of(words[at + 1]), integer_of(words[at + 2])
            if offset is None or count is None:
                raise RefusalError(NOT_AN_INTEGER)
            options.limit = offset, count
            at += 2
        elif name == b"STORE" and left and words[0] == b"sort":
            options.destination = words[at + 1]
            at += 1
        elif name == b"BY" and left:
            options.by = words[at + 1]
            at += 1
        elif name == b"GET" and left:
            options.gets.append(words[at + 1])
            at += 1
        else:
            raise RefusalError(SYNTAX)
        at += 1
    return options


def _elements(view: KeyView, key: bytes, options: _Options) -> list[bytes]:
    head = view.find(key)
    if head is None:
        return []
    backward = options.is_descending and not options.has_order
    match head.type:
        case KeyType.LIST:
            found = List.find(view, key)
            elements = [] if found is None else list(found.values(0, found.length))
            return elements[::-1] if backward else elements
        case KeyType.SET:
            members = Set.find(view, key)
            if not options.has_order and (options.destination is not None or view.is_in_script):
                options.by, options.is_alpha = None, True  # Redis makes these deterministic.
            return [] if members is None else members.all_members()
        case KeyType.SORTED_SET:
            scored = SortedSet.find(view, key)
            return (
                [] if scored is None else [each for each, _ in scored.walk(backward=backward)]
            )
        case _:
            raise RefusalError(WRONG_TYPE)


def _ordered(view: KeyView, elements: list[bytes], options: _Options) -> list[bytes]:
    pattern, rank = options.by, _text_rank if options.is_alpha else _number
    ranks = {
        element: rank(element if pattern is None else _value(view, pattern, element))
        for element in dict.fromkeys(elements)
    }
    # Ties are broken by the elements themselves.
    pairs = [(ranks[element], element) for element in elements]
    pairs.sort(reverse=options.is_descending)
    return [element for _, element in pairs]


def _text_rank(value: bytes | None) -> tuple[bool, bytes]:
    """Rank a text; elements without a value come first."""
    return value is not None, value or b""


def _number(value: bytes | None) -> float:
    text = b"" if value is None else value.partition(b"\0")[0]  # As C reads it.
    if not text:
        return 0.0
    number = double_of(text.lstrip())
    if number is None or 0 < abs(number) < sys.float_info.min:  # C reports an underflow.
        raise RefusalError(_NOT_NUMBERS)
    return number


def _value(view: KeyView, pattern: bytes, element: bytes) -> bytes | None:
    """Return the value that a BY or GET pattern selects for an element, or None.

    The element replaces the pattern's `*` to form a key. The value is that key's string or, if
    the pattern ends with `->field`, that field of its hash.
    """
    star = pattern.find(b"*")
    if star < 0:
        return None
    arrow = pattern.find(b"->", star)
    has_field = 0 <= arrow < len(pattern) - 2
    name = pattern[:arrow] if has_field else pattern
    named = name[:star] + element + name[star + 1 :]
    find = view.find if has_field else view.find_whole
    head = find(named) if len(named) <= PARTITION_KEY_BYTES_MAX else None
    if head is None or head.type != (KeyType.HASH if has_field else KeyType.STRING):
        return None
    if not has_field:
        return head.value
    fields = find_hash(view, named)
    return None if fields is None else fields.get(pattern[arrow + 2 :])
