"""Applications of Redis. In the commands, @ stands for a key, and # for a time in ms."""

from asyncio import Event, gather
from contextlib import ExitStack
from functools import partial

from tests.simulation.liveness.clients import Redis
from tests.simulation.liveness.ledger import EXPIRY_WAIT, SWEPT

_EXPIRING = [
    "SET @ v PX #",
    "SET @ v; PEXPIRE @ #",
    "SET @ v PX 900; GETEX @ PX #",
    "SET @ v EX 99; PEXPIRE @ # LT",
    "SET @ 1 PX #; INCR @",
    "SET @ 1 PX #; SET @ 2 KEEPTTL",
    "SET x@ v PX #; RENAME x@ @",
    "SET x@ v PX #; COPY x@ @",
    "MULTI; RPUSH @ v; PEXPIRE @ #; SET x@ v; EXEC",
    "XADD @ * f v; PEXPIRE @ #; XADD @ * f v",
    "HSETEX @ EX 99 FIELDS 1 f v; PEXPIRE @ #",
    "HSETEX @ PX 700 FIELDS 1 f v; PEXPIRE @ #; HSET @ g v",
    "HSETEX @ PX 700 FIELDS 1 f v; PEXPIRE @ #; HPERSIST @ FIELDS 1 f",
    """EVAL "redis.call('SET', ARGV[1], 1, 'PX', #)" 0 @""",
    "SELECT 9; SET @ v PX #; MOVE @ {db}",
    "SELECT 9; SET x@ v PX #; COPY x@ @ DB {db}",
]
_EXPIRING_FIELDS = [
    "HSETEX @ PX # FIELDS 1 f v",
    "HSET @ f v g v; HEXPIRE @ 99 FIELDS 2 f g; HPEXPIRE @ # FIELDS 1 f",
    "HSETEX @ PX 700 FIELDS 1 f v; HGETEX @ PX # FIELDS 1 f",
    "HSETEX x@ PX # FIELDS 1 f v; RENAME x@ @",
    "HSETEX x@ PX # FIELDS 1 f v; COPY x@ @",
    "SELECT 9; HSETEX @ PX # FIELDS 1 f v; MOVE @ {db}",
]
_PUBLISHING = [
    "SADD {0} v; PUBLISH {1} {0}",
    "MULTI; SADD {0} v; INCR count; PUBLISH {1} {0}; EXEC",
    """EVAL "redis.call('SADD', KEYS[1], 1) redis.call('PUBLISH', '{1}', '{0}')" 1 {0}""",
]
_LOCKING = [
    "SET @ v NX PX #; GET @",
    """EVAL "redis.call('SET', KEYS[1], 1, 'PX', #) return redis.call('GET', KEYS[1])" 1 @""",
]
_WAKING = {
    "BLPOP y@ @ 0|BLMOVE @ z@ LEFT LEFT 0|BLMPOP 0 2 y@ @ LEFT": [
        "RPUSH @ 1 2",
        "RPUSH x@ 1 2; RENAME x@ @",
        "RPUSH x@ 1 2; SORT x@ STORE @",
        "RPUSH x@ 1 2; LMOVE x@ @ LEFT LEFT; BLMOVE x@ @ LEFT LEFT 1",
        "MULTI; RPUSH @ 1 2; GET x@; EXEC",
        """EVAL "redis.call('RPUSH', ARGV[1], 1, 2)" 0 @""",
        "SELECT 9; RPUSH @ 1 2; MOVE @ {db}",
        "SELECT 9; RPUSH x@ 1 2; COPY x@ @ DB {db}",
    ],
    "BZPOPMIN @ 0|BZMPOP 0 1 @ MIN": ["ZADD @ 1 a 2 b", "SADD x@ a b; ZUNIONSTORE @ 1 x@"],
    "XREAD BLOCK 0 STREAMS s@ $|XREADGROUP GROUP g c COUNT 1 BLOCK 0 STREAMS s@ >": [
        "XADD s@ * f 1; XADD s@ * f 2"
    ],
}


def _fill(text, key, life=0, database=0):
    return text.replace("@", key).replace("#", str(life)).format(db=database)


