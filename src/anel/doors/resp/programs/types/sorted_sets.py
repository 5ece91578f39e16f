"""Commands on sorted sets; those that combine sets are in `sorted_set_algebra`.

Source: redis-server 7.2.11's answers.
"""

from collections.abc import Sequence
from math import inf, isnan
from typing import NamedTuple

from anel.doors.resp.programs import member_scans, members
from anel.doors.resp.programs.collection import expect_stored
from anel.doors.resp.programs.key_view import KeyView, RefusalError
from anel.doors.resp.programs.trimming import FEW, emptied
from anel.doors.resp.programs.types.lists import OUT_OF_RANGE, bounds, pop_options
from anel.doors.resp.programs.types.sorted_set import (
    LexRange,
    Scored,
    ScoreRange,
    SortedSet,
    written,
)
from anel.doors.resp.protocol.failure import NOT_AN_INTEGER, SYNTAX, wrong_arity
from anel.doors.resp.protocol.numbers import double_of, double_text, integer_of
from anel.doors.resp.protocol.reply import ZERO, array, bulk, bulks, error

NOT_A_FLOAT = error("ERR value is not a valid float")
_NAN = error("ERR resulting score is not a number (NaN)")
_NX_AND_XX = error("ERR XX and NX options at the same time are not compatible")
_GT_AND_LT = error("ERR GT, LT, and/or NX options at the same time are not compatible")
_ONE_PAIR = error("ERR INCR option supports a single increment-element pair")
_NOT_A_SCORE = error("ERR min or max is not a float")
_NOT_A_NAME = error("ERR min or max not valid string range item")
_NO_LIMIT = error(
    "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX"
)
_NO_SCORES = error("ERR syntax error, WITHSCORES not supported in combination with BYLEX")
_ADD_OPTIONS = (b"NX", b"XX", b"GT", b"LT", b"CH", b"INCR")


def _shown(score: bytes) -> bytes:
    """Return a stored score as clients see it."""
    return score if score.isdigit() else double_text(float(score))


def score_reply(view: KeyView, score: bytes) -> bytes:
    score = _shown(score)
    return b",%b\r\n" % score if view.protocol == 3 else bulk(score)


def scored_reply(view: KeyView, found: Sequence[Scored], *, has_scores: bool) -> bytes:
    """Write members, with their scores if they are wanted."""
    if not has_scores:
        return bulks(member for member, _ in found)
    if view.protocol == 3:
        return nested_reply(view, found)
    return bulks(part for member, score in found for part in (member, _shown(score)))


def nested_reply(view: KeyView, found: Sequence[Scored]) -> bytes:
    """Encode members and scores as an array of pairs."""
    if view.protocol == 3:
        pairs = [b"*2\r\n$%d\r\n%b\r\n,%b\r\n" % (len(m), m, _shown(s)) for m, s in found]
        return array(pairs)
    return array([bulks((member, _shown(score))) for member, score in found])


# ------------------------------------------------------------------ members


def zadd(view: KeyView, words: list[bytes]) -> bytes:
    """ZADD key [NX|XX] [GT|LT] [CH] [INCR] score member [score member ...]."""
    options = set()
    at = 2
    while at < len(words) and words[at].upper() in _ADD_OPTIONS:
        options.add(words[at].upper())
        at += 1
    scored = words[at:]
    if not scored or len(scored) % 2:
        return SYNTAX
    if options >= {b"NX", b"XX"}:
        return _NX_AND_XX
    if len(options & {b"GT", b"LT", b"NX"}) > 1:
        return _GT_AND_LT
    if b"INCR" in options and len(scored) > 2:
        return _ONE_PAIR
    scores = [double_of(word) for word in scored[::2]]
    if None in scores:
        return NOT_A_FLOAT
    found = SortedSet.open(view, words[1])
    added = changed = 0
    result: float | None = None
    for score, member in zip(scores, scored[1::2], strict=True):
        assert score is not None
        before = found.score(member)
        if b"INCR" in options and before is not None:
            score += before
            if isnan(score):
                return _NAN
        if _is_wanted(options, before, score):
            result = score
            if score != before:
                found.add(member, score)
                changed += 1
            added += before is None
    if changed:
        found.save()
    if b"INCR" in options:
        return view.null if result is None else score_reply(view, written(result))
    return b":%d\r\n" % (changed if b"CH" in options else added)


def _is_wanted(options: set[bytes], before: float | None, score: float) -> bool:
    if before is None:
        return b"XX" not in options
    if b"NX" in options:
        return False
    return not (b"GT" in options and score <= before) and not (
        b"LT" in options and score >= before
    )


