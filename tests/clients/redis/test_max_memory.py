"""At a size limit and on a full disk, each write passes or is refused as at Redis's `maxmemory`."""

import shlex

import pytest
from redis import Redis, ResponseError
from redis.lock import Lock

from anel.doors.resp.command_table import BY_NAME
from anel.limits import DISK_HEADROOM_BYTES
from anel.testing import cluster
from tests.clients.kit.redis_server import RedisServer
from tests.process.kit.waiting import wait_until

pytestmark = pytest.mark.redis_server

MANY = [f"{number:03}" for number in range(300)]  # So many that a trim copies the rest.
PAIRS = " ".join(f"0 {each}" for each in MANY)
# In a case, each of these words stands for a key of its own, which these commands prepare.
KEYS = {
    "NEW": [],
    "STRING": ["SET K 10 EX 900"],
    "LIST": ["RPUSH K a b c"],
    "HASH": ["HSET K a 1 b 2"],
    "MEMBERS": ["SADD K a b c"],
    "SORTED": ["ZADD K 1 a 2 b 3 c"],
    "PLACES": ["GEOADD K 1 1 a"],
    "SKETCH": ["PFADD K a"],
    "STREAM": [
        "XADD K 1 f v",
        "XADD K 2 f v",
        "XGROUP CREATE K g 0",
        "XREADGROUP GROUP g c COUNT 1 STREAMS K >",
    ],
    "LONG_LIST": ["RPUSH K " + " ".join(each * 10 for each in MANY)],
    "LONG_SORTED": [f"ZADD K {PAIRS}"],
    "LONG_STREAM": [
        "EVAL \"for n = 1, 1200 do redis.call('XADD', KEYS[1], n, 'f', 'v') end\" 1 K"
    ],
}
ALIKE = """
DEL LIST | UNLINK HASH | GETDEL STRING | GETEX STRING EX 999 | GETEX STRING PERSIST | PERSIST STRING
EXPIRE STRING 999 | PEXPIRE LIST 999000 | EXPIREAT HASH 9999999999 | PEXPIREAT STREAM 9999999999000
LPOP LIST | RPOP LIST | LMPOP 1 LIST LEFT | BLPOP LIST 1 | BRPOP LIST 1 | BLMPOP 1 1 LIST LEFT
LREM LIST 0 b | LTRIM LONG_LIST -20 -1 | HDEL HASH a | SREM MEMBERS a | SPOP MEMBERS | SMOVE MEMBERS NEW a
ZREM SORTED a | ZPOPMIN SORTED | ZPOPMAX SORTED | ZMPOP 1 SORTED MIN | BZPOPMIN SORTED 1 | BZPOPMAX SORTED 1
BZMPOP 1 1 SORTED MIN | ZREMRANGEBYRANK LONG_SORTED 0 -21 | ZREMRANGEBYSCORE SORTED 1 2
ZREMRANGEBYLEX LONG_SORTED - (280 | XTRIM LONG_STREAM MAXLEN 20 | XDEL STREAM 1 | XACK STREAM g 1
XREADGROUP GROUP g d STREAMS STREAM > | XCLAIM STREAM g d 0 1 | XAUTOCLAIM STREAM g d 0 0
XGROUP SETID STREAM g 0 | XGROUP DESTROY STREAM g | XGROUP DELCONSUMER STREAM g c
RENAME STRING NEW | RENAMENX LIST NEW | MOVE STRING 5 | PFCOUNT SKETCH
RPUSH LONG_LIST d & LTRIM LONG_LIST -20 -1
EVAL "redis.call('GET', KEYS[1]) redis.call('PEXPIRE', KEYS[1], 999000)" 1 STRING
EVAL "redis.call('LTRIM', KEYS[1], -20, -1)" 1 LONG_LIST | EVAL "redis.call('SET', KEYS[1], 1)" 1 NEW
SET NEW v | SETEX NEW 9 v | PSETEX NEW 9000 v | SETNX NEW v | GETSET NEW v | MSET NEW v | MSETNX NEW v
APPEND STRING v | SETRANGE STRING 9 v | INCR NEW | DECR NEW | INCRBY NEW 1 | DECRBY NEW 1 | INCRBYFLOAT NEW 1
SETBIT NEW 1 1 | BITOP NOT NEW STRING | BITFIELD NEW SET u8 0 1 | PFADD NEW a | PFMERGE NEW SKETCH
COPY STRING NEW | SORT LIST ALPHA STORE NEW | LPUSH LIST d | RPUSH LIST d | LPUSHX LIST d | RPUSHX LIST d
LSET LIST 0 longer | LINSERT LIST AFTER a d | HSET HASH c 1 | HMSET HASH c 1 | HSETNX HASH c 1
HINCRBY HASH c 1 | HINCRBYFLOAT HASH c 1 | SADD MEMBERS d | SINTERSTORE NEW MEMBERS | SUNIONSTORE NEW MEMBERS
SDIFFSTORE NEW MEMBERS | ZADD SORTED 4 d | ZINCRBY SORTED 4 d | ZRANGESTORE NEW SORTED 0 -1
ZUNIONSTORE NEW 1 SORTED | ZINTERSTORE NEW 1 SORTED | ZDIFFSTORE NEW 1 SORTED | GEOADD PLACES 2 2 b
GEOSEARCHSTORE NEW PLACES FROMMEMBER a BYRADIUS 1 km | GEORADIUS PLACES 1 1 1 km STORE NEW
GEORADIUSBYMEMBER PLACES a 1 km STORE NEW | XADD STREAM * f v | XGROUP CREATE STREAM h 0
XGROUP CREATECONSUMER STREAM g d | RESTORE NEW 0 DUMP
"""
# The manual lists these differences.
ONLY_ANEL_ALLOWS = """
SET STRING 1 KEEPTTL | INCR STRING | SETNX STRING v | XSETID STREAM 9 | XADD STREAM MAXLEN 2 * f v
LMOVE LIST NEW LEFT LEFT | BLMOVE LIST NEW LEFT LEFT 1 | RPOPLPUSH LIST NEW | BRPOPLPUSH LIST NEW 1
GET STRING & EXPIRE STRING 999 & LTRIM LONG_LIST -20 -1
"""
ONLY_REDIS_ALLOWS = """
RENAME LONG_LIST NEW | EVAL "redis.call('DEL', KEYS[1]) redis.call('SETRANGE', KEYS[2], 9000, 1)" 2 STRING NEW
"""


