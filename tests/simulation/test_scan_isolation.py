"""One page of a scan, or of a read by an index, shows each partition at one moment."""

from collections import defaultdict

import pytest

from anel.coordinator import index_page, replica
from anel.data.consistency import ConsistencyLevel
from anel.derived import index_search
from anel.doors.cql.statements.select import select_run
from anel.raft import log
from anel.simulation.workloads.cql_clients import CqlClients, decode_rows, number
from tests.kit.shop import Shop

READ_ROWS_MAX = 10  # Of one request of a scan.
LINES = {0: 3, 1: 7, 2: 25, 3: 4, 4: 12}  # Of each cart.
KEYSPACE = (
    "CREATE KEYSPACE g WITH replication = {'class': 'SimpleStrategy', 'replication_factor': %d}"
)
SETUP = (
    """CREATE TABLE g.carts (id int, line int, store int, version int, total int static,
       PRIMARY KEY (id, line))""",
    "CREATE INDEX ON g.carts (store)",
    "CREATE INDEX ON g.carts (total)",
    "CREATE INDEX ON g.carts (line) USING 'sai'",
)
READS = {
    "scan": ("SELECT * FROM g.carts", 5_000),
    "scan in pages": ("SELECT * FROM g.carts", 9),
    "filter": ("SELECT * FROM g.carts WHERE version >= 0 ALLOW FILTERING", 20),
    "limit for each": ("SELECT * FROM g.carts PER PARTITION LIMIT 11", 5_000),
    "index": ("SELECT * FROM g.carts WHERE store = 1", 5_000),
    "index in pages": ("SELECT * FROM g.carts WHERE store = 1", 9),
    "index in a partition": ("SELECT * FROM g.carts WHERE store = 1 AND id = 2", 5_000),
    "index in a slice": ("SELECT * FROM g.carts WHERE store = 1 AND id = 2 AND line > 2", 15),
    "range index": ("SELECT * FROM g.carts WHERE line >= 14", 9),
}


class Carts(Shop):
    """Batches keep raising the version of all lines of each cart, and its static total."""

    def __init__(self, *, has_range_deletions=False, copies=1):
        super().__init__()
        self.clients = CqlClients(self.ring, ConsistencyLevel.QUORUM)
        for statement in (KEYSPACE % copies, *SETUP):
            self.ask(statement)
        for cart in LINES:
            if has_range_deletions:
                self.ask(f"DELETE FROM g.carts WHERE id = {cart} AND line > 100")
            self.ask(batch_of(cart, 0))

    def keep_writing(self, cart, version=1):
        def go_on(_):
            self.keep_writing(cart, version + 1)

        self.clients.run(self.ring.machines[0], batch_of(cart, version), go_on)

    def pages(self, text, page_size, through=1):
        pages, state = [], None
        while not pages or state:
            answers = []
            machine = self.ring.machines[through]
            self.clients.run(
                machine, text, answers.append, page_size=page_size, paging_state=state
            )
            assert self.world.run(10_000, lambda: bool(answers))  # noqa: B023
            pages.append(
                [{name: number(row[name]) for name in row} for row in decode_rows(answers[0])]
            )
            state = answers[0].paging_state
        return pages

    def count_torn(self, text, page_size):
        """Read beside the batches; all rows must come once, in the order of a quiet read."""
        (quiet,) = self.pages(text, 5_000)
        for cart in LINES:
            self.keep_writing(cart)
        torn = 0
        for through in (0, 1, 2) * 2:
            pages = self.pages(text, page_size, through)
            assert keys_of(row for page in pages for row in page) == keys_of(quiet)
            torn += sum(map(is_torn, pages))
        return torn


def batch_of(cart, version):
    change = f"SET store = 1, version = {version}, total = {version}"
    lines = ", ".join(map(str, range(LINES[cart])))
    return f"UPDATE g.carts {change} WHERE id = {cart} AND line IN ({lines})"


def keys_of(rows):
    return [(row["id"], row["line"]) for row in rows]


def is_torn(page):
    versions = defaultdict(set)
    for row in page:
        versions[row["id"]] |= {row["version"], row["total"]}
    return any(len(each) > 1 for each in versions.values())


@pytest.fixture(autouse=True)
def short_requests(monkeypatch):
    for module in (select_run, replica):
        monkeypatch.setattr(module, "RANGE_RECORDS_MAX", READ_ROWS_MAX)
    monkeypatch.setattr(index_search, "SORTED_MAX", READ_ROWS_MAX)


@pytest.mark.sim
@pytest.mark.parametrize("has_range_deletions", [False, True])
@pytest.mark.parametrize("read", READS)
def test_a_page_shows_each_batch_wholly_or_not_at_all(read, has_range_deletions):
    assert not Carts(has_range_deletions=has_range_deletions).count_torn(*READS[read])


@pytest.mark.sim
@pytest.mark.parametrize("read", ["index", "index in a slice", "range index"])
def test_an_index_shows_each_batch_whole_while_its_replicas_differ(read):
    assert not Carts(has_range_deletions=True, copies=3).count_torn(*READS[read])


@pytest.mark.sim
def test_a_scan_that_continues_inside_a_partition_is_caught(monkeypatch):
    monkeypatch.setattr(select_run, "partition_cut_by", lambda _: b"")
    assert Carts().count_torn(*READS["scan"])


