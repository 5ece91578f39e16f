"""Once a request has stepped over deleted rows, the next one reads almost none of them."""

import pytest

from anel.data.consistency import ConsistencyLevel
from anel.doors.kit.objects.records import Content
from anel.node import disk_space
from anel.storage.gaps import is_deleted_row
from anel.storage.records import RecordStore
from tests.kit.redis_doors import Doors
from tests.kit.shop import Shop
from tests.unit.doors.kit.objects.site import Site
from tests.unit.node.test_disk_space import Disks, Rows

DELETED = 600
FEW = 100  # The first pages of a scan, which grow until one of them ends in the gap.
GONE = range(1, DELETED + 1)


@pytest.fixture
def deleted_rows_read(monkeypatch):
    """Return a function that repeats a request, and counts the deleted rows read the last time."""
    counts, whole = [0], RecordStore._whole

    def counted(store, page):
        counts[-1] += sum(map(is_deleted_row, page.records))
        return whole(store, page)

    def measure(request, expected):
        for _ in range(2):
            counts.append(0)
            assert request() == expected
        return counts[-1]

    monkeypatch.setattr(RecordStore, "_whole", counted)
    return measure


def test_sorted_sets_skip_former_scores(deleted_rows_read):
    ring = Doors()
    for first in range(0, DELETED, 200):  # Fewer members than need an index of ranks.
        scores = (word for each in range(200) for word in (first + each + 1, f"m{each}"))
        ring.ask(0, ["ZADD", "z", 0, "dead", 999, "late", *scores])
    ring.ask(0, ["ZREM", "z", *(f"m{each}" for each in range(200))])
    for command, expected in [
        ("ZRANGE z 0 1", ["dead", "late"]),
        ("ZREVRANGE z 0 1", ["late", "dead"]),
        ("ZRANGEBYSCORE z (0 900 LIMIT 0 1", []),
    ]:
        for _ in range(4):  # A small set gives up early, and sorts its members instead.
            ring.ask(0, command)
        assert deleted_rows_read(lambda: ring.ask(0, command), expected) < FEW  # noqa: B023


def test_streams_skip_deleted_entries(deleted_rows_read):
    ring = Doors(copies=1)
    ring.ask(0, "MULTI", *(f"XADD s {each}-1 f v" for each in range(DELETED + 2)), "EXEC")
    ring.ask(0, ["XDEL", "s", *(f"{each}-1" for each in GONE)])
    entries = [[f"{each}-1", ["f", "v"]] for each in (0, DELETED + 1)]
    assert deleted_rows_read(lambda: ring.ask(0, "XRANGE s - +"), entries) < FEW
    assert deleted_rows_read(lambda: ring.ask(0, "XREVRANGE s + -"), entries[::-1]) < FEW


def test_scan_skips_deleted_keys(deleted_rows_read, monkeypatch):
    monkeypatch.setattr("anel.doors.resp.server.scan.RANGE_RECORDS_MAX", 20)
    ring = Doors()
    client = ring.connect(0, 1)
    ring.ask(client, ["MSET", *(word for each in range(DELETED + 1) for word in (each, "v"))])
    ring.ask(client, ["DEL", *GONE])
    assert deleted_rows_read(lambda: ring.ask(client, "SCAN 0"), ["0", ["0"]]) < 2 * FEW


def test_listings_skip_deleted_objects(deleted_rows_read):
    site = Site(1)
    bucket = site.bucket("logs")

    async def fill():
        for number in range(200):
            await site.store.put(bucket, f"logs/{number:03}", Content((), 1 << 60), "")
            if number < 199:
                await site.store.delete(bucket, f"logs/{number:03}")

    site.run(fill())
    assert deleted_rows_read(lambda: site.keys(bucket), ["logs/199"]) < FEW


@pytest.mark.parametrize(
    ("options", "level"),
    [("", ConsistencyLevel.ONE), ("WITH serial = true", ConsistencyLevel.QUORUM)],
    ids=["plain", "serial"],
)
def test_pages_skip_deleted_rows_that_need_no_repair(deleted_rows_read, options, level):
    shop = Shop()
    shop.ask(
        "CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}"
    )
    shop.ask(f"CREATE TABLE k.t (p int, c int, PRIMARY KEY (p, c)) {options}")
    for first in range(1, DELETED, 100):
        shop.ask(f"DELETE FROM k.t WHERE p = 0 AND c IN {tuple(range(first, first + 100))}")
    for number in (0, DELETED + 1):
        shop.ask(f"INSERT INTO k.t (p, c) VALUES (0, {number})")
    for order, expected in (("ASC", [0, DELETED + 1]), ("DESC", [DELETED + 1, 0])):
        text = f"SELECT c FROM k.t WHERE p = 0 ORDER BY c {order} LIMIT 2"
        assert deleted_rows_read(lambda: shop.numbers_in(text, level=level), expected) < FEW  # noqa: B023


def test_a_node_whose_pages_carry_many_deleted_rows_asks_for_a_purge(monkeypatch):
    monkeypatch.setattr(disk_space, "_DELETED_ROWS_READ_MAX", 100)
    monkeypatch.setattr(disk_space, "GARBAGE_AGE_MS", 0)
    rows = Rows(Disks())
    rows.run(f"DELETE FROM storm.t WHERE p = 0 AND c IN {tuple(range(90))}")
    rows.run("SELECT * FROM storm.t WHERE p = 0 LIMIT 1")
    rows.ring.world.run(25_000)
    assert not rows.ring.node(0).disk_space.wanted_purge()
    for _ in range(2):
        rows.run("SELECT * FROM storm.t WHERE p = 0 LIMIT 1")
    assert rows.reach(lambda: not any(map(rows.on, range(3))))