def cases_in(text):
    return [case for line in text.strip().splitlines() for case in line.split(" | ")]


CASES = [
    *cases_in(ALIKE),
    *cases_in(ONLY_ANEL_ALLOWS),
    *cases_in(ONLY_REDIS_ALLOWS),
    f"EVAL {shlex.quote(Lock.LUA_REACQUIRE_SCRIPT)} 1 STRING 10 999000",
    "FLUSHDB",
    "FLUSHALL",
]


# Redis 7.2 lacks these commands. A field's first expiry adds rows.
ON_FIELDS = {
    **{
        f"{name} h 4000000000000 FIELDS 1 a": True
        for name in ("HEXPIRE", "HPEXPIRE", "HEXPIREAT", "HPEXPIREAT")
    },
    "HGETEX h EX 900 FIELDS 1 a": True,
    "HSETEX h EX 900 FIELDS 1 new v": True,
    "HEXPIRE h 1800 FIELDS 1 b": False,
    "HGETEX h EX 1900 FIELDS 1 b": False,
    "HPERSIST h FIELDS 1 b": False,
    "HGETDEL h FIELDS 1 b": False,
}


def is_refused(client, case, names):
    """Send a command, or several that `&` joins into a transaction."""
    pipeline = client.pipeline(transaction=" & " in case)
    for command in case.split(" & "):
        pipeline.execute_command(*(names.get(word, word) for word in shlex.split(command)))
    try:
        pipeline.execute()
    except ResponseError as error:
        if "'maxmemory'" not in str(error) and "Q12" not in str(error):
            raise
        return True
    return False


def refused_cases(client, fill):
    client.set("probe", 1)
    dump = client.dump("probe")
    client.response_callbacks.clear()
    names = {case: {key: f"{key}{at}" for key in KEYS} for at, case in enumerate(CASES)}
    for case in CASES:
        for key in KEYS.keys() & case.split():
            assert not any(
                is_refused(client, each, {"K": names[case][key]}) for each in KEYS[key]
            )
    fill()
    wait_until(lambda: is_refused(client, "APPEND probe v", {}))
    return {case for case in CASES if is_refused(client, case, names[case] | {"DUMP": dump})}


def test_every_write_has_a_case():
    writes = {name.upper() for name, command in BY_NAME.items() if "write" in command.flags}
    assert writes - {"EVALSHA", "FCALL", "RESTORE-ASKING"} <= {
        case.split()[0] for case in (*CASES, *ON_FIELDS)
    }


def test_a_field_can_change_its_expiry_but_get_no_first_one():
    with cluster(1, store="memory") as ring, Redis(*ring.nodes[0].address("resp")) as client:
        client.hset("h", "a", 1)
        client.hsetex("h", "b", 2, ex=900)
        client.config_set("maxmemory", 1)
        wait_until(lambda: is_refused(client, "APPEND probe v", {}))
        assert {case: is_refused(client, case, {}) for case in ON_FIELDS} == ON_FIELDS


@pytest.mark.parametrize(("lack", "database"), [("limit", 0), ("limit", 1), ("disk", 0)])
def test_the_same_writes_are_refused_but_for_the_listed_ones(lack, database):
    with RedisServer() as server, Redis(*server.address) as reference:
        expected = refused_cases(reference, lambda: reference.config_set("maxmemory", 1))
    with (
        cluster(1, store="memory") as ring,
        Redis(*ring.nodes[0].address("resp"), db=database) as client,
    ):

        def fill():
            if lack == "limit":
                client.config_set("maxmemory", 1)
            else:
                ring.nodes[0].server.store.free_bytes = lambda: DISK_HEADROOM_BYTES * 3 // 4

        refused = refused_cases(client, fill)
    lacks_target = {"MOVE STRING 5"} if lack == "disk" else set()
    assert expected - refused == set(cases_in(ONLY_ANEL_ALLOWS))
    assert refused - expected == set(cases_in(ONLY_REDIS_ALLOWS)) | lacks_target
