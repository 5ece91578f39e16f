"""Client-side caches hear of every change, and a node announces its writes from the first one."""

import asyncio
from contextlib import contextmanager, suppress

import pytest

from anel.backup.node.loading import Loader
from anel.data.mutation import TABLE_SIZE
from anel.data.schema.schema import REDIS_TABLE_ID
from anel.doors.kit.backups.restore_orders import Put
from anel.doors.kit.peer_calls import GREETING_MS_MAX
from anel.doors.kit.ring import spawn
from anel.doors.resp import layout
from anel.doors.resp.pubsub.expiries import Expiries
from anel.doors.resp.pubsub.keyspace_events import RENEWAL_MS
from anel.doors.resp.pubsub.registration import Registration
from anel.doors.resp.pubsub.tracking import INVALIDATE_ALL
from anel.doors.resp.server.other_writers import OtherWriters
from anel.doors.resp.session import RespSession
from anel.internode.messages import MessageType
from anel.simulation.world import Weather
from tests.kit.redis_doors import Doors
from tests.kit.streams.connection import Endpoint
from tests.simulation.caches.clients import Cache, Link
from tests.simulation.caches.storm import CacheStorm
from tests.simulation.seeds import seeds
from tests.unit.doors.resp.server.test_tracking_commands import gone


def test_no_cache_is_stale_after_a_storm():
    for seed in seeds(3):
        storm = CacheStorm(seed)
        assert storm.play() == [], seed
        assert storm.counts["compared"] > 40


async def reports_without_asking_the_leader(expiries, key, ends_ms):
    expiries._report(key, ends_ms)


@pytest.mark.parametrize(
    ("owner", "name", "bug"),
    [
        (Registration, "_compare", lambda *_: None),
        (Expiries, "scan", lambda _: None),
        (Expiries, "_check", reports_without_asking_the_leader),
        (OtherWriters, "_on_schema", lambda _: None),
        (RespSession, "_invalidate", lambda it, message, _: it._push(message, in_turn=True)),
    ],
    ids=["losses", "older keys", "the leader's clock", "truncations", "blocked clients"],
)
def test_storms_catch_a_node_that_ignores(monkeypatch, owner, name, bug):
    monkeypatch.setattr(owner, name, bug)
    assert any("cache with" in str(CacheStorm(seed).play()) for seed in range(60))


async def first_write_after_a_restart(ring, is_peer_cut_off):
    """Return the keys of which a cache at node 0 hears, and how long node 1 took to serve."""
    await asyncio.sleep(1.5)
    heard = []
    listener = await Link(lambda keys: heard.extend(keys or ())).open(ring, 0)
    await listener.call("CLIENT TRACKING ON BCAST")
    worker = asyncio.create_task(listener.call("BLPOP jobs 0", timeout_s=None))
    ring.kill(1)
    if is_peer_cut_off:
        ring.power_off(2)
    await asyncio.sleep(0.5)
    ring.start(1)
    began_ns, writer = ring.loop.now_ns, Link()
    while not writer.is_open:
        with suppress(ConnectionRefusedError):
            await writer.open(ring, 1)
    waited_ms = (ring.loop.now_ns - began_ns) // 1_000_000
    await writer.call("SET first 1; RPUSH jobs job")
    await asyncio.sleep(0.25)
    assert worker.result() == ["jobs", "job"]
    return heard, waited_ms


@pytest.mark.parametrize("is_peer_cut_off", [False, True])
def test_a_restarted_node_announces_its_first_write(monkeypatch, is_peer_cut_off):
    # A real door opens long after its links, so their return does not subscribe anybody.
    monkeypatch.setattr("anel.node.door_calls.DoorCalls.peer_returned", lambda *_: None)
    ring = CacheStorm(1)
    ring.start_all()
    scenario = ring.loop.create_task(first_write_after_a_restart(ring, is_peer_cut_off))
    ring.loop.run(20_000, scenario.done)
    heard, waited_ms = scenario.result()
    assert heard[0] == "first"
    assert waited_ms < 250 + GREETING_MS_MAX * is_peer_cut_off
    ring.close()


