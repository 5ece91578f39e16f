"""A ring removes expired hash fields by itself, tells of it, and restores their deadlines."""

import re

import pytest

from anel.data.schema.schema import REDIS_TABLE_ID
from anel.doors.resp.element_rows import element_of
from anel.doors.resp.state import key_counts
from anel.simulation.world import Weather
from anel.storage.summary import after
from bench.counting import Lines
from tests.kit.redis_doors import Doors
from tests.simulation.scenarios.test_packed_hashes import Ring


def values(ring):
    return [element.value for raw in ring.stored() if (element := element_of(raw))]


def expiring(count, ttl_ms, value="gone"):
    pairs = (word for number in range(count) for word in (f"{value}{number}", value))
    return ["HSETEX", "h", "PX", ttl_ms, "FIELDS", count, *pairs]


@pytest.mark.parametrize("database", [0, 3])
def test_expired_fields_go_without_another_write_also_after_a_restart(database):
    ring = Ring()
    ring.ask(
        ring.connect(1, database), "HSET h lasting 1", expiring(600, 3_000), "COPY h other"
    )
    assert values(ring).count(b"gone") == 1_200
    ring.stop(0)
    ring.start(0)
    ring.world.run(5_000)
    assert len(values(ring)) == 2 * 4  # The head, the field, its place and the index's root.
    assert ring.ask(ring.connect(2, database), "HGETALL other") == ["lasting", "1"]
    assert all(ring.node(index).sweeper.is_idle for index in range(3))


@pytest.mark.parametrize(
    "ending", ["DEL h", "SET h text", "PEXPIRE h 50", "HDEL h gone0", "PING"]
)
def test_no_timer_outlasts_its_hash(ending):
    ring = Ring()
    ring.ask(0, expiring(1, 500), ending)
    ring.world.run(1_500)
    assert ring.node(0).store.entries(REDIS_TABLE_ID, after(REDIS_TABLE_ID), 9) == []


def test_writes_remove_expired_fields_while_the_sweeps_lag():
    ring = without_sweeps(Ring())
    ring.ask(0, "HSET h lasting 1", expiring(10, 1))
    ring.world.run(6_000)
    ring.ask(0, expiring(3, 60_000, "new"))
    assert values(ring).count(b"gone") == 4


def without_sweeps(ring):
    for index in range(3):
        ring.node(index).sweeper.stop()
    return ring


@pytest.mark.parametrize("command", ["RENAME", "COPY"])
def test_an_expired_field_does_not_return_under_a_new_name_after_an_election(command):
    ring = without_sweeps(Ring())
    old, new = (f"{{{ring.partition.tag.decode()}}}{name}" for name in ("old", "new"))
    ring.ring.skew(ring.indexes[0], 400_000)
    ring.ask(0, f"HSET {old} lasting 1", f"HSETEX {old} PX 50 FIELDS 1 gone 1")
    ring.world.run(60)
    assert ring.ask(0, f"HKEYS {old}") == ["lasting"]
    ring.campaign(1)
    assert ring.world.run(200, lambda: ring.leaders() == [1])
    assert ring.ask(1, f"{command} {old} {new}", f"HKEYS {new}") == ["lasting"]


@pytest.mark.parametrize("command", ["RENAME", "COPY"])
def test_an_expired_field_does_not_return_at_a_leader_whose_clock_is_behind(command):
    ring = without_sweeps(Doors(copies=1))
    ring.ring.skew(ring.indexes[0], 400_000)
    old = f"{{{ring.partition.tag.decode()}}}old"
    for new in "abcd":
        many = ["HSETEX", old, *expiring(300, 50)[2:]]
        ring.ask(0, f"HSET {old} lasting 1", f"HSETEX {old} EX 99 FIELDS 1 later 1", many)
        ring.world.run(60)
        assert ring.ask(0, f"HLEN {old}") == "2"
        assert ring.ask(0, f"{command} {old} {new}", f"HLEN {new}") == "2"
        assert int(ring.ask(0, f"HTTL {new} FIELDS 1 later")[0]) > 0


def test_a_rename_tells_of_the_expired_fields_that_it_leaves_out():
    ring = without_sweeps(Ring())
    ring.ask(0, "CONFIG SET notify-keyspace-events KA", "HSET h lasting 1", expiring(1, 50))
    ring.call(listener := ring.connect(0), b"SUBSCRIBE __keyspace@0__:new")
    ring.world.run(100)
    ring.ask(0, "RENAME h new")
    ring.world.run(100)
    assert re.findall(rb":new\r\n\$\d+\r\n(\w+)", listener.take()) == [
        b"rename_to",
        b"hexpired",
    ]


