"""Random commands on collections, keys of all types and by scripts, group by group, from a seed.

A command is written as a template: each word in lower case stands for one of the words that
`_WORDS` has under it, a word with a star for one to four of them, one with a question mark for
one or none.
"""

import random
import re
from collections.abc import Iterator, Mapping, Sequence

from tests.clients.kit.redis_fuzz import CONNECTIONS, Said, turns
from tests.clients.kit.redis_scripts import CALLING, DIGESTS, KEEPING, VALUES

UNORDERED = frozenset(
    b"HGETALL HKEYS HVALS HSCAN HRANDFIELD SMEMBERS SPOP SRANDMEMBER SSCAN SINTER SUNION SDIFF "
    b"ZSCAN ZRANDMEMBER".split()
)
"""Commands whose items come in any order."""

_SEARCHES = frozenset(
    b"GEOSEARCH GEORADIUS GEORADIUS_RO GEORADIUSBYMEMBER GEORADIUSBYMEMBER_RO".split()
)
_ORDERS = {b"ASC", b"DESC", b"COUNT"}


def is_unordered(words: list[bytes]) -> bool:
    """Return whether the items of a command's reply come in any order."""
    name = words[0].upper()
    return name in UNORDERED or (
        name in _SEARCHES and _ORDERS.isdisjoint(map(bytes.upper, words))
    )


_BIT_RANGE = re.compile(rb"( (0|-?[1-9]\d{0,17})){0,2}|( (0|-?[1-9]\d{0,17})){2} (?i:BIT|BYTE)")


def has_changed_in_7_4(words: list[bytes]) -> bool:
    """Return whether redis-server 7.2 may answer a command in a way that Anel does not."""
    name = words[0].upper()
    if name in (b"BITCOUNT", b"BITPOS"):  # It checks a range only if the key holds a string.
        rest = words[2 if name == b"BITCOUNT" else 3 :]
        is_valid = _BIT_RANGE.fullmatch(b"".join(b" " + word for word in rest))
        return not is_valid or (name, len(rest)) == (b"BITCOUNT", 1)
    return name.startswith(b"XREAD") and b"+" in words


TIMED = frozenset((b"XPENDING", b"XINFO"))
"""Commands that tell how long ago something was."""

