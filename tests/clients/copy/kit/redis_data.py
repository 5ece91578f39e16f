"""Fills a Redis server, and reads it back. This shares no code with `anel copy`."""

from hashlib import sha256
from random import Random

import redis

LIBRARY = "#!lua name=shop\nredis.register_function('one', function() return 1 end)"
LATER_MS = 4_000_000_000_000
# Each is planted at the target, and must be found under the name before it.
PLANTED = [
    ("'text'", "SET text lamb"),
    ("'text'", "DEL text"),
    ("'text'", f"PEXPIREAT text {LATER_MS}"),
    ("'text'", "DEL text; RPUSH text lamp"),
    ("'long'", "SETRANGE long 4999 y"),
    ("'session'", "PERSIST session"),
    ("'session'", f"PEXPIREAT session {LATER_MS + 60_001}"),
    ("'session'", f"PEXPIREAT session {LATER_MS - 1_001}"),
    ("'list'", "LMOVE list list LEFT RIGHT"),
    ("'list'", "RPUSH list 29"),
    ("'set'", "SREM set 7; SADD set other"),
    ("'set'", "SADD set other"),
    ("'hash'", "HSET hash 7 other"),
    ("'hash'", "HSET hash other 7"),
    ("'hash'", "HDEL hash 7"),
    ("'scores'", "ZINCRBY scores 1e-9 29"),
    ("'events'", "XDEL events 29-1"),
    ("'events'", "XSETID events 99-0"),
    ("'events'", "XACK events workers 20-1"),
    ("'events'", "XCLAIM events workers bo 0 19-1 JUSTID"),
    ("'events'", "XCLAIM events workers ana 0 19-1"),
    ("'events'", "XGROUP SETID events late 3"),
    ("'events'", "XGROUP DESTROY events late"),
    ("'events'", "XGROUP DELCONSUMER events workers idle"),
    ("database 15, key 'far'", "SELECT 15; SET far near; SELECT 0"),
    ("library 'shop'", "FUNCTION DELETE shop"),
]


def connect(url, database=0):
    """Return a client whose replies are not parsed."""
    client = redis.Redis.from_url(url, db=database, protocol=2, socket_timeout=120)
    client.response_callbacks.clear()
    return client


def send(url, script):
    """Run commands that are separated by semicolons, and return the last reply."""
    with connect(url) as client:
        return [client.execute_command(*line.split()) for line in script.split(";")][-1]


def fill(url):
    """Write every type, with the edge cases of each."""
    with connect(url) as client, client.pipeline(transaction=False) as pipe:
        pipe.mset({"text": "lamp", "": "", b"\xff\n\x1b[0m": b"\0", "long": "x" * 5000})
        pipe.rpush("list", *range(30)).sadd("set", *range(30))
        pipe.hset("hash", mapping={n: "v" * 3 * n for n in range(30)})
        pipe.zadd("scores", {n: n / 7 for n in range(30)} | {"top": "inf", "tiny": 5e-324})
        for n in range(1, 31):
            pipe.execute_command("XADD", "events", f"{n}-1", "same", n, "same", "again")
        pipe.function_load(LIBRARY).execute()
    send(
        url,
        f"""SET session 1 PXAT {LATER_MS}; PEXPIREAT list {LATER_MS}; PFADD visitors a b;
        GEOADD places 13.4 52.5 berlin; SETBIT bits 77 1;
        XGROUP CREATE events workers 0; XGROUP CREATE events late $;
        XREADGROUP GROUP workers ana COUNT 20 STREAMS events >; XACK events workers 9-1;
        XCLAIM events workers bo 0 12-1; XGROUP CREATECONSUMER events workers idle;
        XTRIM events MAXLEN 25; XDEL events 15-1 30-1;
        XADD drained 1-1 a b; XGROUP CREATE drained g 0; XREADGROUP GROUP g c STREAMS drained >;
        XTRIM drained MAXLEN 0; XGROUP CREATE unused g $ MKSTREAM; XADD bare MAXLEN 0 5-5 a b;
        XADD last {2**64 - 1}-{2**64 - 1} a b; SELECT 15; SET far away""",
    )


def fill_many(url, count, list_bytes):
    """Spread keys over databases 0 to 7, and put the list `backlog` into database 3."""
    random = Random(1)
    forms = ["SET K V"] * 34 + ["HSET K a V b 2", "HSET K V 1", "RPUSH K V b c", "SADD K V b"]
    forms += ["ZADD K 0.1 V 2 b", "XADD K 1-1 f V"]
    with connect(url) as client, client.pipeline(transaction=False) as pipe:
        for n in range(count):
            values = {"K": f"key:{n}", "V": random.randbytes(random.randrange(100))}
            pipe.execute_command(*(values.get(w, w) for w in forms[n % len(forms)].split()))
            if n % 3 == 0:
                pipe.pexpireat(f"key:{n}", LATER_MS + n)
            if n % 1000 == 0:
                pipe.execute_command("SELECT", n // 1000 % 8).execute()
        pipe.execute()
    with connect(url, 3) as client:
        for _ in range(list_bytes // 100_000):
            client.rpush("backlog", *(random.randbytes(1000) for _ in range(100)))


def snapshot(url, databases=range(16)):
    """Return the libraries, and each key's type, expiry and value."""
    found = {"libraries": sorted(send(url, "FUNCTION LIST WITHCODE"))}
    for database in databases:
        with connect(url, database) as client:
            names = client.execute_command("KEYS", "*")
            for start in range(0, len(names), 2000):
                for name, *facts in _read(client, names[start : start + 2000]):
                    found[database, name] = facts
    return found


def _read(client, names):
    def ask(forms):
        pipe = client.pipeline()
        for name, form in zip(names, forms, strict=True):
            pipe.execute_command(*(name if word == "K" else word for word in form.split()))
        return pipe.execute()

    types, expiries = ask(["TYPE K"] * len(names)), ask(["PEXPIRETIME K"] * len(names))
    replies = ask(_READS[type_][0] for type_ in types)
    for name, type_, expiry, reply in zip(names, types, expiries, replies, strict=True):
        value = _READS[type_][1](reply)
        if type_ == b"list" and len(reply) == 1000:
            starts = range(0, client.llen(name), 1000)
            value = [
                sha256(e).digest() for n in starts for e in client.lrange(name, n, n + 999)
            ]
        yield name, type_, expiry, value


def _paired(words):
    return dict(zip(words[::2], words[1::2], strict=True))


def _stream(reply):
    stream = _paired(reply)
    groups = {
        group[b"name"]: (
            group[b"last-delivered-id"],
            group[b"entries-read"],
            [(id_, owner, count) for id_, owner, _, count in group[b"pending"]],
            sorted(consumer[1] for consumer in group[b"consumers"]),
        )
        for group in map(_paired, stream[b"groups"])
    }
    kept = b"entries", b"last-generated-id", b"max-deleted-entry-id", b"entries-added"
    return [stream[name] for name in kept], groups


_READS = {
    b"string": ("GET K", bytes),
    b"list": ("LRANGE K 0 999", list),
    b"set": ("SMEMBERS K", sorted),
    b"hash": ("HGETALL K", _paired),
    b"zset": ("ZRANGE K 0 -1 WITHSCORES", lambda r: (r[::2], list(map(float, r[1::2])))),
    b"stream": ("XINFO STREAM K FULL COUNT 0", _stream),
}
