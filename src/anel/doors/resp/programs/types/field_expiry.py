"""HEXPIRE and HTTL, each in its four variants, HPERSIST, HGETEX, HSETEX and HGETDEL.

Source: Redis's documentation; where it is silent, Valkey 9.1's answers.
"""

from functools import partial

from anel.doors.resp.element_rows import State, field_expiries_of
from anel.doors.resp.programs.expire_and_ttl import is_wanted, time_left
from anel.doors.resp.programs.key_view import KeyView, RefusalError
from anel.doors.resp.programs.options import (
    TIMES,
    Time,
    expire_flags,
    instant_ms,
    invalid_expiry,
)
from anel.doors.resp.programs.types.hashes import (
    find_hash,
    open_hash,
)
from anel.doors.resp.programs.types.strings import bounded
from anel.doors.resp.protocol.failure import NOT_AN_INTEGER, SYNTAX
from anel.doors.resp.protocol.numbers import integer_of
from anel.doors.resp.protocol.reply import ONE, ZERO, array, bulk, error

_NO_FIELD, _NO_EXPIRY, _DELETED = b":-2\r\n", b":-1\r\n", b":2\r\n"
_WRONG_COUNT = error(
    "ERR numfields should be greater than 0 and match the provided number of fields"
)
_EXCLUSIVE = error("ERR NX, XX, GT and LT options at the same time are not compatible")
_CONDITIONS = (b"FNX", b"FXX")


# ---------------------------------------------------------------------- arguments


def _split(words: list[bytes]) -> tuple[list[bytes], list[bytes]]:
    """Split a command's words before FIELDS."""
    for at, word in enumerate(words[:-1]):
        if word.upper() == b"FIELDS":
            return words[:at], words[at:]
    raise RefusalError(_WRONG_COUNT)


def _fields(words: list[bytes], width: int = 1, wrong: bytes = _WRONG_COUNT) -> list[bytes]:
    """Read FIELDS and a count, and return the `width` words of each field."""
    if words[0].upper() != b"FIELDS":
        raise RefusalError(SYNTAX)
    count = integer_of(words[1])
    if count is None:
        raise RefusalError(NOT_AN_INTEGER)
    if count < 1 or count * width != len(words) - 2:
        raise RefusalError(wrong)
    return words[2:]


def _options(words: list[bytes], flags: tuple[bytes, ...]) -> tuple[set[bytes], Time | None]:
    """Return the names of the options of HGETEX or HSETEX, and the time among them."""
    names: set[bytes] = set()
    rest, time = iter(words), None
    for name in map(bytes.upper, rest):
        if name in TIMES and (word := next(rest, None)) is not None:
            time = Time(word, *TIMES[name])
        elif name not in flags:
            raise RefusalError(SYNTAX)
        names.add(name)
    if names.issuperset(_CONDITIONS) or len(names.difference(_CONDITIONS)) > 1:
        raise RefusalError(SYNTAX)
    return names, time


def _deadline_ms(view: KeyView, time: Time, command: bytes) -> int:
    """Return an absolute time. Unlike a key's expiry, the amount may be 0 but not negative."""
    base_ms, name = view.now_ms if time.is_relative else 0, command.decode()
    at_ms = instant_ms(time.word, time.unit_ms, base_ms, name)
    if isinstance(at_ms, bytes):
        raise RefusalError(at_ms)
    if at_ms < base_ms:
        raise RefusalError(invalid_expiry(name))
    return at_ms


# ---------------------------------------------------------------------- changes


class _Edit:
    """Changes the expiries of a hash's fields, and converts the hash once that is needed."""

    def __init__(self, view: KeyView, key: bytes) -> None:
        self._view = view
        self.hash = open_hash(view, key)
        self._event = b""

    def expire(self, field: bytes, at_ms: int) -> bytes:
        """Set the expiry of a field that exists; return HEXPIRE's reply."""
        if at_ms <= self._view.now_ms:
            self.hash.remove(field)
            self._event = b"hdel"
            return _DELETED
        self._put(field, at_ms, b"hexpire")
        return ONE

    def persist(self, field: bytes) -> bytes:
        """Remove a field's expiry; return HPERSIST's reply."""
        if not (at_ms := self.hash.expiry_of(field)):
            return _NO_FIELD if at_ms is None else _NO_EXPIRY
        self._put(field, 0, b"hpersist")
        return ONE

    def _put(self, field: bytes, at_ms: int, event: bytes) -> None:
        self.hash = expiring = self.hash.expiring()
        expiring.put(field, expiring.get(field) or b"", at_ms)
        self._event = event

    def save(self) -> None:
        if self._event:
            self.hash.save()
            self._view.name_events(self._event)


def _expire(view: KeyView, words: list[bytes], *, option: bytes) -> bytes:
    """HEXPIRE key time [NX | XX | GT | LT] FIELDS numfields field [field ...]."""
    options, rest = _split(words[3:])
    flags = expire_flags(options)
    if isinstance(flags, bytes):
        return flags
    if len(flags) > 1:
        return _EXCLUSIVE
    fields = _fields(rest)
    at_ms = _deadline_ms(view, Time(words[2], *TIMES[option]), words[0])
    edit, replies = _Edit(view, words[1]), []
    for field in fields:
        if (present_ms := edit.hash.expiry_of(field)) is None:
            replies.append(_NO_FIELD)
        elif is_wanted(flags, present_ms or None, at_ms):
            replies.append(edit.expire(field, at_ms))
        else:
            replies.append(ZERO)
    edit.save()
    return array(replies)


