"""Writes whose keyspace events are compared, each on keys in several states.

A line names the states of the keys @1 / @2 / @3, and then the requests to try on each combination of
them. `&` joins the commands of one request. What docs/reference/resp.md lists under "Other keyspace
events" is left out.
"""

from itertools import product
from typing import NamedTuple

from redis.lock import Lock

from anel.doors.resp.programs.dumps.checksum import crc64

_ENTRIES = "XADD @ 1 f v & XADD @ 2 f v & XADD @ 3 f v"
_DUMPED = b"\0\1v\x09\0"  # The string "v", and version 9 of RDB.
STATES = {
    "none": "",
    "str": "SET @ 10",
    "ttl": "SET @ 10 EX 9999",
    "empty": "SET @ ''",
    "hll": "PFADD @ a b",
    "l1": "RPUSH @ 1",
    "l3": "RPUSH @ 1 2 3",
    "lt": "RPUSH @ 1 2 3 & EXPIRE @ 9999",
    "s1": "SADD @ 1",
    "s3": "SADD @ 1 2 3",
    "s9": "SADD @ 9",
    "h1": "HSET @ a 1",
    "h3": "HSET @ a 1 b 2 c 3",
    "ht": "HSET @ a 1 b 2 & EXPIRE @ 9999",
    "z1": "ZADD @ 1 a",
    "z3": "ZADD @ 1 a 2 b 3 c",
    "z9": "ZADD @ 9 z",
    "geo": "GEOADD @ 13 38 a 15 37 b",
    "x0": "XADD @ MAXLEN 0 1 f v",
    "x3": _ENTRIES,
    "xg": f"{_ENTRIES} & XGROUP CREATE @ g 0 & XREADGROUP GROUP g c COUNT 2 STREAMS @ >",
    "xd": "XADD @ 1 f v & XGROUP CREATE @ g 0 & XREADGROUP GROUP g c STREAMS @ > & XDEL @ 1",
}
WORDS = {
    "''": b"",
    "DUMP": _DUMPED + crc64(_DUMPED),
    "RELEASE": Lock.LUA_RELEASE_SCRIPT.encode(),
    "EXTEND": Lock.LUA_EXTEND_SCRIPT.encode(),
    "REACQUIRE": Lock.LUA_REACQUIRE_SCRIPT.encode(),
    "DJANGO_INCR": b"\n%20breturn redis.call('INCRBY', KEYS[1], ARGV[1])\n%20b" % (b"", b""),
}
"""The words of a request that stand for something else."""


class Case(NamedTuple):
    """A request, and the states of its keys before it."""

    states: tuple[str, ...]
    request: str

    def __str__(self) -> str:
        return f"{self.request} on {' '.join(self.states)}"


def _cases(table: str) -> list[Case]:
    cases = []
    for line in table.strip().splitlines():
        states, requests = line.split(" : ")
        combinations = product(*(of_key.split() for of_key in states.split("/")))
        cases += (Case(*each) for each in product(combinations, requests.split(" | ")))
    return cases