async def write_that_outlives_its_node(ring):
    await asyncio.sleep(1.5)
    ring.database, row = 0, b"".join(layout.place(REDIS_TABLE_ID, b"k"))
    leader = [bool(node.leadership.leader_of(row)) for node in ring.nodes()].index(True)
    dying, third = (leader + 1) % 3, (leader + 2) % 3
    cache = Cache(ring, third, "", ["k"])
    caching = asyncio.create_task(cache.run())
    writer = await Link().open(ring, dying)
    await asyncio.sleep(0.2)
    ring.network.cut(ring.machines[dying].host, ring.machines[leader].host)
    with suppress(TimeoutError):
        await writer.call("SET k late", timeout_s=0.01)
    ring.kill(dying)
    await asyncio.sleep(0.1)
    ring.start(dying)
    await asyncio.sleep(0.3)
    assert cache.values == {"k": None}
    ring.network.heal()
    await asyncio.sleep(5)
    assert cache.values == {"k": "late"}
    caching.cancel()


def test_a_cache_hears_of_a_write_that_arrives_after_its_nodes_restart(monkeypatch):
    monkeypatch.setattr(Endpoint, "abort", Endpoint.close)  # The kernel delivers what was sent.
    ring = CacheStorm(1)
    ring.start_all()
    scenario = ring.loop.create_task(write_that_outlives_its_node(ring))
    ring.loop.run(20_000, scenario.done)
    scenario.result()
    ring.close()


def cache_at(ring, index, *commands, options=b""):
    # Messages keep their order, as on a real link.
    ring.world.weather = Weather(delay_ms_min=1)
    cache = ring.connect(index)
    for command in (b"HELLO 3", b"CLIENT TRACKING ON" + options, *commands):
        ring.call(cache, command)
    return cache


