"""What Redis guarantees about moments holds on a simulated ring, whose clock the test moves."""

import pytest

from anel.config import Resp
from anel.doors.resp.scripts.texts import ScriptTexts
from anel.runtime.host.languages import teach_scripts
from tests.kit.redis_doors import Doors
from tests.unit.doors.resp.fake_lua import Interpreters

# Far less than the five seconds after which a blocked client may look again by itself.
AT_ONCE_MS = 200

# What is there at first, what the client waits for, and the commands that must wake it.
WAKING = {
    "RENAME": ("RPUSH a 1", "BLPOP b 0", "RENAME a b"),
    "COPY": ("RPUSH a 1", "BLPOP b 0", "COPY a b"),
    "LMOVE": ("RPUSH a 1", "BLPOP b 0", "LMOVE a b LEFT LEFT"),
    "SORT": ("RPUSH a 1", "BLPOP b 0", "SORT a STORE b"),
    "EVAL": ("PING", "BLPOP b 0", "EVAL redis.call('RPUSH',ARGV[1],1) 0 b"),
    "EXEC": ("PING", "BLPOP b 0", "MULTI; SET a 1; RPUSH b 1; EXEC"),
    "MOVE": ("SELECT 2; RPUSH b 1", "BLPOP b 0", "MOVE b 0"),
    "COPY DB": ("SELECT 2; RPUSH a 1", "BLPOP b 0", "COPY a b DB 0"),
    "ZUNIONSTORE": ("ZADD a 1 x", "BZPOPMIN b 0", "ZUNIONSTORE b 1 a"),
    "ZRANGESTORE": ("ZADD a 1 x", "BZPOPMIN b 0", "ZRANGESTORE b a 0 -1"),
    "stream": ("XADD a * f 1", "XREAD BLOCK 0 STREAMS b $", "RENAME a b"),
}


@pytest.mark.parametrize("way", WAKING)
def test_any_command_that_fills_a_key_ends_the_wait_for_it(way):
    setup, wait, fill = WAKING[way]
    ring = Doors()
    for node in range(3):
        teach_scripts(ring.node(node), Interpreters(), ScriptTexts(), Resp())
    writer = ring.connect(2)
    ring.ask(writer, *setup.split(";"))
    waiter = ring.begin(1, wait, settle_ms=AT_ONCE_MS)
    assert not waiter.is_answered
    ring.ask(writer, *fill.split(";"))
    assert "'b'" in str(waiter.reply(within_ms=AT_ONCE_MS))


@pytest.mark.parametrize("pusher", range(3))
@pytest.mark.parametrize(
    ("pop", "push"), [("BLPOP", "RPUSH k a b c d"), ("BZPOPMIN", "ZADD k 1 a 2 b 3 c 4 d")]
)
def test_the_waiters_of_one_node_are_served_in_the_order_of_their_arrival(pop, push, pusher):
    ring = Doors()
    waiters = [ring.begin(1, f"{pop} k 0") for _ in range(4)]
    ring.ask(pusher, push)
    assert [waiter.reply()[1] for waiter in waiters] == list("abcd")


def test_the_blocked_consumers_of_one_node_are_served_in_turn():
    ring = Doors()
    ring.ask(0, "XGROUP CREATE k g $ MKSTREAM")
    read = "XREADGROUP GROUP g {} COUNT 1 BLOCK 0 STREAMS k >"
    consumers = [ring.begin(2, read.format(name)) for name in "abcde"]
    added = ring.ask(0, "MULTI", *["XADD k * f 1"] * 5, "EXEC")
    replies = [consumer.reply() for consumer in consumers]
    assert replies == [[["k", [[each, ["f", "1"]]]]] for each in added]


def test_every_blocked_reader_of_a_stream_gets_a_new_entry_at_once():
    ring = Doors()
    readers = [
        ring.begin(each % 3, "XREAD BLOCK 0 STREAMS other news $ $") for each in range(6)
    ]
    added = ring.ask(0, "XADD news * f 1")
    for reader in readers:
        assert reader.reply(within_ms=AT_ONCE_MS) == [["news", [[added, ["f", "1"]]]]]


def test_a_key_expires_within_a_millisecond_of_its_deadline_at_every_node():
    ring = Doors()
    now_ms = ring.doors[0].backend.now_ms
    deadline_ms = now_ms() + 500
    ring.ask(0, f"SET k v PXAT {deadline_ms}")
    for node in range(3):
        assert ring.ask(node, "GET k") == "v"
    ring.world.run(deadline_ms - 30 - now_ms())

    reads, found_early, late_reads = [], [], []
    while now_ms() < deadline_ms + 10:
        started = [ring.pipe(node, "GET k") for node in range(3)]
        reads += started
        if now_ms() > deadline_ms:
            late_reads += started
        if now_ms() < deadline_ms:
            found_early = [read.reply() for read in reads if read.is_answered]
        ring.world.run(1)
    assert set(found_early) == {"v"}
    assert {read.reply() for read in late_reads} == {None}


@pytest.mark.parametrize("database", [0, 4])
def test_the_expiry_or_flush_of_a_watched_key_fails_the_transaction(database):
    ring = Doors()
    watcher, other = ring.connect(1, database), ring.connect(2, database)

    def commits():
        return ring.ask(watcher, "MULTI", "SET result 1", "EXEC") is not None

    ring.ask(other, "SET brief 1 PX 500")
    ring.ask(watcher, "WATCH brief")
    ring.world.run(500)
    assert not commits()
    ring.ask(watcher, "WATCH brief")
    assert commits(), "a key that had expired before WATCH has not changed"

    for flush in "FLUSHDB", "FLUSHALL":
        ring.ask(other, "SET flushed 1")
        ring.ask(watcher, "WATCH flushed")
        ring.ask(other, flush)
        assert not commits(), flush


@pytest.mark.parametrize(
    "commands",
    [["INCR a"], ["MULTI", "INCR a", "INCR b", "INCR c", "EXEC"]],
    ids=["one", "multi"],
)
def test_a_killed_connection_is_closed_only_after_the_reply_to_its_running_command(commands):
    ring = Doors()
    victim = ring.connect(1)
    number = ring.ask(victim, "CLIENT ID")
    running = ring.begin(victim, *commands, settle_ms=0)
    assert ring.pipe(1, f"CLIENT KILL ID {number}").reply() == "1"
    assert not running.is_answered
    assert not victim.is_closed
    assert running.reply() in ("1", ["1", "1", "1"])
    assert victim.is_closed
    assert ring.ask(2, "INCR a") == "2"