def zincrby(view: KeyView, words: list[bytes]) -> bytes:
    """ZINCRBY key increment member."""
    return zadd(view, [*words[:2], b"INCR", *words[2:]])


def zrem(view: KeyView, words: list[bytes]) -> bytes:
    """ZREM key member [member ...]."""
    found = SortedSet.find(view, words[1])
    return ZERO if found is None else _remove(found, words[2:])


def _remove(found: SortedSet, gone: Sequence[bytes]) -> bytes:
    removed = found.discard(gone)
    if removed:
        found.save()
    return b":%d\r\n" % removed


def zcard(view: KeyView, words: list[bytes]) -> bytes:
    """ZCARD key."""
    found = SortedSet.find(view, words[1])
    return ZERO if found is None else b":%d\r\n" % found.length


def zscore(view: KeyView, words: list[bytes]) -> bytes:
    """ZSCORE key member."""
    found = SortedSet.find(view, words[1])
    score = None if found is None else found.get(words[2])
    return view.null if score is None else score_reply(view, score)


def zmscore(view: KeyView, words: list[bytes]) -> bytes:
    """ZMSCORE key member [member ...]."""
    found = SortedSet.find(view, words[1])
    scores = [None if found is None else found.get(member) for member in words[2:]]
    return array([view.null if each is None else score_reply(view, each) for each in scores])


def zrank(view: KeyView, words: list[bytes]) -> bytes:
    """ZRANK key member [WITHSCORE]."""
    return _rank(view, words, backward=False)


def zrevrank(view: KeyView, words: list[bytes]) -> bytes:
    """ZREVRANK key member [WITHSCORE]."""
    return _rank(view, words, backward=True)


def _rank(view: KeyView, words: list[bytes], *, backward: bool) -> bytes:
    if len(words) > 4:
        return wrong_arity("zrevrank" if backward else "zrank")
    has_score = len(words) == 4
    if has_score and words[3].upper() != b"WITHSCORE":
        return SYNTAX
    found = SortedSet.find(view, words[1])
    rank = None if found is None else found.rank(words[2], backward=backward)
    if found is None or rank is None:
        return view.null_array if has_score else view.null
    reply = b":%d\r\n" % rank
    return array([reply, score_reply(view, found.get(words[2]) or b"")]) if has_score else reply


def zrandmember(view: KeyView, words: list[bytes]) -> bytes:
    """ZRANDMEMBER key [count [WITHSCORES]]."""
    if len(words) == 2:
        found = SortedSet.find(view, words[1])
        return view.null if found is None else bulk(found.random(-1, view.chance)[0])
    has_scores = len(words) == 4 and words[3].upper() == b"WITHSCORES"
    count = members.random_count(words[2], is_paired=has_scores)
    if len(words) > 3 and not has_scores:
        return SYNTAX
    found = SortedSet.find(view, words[1])
    if found is None:
        return bulks(())
    chosen = [(member, found.get(member) or b"") for member in found.random(count, view.chance)]
    return scored_reply(view, chosen, has_scores=has_scores)


def zscan(view: KeyView, words: list[bytes]) -> bytes:
    """ZSCAN key cursor [MATCH pattern] [COUNT count]."""
    return member_scans.scan(view, words, SortedSet.find, _shown)


# ------------------------------------------------------------------ the ends


def zpopmin(view: KeyView, words: list[bytes]) -> bytes:
    """ZPOPMIN key [count]."""
    return _pop(view, words, backward=False)


def zpopmax(view: KeyView, words: list[bytes]) -> bytes:
    """ZPOPMAX key [count]."""
    return _pop(view, words, backward=True)


def _pop(view: KeyView, words: list[bytes], *, backward: bool) -> bytes:
    if len(words) > 3:
        return SYNTAX
    count = 1 if len(words) == 2 else integer_of(words[2])
    if count is None or count < 0:
        return OUT_OF_RANGE
    found = SortedSet.find(view, words[1])
    popped = [] if found is None else found.pop(count, backward=backward)
    if len(words) == 2 and popped:
        ((member, score),) = popped
        return array([bulk(member), score_reply(view, score)])
    return scored_reply(view, popped, has_scores=True)


def zmpop(view: KeyView, words: list[bytes]) -> bytes:
    """ZMPOP numkeys key [key ...] MIN|MAX [COUNT count]."""
    numkeys = int(words[1])
    side, count = pop_options(words[2 + numkeys :], (b"MIN", b"MAX"))
    for key in words[2 : 2 + numkeys]:
        found = SortedSet.find(view, key)
        if found is not None:
            popped = found.pop(count, backward=side == b"MAX")
            return array([bulk(key), nested_reply(view, popped)])
    return view.null_array