def test_a_lost_link_empties_a_cache_once_and_once_more_when_it_returns():
    ring = Doors()
    cache = cache_at(ring, 1)
    ring.loses = lambda source, target, message: (
        message[0] == MessageType.DOOR and 2 in (source, target)
    )
    for _ in range(3 * RENEWAL_MS // 200):  # Node 0 writes while node 2 is awaited.
        ring.ask(0, "INCR other")
        ring.world.run(200)
    assert cache.take() == INVALIDATE_ALL
    ring.heal()
    ring.world.run(2 * RENEWAL_MS)
    assert cache.take() == INVALIDATE_ALL


def test_a_greeting_waits_until_the_peers_know_that_the_node_has_joined(monkeypatch):
    ring, greeted = Doors(), []
    newcomer = ring.doors[2]
    with monkeypatch.context() as unaware:
        unaware.setattr(ring.doors[1].calls, "live_peers", lambda: ring.ids[:1])
        cache_at(ring, 1)
        newcomer.calls.greet_peers(
            newcomer.backend, lambda: greeted.append(newcomer.events.are_wanted)
        )
        ring.world.run(300)
    ring.world.run(50)
    assert greeted == [True]


def test_a_node_that_returns_from_a_long_cut_is_subscribed_to_at_once():
    ring = Doors()
    cache_at(ring, 1)
    ring.cut_off(2)
    assert ring.world.run(30_000, lambda: not ring.doors[2].events.are_wanted)
    ring.heal()
    assert ring.world.run(5_000, lambda: ring.node(1).membership.is_alive(ring.ids[2]))
    assert ring.world.run(10, lambda: ring.doors[2].events.are_wanted)


def test_a_renewal_keeps_a_client_that_is_turning_tracking_on():
    ring = Doors()
    cache = cache_at(ring, 1, b"CLIENT TRACKING OFF")
    ring.world.run(RENEWAL_MS - 200)
    ring.loses = lambda _, target, message: message[0] == MessageType.DOOR and target == 2
    ring.call(cache, b"CLIENT TRACKING ON BCAST")
    ring.ask(0, "SET a 1")
    ring.world.run(50)
    assert gone(b"a") in cache.take()


def test_a_write_that_commits_after_its_timeout_is_told_again(monkeypatch):
    monkeypatch.setattr("anel.raft.client.OUTCOME_TIMEOUT_MS", 0)
    ring = Doors()
    ring.ask(0, "SET a old")
    cache = cache_at(ring, 0, b"GET a")
    ring.world.run(100)
    held = []
    with monkeypatch.context() as stalled_disks:
        for index in range(3):
            store = ring.node(index).store
            stalled_disks.setattr(store, "put_journaled", lambda *_: False)
            stalled_disks.setattr(store, "when_durable", lambda done, **_: held.append(done))
        assert "UNKNOWN" in str(ring.ask(0, "SET a new"))
        assert cache.take() == gone(b"a")
        ring.world.run(100)
        assert ring.call(cache, b"GET a") == b"$3\r\nold\r\n"
    for done in held:
        done()
    ring.world.run(1_000)
    assert ring.ask(0, "GET a") == "new"
    assert cache.take() == gone(b"a")


def test_a_cache_is_not_filled_from_a_stale_replica():
    ring = Doors(consistency="ONE")
    ring.ask(0, "SET a old")
    ring.world.run(500)
    cache = cache_at(ring, 2)
    ring.loses = lambda _, target, message: target == 2 and b"fresh" in message
    ring.ask(0, "SET a fresh")
    assert ring.ask(2, "GET a") == "old"
    ring.heal()
    assert ring.call(cache, b"GET a").startswith(b"$5\r\nfresh")


def test_a_key_has_one_expired_event_whichever_writers_message_comes_last():
    ring = Doors(notify_keyspace_events="Ex")
    subscriber = ring.connect(1)
    ring.call(subscriber, b"SUBSCRIBE __keyevent@0__:expired")
    ring.world.run(200)
    ring.delays = lambda source, _, message: source == 2 and message[0] == MessageType.DOOR
    ring.ask(2, "SET shortened v PX 900", "SET prolonged v PX 300")
    ring.ask(0, "SET shortened v PX 600", "SET prolonged v PX 600")
    ring.world.run(10)
    ring.deliver()
    ring.world.run(1_500)
    heard = subscriber.take()
    assert (heard.count(b"shortened"), heard.count(b"prolonged")) == (1, 1)


def test_a_cache_hears_of_a_restored_key_and_of_its_expiry():
    ring = Doors()
    cache = cache_at(ring, 1, options=b" BCAST")
    ring.world.run(500)
    node = ring.node(0)
    table = node.schema.table("redis", "data")
    head = layout.Head(layout.KeyType.STRING, b"v", 1, ring.ring.now_ms() + 1_000)
    record = b"".join(layout.place(table.id, b"a"))[TABLE_SIZE:], layout.head_row(head)
    spawn(lambda: Loader(node).put(table, Put("redis.data", [record])), lambda _: None)
    ring.world.run(500)
    assert cache.take() == INVALIDATE_ALL
    ring.world.run(700)
    assert cache.take() == gone(b"a")


@contextmanager
def wrong_clock(ring, index, hours):
    ring.ring.skew(ring.indexes[index], hours * 3_600_000_000)
    yield
    ring.ring.skew(ring.indexes[index], 0)


@pytest.mark.parametrize("hours", [1, -1])
def test_expiries_are_told_on_time_after_a_clock_was_wrong_for_a_moment(hours):
    ring = Doors()
    cache = cache_at(ring, 1, options=b" BCAST")
    more_than_are_checked_at_once = [f"SET late{number} v EX 16" for number in range(70)]
    ring.ask(0, *more_than_are_checked_at_once, "SET soon v PX 200")
    ring.world.run(100)
    with wrong_clock(ring, 1, hours):
        ring.world.run(300)
    ring.world.run(2 * RENEWAL_MS)
    ring.ask(0, "SET a v PX 500")
    ring.world.run(100)
    cache.take()
    ring.world.run(1_000)
    assert cache.take() == gone(b"a")
    ring.world.run(6_000)
    assert cache.take().count(b"late") == 70


def test_a_key_that_is_read_while_the_clock_is_ahead_is_invalidated_at_its_expiry():
    ring = Doors()
    ring.ask(0, "SET a v EX 9")
    cache = cache_at(ring, 1)
    with wrong_clock(ring, 1, hours=1):
        read = ring.begin(cache, "GET a")
    assert read.reply() == "v"
    ring.world.run(10_000)
    assert cache.take() == gone(b"a")