def hpersist(view: KeyView, words: list[bytes]) -> bytes:
    """HPERSIST key FIELDS numfields field [field ...]."""
    fields, edit = _fields(words[2:]), _Edit(view, words[1])
    replies = list(map(edit.persist, fields))
    edit.save()
    return array(replies)


def _ttl(view: KeyView, words: list[bytes], *, option: bytes) -> bytes:
    """HTTL key FIELDS numfields field [field ...]."""
    fields, found = _fields(words[2:], wrong=SYNTAX), open_hash(view, words[1])
    is_relative, unit_ms = TIMES[option]

    def reply(field: bytes) -> bytes:
        if (at_ms := found.expiry_of(field)) is None:
            return _NO_FIELD
        return time_left(at_ms or None, view.now_ms if is_relative else 0, unit_ms)

    return array(list(map(reply, fields)))


def hgetex(view: KeyView, words: list[bytes]) -> bytes:
    """HGETEX key [EX | PX | EXAT | PXAT time | PERSIST] FIELDS numfields field [field ...]."""
    options, rest = _split(words[2:])
    names, time = _options(options, (b"PERSIST",))
    fields, edit = _fields(rest), _Edit(view, words[1])
    at_ms = None if time is None else _deadline_ms(view, time, words[0])
    return _get(view, edit, fields, at_ms, persists=b"PERSIST" in names)


def hgetdel(view: KeyView, words: list[bytes]) -> bytes:
    """HGETDEL key FIELDS numfields field [field ...]."""
    fields = _fields(words[2:])
    return _get(view, _Edit(view, words[1]), fields, 0, persists=False)


def _get(
    view: KeyView, edit: _Edit, fields: list[bytes], at_ms: int | None, *, persists: bool
) -> bytes:
    list(bounded(map(edit.hash.get, fields)))  # Refuses a huge reply before anything changes.
    replies = []
    for field in fields:
        value = edit.hash.get(field)
        replies.append(view.null if value is None else bulk(value))
        if persists:
            edit.persist(field)
        elif value is not None and at_ms is not None:
            edit.expire(field, at_ms)
    edit.save()
    return array(replies)


def hsetex(view: KeyView, words: list[bytes]) -> bytes:
    """HSETEX key [FNX | FXX] [EX | PX | EXAT | PXAT time | KEEPTTL] FIELDS numfields field value ..."""
    options, rest = _split(words[2:])
    names, time = _options(options, (*_CONDITIONS, b"KEEPTTL"))
    pairs, found = _fields(rest, width=2), open_hash(view, words[1])
    at_ms = None if time is None else _deadline_ms(view, time, words[0])
    values = dict(zip(pairs[::2], pairs[1::2], strict=True))
    if not names.isdisjoint(_CONDITIONS) and any(
        (found.get(field) is None) == (b"FXX" in names) for field in values
    ):
        return ZERO
    if at_ms is not None and at_ms > view.now_ms:
        expiring = found.expiring()
        for field, value in values.items():
            expiring.put(field, value, at_ms)
        expiring.save()
        view.name_events(b"hset", b"hexpire")
        return ONE
    for field, value in values.items():
        (found.update if b"KEEPTTL" in names else found.put)(field, value)
    found.save()
    view.name_events(b"hset")
    if at_ms is not None:
        edit = _Edit(view, words[1])
        for field in values:
            edit.expire(field, at_ms)
        edit.save()
    return ONE


def sweep(view: KeyView, words: list[bytes]) -> bytes:
    """ANEL.SWEEPFIELDS key key_version: remove expired fields, once the timer of that key version is due.

    The reply is their number, and whether the key has ended with them.
    """
    key, key_version = words[1], int(words[2])
    stored, count, has_ended = view.stored_head(key), 0, False
    summary = None if stored is None else field_expiries_of(stored)
    view.set_timer(key, key_version, None)
    if (
        stored is not None
        and summary is not None
        and State.unpack(stored.value).key_version == key_version
    ):
        if (found := find_hash(view, key)) is not None:
            count, has_ended = found.expiring().sweep(), not found.length
        elif stored.expire_at_ms != summary.key_expiry_ms:
            view.remove_expired(key)
            count, has_ended = summary.count, True
    return array([b":%d\r\n" % count, b":%d\r\n" % has_ended])


hexpire = partial(_expire, option=b"EX")
hpexpire = partial(_expire, option=b"PX")
hexpireat = partial(_expire, option=b"EXAT")
hpexpireat = partial(_expire, option=b"PXAT")
httl = partial(_ttl, option=b"EX")
hpttl = partial(_ttl, option=b"PX")
hexpiretime = partial(_ttl, option=b"EXAT")
hpexpiretime = partial(_ttl, option=b"PXAT")