_WHOLE = frozenset((b"KEYS", b"SCAN", b"DBSIZE", b"WATCH", b"MOVE"))  # Not allowed there.
_ALONE = UNORDERED | TIMED | _SEARCHES | _WHOLE
"""Commands that are not in transactions, whose replies are compared whole."""
_WORDS: dict[str, str] = {
    "key": "{t}a {t}a {t}a {t}b {t}b {t}c",
    "any": "{t}a {t}a {t}b {t}b {t}c {t}s",  # {t}s is a string, nearly always.
    "element": "a b c a b c d e 1 2 3.5 é '' \\x00\\xff hello",
    "index": "0 0 1 2 3 -1 -1 -2 -3 100 -100 x",
    "count": "0 1 1 2 3 100 -1 x",
    "side": "LEFT RIGHT left right",
    "field": "f g h i number",
    "integer": "0 1 -1 5 100 9223372036854775807 -9223372036854775808 1.5",
    "float": "0 1 -1.5 3.1 1e3 inf x 5.0e-1",
    "score": "0 1 1 2 2 3 3.1 -1.5 1e3 1e20 inf -inf x nan 0x10 1e400",
    "fraction": "0.1 1e-5 1.5e-7 0.0001234 123456.7891234 1e17 1e19 1.2345678901e25 -2.5e-300",
    "id": "1-1 1-2 2-1 2 3 4-1 5 6-6 7 8 9-1 10 11 12 20 30 40 50 60 70 80 90",
    "near": "1 3 5-5 9-1 9-1 9-2 9-2 9-3 9-3 9-4 9-4 9-5 9-6 9-7 9-8 9-9 9-12 9-15",
    "after": "> > > > 0 0 1 3 9-1 9-3",
    "group": "g g g h",
    "consumer": "c c d e",
    "idle": "0 0 0 0 100000000 -1 x",
    "edge": "- + 1 2 3-1 (2-1 (5 9 (10 50",
    "plain": "0 1 1 2 2 3 3.1 -1.5 1e3 5 6 7 0 0 0 score",
    "bound": "-inf -inf +inf inf 0 1 2 (1 (2 3 5 x",
    "name": "- + - + [a (a [b (c [hello x",
    "adding": "NX XX GT LT CH INCR ch",
    "ranging": "REV WITHSCORES BYSCORE BYLEX withscores",
    "least": "MIN MAX min",
    "aggregate": "SUM MIN MAX min FOO",
    "where": "BEFORE AFTER before after UP",
    "bits": "{t}x {t}x {t}x {t}y {t}y {t}z",
    "bit": "0 1 2 3 5 7 8 9 13 15 16 20 31 40 41 63 64 100 200",
    "text": "hello \\x00\\xff abcabc ohmytext mynewtext \\xff\\xff\\xff 12345 a ''",
    "text1": "{t}1",
    "text2": "{t}2",
    "unit": "BIT BIT BYTE bit",
    "zero-one": "0 1",
    "combine": "AND OR XOR or",
    "integral": "u1 u2 u5 u8 u16 u63 i1 i2 i5 i8 i16 i33 i64 i64",
    "at": "0 1 3 8 13 #0 #1 #2 #3 100",
    "over": "WRAP SAT FAIL sat",
    "amount": "0 1 2 -1 100 127 128 -128 -129 255 256 65535 9223372036854775807 -4611686018427387904",
    "sketch": "{t}p {t}p {t}p {t}q {t}q {t}r",
    "thing": " ".join(f"thing:{number}" for number in range(4_000)),
    "places": "{t}g {t}g {t}g {t}m {t}m {t}n",
    "longitude": "0 13.361389 -73.98 139.7 2.35 2.36 2.37 2.38 2.4 2.41 2.45 2.5 2.6 2.9 3 4 5 8",
    "latitude": "0 38.115556 40.7 -33 48.85 48.86 48.87 48.88 48.9 48.91 48.95 48 49 49.5 50",
    "distance-unit": "M KM KM KM FT MI m km",
    "meters": "0 1 100 100 200 300 500 500 600 600 600 600 0.5 x",
    "showing": "WITHDIST WITHHASH WITHCOORD withdist",
    "sorting": "ASC DESC asc",
    "listed": "{t}l {t}l {t}l {t}k",
    "gathered": "{t}e {t}e {t}f",
    "ranked": "{t}d {t}i",
    "stored": "{t}o {t}l",
    "sortable": "{t}l {t}l {t}k {t}e {t}f {t}d {t}i",
    "small": "1 2 3 4 5 6 7 8 9",
    "weight": "{t}w:1 {t}w:2 {t}w:3 {t}w:4 {t}w:5 {t}w:a {t}w:b",
    "fields": "{t}h:1 {t}h:2 {t}h:3 {t}h:4 {t}h:a",
    "sorted-by": "ASC DESC desc DESC",
    "word": "a b c d hello yellow",
    "held": "{t}s {t}i {t}l {t}h {t}e {t}z {t}x {t}other",
    "type": "string list hash set zset stream STRING foo",
    "pattern": "* * {t}* ?t?[a-l] {t}[^a]* \\\\{t* x",
    "later": "1000 2000 3000",
    "instant": "4000000000 4000000100 4000000200 4000000300",
    "comparing": "NX XX GT LT gt",
    "number": "0 1 -1 3.99 -0.5 1e20 9007199254740993 x 255 -129",
}
_SCRIPTS = {
    "calling": CALLING,
    "saying": VALUES,
    "keeping": KEEPING,
    "digest": DIGESTS,
}
_PAIRS = {"pair*": ("field", "element"), "scored*": ("plain", "element")}
_PHRASES = {
    "field-step*": "GET integral at|SET integral at amount|INCRBY integral at amount",
    "around": "FROMMEMBER element|FROMLONLAT longitude latitude",
    "within": "BYRADIUS meters distance-unit|BYBOX meters meters distance-unit",
}
"""Words that stand for one of several phrases."""
_SHARED = """
DEL key|EXISTS key*|TYPE any|SET {t}s x|GET any|EXPIRE key 1000|PERSIST key|RENAME key key
COPY key key|COPY key key REPLACE|RENAMENX key key|UNLINK key
"""
GROUPS: dict[str, str] = {
    "key": """
SET {t}s element|APPEND {t}s element|INCR {t}i|HSET {t}h pair*|RPUSH {t}l element*|SADD {t}e element*|ZADD {t}z scored*|XADD {t}x 9-* a b
SET {t}s element|INCRBY {t}i 5|HSET {t}h pair*|LPUSH {t}l element*|SADD {t}e element*|ZADD {t}z scored*|XADD {t}x 9-* a b|SETRANGE {t}s 2 element
DEL held|UNLINK held|DEL held held|EXISTS held*|EXISTS held*|TYPE held|TYPE held|TOUCH held*|TYPE held|OBJECT FREQ held
RENAME held held|RENAMENX held held|COPY held held|COPY held held REPLACE|COPY held held DB 0|COPY held held DB x|RENAME held held
EXPIRE held later|PEXPIRE held 5000000|EXPIREAT held instant comparing|EXPIREAT held instant|PEXPIREAT held 4000000000000|EXPIREAT held instant comparing
TTL held|PTTL held|EXPIRETIME held|PEXPIRETIME held|PERSIST held|EXPIREAT held instant comparing comparing|EXPIRE held x|EXPIRE held 0|EXPIREAT held 1000
SCAN 0|SCAN 0 TYPE type|SCAN 0 MATCH pattern|SCAN 0 COUNT 3|KEYS pattern|KEYS *|DBSIZE|SCAN 0 TYPE type MATCH pattern COUNT 100|WATCH held held|UNWATCH
MGET held*|GET held|GETDEL held|GETEX held EX later|GETEX held PERSIST|STRLEN held|LRANGE held 0 -1|ZRANGE held 0 -1|HLEN held|SCARD held|XLEN held
SET held element|SET held element KEEPTTL|SET held element GET|SET held element NX|GETSET held element|LPUSH held element|SADD held element|HSET held field element
LLEN held|ZCARD held|XRANGE held - +|LRANGE {t}l 0 -1|XRANGE {t}x - +|ZRANGE {t}z 0 -1 WITHSCORES|GET {t}s|GET {t}i|HGET {t}h field|SMEMBERS {t}e
RPUSH {t}packed element*|OBJECT ENCODING {t}packed|SADD {t}grown small*|SADD {t}grown element|OBJECT ENCODING {t}grown
OBJECT FOO held|COPY held|RENAME held|TYPE|EXPIRE held later FOO|SCAN 0 TYPE|KEYS|OBJECT
""",
    "script": """
EVAL calling 1 key RPUSH element*|EVAL calling 1 key LRANGE 0 -1|EVAL calling 1 key LPOP|EVAL calling 1 key LLEN|EVAL calling 1 key LINDEX index
EVAL calling 1 {t}h HSET pair*|EVAL calling 1 {t}h HGET field|EVAL calling 1 {t}h HMGET field*|EVAL calling 1 {t}h HLEN|EVAL calling 1 {t}h HINCRBY number 1
EVAL calling 1 {t}z ZADD scored*|EVAL calling 1 {t}z ZRANGE 0 -1 WITHSCORES|EVAL calling 1 {t}z ZSCORE element|EVAL calling 1 {t}z ZPOPMIN
EVAL calling 1 {t}s SET element|EVAL calling 1 {t}s GET|EVAL calling 1 {t}s APPEND element|EVAL calling 1 {t}s INCRBYFLOAT float|EVAL calling 1 {t}s SETRANGE 1 x
EVAL calling 1 {t}e SADD element*|EVAL calling 1 {t}e SISMEMBER element|EVAL calling 1 {t}x XADD 9-* a b|EVAL calling 1 {t}x XRANGE - + COUNT 2
EVAL calling 1 any TYPE|EVAL calling 1 any EXISTS|EVAL calling 1 any DEL|EVAL calling 1 any FOO|EVAL calling 1 any GET 1 2|EVAL calling 1 any SET x EX 0
EVAL saying 1 key element number|EVAL saying 1 key element number|EVAL saying 1 key element number|EVAL saying 1 key element number
EVAL saying 2 key any text number|EVAL saying 0 element number|EVAL saying 1 key element number|EVAL saying 1 key text number|EVAL_RO saying 1 key element number
EVAL keeping 1 {t}s element|EVAL keeping 1 {t}n number|EVAL keeping 1 any element|EVAL_RO keeping 1 {t}s element|EVALSHA digest 1 {t}s element number
EVALSHA digest 1 {t}s element number|EVALSHA_RO digest 1 {t}s element number|SCRIPT LOAD saying|SCRIPT LOAD keeping|GET {t}s|GET {t}n|LRANGE key 0 -1
EVAL calling 1 {t}z ZRANK element WITHSCORE|EVAL calling 1 key BLPOP {t}b 0.001|EVAL calling 1 key BLMOVE key side side 0.001|EVAL calling 1 {t}z BZPOPMIN 0.001
EVAL saying x|EVAL saying -1|EVAL saying 3 key|EVALSHA x 0|EVAL saying|SCRIPT EXISTS x|SCRIPT FOO
""",
    "list": """
LPUSH key element*|RPUSH key element*|LPUSH key element*|RPUSH any element*|RPUSH key element*|RPUSH key element*
LPUSH key element*|RPUSH key element*|LPUSH key element*|RPUSH any element*|RPUSH key element*|RPUSH key element*
LPUSHX any element*|RPUSHX any element*|LPOP any|RPOP any|LPOP key count|RPOP key count
LLEN any|LRANGE key index index|LRANGE key 0 -1|LRANGE any index index|LINDEX any index
LSET any index element|LINSERT any where element element|LREM any count element
LTRIM key index index|LTRIM key 0 5|LPOS any element|LPOS key element COUNT count
LPOS key element RANK index|LPOS key element RANK index COUNT count MAXLEN count
LMOVE any any side side|RPOPLPUSH any any|LMPOP 2 any any side|LMPOP 1 key side COUNT count
LPOP key -1|LPOP key x|LPOS key a RANK 0|LPOS key a FOO 1|LMPOP 0 key LEFT|LMPOP 3 key LEFT
LLEN|LMOVE key key LEFT UP|LMPOP x key LEFT|LMPOP 1 key LEFT COUNT
""",
    "blocking": """
RPUSH key element*|RPUSH key element*|LPUSH key element*|RPUSH key element*|ZADD ranked scored*|ZADD ranked scored*|ZADD ranked scored*
BLPOP key* 0.001|BRPOP any* 0.001|BLMOVE key any side side 0.001|BRPOPLPUSH key key 0.001|BLMPOP 0.001 2 key any side COUNT count
BZPOPMIN ranked* 0.001|BZPOPMAX ranked any 0.001|BZMPOP 0.001 2 ranked ranked least COUNT count|LRANGE key 0 -1|ZCARD ranked
BLPOP key -1|BLPOP key x|BLPOP key inf|BZMPOP 1e300 1 ranked MIN|LLEN key|WAIT x 1|MEMORY USAGE none SAMPLES count|OBJECT REFCOUNT none
""",
    "hash": """
HSET key pair*|HSET key pair*|HSET key pair*|HSET any pair*|HMSET key pair*|HSETNX any field element
HSET key number integer|HSET key number integer|HGET any field|HGET key field|HMGET any field*
HGETALL any|HGETALL key|HKEYS any|HVALS any|HLEN any|HEXISTS any field|HSTRLEN any field
HDEL any field*|HDEL key field|HINCRBY any number integer|HINCRBY key number integer
HINCRBYFLOAT any number float|HINCRBYFLOAT key number float|HINCRBY key field integer
HSCAN any 0|HSCAN key 0 COUNT 100|HSCAN key 0 MATCH *a*|HRANDFIELD any 100|HRANDFIELD key 100
HRANDFIELD key 100 WITHVALUES|HRANDFIELD key 0|HRANDFIELD key x|HRANDFIELD key 1 FOO
HSET key a|HSET key a b c|HMSET key a b c|HSCAN key x|HSCAN key 0 COUNT 0|HSCAN key 0 FOO 1
HINCRBY key f x|HRANDFIELD key -9223372036854775808 WITHVALUES
""",
    "set": """
SADD key element*|SADD key element*|SADD key element*|SADD any element*|SREM any element*
SADD key element*|SADD key element*|SADD key element*|SUNION key any*|SMEMBERS key|SCARD key
SREM key element|SCARD any|SISMEMBER any element|SISMEMBER key element|SMISMEMBER any element*
SMEMBERS any|SMEMBERS key|SMOVE any any element|SPOP any 100|SRANDMEMBER any 100|SPOP key 0
SRANDMEMBER key 0|SSCAN any 0|SSCAN key 0 MATCH *|SSCAN key 0 COUNT 100|SINTER any*|SINTER key*
SUNION any*|SUNION key*|SDIFF any*|SDIFF key*|SINTERSTORE key any*|SUNIONSTORE key key*
SDIFFSTORE key key*|SINTERCARD 2 any any|SINTERCARD 2 key key LIMIT count|SINTERCARD 0 key
SINTERCARD 3 key|SINTERCARD 1 key FOO|SPOP key -1|SPOP key x|SRANDMEMBER key x|SPOP key 1 2
SRANDMEMBER key 1 2|SADD key|SINTERCARD x key|SSCAN key -
""",
    "stream": """
XADD key id field element|XADD key id field element field element|XADD key id field element
XADD key id field element|XADD any id field element|XADD key id field element|XADD key 9-* a 1
XLEN key|XRANGE key - +|XREVRANGE key + - COUNT 3|XRANGE key 1 +|XREAD STREAMS key 1|XREAD STREAMS key 0
XLEN key|XRANGE key - + COUNT 2|XREVRANGE key + -|XRANGE key 2 +|XREAD COUNT 2 STREAMS key 1
XLEN key|XRANGE key - + COUNT 2|XREVRANGE key + -|XADD key 9-* a 1|XTRIM key MAXLEN 5|XRANGE key - +
XADD key MAXLEN count id field element|XADD key NOMKSTREAM id a b|XADD key MAXLEN ~ 2 id a b
XADD key MINID id id a b|XLEN key|XRANGE key - +|XLEN key|XRANGE key 1 +|XREVRANGE key + 1|XRANGE key - + COUNT 1
XLEN any|XLEN key|XRANGE any - +|XRANGE key - +|XRANGE key edge edge
XRANGE key edge edge COUNT count|XREVRANGE any + -|XREVRANGE key edge edge COUNT count|XDEL any id
XDEL key id id|XTRIM key MAXLEN count|XTRIM key MINID id|XREAD STREAMS key id|XREAD STREAMS any id
XREAD COUNT count STREAMS key key id id|XREAD STREAMS key $|XSETID key id|XADD key 0-0 a 1
XADD key id a|XADD key x a 1|XTRIM key FOO 1|XRANGE key x +|XREAD STREAMS key|XREAD FOO 1 STREAMS key 0
XRANGE key - + COUNT|XREAD BLOCK 5 STREAMS key id|XREAD BLOCK 5 STREAMS key $|XREAD BLOCK x STREAMS key 0
""",
    "stream-group": """
XADD key 9-* a b|XADD key near a b|XADD key 9-* a b|XADD key near a b|XADD key 9-* a b c d|XADD key MAXLEN 9 9-* a b|XADD key near a b
XADD key 9-* a b|XADD key near a b|XADD key 9-* a b|XADD key near a b|XADD key 9-* a b c d|XADD key MINID near 9-* a b|XADD key near a b
XADD key 9-* a b|XADD key 9-* c d|XADD key 9-* a b|XADD key 9-* c d|XADD key 9-* a b|XLEN key|XINFO STREAM key|XPENDING key g
XREADGROUP GROUP g c STREAMS key 0|XREADGROUP GROUP g d STREAMS key 0|XREADGROUP GROUP g d COUNT 2 STREAMS key >|XINFO GROUPS key
XGROUP CREATE key group 0 MKSTREAM|XGROUP CREATE key group $ MKSTREAM|XGROUP CREATE key group near|XGROUP CREATE key group 0
XGROUP CREATE key group 0 ENTRIESREAD count|XGROUP CREATE any group 0 MKSTREAM|XGROUP SETID key group near|XGROUP DESTROY key h
XGROUP SETID key group 0 ENTRIESREAD count|XGROUP DESTROY any h|XGROUP CREATECONSUMER key group consumer
XGROUP CREATECONSUMER any group consumer|XGROUP DELCONSUMER key group consumer|XGROUP SETID key group $
XREADGROUP GROUP group consumer COUNT 2 STREAMS key >|XREADGROUP GROUP group consumer STREAMS key after
XREADGROUP GROUP group consumer COUNT 1 STREAMS key >|XREADGROUP GROUP group consumer STREAMS key 0
XREADGROUP GROUP group consumer COUNT 2 STREAMS key >|XREADGROUP GROUP group consumer STREAMS key after
XREADGROUP GROUP group consumer COUNT 1 STREAMS key >|XREADGROUP GROUP group consumer STREAMS key 0
XREADGROUP GROUP group consumer COUNT count STREAMS key after|XREADGROUP GROUP group consumer STREAMS any after
XREADGROUP GROUP group consumer NOACK COUNT 1 STREAMS key >|XREADGROUP GROUP group consumer STREAMS key key after after
XREADGROUP GROUP group consumer BLOCK 5 STREAMS key after|XREADGROUP COUNT 1 STREAMS key >|XREADGROUP GROUP group c STREAMS key $
XACK key group near|XACK key group near near near|XACK any group near|XACK key group x|XACK key group near near|XACK key group near near near near
XPENDING key group|XPENDING key group|XPENDING key group - + 10|XPENDING key group - + 10 consumer|XPENDING any group
XPENDING key group edge edge 10|XPENDING key group edge edge count consumer|XPENDING key group IDLE idle - + 10
XCLAIM key group consumer idle near near|XCLAIM key group consumer 0 near near near JUSTID|XCLAIM key group consumer 0 near near FORCE
XCLAIM key group consumer 0 near near RETRYCOUNT count|XCLAIM key group consumer 0 near LASTID near|XCLAIM any group consumer idle near
XCLAIM key group consumer 0 near IDLE idle|XCLAIM key group consumer 0 near TIME idle FORCE JUSTID|XCLAIM key group consumer 0 x
XAUTOCLAIM key group consumer 0 0|XAUTOCLAIM key group consumer 0 0 COUNT count|XAUTOCLAIM key group consumer 0 near JUSTID
XAUTOCLAIM key group consumer idle edge|XAUTOCLAIM any group consumer 0 0 COUNT 1|XAUTOCLAIM key group consumer 0 near COUNT 2
XINFO STREAM key|XINFO STREAM key FULL|XINFO GROUPS key|XINFO CONSUMERS key group|XINFO STREAM any FULL COUNT count
XINFO GROUPS key|XINFO GROUPS any|XINFO STREAM key FULL|XINFO CONSUMERS key g|XINFO CONSUMERS key g|XINFO CONSUMERS any group|XINFO FOO key
XDEL key near|XDEL key near near|XTRIM key MAXLEN 5|XTRIM key MINID near|XTRIM key MAXLEN ~ 2 LIMIT count|XTRIM key LIMIT count
XSETID key near|XSETID key near ENTRIESADDED count|XSETID key near ENTRIESADDED 100 MAXDELETEDID near|XLEN key|XRANGE key - +
""",
    "bitmap": """
SETBIT bits bit 1|SETBIT bits bit 1|SETBIT any bit 0|SETBIT bits bit 1|SETBIT bits bit 1|SET bits text|SETBIT bits bit 1
GETBIT bits bit|GETBIT any bit|GETBIT bits bit|STRLEN bits|GET bits|BITCOUNT any|BITCOUNT bits|BITCOUNT bits index index
BITCOUNT bits index index unit|BITCOUNT any 0 -1|BITPOS bits zero-one|BITPOS any zero-one index|BITPOS bits zero-one index index
BITPOS bits zero-one index index unit|BITPOS bits 1|BITOP combine bits bits bits|BITOP combine bits any bits|BITOP NOT bits bits
BITOP combine bits bits bits bits|BITOP NOT bits any|BITFIELD bits field-step*|BITFIELD bits field-step*|BITFIELD any field-step*
BITFIELD bits OVERFLOW over field-step* field-step*|BITFIELD bits field-step* OVERFLOW over field-step*|BITFIELD bits GET integral at
BITFIELD_RO bits GET integral at|BITFIELD_RO bits GET integral at GET integral at|BITFIELD_RO bits field-step*
BITPOS bits 2|BITPOS bits x|SETBIT bits x 1|SETBIT bits 1 2
SETBIT bits -1 1|SETBIT bits 4294967296 1|BITOP NOT bits bits bits|BITOP NAND bits bits|BITFIELD bits GET u64 0|BITFIELD bits OVERFLOW x
BITFIELD bits GET u8|BITFIELD bits FOO|BITFIELD bits|BITFIELD bits SET u8 #1 x|GETBIT bits x|BITPOS bits 1 0 -1 BIT|BITPOS bits 0 0 -1 BIT
LCS bits bits|LCS any bits LEN|LCS text1 text2|LCS text1 text2 IDX|LCS text1 text2 IDX WITHMATCHLEN MINMATCHLEN count|LCS text1 text2 LEN
SET text1 text|SET text2 text|APPEND text1 text|APPEND text2 text|LCS text1 text2 IDX LEN|LCS text1 text2 FOO|LCS text1 key
""",
    "hyperloglog": """
PFADD sketch element*|PFADD sketch thing*|PFADD sketch thing*|PFADD sketch|PFADD sketch thing* thing* thing*
PFADD sketch thing* thing* thing* thing* thing*|PFCOUNT sketch|PFCOUNT sketch|PFCOUNT sketch sketch|PFCOUNT any|PFCOUNT sketch sketch sketch
PFMERGE sketch sketch|PFMERGE sketch sketch sketch|PFMERGE sketch any|PFMERGE sketch|STRLEN sketch|SET sketch x|DEL sketch|TYPE sketch
""",
    "geo": """
GEOADD places longitude latitude element longitude latitude element longitude latitude element|GEOADD places longitude latitude element longitude latitude element longitude latitude element|GEOADD places longitude latitude element longitude latitude element longitude latitude element
GEOADD places longitude latitude element longitude latitude element longitude latitude element|GEOADD places longitude latitude element longitude latitude element longitude latitude element|GEOADD places longitude latitude element longitude latitude element longitude latitude element
GEOADD places longitude latitude element longitude latitude element longitude latitude element|GEOADD places longitude latitude element longitude latitude element longitude latitude element|GEOADD places longitude latitude element longitude latitude element longitude latitude element
GEOADD places longitude latitude element longitude latitude element longitude latitude element|GEOADD places longitude latitude element longitude latitude element longitude latitude element|GEOADD places longitude latitude element longitude latitude element longitude latitude element
GEOADD places longitude latitude element longitude latitude element longitude latitude element|GEOADD places longitude latitude element longitude latitude element longitude latitude element|GEOADD places longitude latitude element longitude latitude element longitude latitude element
ZCARD places|ZCARD places|GEOHASH places element*|GEOPOS places element*|GEOHASH places element*|GEOPOS places element*
GEOHASH places element element element|GEOPOS places element element element|ZCARD any
GEOADD places longitude latitude element|GEOADD places longitude latitude element|GEOADD places longitude latitude element longitude latitude element
GEOADD places longitude latitude element|GEOADD any longitude latitude element|GEOADD places adding longitude latitude element|GEOADD places CH longitude latitude element
GEOADD places longitude latitude element|GEOADD places longitude latitude element longitude latitude element longitude latitude element
GEOPOS places element*|GEOPOS places element*|GEOHASH places element*|GEODIST places element element|GEODIST places element element distance-unit
GEOSEARCH places FROMMEMBER element within showing* sorting*|GEOSEARCH places FROMMEMBER element within ASC|GEOSEARCH places FROMLONLAT 2.4 48.9 within
GEOPOS any element*|GEOHASH places element*|GEODIST places element element|GEODIST places element element distance-unit
ZRANGE places 0 -1 WITHSCORES|ZREM any element|ZRANGE {t}z 0 -1 WITHSCORES|GEOSEARCH places around within sorting*|GEOSEARCH places around within showing*
GEOSEARCH places around within showing* sorting*|GEOSEARCH any around within|GEOSEARCH places around within COUNT count ASC showing*
GEOSEARCHSTORE {t}z places around within|GEOSEARCHSTORE {t}z any around within STOREDIST|GEOSEARCHSTORE {t}z places around within COUNT count
GEORADIUS places longitude latitude meters distance-unit showing* sorting*|GEORADIUSBYMEMBER places element meters distance-unit showing* sorting*
GEORADIUS places longitude latitude meters distance-unit STORE {t}z|GEORADIUSBYMEMBER places element meters distance-unit STOREDIST {t}z
GEORADIUS_RO places longitude latitude meters distance-unit|GEORADIUSBYMEMBER_RO any element meters distance-unit COUNT count
GEOSEARCH places around|GEOSEARCH places around around within|GEOSEARCH places within within around|GEOSEARCH places within ASC|GEOSEARCH places around ASC DESC ASC
GEOADD places 1 2|GEOADD places x 2 a|GEOADD places 200 2 a|GEOADD places 1 90 a|GEODIST places a b x|GEODIST places a b M x|GEORADIUS places 1 2 x M
GEORADIUS places 1 2 -1 M|GEORADIUS places 1 2 3 x|GEORADIUS places 1 2 3 M COUNT 0|GEORADIUS places 1 2 3 M ANY|GEORADIUS places 1 2 3 M STORE places WITHDIST
GEORADIUS_RO places 1 2 3 M STORE {t}z|GEOSEARCH places around BYBOX -1 2 M|GEOSEARCH places around BYBOX x 2 M|GEOSEARCHSTORE {t}z places around within WITHDIST
""",
    "sort": """
RPUSH listed integer*|RPUSH listed integer*|RPUSH listed small*|SADD gathered small*|ZADD ranked plain word|SADD gathered word*|RPUSH listed word*|DEL listed
SET weight small|SET weight float|HSET fields field element|HSET fields number small|SET weight word|RPUSH listed small*|LTRIM listed 0 9
SORT listed|SORT listed sorted-by*|SORT sortable sorted-by*|SORT sortable ALPHA|SORT sortable ALPHA sorted-by*|SORT sortable ALPHA DESC|SORT listed DESC
SORT sortable BY {t}w:* sorted-by*|SORT sortable BY {t}h:*->number sorted-by*|SORT listed BY nosort
SORT sortable ALPHA GET # GET {t}w:*|SORT sortable ALPHA GET {t}h:*->f GET #|SORT sortable ALPHA GET {t}none|SORT sortable ALPHA GET {t}h:*->
SORT sortable ALPHA LIMIT index index|SORT sortable ALPHA STORE stored|SORT sortable BY {t}w:* GET {t}w:* STORE stored|LRANGE stored 0 -1
SORT ranked BY nosort sorted-by*|SORT ranked BY nosort LIMIT index index|SORT gathered BY nosort STORE stored|SORT any sorted-by*
SORT_RO sortable ALPHA|SORT_RO sortable sorted-by*|SORT_RO listed STORE stored|SORT listed LIMIT 1|SORT listed BY|SORT listed FOO|SORT fields
""",
    "sorted-set": """
ZADD key scored*|ZADD key scored*|ZADD key scored*|ZADD any scored*|ZADD key scored*|ZADD key scored*
ZADD key scored*|ZADD key scored*|ZADD key scored*|ZRANGE key 0 -1|ZCARD key|ZRANGE key 0 -1 WITHSCORES
ZADD key scored*|ZADD key scored*|ZRANGE key 0 -1|ZRANGE key 0 5 REV WITHSCORES|ZSCAN key 0
ZADD key adding scored*|ZADD key adding adding scored*|ZADD any INCR score element
ZINCRBY any score element|ZINCRBY key score element|ZREM any element*|ZREM key element|ZCARD any
ZSCORE any element|ZSCORE key element|ZMSCORE any element*|ZRANK any element|ZREVRANK any element
ZRANK key element WITHSCORE|ZREVRANK any element withscore|ZRANK key element WITHSCORES|ZINCRBY key fraction element
ZRANDMEMBER any 100|ZRANDMEMBER key 100 WITHSCORES|ZSCAN any 0|ZPOPMIN any|ZPOPMAX any
ZPOPMIN key count|ZPOPMAX key count|ZMPOP 2 any any least|ZMPOP 1 key least COUNT count
ZRANGE any index index|ZRANGE key 0 -1 WITHSCORES|ZRANGE key index index ranging
ZRANGE key index index ranging ranging|ZRANGE key bound bound BYSCORE ranging
ZRANGE key bound bound BYSCORE LIMIT index index|ZRANGE key name name BYLEX ranging
ZREVRANGE key index index WITHSCORES|ZREVRANGE any index index|ZRANGEBYSCORE any bound bound
ZRANGEBYSCORE key bound bound WITHSCORES LIMIT index index|ZREVRANGEBYSCORE key bound bound
ZRANGEBYLEX key name name|ZREVRANGEBYLEX key name name|ZRANGEBYLEX key - + LIMIT index index
ZRANGESTORE key any index index|ZRANGESTORE key key bound bound BYSCORE ranging
ZCOUNT any bound bound|ZCOUNT key bound bound|ZLEXCOUNT any name name|ZREMRANGEBYRANK key index index
ZREMRANGEBYSCORE key bound bound|ZREMRANGEBYLEX key name name|ZUNION 2 any any
ZUNION 2 key key WITHSCORES|ZUNION 2 key key WEIGHTS score score WITHSCORES AGGREGATE aggregate
ZINTER 2 key key WITHSCORES AGGREGATE aggregate|ZINTER 3 key key key|ZDIFF 2 key key WITHSCORES
ZUNIONSTORE key 2 any key|ZINTERSTORE key 2 key key WEIGHTS 2 score|ZDIFFSTORE key 2 key key
ZINTERCARD 2 any any|ZINTERCARD 2 key key LIMIT count|ZADD key 1|ZADD key 1 a 2|ZUNION 0 key
ZUNION x key|ZINTER 3 key|ZDIFF 1 key WEIGHTS 1|ZUNIONSTORE key 1 key WITHSCORES|ZMPOP 0 key MIN
ZPOPMIN key 1 2|ZADD key NX XX 1 a|ZADD key INCR 1 a 2 b
""",
}