def test_restored_fields_expire_and_are_removed():
    source, ring = Ring(), Ring()
    source.ask(0, "HSET h lasting 1", expiring(700, 8_000))
    source.world.run(200)
    ring.restore(source)
    asked = "HPEXPIRETIME h FIELDS 2 lasting gone7"
    assert ring.ask(0, asked) == source.ask(0, asked)
    ring.world.run(10_000)
    assert b"gone" not in values(ring)


def test_subscribers_and_caches_on_other_nodes_hear_of_each_change():
    ring = Ring()
    # A node takes a notification that was overtaken for a lost one, and flushes its caches.
    ring.world.weather = Weather(delay_ms_min=0.5, delay_ms_max=0.5)
    ring.ask(0, "CONFIG SET notify-keyspace-events KA")
    listeners, caches = ([ring.connect(index) for index in range(3)] for _ in range(2))
    for listener in listeners:
        ring.call(listener, b"SUBSCRIBE __keyspace@0__:h")
    ring.ask(
        0,
        "HSETEX h PX 2000 FIELDS 4 a 1 b 2 c 3 d 4",
        "HPERSIST h FIELDS 1 a",
        "HGETEX h PX 500 FIELDS 1 a",
        "HEXPIRE h 0 FIELDS 1 c",
        "HGETDEL h FIELDS 1 d",
    )
    ring.world.run(100)
    for cache in caches:
        for command in (b"HELLO 3", b"CLIENT TRACKING ON", b"HGET h a"):
            ring.call(cache, command)
    ring.world.run(600)
    assert all(b"invalidate\r\n*1\r\n$1\r\nh" in cache.take() for cache in caches)
    ring.world.run(3_000)
    written = b"hset hexpire hpersist hexpire hdel hdel".split()
    swept = b"hexpired hexpired del".split()
    sweepers = []
    for index, listener in enumerate(listeners):
        events = re.findall(rb":h\r\n\$\d+\r\n(\w+)", listener.take())
        assert sorted(events) == sorted(written + swept)
        assert events[: len(written)] == written
        if "expired_subkeys:2" in ring.ask(index, "INFO stats"):
            sweepers.append(index)
            assert events[len(written) :] == swept
    assert len(sweepers) == 1
    assert sum(door.statistics.expired_fields for door in ring.doors) == 2


def test_cql_shows_a_field_with_its_time_to_live():
    ring = without_sweeps(Ring())
    ring.ask(0, "HSET h lasting 1", expiring(1, 900))
    select = "SELECT value, TTL(value) AS left FROM redis.data"
    assert {"value": b"gone", "left": (1).to_bytes(4)} in ring.select(select)
    ring.world.run(900)
    assert b"gone" not in [each["value"] for each in ring.select(select)]


def test_the_leaders_count_the_hashes_with_expiring_fields(monkeypatch):
    monkeypatch.setattr(key_counts, "_SMALL_ROWS_MAX", 0)
    ring = Ring()
    ring.ask(0, "HSET h a 1", "HSET other a 1")
    for command, count in (("PING", 0), ("HEXPIRE h 99 FIELDS 1 a", 1), ("HSET h a 2", 0)):
        ring.ask(0, command)
        ring.world.run(15_000)
        assert f"db0:keys=2,expires=0,avg_ttl=0,subexpiry={count}" in ring.ask(
            0, "INFO keyspace"
        )


def lines_beside(count):
    """Count the lines that commands execute in Redis's programs, beside so many expiring fields."""
    ring, found = without_sweeps(Doors(copies=1)), {}
    for first in range(0, count, 100):
        ring.ask(0, expiring(100, 10_000_000 + first, f"v{first}-"))
    for state in ("live", "some expired"):
        for command in ("HGET h v0-7", "HLEN h", "HEXPIRE h 20000 FIELDS 1 v0-7"):
            with (lines := Lines()).counting(by_function=True):
                ring.ask(0, command)
            counts = lines.by_function.items()
            found[state, command] = sum(n for it, n in counts if "programs" in it.co_filename)
        ring.ask(0, expiring(50, 1))
        ring.world.run(5)
    return found


def test_commands_cost_about_the_same_beside_few_and_many_fields():
    few, many = lines_beside(100), lines_beside(5_000)
    assert all(many[case] < 1.5 * few[case] for case in few), (few, many)