def bzpopmin(view: KeyView, words: list[bytes]) -> bytes:
    """BZPOPMIN key [key ...] timeout, without the wait."""
    return _first_popped(view, words, backward=False)


def bzpopmax(view: KeyView, words: list[bytes]) -> bytes:
    """BZPOPMAX key [key ...] timeout, without the wait."""
    return _first_popped(view, words, backward=True)


def _first_popped(view: KeyView, words: list[bytes], *, backward: bool) -> bytes:
    for key in words[1:-1]:
        found = SortedSet.find(view, key)
        if found is not None:
            ((member, score),) = found.pop(1, backward=backward)
            return array([bulk(key), bulk(member), score_reply(view, score)])
    return view.null_array


def bzmpop(view: KeyView, words: list[bytes]) -> bytes:
    """BZMPOP timeout numkeys key [key ...] MIN|MAX [COUNT count], without the wait."""
    return zmpop(view, words[1:])


# ------------------------------------------------------------------ ranges


class _Query(NamedTuple):
    """The parsed arguments of a range command."""

    wanted: tuple[int, int] | ScoreRange | LexRange
    backward: bool
    has_scores: bool
    offset: int
    limit: int

    def run(self, found: SortedSet | None) -> list[Scored]:
        if found is None:
            return []
        if isinstance(self.wanted, ScoreRange | LexRange):
            return found.page(
                self.wanted, backward=self.backward, offset=self.offset, limit=self.limit
            )
        start, stop = bounds(*self.wanted, found.length)
        return found.ranked(start, stop, backward=self.backward) if start < stop else []


def _query(
    words: list[bytes], by: bytes = b"", *, backward: bool | None = None, can_score: bool = True
) -> _Query:
    """Parse the range and options of ZRANGE or of one of its older variants.

    Args:
        words: The arguments from the first bound on.
        by: BYSCORE, BYLEX or RANK; empty if an option decides.
        backward: None if the option REV decides.
        can_score: Whether WITHSCORES is allowed.

    Raises:
        RefusalError: The arguments are invalid.
    """
    has_scores = False
    offset, count = 0, -1
    at = 2
    while at < len(words):
        name = words[at].upper()
        if name == b"WITHSCORES" and can_score:
            has_scores = True
        elif name == b"LIMIT" and at + 2 < len(words):
            offset, count = integer(words[at + 1]), integer(words[at + 2])
            at += 2
        elif name == b"REV" and backward is None:
            backward = True
        elif name in (b"BYSCORE", b"BYLEX") and not by:
            by = name
        else:
            raise RefusalError(SYNTAX)
        at += 1
    if count != -1 and by not in (b"BYSCORE", b"BYLEX"):
        raise RefusalError(_NO_LIMIT)
    if has_scores and by == b"BYLEX":
        raise RefusalError(_NO_SCORES)
    low, high = words[:2]
    wanted: tuple[int, int] | ScoreRange | LexRange
    if by not in (b"BYSCORE", b"BYLEX"):
        wanted = integer(low), integer(high)
    else:
        if backward:
            low, high = high, low
        wanted = score_range(low, high) if by == b"BYSCORE" else lex_range(low, high)
    return _Query(wanted, bool(backward), has_scores, offset, count)


def integer(word: bytes) -> int:
    """Parse an integer, or raise `RefusalError`."""
    number = integer_of(word)
    if number is None:
        raise RefusalError(NOT_AN_INTEGER)
    return number


def score_range(low: bytes, high: bytes) -> ScoreRange:
    """Parse a range of scores, or raise `RefusalError`."""
    # As C's strtod reads them.
    texts = (word.removeprefix(b"(") or b"0" for word in (low, high))
    scores = [double_of(text.lstrip(), clips=True) for text in texts]
    if scores[0] is None or scores[1] is None:
        raise RefusalError(_NOT_A_SCORE)
    return ScoreRange(scores[0], scores[1], low[:1] == b"(", high[:1] == b"(")


def lex_range(low: bytes, high: bytes) -> LexRange:
    """Parse a lexicographic range, or raise `RefusalError`."""
    for word in (low, high):
        if word not in (b"-", b"+") and word[:1] not in (b"[", b"("):
            raise RefusalError(_NOT_A_NAME)
    return LexRange(
        None if low in (b"-", b"+") else low[1:],
        None if high in (b"-", b"+") else high[1:],
        low[:1] == b"(",
        high[:1] == b"(",
        is_empty=low == b"+" or high == b"-",
    )


def zrange(view: KeyView, words: list[bytes]) -> bytes:
    """ZRANGE key start stop [BYSCORE|BYLEX] [REV] [LIMIT offset count] [WITHSCORES]."""
    return _range(view, words[1], _query(words[2:]))


