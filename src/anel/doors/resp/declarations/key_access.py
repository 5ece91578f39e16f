"""Which keys a command reads and which it writes, for rules like `%R~key` and `%W~key`.

Source: the key specifications in redis-server 7.0.15's COMMAND INFO.
"""

from collections.abc import Iterable
from itertools import chain, repeat

from anel.doors.resp.declarations.command import Command

READ, WRITE = 1, 2
_BOTH = READ | WRITE
_NEITHER = 0  # Reveals only metadata, so any access to the key is enough.

_EXCEPTIONS = {
    name: access
    for access, names in {
        _NEITHER: (
            "exists hexists hlen hstrlen llen memory object scard sismember strlen touch type "
            "watch xlen zcard"
        ),
        READ: "xinfo xreadgroup",
        WRITE: (
            "append del expire expireat hdel hmset hset hsetnx linsert lpush lpushx lrem lset "
            "geoadd ltrim mset msetnx persist pexpire pexpireat pfadd psetex restore restore-asking rpush rpushx sadd set setex "
            "setnx setrange srem unlink xack xadd xautoclaim xclaim xdel xgroup xsetid xtrim zadd "
            "zrem zremrangebylex zremrangebyrank zremrangebyscore "
            "hexpire hexpireat hpersist hpexpire hpexpireat hsetex"
        ),
    }.items()
    for name in names.split()
}
# The access to the first key, and to the other keys.
_FIRST_AND_OTHERS = {
    name: accesses
    for accesses, names in {
        (READ, WRITE): "copy georadius georadiusbymember sort",
        (_BOTH, READ): "pfmerge",
        (_BOTH, WRITE): "blmove brpoplpush lmove rename renamenx rpoplpush smove",
        (WRITE, READ): (
            "bitop geosearchstore sdiffstore sinterstore sunionstore zdiffstore zinterstore zrangestore zunionstore"
        ),
    }.items()
    for name in names.split()
}
_FIELD_WRITES = (b"SET", b"INCRBY")  # Subcommands of BITFIELD.
_SHOW_THE_OLD = {b"GET", b"IFEQ"}  # Options of SET.


def access_of(command: Command) -> int:
    """Return the widest access that a single-key command may need."""
    if command.name == "set":
        return _BOTH
    return _EXCEPTIONS.get(command.name, READ if "readonly" in command.flags else _BOTH)


def key_accesses(command: Command, words: list[bytes]) -> Iterable[tuple[bytes, int]]:
    """Return a command's keys, each with the access that it needs."""
    keys = command.keys_of(words)
    if command.name in _FIRST_AND_OTHERS:
        first, others = _FIRST_AND_OTHERS[command.name]
        return zip(keys, chain((first,), repeat(others)), strict=False)
    access = access_of(command)
    if command.name == "bitfield" and all(
        word.upper() not in _FIELD_WRITES for word in words[2:]
    ):
        access = READ
    if command.name == "set" and _SHOW_THE_OLD.isdisjoint(map(bytes.upper, words[3:])):
        access = WRITE
    return zip(keys, repeat(access))
