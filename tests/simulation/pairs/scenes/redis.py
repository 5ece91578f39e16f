"""Scenes of Redis. With the small thresholds, twelve elements are a large collection."""

import shlex
from io import BytesIO
from zlib import crc32

from tests.simulation.pairs.scene import Allowed, Door, Request, Scene

DOOR = Door("resp", errors=r"(^|[ \[])-[A-Z]")


def _read(source):
    line = source.readline()
    if not line.endswith(b"\r\n"):
        raise EOFError
    if line[:1] not in b"*$" or (size := int(line[1:])) < 0:
        return line[:-2].decode()
    if line[:1] == b"*":
        return f"[{' '.join([_read(source) for _ in range(size)])}]"
    if len(data := source.read(size + 2)) < size + 2:
        raise EOFError
    return data[:-2].decode() if size < 30 and data.isascii() else f"crc{crc32(data):x}"


def command(text):
    """Return a request of one command, or of several that semicolons separate."""
    commands = [shlex.split(each) for each in text.split(";")]

    def parse(data):
        source = BytesIO(data)
        try:
            return " ".join([_read(source) for _ in commands])
        except EOFError:
            return None

    packed = (f"*{len(c)}\r\n" + "".join(f"${len(w)}\r\n{w}\r\n" for w in c) for c in commands)
    return Request("".join(packed).encode(), parse)


def _scene(stage, *, setup, reads, writes, probes):
    """Build a scene from texts that have one request in each line."""
    setup, reads, writes, probes = map(_requests, (setup, reads, writes, probes))
    stage.prepare(*setup.values())
    stage.ask(*reads.values())
    return Scene(reads, writes, list(probes.values()))


def _requests(text):
    lines = map(str.strip, text.strip().splitlines())
    return {line: command(line.format_map(_WORDS)) for line in lines}


_WORDS = {
    "numbers": " ".join(map(str, range(12))),
    "doubled": " ".join(f"{n} {n}" for n in range(12)),
    "entries": ";".join(f"XADD a {n} f v" for n in range(1, 11)),
    "double": """ "return redis.call('SET', KEYS[1], 2 * redis.call('GET', KEYS[1]), 'GET')" """,
    "move": """ "return redis.call('INCRBY', KEYS[2], redis.call('GETSET', KEYS[1], 0))" """,
    "both": """ "return {redis.call('GET', KEYS[1]), redis.call('GET', KEYS[2])}" """,
}


def counters(stage):
    return _scene(
        stage,
        setup="MSET a 1 b 10; HSET h n 1; PFADD p 1 2",
        reads="""
            MGET a b
            PFCOUNT p q
        """,
        writes="""
            INCR a
            SET a 5 GET
            GETDEL a
            MSETNX a 7 c 7
            MULTI; DECRBY a 3; INCRBY b 3; EXEC
            HINCRBY h n 2
            PFADD p 3
            PFMERGE q p
        """,
        probes="MGET a b c; HGET h n; PFCOUNT p; PFCOUNT q",
    )


def scripts(stage):
    scene = _scene(
        stage,
        setup="MSET a 1 b 10; EVAL {double} 1 a",
        reads="""
            MGET a b
            EVAL_RO {both} 2 a b
        """,
        writes="""
            EVAL {double} 1 a
            EVAL {move} 2 a b
            EVAL {move} 2 b a
            MULTI; EVAL {double} 1 b; INCR a; EXEC
            INCR a
            MSET a 3 b 30
        """,
        probes="MGET a b",
    )
    reason = "a script on several hash tags may be refused beside a slow one"
    scene.allowed = [Allowed(reason, "^EVAL {double}.* / EVAL {move}", "^-ERR X3", state=True)]
    return scene


def lists(stage):
    return _scene(
        stage,
        setup="RPUSH a {numbers}; MSET w0 5 w11 -5",
        reads="""
            LRANGE a 0 -1
            SORT_RO a BY w* GET w*
            DUMP a
        """,
        writes="""
            LMOVE a a LEFT RIGHT
            RENAME a b
            COPY a b REPLACE
            SORT a BY w* STORE b
            LREM a 0 5
            BLMOVE b a LEFT LEFT 0.3
            BLMPOP 0.3 2 b a LEFT COUNT 7
            MSET w0 -5 w11 5
            RPUSH b 77
        """,
        probes="LRANGE a 0 -1; LRANGE b 0 -1; LLEN a; LLEN b",
    )