WRITES = _cases("""
none str ttl l1 : SET @1 v | SET @1 v NX | SET @1 v XX | SET @1 v GET | SET @1 v KEEPTTL
none str ttl l1 : SET @1 v EX 999
none str ttl : SET @1 v PX 999999 | SET @1 v EXAT 4000000000 | SET @1 v PXAT 4000000000000
none str ttl : SET @1 v EXAT 1 | SET @1 v PXAT 1 GET
none ttl : SET @1 v NX GET | SET @1 v EX 0 | SET @1 v EXAT 1 & SET @1 w | SET @1 v EXAT 1 & GET @1
none str ttl : SETNX @1 v | SETEX @1 999 v | PSETEX @1 999999 v | GETSET @1 v | GETDEL @1 | GETEX @1
none str ttl : GETEX @1 PERSIST
none str ttl : GETEX @1 EX 999 | GETEX @1 PX 999999 | GETEX @1 EXAT 1 | GETEX @1 PXAT 4000000000000
none str ttl empty l1 : APPEND @1 v | APPEND @1 '' | SETRANGE @1 0 1 | SETRANGE @1 5 '' | INCR @1
none str ttl empty l1 : INCRBY @1 0
none ttl : DECR @1 | DECRBY @1 2 | INCRBYFLOAT @1 1.5 | INCRBYFLOAT @1 0
none str ttl : SETBIT @1 0 0 | SETBIT @1 0 1 | SETBIT @1 99 0 | BITFIELD @1 GET u8 0
none str ttl : BITFIELD @1 SET u8 0 49 | BITFIELD @1 SET u8 0 7
none str : BITFIELD @1 SET u8 0 0 | BITFIELD @1 INCRBY u8 0 0
none str : BITFIELD @1 INCRBY u8 0 1 INCRBY u8 8 1 | BITFIELD @1 SET u8 80 0
str : BITFIELD @1 OVERFLOW FAIL INCRBY u2 0 9 | BITFIELD @1 SET u8 0 7 SET u8 0 49
none ttl l1 / none str : BITOP NOT @1 @2 | BITOP OR @1 @2 @1 | MSET @1 v @2 v | MSETNX @1 v @2 v
none ttl l1 / none str : MSETNX @1 v @1 w
none ttl l1 / none str : DEL @1 @2 | UNLINK @2 @1 @2
none hll : PFADD @1 | PFADD @1 a | PFADD @1 z | PFMERGE @1 | PFCOUNT @1
none hll / none hll : PFMERGE @1 @2
none str ttl h3 ht : EXPIRE @1 999 | EXPIRE @1 -1 | PERSIST @1 | PEXPIREAT @1 1
str ttl : EXPIRE @1 999 NX | EXPIRE @1 999 XX | EXPIRE @1 999 GT | EXPIRE @1 999 LT | PEXPIRE @1 0
str ttl : PEXPIRE @1 999999
str ttl : EXPIREAT @1 4000000000 & EXPIREAT @1 4000000000 | EXPIREAT @1 1 GT
str ttl : PEXPIREAT @1 4000000000000
none str ttl lt xg / none str l1 : RENAME @1 @2 | RENAMENX @1 @2 | COPY @1 @2 | COPY @1 @2 REPLACE
none str l1 : RENAME @1 @1 | RENAMENX @1 @1 | COPY @1 @1 REPLACE
none str l1 : RESTORE @1 0 DUMP | RESTORE @1 0 DUMP REPLACE | RESTORE @1 999999 DUMP REPLACE
none str l1 : RESTORE @1 1 DUMP REPLACE ABSTTL
none l3 s3 z9 / none str l1 : SORT @1 ALPHA STORE @2 | SORT @1 ALPHA LIMIT 9 1 STORE @2
l3 : SORT @1 STORE @1 | SORT @1 | SORT @1 BY nosort GET # STORE @2
none l1 l3 : LPUSH @1 a b | RPUSH @1 a b | LPUSHX @1 a | RPUSHX @1 a | LPOP @1 | RPOP @1 | LPOP @1 0
none l1 l3 : LPOP @1 2 | RPOP @1 9
none l1 l3 : LSET @1 0 1 | LSET @1 9 a | LINSERT @1 BEFORE 1 a | LINSERT @1 AFTER 9 a | LREM @1 0 1
none l1 l3 : LREM @1 -1 9
none l1 l3 : LTRIM @1 0 -1 | LTRIM @1 1 -1 | LTRIM @1 9 1 | LMOVE @1 @1 LEFT RIGHT | RPOPLPUSH @1 @1
none l1 l3 : LMOVE @1 @1 LEFT LEFT
none l1 l3 / none l1 lt str : LMOVE @1 @2 LEFT RIGHT | RPOPLPUSH @1 @2
l1 l3 / none l1 : LMOVE @1 @2 RIGHT LEFT | BLMOVE @1 @2 LEFT LEFT 1 | BRPOPLPUSH @1 @2 1
none l1 / l1 l3 : BLPOP @1 @2 1 | BRPOP @1 @2 1 | LMPOP 2 @1 @2 LEFT | LMPOP 2 @1 @2 RIGHT COUNT 2
none l1 / l1 l3 : BLMPOP 1 2 @1 @2 LEFT COUNT 9
l3 : LMPOP 2 @1 left RIGHT
none s1 s3 : SADD @1 1 | SADD @1 1 7 | SREM @1 1 | SREM @1 7 | SREM @1 1 2 3 | SPOP @1 | SPOP @1 0
none s1 s3 : SPOP @1 2 | SPOP @1 9 | SMOVE @1 @1 1
none s1 s3 s9 / none s1 s9 : SMOVE @1 @2 1
none s1 str / none s3 / s1 s9 : SINTERSTORE @1 @2 @3 | SUNIONSTORE @1 @2 @3 | SDIFFSTORE @1 @2 @3
none s3 : SINTERSTORE @1 @1 | SDIFFSTORE @1 @1 @1 | SUNIONSTORE @1 @2
none h1 h3 ht : HSET @1 a 1 | HSET @1 a 5 z 5 | HMSET @1 a 1 | HSETNX @1 a 5 | HSETNX @1 z 5
none h1 h3 ht : HDEL @1 a | HDEL @1 z | HDEL @1 a b c
none h1 : HINCRBY @1 a 1 | HINCRBY @1 a 0 | HINCRBY @1 z 0 | HINCRBYFLOAT @1 a 1.5
none h1 : HINCRBYFLOAT @1 a 0
none z1 z3 : ZADD @1 1 a | ZADD @1 5 a | ZADD @1 NX 5 a | ZADD @1 XX 5 a | ZADD @1 GT 0 a
none z1 z3 : ZADD @1 LT CH 0 a | ZADD @1 INCR 1 a
none z1 : ZADD @1 INCR 0 a | ZADD @1 XX INCR 1 z | ZADD @1 1 incr | ZADD @1 XX CH GT INCR 1 a
none z1 : ZINCRBY @1 1 a | ZINCRBY @1 0 a
none z1 z3 : ZREM @1 a | ZREM @1 z | ZPOPMIN @1 | ZPOPMAX @1 2 | ZPOPMIN @1 0
none z1 z3 : ZREMRANGEBYRANK @1 0 0 | ZREMRANGEBYRANK @1 7 9
none z1 z3 : ZREMRANGEBYSCORE @1 0 1 | ZREMRANGEBYSCORE @1 7 9 | ZREMRANGEBYSCORE @1 -inf +inf
none z1 z3 : ZREMRANGEBYRANK @1 0 -1
none z1 : ZREMRANGEBYLEX @1 - + | ZREMRANGEBYLEX @1 [x +
none z1 / z1 z3 : BZPOPMIN @1 @2 1 | BZPOPMAX @1 @2 1 | ZMPOP 2 @1 @2 MIN
none z1 / z1 z3 : ZMPOP 2 @1 @2 max COUNT 2 | BZMPOP 1 2 @1 @2 MIN COUNT 9
none z1 str / none z3 / z1 z9 : ZINTERSTORE @1 2 @2 @3
none z1 str / none z3 / z1 z9 : ZUNIONSTORE @1 2 @2 @3 WEIGHTS 1 2 AGGREGATE MAX
none z1 str / none z3 / z1 z9 : ZDIFFSTORE @1 2 @2 @3
none z1 str / none z3 : ZRANGESTORE @1 @2 0 1 | ZRANGESTORE @1 @2 7 9 BYSCORE | ZUNIONSTORE @1 1 @2
z3 : ZUNIONSTORE @1 1 @1 | ZRANGESTORE @1 @1 0 0
none geo : GEOADD @1 13 38 a | GEOADD @1 1 1 a | GEOADD @1 NX 1 1 a | GEOADD @1 XX CH 1 1 a
none geo : GEOADD @1 1 1 incr
none geo / none z1 : GEORADIUS @1 13 38 9 km STORE @2 | GEORADIUS @1 0 0 9 km STOREDIST @2
none geo / none z1 : GEORADIUSBYMEMBER @1 a 9 km STOREDIST @2
none geo / none z1 : GEOSEARCHSTORE @2 @1 FROMLONLAT 13 38 BYRADIUS 9 km
none geo / none z1 : GEOSEARCHSTORE @2 @1 FROMLONLAT 0 0 BYBOX 9 9 km STOREDIST
none x0 x3 : XADD @1 * f v | XADD @1 NOMKSTREAM * f v | XADD @1 MAXLEN 9 * f v
none x0 x3 : XADD @1 MAXLEN 1 * f v | XADD @1 MAXLEN 0 * f v
none x0 x3 : XADD @1 MINID 3 9 f v | XADD @1 1 f v | XTRIM @1 MAXLEN 9 | XTRIM @1 MAXLEN 0
none x0 x3 : XTRIM @1 MINID 2 | XTRIM @1 MAXLEN ~ 0
none x0 x3 : XDEL @1 1 | XDEL @1 1 2 3 | XDEL @1 9 | XSETID @1 9 | XSETID @1 3
none x0 x3 : XSETID @1 9 ENTRIESADDED 9 MAXDELETEDID 1
none x3 xg : XGROUP CREATE @1 g 0 | XGROUP CREATE @1 h $ MKSTREAM | XGROUP DESTROY @1 g
none x3 xg : XGROUP SETID @1 g 2 | XGROUP SETID @1 g 0 ENTRIESREAD 0
xg : XGROUP DESTROY @1 h | XGROUP CREATECONSUMER @1 g c | XGROUP CREATECONSUMER @1 g d
xg : XGROUP DELCONSUMER @1 g c | XGROUP DELCONSUMER @1 g d
xg xd : XREADGROUP GROUP g c STREAMS @1 > | XREADGROUP GROUP g d STREAMS @1 >
xg xd : XREADGROUP GROUP g d NOACK STREAMS @1 > | XACK @1 g 1
xg xd : XREADGROUP GROUP g d STREAMS @1 0 | XCLAIM @1 g c 0 1 | XCLAIM @1 g d 0 1
xg xd : XCLAIM @1 g d 0 9 | XCLAIM @1 g d 9999999 1
xg xd : XCLAIM @1 g d 0 3 FORCE JUSTID | XAUTOCLAIM @1 g c 0 0 | XAUTOCLAIM @1 g d 0 0
xg xd : XAUTOCLAIM @1 g d 9999999 0
xg / xg : XREADGROUP GROUP g d STREAMS @1 @2 > >
none str / none l1 : SET @1 a & DEL @1 & SET @1 b | DEL @2 & RPUSH @2 a & LPOP @2 & RPUSH @2 b
none str / none l1 : SET @2 a & INCR @1 & INCR @2 & DEL @1
""")

# These are refused in a script or a transaction.
TO_OTHER_DATABASES = _cases("""
none str ttl l3 : MOVE @1 2 | COPY @1 @1 DB 2 | COPY @1 @2 DB 2 & COPY @1 @2 DB 2 REPLACE
none str ttl l3 : COPY @1 @1 DB 2 & MOVE @1 2
""")

# Scripts of well-known clients.
KNOWN_SCRIPTS = _cases("""
none str ttl : EVAL RELEASE 1 @1 10 | EVAL EXTEND 1 @1 10 999999 0 | EVAL REACQUIRE 1 @1 10 999999
none str ttl : EVAL DJANGO_INCR 1 @1 1
""")

# One key of each expires soon. They are sent as transactions, or a slow machine would change them.
EXPIRIES = _cases("""
none : SET @1 v PX 200 | SET @1 v PX 200 & RENAME @1 @2 | SET @1 v PX 200 & SET @1 w KEEPTTL
none : RESTORE @1 200 DUMP
str l3 s3 h3 z3 x3 : PEXPIRE @1 200
""")
