"""DBSIZE of a database of one partition comes from a count that follows every change."""

from random import Random

import pytest

from anel.data.mutation import one_row
from anel.data.schema.schema import REDIS_TABLE_ID
from anel.derived import counting, tally
from anel.doors.resp.databases import SINGLE
from anel.doors.resp.layout import deletion_row, string_row
from anel.internode.messages import MessageType
from tests.kit.redis_doors import Doors
from tests.kit.slicing import slice_finely


class Database:
    """Database 1 of a ring, in which every replica has begun to count."""

    def __init__(self, copies=3, keys=0):
        self.ring = Doors(copies=copies)
        self.clients = [self.ring.connect(index, 1) for index in range(3)]
        if keys:
            self.ask(
                ["MSET", *(word for number in range(keys) for word in (f"k{number}", "v"))]
            )
        self.sizes()
        self.ring.world.run(100)

    def ask(self, *commands, through=0):
        return self.ring.ask(self.clients[through], *commands)

    def sizes(self):
        return [int(self.ask("DBSIZE", through=index)) for index in range(3)]

    def pages(self):
        return sum(self.ring.groups(index)._services.replica.pages for index in range(3))

    def known_size(self):
        """Return the size on which all nodes agree without scanning."""
        pages = self.pages()
        (size,) = set(self.sizes())
        assert self.pages() == pages
        return size

    def stores(self):
        return [self.ring.groups(index).store for index in range(3)]


def change(random):
    key, other = f"k{random.randrange(40)}", f"k{random.randrange(40)}"
    ttl_ms = random.choice((1, 300, 100_000))
    return random.choice((
        f"SET {key} v", f"SET {key} v PX {ttl_ms}", f"PEXPIRE {key} {ttl_ms}", f"PERSIST {key}",
        f"DEL {key}", f"RPUSH {key} a b", f"LPOP {key} 2", f"RENAME {key} {other}", f"SADD {key} a",
    ))  # fmt: skip


@pytest.mark.parametrize("copies", [1, 3])
def test_the_count_follows_writes_and_expiry_without_a_scan(copies, monkeypatch):
    monkeypatch.setattr(counting, "_STALE_TIMES_MAX", 0)
    database, random = Database(copies), Random(1)
    for _ in range(12):
        for _ in range(12):
            database.ask(change(random), through=random.randrange(3))
        database.ring.world.run(1_000)
        assert database.known_size() == len(database.ask("KEYS *"))


def test_writes_during_the_first_count_are_counted_once(monkeypatch):
    monkeypatch.setattr(tally, "_PAGE", 1)
    monkeypatch.setattr(tally, "_TURN_MS", 50)
    database, random = Database(keys=40), Random(2)
    for _ in range(60):
        database.ask(change(random))
        database.ring.world.run(20)
    database.ring.world.run(3_000)
    assert database.known_size() == len(database.ask("KEYS *"))


def test_a_write_is_counted_as_soon_as_it_is_acknowledged():
    database = Database()
    for number in range(1, 7):
        database.ask(f"SET k{number} v")
        assert database.ask("DBSIZE", through=number % 3) == str(number)


def test_rows_that_bypass_the_log_are_counted():
    database = Database(keys=3)
    stamp = database.ring.node(0).clock.now()
    for key, raw in [
        (b"a", string_row(b"v", stamp)),
        (b"b", string_row(b"v", stamp)),
        (b"k0", deletion_row(stamp)),
    ]:
        for store in database.stores():
            store.apply(one_row(stamp, *SINGLE[1].place(REDIS_TABLE_ID, key), raw))
    assert database.known_size() == 4


def test_a_truncation_starts_a_new_count():
    database = Database(keys=5)
    database.ask("FLUSHALL", "SET k v")
    assert database.sizes() == [1, 1, 1]
    database.ring.world.run(100)
    assert database.known_size() == 1


def test_too_many_expiry_times_end_the_count(monkeypatch):
    monkeypatch.setattr(tally, "TALLY_TIMES_MAX", 3)
    database = Database()
    database.ask(*(f"SET k{number} v EX {100 + number}" for number in range(5)))
    database.ring.world.run(100)
    assert not any(store.observers for store in database.stores())
    assert database.sizes() == [5, 5, 5]


def test_the_databases_of_a_node_share_the_limit_on_expiry_times(monkeypatch):
    monkeypatch.setattr(tally, "TALLY_TIMES_MAX", 3)
    database = Database()
    for number in (1, 2):
        for index in range(3):
            database.ask(f"SELECT {number}", "DBSIZE", through=index)
        database.ask("SET a v EX 100", "SET b v EX 200")
        database.ring.world.run(100)
    assert [len(store.observers) for store in database.stores()] == [1, 1, 1]
    assert database.ask("DBSIZE") == "2"


def test_randomkey_of_an_emptied_database_reads_none_of_its_deleted_keys():
    database = Database(keys=50)
    database.ask("FLUSHDB")
    pages = database.pages()
    assert database.ask("RANDOMKEY") is None
    assert database.pages() == pages


def test_a_replica_does_not_count_a_part_of_a_long_entry(monkeypatch):
    database = Database()
    ring, prefix = database.ring, next(iter(database.stores()[0].observers))
    members = [ring.groups(index).owner_of(prefix) for index in range(3)]
    follower = next(index for index in range(3) if members[index].lead is None)
    slice_finely(monkeypatch, steps=1)
    ring.delays = lambda *sent: sent[2][0] == MessageType.GROUP_READ_POINT_REPLY
    size = ring.begin(database.clients[follower], "DBSIZE", settle_ms=5)
    words = (word for number in range(30) for word in (f"k{number}", "v"))
    ring.begin(ring.connect(follower, 1), ["MSET", *words], settle_ms=0)
    assert ring.world.run(100, lambda: members[follower].log.is_half_applied)
    ring.deliver()
    assert size.reply() in ("0", "30")