def sets(stage):
    return _scene(
        stage,
        setup="SADD a {numbers}; SADD b 3 4 5 20; ZADD z {doubled}",
        reads="""
            SMEMBERS a
            SUNION a b
            ZRANGE z 0 -1 WITHSCORES
            ZINTER 2 z a
        """,
        writes="""
            SMOVE a b 9
            SUNIONSTORE a a b
            SDIFFSTORE b a b
            ZUNIONSTORE z 2 z a
            ZADD z 20 0 -1 11
            ZREMRANGEBYRANK z 1 8
            DEL a z
        """,
        probes="SMEMBERS a; SCARD a; SMEMBERS b; ZRANGE z 0 -1 WITHSCORES; ZCARD z; ZRANK z 10",
    )


def hashes(stage):
    return _scene(
        stage,
        setup="HSET a {doubled}",
        reads="""
            HGETALL a
            DUMP a
            EXISTS a b
        """,
        writes="""
            HSET a 0 x 9 x
            RENAMENX a b
            COPY a b
            MOVE a 1
            COPY a a DB 1
            PEXPIREAT a 1
            EXPIREAT a 4000000000
            HSET b n 1
            FLUSHDB
        """,
        probes="""
            HGETALL a; HGETALL b; EXPIRETIME a; EXPIRETIME b
            SELECT 1; HGETALL a; EXPIRETIME a
        """,
    )


def streams(stage):
    return _scene(
        stage,
        setup="""
            {entries}
            XGROUP CREATE a g 0
            XREADGROUP GROUP g c COUNT 6 STREAMS a >
            XGROUP CREATE b g 0 MKSTREAM
        """,
        reads="""
            XRANGE a - +
            XREAD STREAMS a b 0 0
            XREAD BLOCK 300 STREAMS a b 10 0
            XPENDING a g
        """,
        writes="""
            MULTI; XADD a 20 f v; XADD b 20 f v; EXEC
            XTRIM a MAXLEN 2
            XACK a g 1 6
            XREADGROUP GROUP g d STREAMS a b > >
            XAUTOCLAIM a g e 0 0
            XGROUP DESTROY a g
            RENAME a b
        """,
        probes="XRANGE a - +; XLEN b; XPENDING a g; XPENDING b g; XINFO GROUPS a",
    )


def expiry(stage):
    scene = _scene(
        stage,
        setup="SADD a {numbers}",
        reads="""
            SCARD a
            MULTI; SCARD a; SCARD b; EXEC
        """,
        writes="""
            PERSIST a
            SADD a x
            SUNIONSTORE b a
            SUNIONSTORE a a
            RENAME a b
            SMOVE a b 1
        """,
        probes="SMEMBERS a; SCARD a; SMEMBERS b; TTL a; TTL b",
    )
    assert stage.ask(command(f"PEXPIREAT a {_soon(stage, scene)}")) == [":1"]
    return scene


def fields(stage):
    scene = _scene(
        stage,
        setup="HSET a 0 0 1 1 2 2 3 3; HEXPIREAT a 4000000000 FIELDS 1 2",
        reads="""
            HMGET a 0 1 2
            MULTI; HLEN a; HEXISTS a 0; EXEC
        """,
        writes="""
            HEXPIREAT a 4100000000 FIELDS 2 0 3
            HPERSIST a FIELDS 2 0 2
            HSETEX a FNX EXAT 4200000000 FIELDS 1 0 x
            HGETEX a EXAT 4300000000 FIELDS 2 1 2
            HGETDEL a FIELDS 2 2 3
            HINCRBY a 1 5
            RENAMENX a b
        """,
        probes="HMGET a 0 1 2 3; HEXPIRETIME a FIELDS 4 0 1 2 3; HLEN a; HMGET b 0 1 2 3; HLEN b",
    )
    assert stage.ask(command(f"HPEXPIREAT a {_soon(stage, scene)} FIELDS 2 0 1")) == ["[:1 :1]"]
    return scene


def _soon(stage, scene):
    """Give a scene its expiry, and return that time in milliseconds."""
    at_ms = stage.machines[0].wall_ns() // 10**6 + 400
    scene.expiry_ns = stage.loop.now_ns + at_ms * 10**6 - stage.machines[0].wall_ns()
    return at_ms
