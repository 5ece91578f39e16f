"""Commands on sets.

Source: redis-server 7.0.15's answers.
"""

from collections.abc import Iterable
from itertools import islice

from anel.doors.resp.layout import KeyType
from anel.doors.resp.programs import member_scans, members
from anel.doors.resp.programs.collection import expect_stored
from anel.doors.resp.programs.key_view import KeyView
from anel.doors.resp.programs.types.lists import OUT_OF_RANGE
from anel.doors.resp.protocol.failure import SYNTAX
from anel.doors.resp.protocol.numbers import integer_of
from anel.doors.resp.protocol.reply import ONE, ZERO, array, bulk, bulks, error, set_of

_NEGATIVE_LIMIT = error("ERR LIMIT can't be negative")


class Set(members.Members):
    TYPE = KeyType.SET


def sadd(view: KeyView, words: list[bytes]) -> bytes:
    """SADD key member [member ...]."""
    found = Set.open(view, words[1])
    added = sum(found.put(member) for member in words[2:] if found.get(member) is None)
    if added:
        found.save()
    return b":%d\r\n" % added


def srem(view: KeyView, words: list[bytes]) -> bytes:
    """SREM key member [member ...]."""
    found = Set.find(view, words[1])
    if found is None:
        return ZERO
    removed = sum(found.remove(member) is not None for member in words[2:])
    if removed:
        found.save()
    return b":%d\r\n" % removed


def scard(view: KeyView, words: list[bytes]) -> bytes:
    """SCARD key."""
    found = Set.find(view, words[1])
    return ZERO if found is None else b":%d\r\n" % found.length


def sismember(view: KeyView, words: list[bytes]) -> bytes:
    """SISMEMBER key member."""
    found = Set.find(view, words[1])
    return ZERO if found is None or found.get(words[2]) is None else ONE


def smismember(view: KeyView, words: list[bytes]) -> bytes:
    """SMISMEMBER key member [member ...]."""
    found = Set.find(view, words[1])
    return array(
        [ZERO if found is None or found.get(word) is None else ONE for word in words[2:]]
    )


def smembers(view: KeyView, words: list[bytes]) -> bytes:
    """SMEMBERS key."""
    found = Set.find(view, words[1])
    return set_of([] if found is None else found.all_members(), view.protocol)


def srandmember(view: KeyView, words: list[bytes]) -> bytes:
    """SRANDMEMBER key [count]."""
    if len(words) > 3:
        return SYNTAX
    count = None if len(words) == 2 else members.random_count(words[2])
    found = Set.find(view, words[1])
    if count is None:
        return view.null if found is None else bulk(found.random(-1, view.chance)[0])
    return bulks(()) if found is None else bulks(found.random(count, view.chance))


def spop(view: KeyView, words: list[bytes]) -> bytes:
    """SPOP key [count]."""
    if len(words) > 3:
        return SYNTAX
    count = None if len(words) == 2 else integer_of(words[2])
    if len(words) == 3 and (count is None or count < 0):
        return OUT_OF_RANGE
    found = Set.find(view, words[1])
    if found is None:
        return view.null if count is None else set_of([], view.protocol)
    chosen = found.random(1 if count is None else count, view.chance)
    if len(chosen) == found.length:
        view.delete(found.key)
    elif chosen:
        for member in chosen:
            found.remove(member)
        found.save()
    return bulk(chosen[0]) if count is None else set_of(chosen, view.protocol)


def smove(view: KeyView, words: list[bytes]) -> bytes:
    """SMOVE source destination member."""
    source, member = Set.find(view, words[1]), words[3]
    if source is None:
        return ZERO
    destination = Set.open(view, words[2])
    if source.get(member) is None:
        return ZERO
    if words[1] != words[2]:
        source.remove(member)
        source.save()
        if destination.put(member):
            destination.save()
    return ONE


def sscan(view: KeyView, words: list[bytes]) -> bytes:
    """SSCAN key cursor [MATCH pattern] [COUNT count]."""
    return member_scans.scan(view, words, Set.find, None)


# ------------------------------------------------------------------ several sets


def sinter(view: KeyView, words: list[bytes]) -> bytes:
    """SINTER key [key ...]."""
    return set_of(list(_inter(view, words[1:])), view.protocol)


def sunion(view: KeyView, words: list[bytes]) -> bytes:
    """SUNION key [key ...]."""
    return set_of(list(_union(view, words[1:])), view.protocol)


def sdiff(view: KeyView, words: list[bytes]) -> bytes:
    """SDIFF key [key ...]."""
    return set_of(list(_diff(view, words[1:])), view.protocol)


def sinterstore(view: KeyView, words: list[bytes]) -> bytes:
    """SINTERSTORE destination key [key ...]."""
    return _store(view, words[1], list(_inter(view, words[2:])))


def sunionstore(view: KeyView, words: list[bytes]) -> bytes:
    """SUNIONSTORE destination key [key ...]."""
    lengths = [found.length for key in words[2:] if (found := Set.find(view, key))]
    expect_stored(view, words[1], KeyType.SET, max(lengths, default=0))
    return _store(view, words[1], list(_union(view, words[2:])))


def sdiffstore(view: KeyView, words: list[bytes]) -> bytes:
    """SDIFFSTORE destination key [key ...]."""
    return _store(view, words[1], list(_diff(view, words[2:])))


def sintercard(view: KeyView, words: list[bytes]) -> bytes:
    """SINTERCARD numkeys key [key ...] [LIMIT limit]."""
    numkeys = int(words[1])
    limit = limit_of(words[2 + numkeys :])
    if isinstance(limit, bytes):
        return limit
    common = islice(_inter(view, words[2 : 2 + numkeys]), limit or None)
    return b":%d\r\n" % sum(1 for _ in common)


def limit_of(words: list[bytes]) -> int | bytes:
    """Parse [LIMIT limit]; return 0 without it, or an error reply."""
    limit: int | None = 0
    for at in range(0, len(words), 2):
        if words[at].upper() != b"LIMIT" or at + 1 == len(words):
            return SYNTAX
        limit = integer_of(words[at + 1])
        if limit is None or limit < 0:
            return _NEGATIVE_LIMIT
    return limit or 0


def _inter(view: KeyView, keys: list[bytes]) -> Iterable[bytes]:
    found = [Set.find(view, key) for key in keys]
    some = [each for each in found if each is not None]
    if len(some) < len(found):
        return []
    least, *others = sorted(some, key=lambda each: each.length)
    return (
        member
        for member in least.members()
        if all(other.get(member) is not None for other in others)
    )


def _union(view: KeyView, keys: list[bytes]) -> dict[bytes, None]:
    found = [Set.find(view, key) for key in keys]
    return dict.fromkeys(member for each in found if each for member in each.all_members())


def _diff(view: KeyView, keys: list[bytes]) -> list[bytes]:
    first, *others = (Set.find(view, key) for key in keys)
    if first is None:
        return []
    some = [other for other in others if other is not None]
    return [
        member
        for member in first.all_members()
        if all(other.get(member) is None for other in some)
    ]


def _store(view: KeyView, key: bytes, chosen: list[bytes]) -> bytes:
    expect_stored(view, key, KeyType.SET, len(chosen))
    destination = Set.replace(view, key)
    for member in chosen:
        destination.put(member)
    destination.save()
    return b":%d\r\n" % len(chosen)