def zrevrange(view: KeyView, words: list[bytes]) -> bytes:
    """ZREVRANGE key start stop [WITHSCORES]."""
    return _range(view, words[1], _query(words[2:], b"RANK", backward=True))


def zrangebyscore(view: KeyView, words: list[bytes]) -> bytes:
    """ZRANGEBYSCORE key min max [WITHSCORES] [LIMIT offset count]."""
    return _range(view, words[1], _query(words[2:], b"BYSCORE", backward=False))


def zrevrangebyscore(view: KeyView, words: list[bytes]) -> bytes:
    """ZREVRANGEBYSCORE key max min [WITHSCORES] [LIMIT offset count]."""
    return _range(view, words[1], _query(words[2:], b"BYSCORE", backward=True))


def zrangebylex(view: KeyView, words: list[bytes]) -> bytes:
    """ZRANGEBYLEX key min max [LIMIT offset count]."""
    return _range(view, words[1], _query(words[2:], b"BYLEX", backward=False))


def zrevrangebylex(view: KeyView, words: list[bytes]) -> bytes:
    """ZREVRANGEBYLEX key max min [LIMIT offset count]."""
    return _range(view, words[1], _query(words[2:], b"BYLEX", backward=True))


def _range(view: KeyView, key: bytes, query: _Query) -> bytes:
    found = query.run(SortedSet.find(view, key))
    return scored_reply(view, found, has_scores=query.has_scores)


def zrangestore(view: KeyView, words: list[bytes]) -> bytes:
    """ZRANGESTORE destination source min max [BYSCORE|BYLEX] [REV] [LIMIT offset count]."""
    query = _query(words[3:], can_score=False)
    return stored(view, words[1], query.run(SortedSet.find(view, words[2])))


def stored(view: KeyView, key: bytes, found: Sequence[Scored]) -> bytes:
    """Replace a key by a sorted set of these members, and return their number as a reply."""
    expect_stored(view, key, SortedSet.TYPE, len(found))
    destination = SortedSet.replace(view, key)
    for member, score in found:
        destination.add(member, float(score))
    destination.save()
    return b":%d\r\n" % len(found)


def zcount(view: KeyView, words: list[bytes]) -> bytes:
    """ZCOUNT key min max."""
    return _count(view, words[1], score_range(words[2], words[3]))


def zlexcount(view: KeyView, words: list[bytes]) -> bytes:
    """ZLEXCOUNT key min max."""
    return _count(view, words[1], lex_range(words[2], words[3]))


def _count(view: KeyView, key: bytes, wanted: ScoreRange | LexRange) -> bytes:
    found = SortedSet.find(view, key)
    if found is None:
        return ZERO
    if wanted in (ScoreRange(-inf, inf), LexRange(None, None)):
        return b":%d\r\n" % found.length
    return b":%d\r\n" % found.count(wanted)


def zremrangebyrank(view: KeyView, words: list[bytes]) -> bytes:
    """ZREMRANGEBYRANK key start stop."""
    return _remove_range(view, words[1], _query(words[2:], b"RANK"))


def zremrangebyscore(view: KeyView, words: list[bytes]) -> bytes:
    """ZREMRANGEBYSCORE key min max."""
    return _remove_range(view, words[1], _query(words[2:], b"BYSCORE"))


def zremrangebylex(view: KeyView, words: list[bytes]) -> bytes:
    """ZREMRANGEBYLEX key min max."""
    return _remove_range(view, words[1], _query(words[2:], b"BYLEX"))


def _remove_range(view: KeyView, key: bytes, query: _Query) -> bytes:
    found = SortedSet.find(view, key)
    if found is None:
        return ZERO
    if isinstance(query.wanted, ScoreRange | LexRange):
        few = found.page(query.wanted, backward=False, limit=FEW + 1)
        if len(few) <= FEW:
            return _remove(found, [member for member, _ in few])
        start = found.rank(few[0][0], backward=False) or 0
        stop = start + found.count(query.wanted)
    else:
        start, stop = bounds(*query.wanted, found.length)
    # A member has three rows, and removing it may also move another one.
    rest = emptied(view, found, kept=found.length - (stop - start), keeping_cost=3 / 4)
    if rest is None:
        return _remove(found, [member for member, _ in query.run(found)])
    kept = found.ranked(0, start, backward=False) + found.ranked(
        stop, found.length, backward=False
    )
    # Keep the order of places, so that no member moves past the cursor of a ZSCAN.
    for member, score in sorted(kept, key=lambda each: found.place_of(each[0])):
        rest.add(member, float(score))
    rest.save()
    return b":%d\r\n" % (stop - start)