def _tracking(run, database, mode, kind, key):
    """Return a client that caches one key, and reports its invalidation."""

    def invalidate(keys):
        if keys is None:  # A node may empty a cache, which then holds nothing to invalidate.
            run.ledger.settle(kind, key, run.now())
        elif key in keys:
            run.saw(kind, key)

    return Redis(run, database, f"CLIENT TRACKING ON {mode}", invalidate)


async def limiter(run):
    """Requests on many keys or fields, of which some expire all the time."""
    random = run.random
    redis, keys = Redis(run, random.choice((0, 2))), [f"l{n}" for n in range(60)]
    for text in ("SET @ 1 PX #", "HSETEX limits PX # FIELDS 1 @ 1"):
        await redis(";".join(_fill(text, key, random.randint(500, 15_000)) for key in keys))
    listed, counts = " ".join(keys), ";".join(f"INCR {key}" for key in keys[:30])
    on_many_values = counts, f"MULTI; {counts}; EXEC", f"HEXPIRE limits 9 NX FIELDS 60 {listed}"
    writes = f"DEL {listed}", "SET l0 1 NX PX 300", "HINCRBY limits l1 1"
    reads = f"MGET {listed}", "HGETALL limits", "SCAN 0", "DBSIZE", "RANDOMKEY", "KEYS l*"

    async def ask():
        request = random.choice(on_many_values + writes + reads)
        if request in on_many_values:
            await redis(request, EXPIRY_WAIT, refusal="keep expiring")
        else:
            await redis(request)

    await run.past()
    run.forever(ask, 500)


async def events(run):
    """A subscriber hears of messages, writes and expiries, from before or after the past."""
    database = run.random.choice((0, 1))
    causes, channels = partial(run.causes, is_stored=False), f"__keyevent@{database}__"

    def hear(_, channel, key):
        run.saw(f"event {channel.rpartition(':')[2]}", key)
        run.saw(f"event {channel.rpartition(':')[2]}, after two writers", key)

    async def renew(redis, key, life):
        await run.sleep(0, 2)
        await redis(f"SET {key} v PX {life + run.random.choice((0, 100))}")

    async def act(name, life):
        one, other = Redis(run, database), Redis(run, database)
        await gather(one.open(), other.open())
        for kind, ways in (("expired", _EXPIRING), ("hexpired", _EXPIRING_FIELDS)):
            key = f"{kind}{(way := run.random.randrange(len(ways)))}:{name}"
            with causes(f"event {kind}", key, life, SWEPT):
                await Redis(run, database)(_fill(ways[way], key, life, database))
        with causes("event expired, after two writers", key := f"both:{name}", life, SWEPT):
            await gather(renew(one, key, life), renew(other, key, life))
        if name.startswith("new"):
            with causes("event sadd", name), causes("event message", name):
                await one(run.random.choice(_PUBLISHING).format(name, f"{channels}:message"))

    run.forever(Redis(run, 0, f"PSUBSCRIBE {channels}:*", hear).open, 100)
    await run.arrivals(act, 250, old=10)


async def cache(run):
    """A client-side cache, which reads a key again as soon as it is invalidated."""
    mode, database = run.random.choice(("", " NOLOOP", " BCAST")), run.random.choice((0, 1))
    reads, cached = {}, set()  # By key, the kind and the command; and what need not be read.
    comes_late = run.random.random() < 0.5

    def invalidate(keys):
        cached.difference_update(keys or set(cached))

    async def read_missing():
        if comes_late:
            await run.stage.is_healthy.wait()
        if redis.transport is None:
            cached.clear()
        for key in sorted(reads.keys() - cached):
            cached.add(key)
            if await redis(reads[key][1]) is None:
                run.saw(reads.pop(key)[0], key)

    async def act(name, life):
        how = run.random.choice(["expiry", "field"] + ["deletion"] * name.startswith("new"))
        kind, key, writer = f"cache{mode}, {name[:3]} {how}", f"c:{name}", Redis(run, database)
        if how == "deletion":
            await writer(f"SET {key} v")
            reads[key] = kind, f"GET {key}"
            await run.sleep(life / 10)
            with run.causes(kind, key):
                await writer(f"DEL {key}")
            return
        ways = _EXPIRING[:8] if how == "expiry" else _EXPIRING_FIELDS
        with run.causes(kind, key, life, SWEPT):
            await writer(_fill(run.random.choice(ways), key, life, database))
        reads[key] = kind, f"GET {key}" if how == "expiry" else f"HGET {key} f"

    async def block():
        """Another thread of the client uses the connection of a cached key for a pop."""
        kind = "cache of a blocked client"
        shared = _tracking(run, 0, "", kind, "shared")
        run.spawn(shared("GET shared; BLPOP nothing 2", wait=2_000))
        await run.sleep(200)
        with run.causes(kind, "shared"):
            await Redis(run)("SET shared v")

    redis = Redis(run, database, f"CLIENT TRACKING ON{mode}", invalidate)
    run.forever(read_missing, 10)
    await run.arrivals(act, 200, old=15)
    await block()