class CollectionGenerator:
    """Makes the commands of one group and seed.

    Args:
        templates: Further ones, beside those of the group.
        words: Further words, or other choices for the usual ones.
        stretch: A word with a star stands for up to so many times as many words.
    """

    def __init__(
        self,
        group: str,
        seed: int,
        *,
        templates: str = "",
        words: Mapping[str, Sequence[str]] | None = None,
        stretch: int = 1,
    ) -> None:
        self._random = random.Random(f"{group} {seed}")
        self._stretch = stretch
        self._own = _templates(GROUPS[group] + templates)
        self._shared = _templates(_SHARED)
        self._words: dict[str, Sequence[str]] = {
            **{name: words.split() for name, words in _WORDS.items()},
            **_SCRIPTS,
            **(words or {}),
        }
        self._left_in_multi = [0] * CONNECTIONS

    def commands(self, count: int) -> Iterator[Said]:
        """Make so many commands, and end every transaction."""
        for connection in turns(self._random, count):
            yield Said(connection, self._next(connection))
        for connection in range(CONNECTIONS):
            yield Said(connection, [b"EXEC"])

    def _next(self, connection: int) -> list[bytes]:
        if self._left_in_multi[connection]:
            self._left_in_multi[connection] -= 1
            if not self._left_in_multi[connection]:
                return [b"EXEC"]
        elif self._random.random() < 0.03:
            self._left_in_multi[connection] = self._random.randint(2, 6)
            return [b"MULTI"]
        templates = self._shared if self._random.random() < 0.1 else self._own
        template = self._random.choice(templates)
        while self._left_in_multi[connection] and template[0].encode() in _ALONE:
            template = self._random.choice(templates)
        words = [word for part in template for word in self._filled(part)]
        return [b"PING"] if has_changed_in_7_4(words) else words

    def _filled(self, part: str) -> list[bytes]:
        if part in _PAIRS:
            count = self._random.randint(1, 3 * self._stretch)
            return [
                word
                for _ in range(count)
                for each in _PAIRS[part]
                for word in self._filled(each)
            ]
        if part in _PHRASES:
            phrase = self._random.choice(_PHRASES[part].split("|"))
            return [word for each in phrase.split() for word in self._filled(each)]
        choices = self._words.get(part.rstrip("*?"))
        if choices is None:
            return [part.encode()]
        count = {
            "*": self._random.randint(1, 4 * self._stretch),
            "?": self._random.randint(0, 1),
        }
        return [_bytes_of(self._random.choice(choices)) for _ in range(count.get(part[-1], 1))]


def _templates(text: str) -> list[list[str]]:
    return [each.split() for line in text.split("\n") for each in line.split("|") if each]


def _bytes_of(word: str) -> bytes:
    return b"" if word == "''" else word.encode().replace(b"\\x00\\xff", b"\0\xff")
