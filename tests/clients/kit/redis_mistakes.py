"""Changes random commands: other hash tags, too many or too few words, and extreme arguments.

A changed command is dropped if redis-server would wait or allocate for it without end, or if its
answer would depend on chance or on the clock.
"""

import random
import re
from collections.abc import Iterable, Iterator

from tests.clients.kit.redis_collections import has_changed_in_7_4
from tests.clients.kit.redis_fuzz import Said, Words, is_brief
from tests.clients.kit.redis_scripts import KEEPING, VALUES

EXTREMES = (
    *b"0 -0 1 -1 2 -2 2147483647 2147483648 -2147483649 4294967296".split(),
    *b"9223372036854775807 9223372036854775808 -9223372036854775807 -9223372036854775808".split(),
    *b"18446744073709551615 18446744073709551616".split(),
    *b"1e308 -1e308 1e309 4.9e-324 1e-400 inf -inf nan (inf (nan ( [ 0x10 1. .5 +1 01".split(),
    *b"- + $ > * ~ = # 0-0 0-* 1- -1-1 (- (+ (0-0 18446744073709551615-*".split(),
    b"18446744073709551615-18446744073709551615",
    b"(18446744073709551615-18446744073709551615",
    *(b"", b" 1", b"9" * 400),
)
_AS_THEY_ARE = frozenset(
    b"MULTI EXEC DISCARD HELLO SELECT AUTH RESET CLIENT COMMAND CONFIG".split()
)
_RANDOM = frozenset(b"SRANDMEMBER HRANDFIELD ZRANDMEMBER SPOP".split())
_ALLOCATING = frozenset(b"SETRANGE SETBIT BITFIELD".split())
_EXPIRING = frozenset(b"SET SETEX PSETEX GETEX EXPIRE PEXPIRE".split())
_TIMEOUTS = {
    **dict.fromkeys(b"BLPOP BRPOP BLMOVE BRPOPLPUSH BZPOPMIN BZPOPMAX".split(), -1),
    **dict.fromkeys((b"BLMPOP", b"BZMPOP"), 1),
}


def spread(commands: Iterable[Said]) -> Iterator[Said]:
    """Give every key a hash tag of its own."""
    for said in commands:
        yield said._replace(words=[word.replace(b"{t}", b"t:") for word in said.words])


def mistaken(
    commands: Iterable[Said], seed: int, *, has_scripts: bool, share: float = 0.15
) -> Iterator[Said]:
    """Make one mistake in a share of the commands."""
    chance = random.Random(seed)
    for text in (
        *VALUES,
        *KEEPING,
    ) * has_scripts:  # Anel also keeps those of a transaction that is aborted.
        yield Said(0, [b"SCRIPT", b"LOAD", text.encode()])
    for said in commands:
        words = said.words
        if chance.random() < share and len(words) > 1 and words[0].upper() not in _AS_THEY_ARE:
            changed = with_mistake(words, chance)
            words = changed if _is_comparable(changed) and not is_brief(words) else words
        yield said._replace(words=words)


def with_mistake(words: Words, chance: random.Random) -> Words:
    """Return a command with one word changed, added or left out, or with its end cut or doubled."""
    at, extreme = chance.randrange(1, len(words)), chance.choice(EXTREMES)
    match chance.randrange(10):
        case 0:
            return words[:at]
        case 1:
            return [*words[:at], *words[at + 1 :]]
        case 2:
            return [*words, extreme]
        case 3:
            return [*words, *words[at:]]
        case 4 | 5 | 6:  # Numbers and ids that are valid, and as far out as can be.
            return [
                _farthest(word, chance) if chance.random() < 0.7 else word for word in words
            ]
        case _:
            at = max(
                at, chance.randrange(1, len(words))
            )  # Keys come first, and are less fragile.
            return [*words[:at], extreme, *words[at + 1 :]]


def _farthest(word: bytes, chance: random.Random) -> bytes:
    if re.fullmatch(rb"-?\d+", word):
        return b"%d" % chance.choice((2**63 - 1, 2**63 - 1, 2**63 - 2, -(2**63), 1 - 2**63))
    if re.fullmatch(rb"\d+-\d+", word):
        return chance.choice((b"9-%d", b"9-%d", b"9-%d", b"%d-9")) % (
            2**64 - chance.randint(1, 2)
        )
    return word


def _is_comparable(words: Words) -> bool:
    name = words[0].upper()
    if name.startswith(b"EVAL"):  # Its arguments may be any command.
        if len(words) > 1 and b"local token" in words[1]:  # Built in, and stricter.
            return False
        return len(words) < 5 or _is_comparable([words[4], words[3], *words[5:]])
    if (
        name.startswith(b"SORT") and b"BY" in words[2:-1]
    ):  # A pattern without * leaves a set's order.
        return b"*" in words[words.index(b"BY", 2) + 1]
    if name in (b"TIME", b"WAIT", b"WAITAOF", b"READWRITE") or has_changed_in_7_4(words):
        return False
    numbers = [_number(word) for word in words[1:]]
    if name == b"LSET":  # Redis 7.2 cuts the index of a short list to 32 bits.
        return not any(abs(number) >= 2**31 for number in numbers[1:2])
    if name in _RANDOM:
        return len(words) > 2 and not (numbers[1] < 100 and numbers[1] != 0)
    if name in _ALLOCATING:
        return not any(2**24 < number < 2**33 for number in numbers)
    if name in _EXPIRING:
        return not any(0 < number < 1_000 for number in numbers[1 + (name == b"SET") :])
    if name.endswith(b"SCAN"):  # Other cursors mean other places in each server.
        return not any(each > 0 or each < 0 for each in numbers[name != b"SCAN" :][:1])
    if name == b"XADD":
        return b"*" not in words
    if name in _TIMEOUTS:
        return len(words) < 3 or not _waits(_number(words[_TIMEOUTS[name]]), 0.01)
    after = zip(words, numbers, strict=False)
    return not any(word.upper() == b"BLOCK" and _waits(number, 10) for word, number in after)


def _waits(timeout: float, longest: float) -> bool:
    return -0.001 < timeout < 1e-9 or timeout > longest


def _number(word: bytes) -> float:
    try:
        return float.fromhex(word.decode()) if word.startswith(b"0x") else float(word)
    except ValueError:
        return float("nan")