async def locks(run):
    """With NOLOOP, a client that writes a key and then reads it hears when it loses the key."""
    kind, database = "cache with NOLOOP", run.random.choice((0, 1))

    async def act(name, life):
        key = f"lock:{name}"
        holder = _tracking(run, database, "NOLOOP", kind, key)
        take = _fill(run.random.choice(_LOCKING), key, life)
        if run.random.random() < 0.5:
            with run.causes(kind, key, life, SWEPT):
                await holder(take)
        else:
            await holder(take)
            await run.sleep(life / 10)
            with run.causes(kind, key):
                await Redis(run, database)(f"DEL {key}")

    await run.arrivals(act, 400)


async def flushes(run):
    """A flush of expiring keys is answered, and empties a cache at once."""
    database = run.random.choice((0, 1))
    writer, mode = Redis(run, database), run.random.choice(("", "BCAST"))
    is_emptied = Event()

    def invalidate(keys):
        if keys is None:
            is_emptied.set()

    async def fill():
        lives = [run.random.randint(100, 9_000) for _ in range(40)]
        await writer(";".join(f"SET f{life} v PX {life}" for life in lives))

    async def await_invalidation(number):
        await is_emptied.wait()
        run.saw("cache after a flush", number)

    reader = Redis(run, database, f"CLIENT TRACKING ON {mode}", invalidate)
    await reader.open()
    await fill()
    await run.past()
    for number in range(4):
        await writer("SET flushed v")
        await reader("GET flushed")
        is_emptied.clear()
        run.spawn(await_invalidation(number))
        with run.causes("cache after a flush", number):
            await writer(run.random.choice(("FLUSHDB", "FLUSHDB ASYNC", "FLUSHALL")))
        await fill()
        await run.sleep(500, 2_500)


async def workers(run):
    """Two clients block on a key, and one request has something for both."""
    database = run.random.choice((0, 1))

    async def wait(command, name):
        if await Redis(run, database)(command, wait=200_000):
            run.saw("blocked client wakes", name)

    async def work(name, life):
        pops = run.random.choice(list(_WAKING))
        push, key = run.random.choice(_WAKING[pops]), f"w:{name}"
        await Redis(run, database)(f"XGROUP CREATE s{key} g $ MKSTREAM")
        waits = [_fill(run.random.choice(pops.split("|")), key) for _ in range(2)]
        tasks = {n: run.spawn(wait(pop, (name, push, n))) for n, pop in enumerate(waits)}
        await run.sleep(life / 5)
        await run.past()
        with ExitStack() as stack:
            for n in (n for n, task in tasks.items() if not task.done()):
                stack.enter_context(run.causes("blocked client wakes", (name, push, n)))
            await Redis(run, database)(_fill(push, key, 0, database))
        with run.causes("blocked client times out", name, 500):
            idle = run.spawn(Redis(run, database)("BLPOP idle 0.5", wait=500))
        idle.add_done_callback(lambda _: run.saw("blocked client times out", name))

    for number in range(6):
        run.spawn(work(f"old{number}", 1_000))
    await run.sleep(200)
    await run.arrivals(work, 400)


APPS = limiter, events, cache, locks, flushes, workers
