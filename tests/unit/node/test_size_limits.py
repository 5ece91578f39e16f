"""A Redis database with a size limit refuses to grow, or evicts, and nothing else notices."""

from itertools import count
from random import Random

import pytest

from anel.data.schema.schema import REDIS_TABLE_ID
from anel.derived import limited as limited_module
from anel.doors.kit.ring import limited_of
from anel.doors.resp.databases import DATABASES
from anel.doors.resp.state import eviction
from anel.doors.resp.state.eviction import Evictor
from anel.doors.resp.state.sizes import DatabaseBytes
from anel.limits import DISK_HEADROOM_BYTES, SIZE_REPORT_MS
from anel.runtime.admin.disks import limit_warnings
from anel.simulation.ring import Parts
from anel.storage.summary import after
from tests.kit.logins import role
from tests.kit.redis_doors import Doors
from tests.process.kit.evidence import by_length

LIMIT = 50_000
VALUE = "v" * 900
TICKS_MS = 3 * SIZE_REPORT_MS


class Cache(Doors):
    """A ring, of which one database has a limit."""

    def __init__(self, database=1, policy="noeviction", size=LIMIT, **options):
        super().__init__(**options)
        self.database, self._numbers = database, count()
        assert self.do(f"CONFIG SET maxmemory {size} maxmemory-policy {policy}") == "OK"
        self.wait()

    def do(self, *commands, through=1):
        return self.ask(self.connect(through, self.database), *commands)

    def wait(self, duration_ms=TICKS_MS):
        self.world.run(duration_ms, lambda: False)

    def limited(self, index=0):
        return self.node(index).replica.room.limits[REDIS_TABLE_ID].named(str(self.database))

    def info(self, name, through=0):
        lines = self.do("INFO memory stats", through=through).split()
        return int(next(line for line in lines if line.startswith(f"{name}:")).split(":")[1])

    def write(self, number, options="", through=1):
        """Set so many new keys at once, and return the errors."""
        commands = [f"SET key:{next(self._numbers)} {VALUE} {options}" for _ in range(number)]
        pending = self.begin(self.connect(through, self.database), *commands, settle_ms=0)
        pending.reply()
        return [str(reply) for reply in pending._replies if reply != "OK"]

    def recounted(self, index=0):
        """Return what a new scan of a node's rows counts."""
        node = self.node(index)
        counted = DatabaseBytes(node.store, REDIS_TABLE_ID, str(self.database), lambda _: ())
        while not counted.is_complete:
            counted.count_page(lambda _, error: pytest.fail(repr(error)))
        counted.expire(node.env.wall_us() // 1000)
        return counted.sums[()].total


def is_refused(reply):
    return "OOM command not allowed when used memory > 'maxmemory'. Q13: database" in str(reply)


@pytest.mark.parametrize(("database", "copies"), [(0, 3), (1, 3), (1, 1)])
def test_only_the_full_database_refuses_and_it_still_takes_reads_and_deletions(
    database, copies
):
    cache = Cache(database, copies=copies)
    assert cache.do("RPUSH jobs a b") == "2"
    errors = cache.write(70)
    assert errors
    assert all(map(is_refused, errors))
    cache.wait()
    assert all(0.9 * LIMIT < cache.info("used_memory", at) < 1.2 * LIMIT for at in range(3))
    growing = (
        [f"SET new {VALUE * 2}"],
        [f"HSET hash field {VALUE * 2}"],
        [f"MSET {{a}}1 {VALUE} {{b}}2 {VALUE}"],
        ["MULTI", f"RPUSH jobs {VALUE * 2}", "EXEC"],
    )
    assert all(is_refused(cache.do(*commands)) for commands in growing)
    assert "database" in limit_warnings(cache.node(2), names_buckets=False)[0]
    assert cache.ask(0, "SELECT 2", f"SET other {VALUE * 100}") == "OK"
    assert cache.ask(0, "SELECT 2", "CONFIG GET maxmemory") == ["maxmemory", "0"]
    assert cache.do("LPOP jobs") == "a"
    assert cache.do(["DEL", *cache.do("KEYS key:*")[:20]]) == "20"
    assert cache.write(5) == []
    assert cache.do("CONFIG SET maxmemory 0") == "OK"
    assert cache.write(60) == []
    assert not cache.node(0).replica.room.limits


@pytest.mark.parametrize("seed", range(by_length(2, 40)))
def test_the_count_equals_a_new_scan_whatever_is_written_deleted_or_expires(seed, monkeypatch):
    monkeypatch.setattr(limited_module, "_TURN_MS", 20)  # So that writes meet the scans.
    monkeypatch.setattr("anel.derived.live_bytes._PAGE", 1)
    cache, random = Cache(seed % 2, size="1gb", seed=seed), Random(seed)
    forms = (
        *("SET K V", "SET K V PX 300", "APPEND K V", "DEL K", "PEXPIRE K 200", "PERSIST K"),
        *("RPUSH K V V", "LPOP K", "HSET K V V", "SADD K V", "SPOP K", "ZADD K 1 V"),
        *("XADD K * f V", "RENAME K K", "COPY K K REPLACE", "EXPIRE K 1000"),
    )
    draw = {"K": lambda: f"k{random.randrange(12)}", "V": lambda: "v" * random.randint(1, 200)}
    for step in range(150):
        cache.do([draw[it]() if it in draw else it for it in random.choice(forms).split()])
        if step == 100:
            cache.node(0).replica.room.limits[REDIS_TABLE_ID].count_again()
    cache.wait(2_000)
    assert {cache.limited(at).used_bytes for at in range(3)} == {cache.recounted()} != {0}
    cache.do(*(f"PEXPIRE k{number} 100" for number in range(12)))
    cache.wait()
    assert [cache.limited(at).used_bytes for at in range(3)] == [0, 0, 0]


@pytest.mark.parametrize("command", ["FLUSHDB", "FLUSHALL"])
def test_a_flush_makes_room_at_once(command):
    cache = Cache()
    assert cache.write(60)
    assert cache.do(command) == "OK"
    assert cache.write(40) == []


def test_the_limit_holds_under_a_new_leader_and_before_a_restarted_node_has_counted(
    monkeypatch,
):
    cache = Cache()
    assert cache.write(60)
    cache.wait(2_000)
    cache.stop(0)
    cache.elect(1)
    assert len(cache.write(10)) == 10
    monkeypatch.setattr(limited_module, "_TURN_MS", 60_000)
    for index in (1, 2):
        cache.stop(index)
    for index in range(3):
        cache.start(index)
    assert cache.world.run(10_000, cache.leaders)
    assert not cache.limited().count.is_complete
    assert all(map(is_refused, errors := cache.write(10)))
    assert len(errors) == 10


@pytest.mark.parametrize("policy", ["noeviction", "allkeys-lru"])
def test_nodes_add_up_a_database_that_is_spread_over_a_larger_ring(policy):
    cache = Cache(0, policy, copies=2, ring={"nodes": 5})
    errors = []
    for _ in range(20):
        errors += cache.write(4)
        cache.wait(SIZE_REPORT_MS)
    cache.wait()
    assert bool(errors) == (policy == "noeviction")
    stored = sum(map(cache.recounted, range(5))) // 2
    assert {cache.limited(at).used_bytes for at in range(5)} == {stored}
    assert 0.8 * LIMIT < stored < 1.2 * LIMIT


@pytest.mark.parametrize("database", [0, 1])
def test_a_burst_waits_for_evictions_which_are_counted_announced_and_free_their_space(database):
    cache = Cache(database, "allkeys-lru")
    assert cache.do("CONFIG SET notify-keyspace-events Egee") == "OK"
    listener = cache.begin(2, f"PSUBSCRIBE __keyevent@{database}__:*").client
    peaks = []
    store = cache.node(0).store
    write_rows = store.write_rows

    def note_peak(*arguments):
        write_rows(*arguments)
        peaks.append(cache.limited().used_bytes)

    store.write_rows = note_peak
    # Between groups a pipeline goes command by command, so a burst takes many connections there.
    clients = 1 if database else 60
    commands = [f"SET key:{number} {VALUE}" for number in range(120)]
    burst = [
        cache.pipe(1, f"SELECT {database}", *commands[at::clients]) for at in range(clients)
    ]
    assert {reply for each in burst for reply in each.replies()} == {"OK"}
    cache.wait()
    kept = int(cache.do("DBSIZE"))
    # Each of database 0's three leaders may let a tenth pass before it sees the others' writes.
    assert LIMIT < max(peaks) < (1.2 if database else 1.3) * LIMIT
    assert 0.9 * LIMIT < cache.info("used_memory") <= LIMIT
    assert [cache.info("evicted_keys", at) for at in range(3)] == [120 - kept] * 3
    heard = listener.take()
    assert (heard.count(b"__:evicted"), heard.count(b"__:del")) == (120 - kept, 0)
    rows = store.page(REDIS_TABLE_ID, after(REDIS_TABLE_ID), 1_000, 1 << 30).records
    assert sum(VALUE.encode() in raw for _, raw in rows) == kept
    assert not limit_warnings(cache.node(0), names_buckets=True)
    assert is_refused(cache.do(f"SET huge {'v' * LIMIT}"))


def test_with_no_touch_only_the_command_touch_counts_as_a_use():
    cache = Cache(1, "allkeys-lru")
    cache.do("GET a", "CLIENT NO-TOUCH on", "GET b", "TOUCH c", "CLIENT NO-TOUCH off", "GET d")
    used_ms = cache.node(1).replica.room.limits[REDIS_TABLE_ID].recent_use.used_ms
    used = [key for key in "abcd" if used_ms(DATABASES[1].name(key.encode()))]
    assert used == ["a", "c", "d"]


def test_writes_are_refused_if_no_eviction_makes_room(monkeypatch):
    monkeypatch.setattr(Evictor, "__call__", lambda _: None)
    errors = Cache(policy="allkeys-lru").write(60)
    assert errors
    assert [each for each in errors if "retry after a pause" not in each] == []


def test_a_lowered_limit_loads_only_a_bounded_share_of_its_victims_at_once(monkeypatch):
    monkeypatch.setattr(eviction, "_BATCH_BYTES", 2 * len(VALUE))
    cache, evict, batches = Cache(policy="allkeys-lru"), Evictor._evict, []

    async def count_victims(evictor, victims):
        batches.append(len(victims))
        return await evict(evictor, victims)

    monkeypatch.setattr(Evictor, "_evict", count_victims)
    assert cache.write(40) == []
    assert cache.do(f"CONFIG SET maxmemory {LIMIT // 5}") == "OK"
    assert cache.world.run(5_000, lambda: cache.limited().used_bytes <= LIMIT // 5)
    assert max(batches) == 2


def test_a_large_collection_is_evicted_whole():
    cache = Cache(policy="allkeys-lru")
    assert cache.do(["RPUSH", "old", *[VALUE] * 30]) == "30"
    assert cache.write(40) == []
    cache.wait()
    assert (cache.do("EXISTS old"), cache.do("DBSIZE")) == ("0", "40")


def test_volatile_lru_evicts_no_key_without_expiry_and_then_refuses():
    cache = Cache(policy="volatile-lru")
    assert cache.write(20) == []
    assert cache.write(80, "EX 1000") == []
    assert cache.do(["EXISTS", *(f"key:{number}" for number in range(20))]) == "20"
    errors = cache.write(60)
    assert all(map(is_refused, errors))
    assert cache.write(1) != []
    cache.wait()
    lasting = [key for key in cache.do("KEYS *") if cache.do(f"TTL {key}") == "-1"]
    assert len(lasting) == 80 - len(errors)


def test_a_key_that_loses_its_expiry_after_it_was_chosen_stays(monkeypatch):
    cache = Cache(policy="volatile-lru")
    evict = Evictor._evict

    async def persist_first(evictor, victims):
        monkeypatch.undo()
        spared.extend(victim.key.decode() for victim in victims)
        cache.begin(cache.connect(0, 1), *(f"PERSIST {key}" for key in spared), settle_ms=0)
        await evictor._ring.sleep(50)
        return await evict(evictor, victims)

    spared = []
    monkeypatch.setattr(Evictor, "_evict", persist_first)
    assert cache.write(60, "EX 1000") == []
    cache.wait()
    assert cache.do(["EXISTS", *spared]) == str(len(spared)) != "0"


def test_reads_at_a_follower_keep_keys_and_write_nothing():
    cache = Cache(policy="allkeys-lru")
    assert cache.write(40) == []
    hot = [f"GET key:{number}" for number in range(10)]
    for _ in range(12):
        last = cache.member(0).log.last
        cache.do(*hot, through=2)
        cache.wait(2 * SIZE_REPORT_MS)
        assert cache.member(0).log.last == last
        assert cache.write(10) == []
        cache.wait(2 * SIZE_REPORT_MS)
    assert cache.do(["EXISTS", *(f"key:{number}" for number in range(40))]) == "10"


def test_an_eviction_ends_with_its_limit():
    cache = Cache(policy="allkeys-lru", size="1gb")
    assert cache.write(100) == []
    limited = cache.limited()
    assert cache.do("CONFIG SET maxmemory 0") == "OK"
    assert limited.excess_bytes == 0
    assert limited_of(cache.doors[0].backend, REDIS_TABLE_ID, "1") is None


def test_a_pipeline_sees_the_limit_that_it_has_set():
    assert Doors().ask(1, "CONFIG SET maxmemory 1k", "CONFIG GET maxmemory")[1] == "1000"


@pytest.mark.parametrize(
    ("permission", "rules", "sets_limit", "sets_events"),
    [
        ("MODIFY", "", False, False),
        ("ALTER", "", True, False),
        ("MODIFY", "+@all", False, True),
        ("ALTER", "+@all", True, True),
    ],
)
def test_a_limit_needs_alter_which_allows_no_other_setting(
    permission, rules, sets_limit, sets_events
):
    ring = Doors()
    ana = role("ana", "secret", redis=rules).granted("data/redis/data", permission)
    ring.node(1).roles.take({"ana": ana})
    for setting, is_allowed in (
        ("maxmemory 1mb", sets_limit),
        ("maxmemory-policy allkeys-lru", sets_limit),
        ("notify-keyspace-events KEA", sets_events),
    ):
        reply = ring.ask(1, "AUTH ana secret", f"CONFIG SET {setting}")
        assert ("OK" if is_allowed else "NOPERM") in str(reply)


def small_disks(node):
    """Size a node's disk to hold about five times the limit."""
    store = node.store

    def used_bytes():
        rows = store.page(REDIS_TABLE_ID, after(REDIS_TABLE_ID), 10_000, 1 << 30).records
        return sum(len(key) + len(raw) for key, raw in rows)

    node.purging.settle_us, node.purging.interval_s = 0, 3_600
    store.disk_bytes = used_bytes
    store.free_bytes = lambda: DISK_HEADROOM_BYTES + 5 * LIMIT - used_bytes()


@pytest.mark.parametrize("form", ["SET K V PX 100", "HSET K field V"])
def test_a_cache_whose_garbage_outruns_the_purge_is_refused_alone_until_that_is_gone(form):
    cache = Cache(policy="allkeys-lru", ring={"parts": Parts(prepare=small_disks)})
    assert cache.ask(0, "SELECT 2", "CONFIG SET maxmemory 1mb") == "OK"
    command = form.replace("V", VALUE * 10)
    for number in range(40):
        reply = cache.do(command.replace("K", str(number)))
        assert cache.ask(0, "SELECT 2", "RPUSH jobs job") == str(number + 1)
        cache.wait(SIZE_REPORT_MS // 2)
    assert is_refused(reply)
    assert "deleted and expired data" in limit_warnings(cache.node(2), names_buckets=False)[0]
    assert cache.world.run(60_000, lambda: not cache.limited().garbage_warning)
    assert cache.write(1) == []


def test_overwrites_that_do_not_make_the_store_grow_are_not_refused():
    cache = Cache(ring={"parts": Parts(prepare=small_disks)})
    for _ in range(40):
        assert cache.do(f"SET key {VALUE * 20}") == "OK"
        cache.wait(SIZE_REPORT_MS // 2)