@pytest.mark.sim
def test_an_index_that_reads_its_rows_again_one_by_one_is_caught(monkeypatch):
    monkeypatch.setattr(index_page, "groupby", lambda rows, key: [(0, [each]) for each in rows])
    monkeypatch.setattr(index_page, "_is_as_listed", lambda *_: True)
    assert Carts(copies=3).count_torn(*READS["index"])


def stores_found_beside_moves(carts, where):
    """Read beside batches that keep moving store 7 from one line of a cart to another."""

    def move(line=0):
        stores = [7 * (each == line) for each in range(3)]
        changes = "".join(
            f"UPDATE g.carts SET store = {store} WHERE id = 0 AND line = {each}; "
            for each, store in enumerate(stores)
        )
        batch = f"BEGIN UNLOGGED BATCH {changes}APPLY BATCH"
        carts.clients.run(carts.ring.machines[0], batch, lambda _: move((line + 1) % 3))

    move()
    carts.world.run(100)
    text = f"SELECT store FROM g.carts WHERE {where}"
    return [carts.numbers_in(text, through) for through in (0, 1, 2) * 8]


@pytest.mark.sim
@pytest.mark.parametrize("where", ["store = 7", "store = 7 AND id = 0"])
@pytest.mark.parametrize(("copies", "lookups_max"), [(1, 4), (3, 4), (3, 1)])
def test_an_index_finds_the_row_that_a_batch_makes_match(
    where, copies, lookups_max, monkeypatch
):
    monkeypatch.setattr(index_page, "_LOOKUPS_MAX", lookups_max)
    carts = Carts(has_range_deletions=True, copies=copies)
    assert stores_found_beside_moves(carts, where) == [[7]] * 24


@pytest.mark.sim
def test_an_index_waits_for_the_last_slice_of_a_long_entry(monkeypatch):
    monkeypatch.setattr(log, "PROGRAM_SLICE_STEPS", 1)
    monkeypatch.setattr(log, "_SHORT_BYTES", 0)
    monkeypatch.setattr(log, "PROGRAM_ROWS_MAX", 1)
    carts = Carts(copies=3)
    carts.ask("DROP TABLE g.carts")
    carts.ask(f"{SETUP[0]} WITH serial = true")
    carts.ask(SETUP[1])
    carts.ask(batch_of(2, 0))
    carts.begin(batch_of(2, 1))
    replicas = [machine.node.replica for machine in carts.ring.machines]
    assert carts.world.run(1_000, lambda: any(each.half_applied for each in replicas))
    carts.world.run(5)  # Some of the slices.
    through = next(at for at, each in enumerate(replicas) if each.half_applied)
    text = "SELECT version FROM g.carts WHERE store = 1 AND id = 2"
    assert set(carts.numbers_in(text, through, level=ConsistencyLevel.ONE)) == {1}


@pytest.mark.parametrize("page_size", [1, 9, 5_000])
def test_an_index_finds_only_the_rows_that_are_asked_for(page_size):
    carts = Carts()

    def found(where):
        pages = carts.pages(f"SELECT * FROM g.carts WHERE {where}", page_size)
        assert all(row["total"] == 0 for page in pages for row in page)
        return keys_of(row for page in pages for row in page)

    assert len(found("store = 1")) == len(found("total = 0")) == sum(LINES.values())
    for index in ("store = 1", "total = 0"):
        assert found(f"{index} AND id = 2 AND line > 21") == [(2, 22), (2, 23), (2, 24)]
        assert found(f"{index} AND id = 2 AND line IN (3, 20, 40)") == [(2, 3), (2, 20)]


def test_a_range_index_passes_the_rows_that_do_not_match_in_few_requests():
    carts = Carts()
    nodes = [machine.node for machine in carts.ring.machines]
    carts.ask("CREATE INDEX ON g.carts (version) USING 'sai'")
    for version in (0, 1):
        lines = ", ".join(str(100 * version + line) for line in range(100))
        carts.ask(f"UPDATE g.carts SET version = {version} WHERE id = 9 AND line IN ({lines})")
    carts.world.run(2_000)
    before = sum(node.replica.pages for node in nodes)
    (page,) = carts.pages("SELECT * FROM g.carts WHERE id = 9 AND version >= 1 LIMIT 1", 5_000)
    assert keys_of(page) == [(9, 100)]
    assert sum(node.replica.pages for node in nodes) - before <= 6


@pytest.mark.parametrize(
    "text",
    [
        "SELECT id, line FROM g.carts WHERE version = 0 ALLOW FILTERING",
        "SELECT id, line, max(version) FROM g.carts GROUP BY id, line",
    ],
)
def test_a_scans_page_does_not_read_all_the_rest_of_a_wide_partition(text, monkeypatch):
    carts = Carts()
    carts.ask("TRUNCATE g.carts")
    lines = ", ".join(map(str, range(200)))
    carts.ask(f"UPDATE g.carts SET version = 0 WHERE id = 9 AND line IN ({lines})")
    counts, take = [], select_run.SelectRun._take_records

    def count(run, records, resume):
        counts.append(len(records))
        take(run, records, resume)

    monkeypatch.setattr(select_run.SelectRun, "_take_records", count)
    assert sum(map(len, carts.pages(text, 5))) == 200
    assert max(counts) <= 2 * READ_ROWS_MAX
