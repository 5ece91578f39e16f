"""A page shows each batch whole, or is refused, however much of a partition or a view it reads."""

import pytest

from anel.coordinator import index_page, merged_page
from anel.coordinator.replica import Replica
from anel.coordinator.ring_wide import view_page
from anel.data.consistency import ConsistencyLevel
from anel.doors.cql.statements.select import partition_reads, select_run, view_rows
from anel.errors import AnelError, InvalidRequest
from anel.limits import CQL_PAGE_BYTES_MAX, PARTITION_BYTES_MAX
from anel.raft import log
from anel.simulation.workloads.cql_clients import CqlClients, decode_rows, number
from anel.storage import gaps
from tests.kit.shop import Shop

pytestmark = pytest.mark.sim

READ_ROWS, LONG_READ_ROWS = 10, 40
TABLE, VIEW = "k.t WHERE p = 0", "k.by_g WHERE g = 0"


@pytest.fixture(autouse=True)
def short_reads(monkeypatch):
    monkeypatch.setattr(merged_page, "PARTITION_RECORDS_MAX", READ_ROWS)
    monkeypatch.setattr(merged_page, "LONG_READ_RECORDS_MAX", LONG_READ_ROWS)
    for module in (select_run, view_rows):
        monkeypatch.setattr(module, "RANGE_RECORDS_MAX", 5)


class Ledger(Shop):
    """One partition, in which each batch moves an amount between the first row and the last."""

    def __init__(self, rows, *, copies=1, option=""):
        super().__init__()
        self.clients = CqlClients(self.ring, ConsistencyLevel.QUORUM)
        self.rows, self.moves = rows, 0
        replication = {"class": "SimpleStrategy", "replication_factor": copies}
        for statement in (
            f"CREATE KEYSPACE k WITH replication = {replication}",
            f"CREATE TABLE k.t (p int, c int, g int, v int, PRIMARY KEY (p, c)) {option}",
            "CREATE INDEX ON k.t (g)",
            """CREATE MATERIALIZED VIEW k.by_g AS SELECT * FROM k.t
               WHERE g IS NOT NULL AND p IS NOT NULL AND c IS NOT NULL PRIMARY KEY (g, p, c)""",
            f"UPDATE k.t SET g = 0, v = 0 WHERE p = 0 AND c IN {tuple(range(rows))}",
        ):
            self.ask(statement)
        self.world.run(500)

    def move(self):
        self.moves += 1
        return batch({0: f"v = {self.moves}", self.rows - 1: f"v = {-self.moves}"})

    def keep_writing(self, next_batch):
        machine = self.ring.machines[0]
        self.clients.run(machine, next_batch(), lambda _: self.keep_writing(next_batch))

    def page(self, text, through=1, **options):
        answers = []
        self.clients.run(self.ring.machines[through], text, answers.append, **options)
        assert self.world.run(10_000, lambda: bool(answers))
        return answers[0]

    def amounts(self, text, through=1, **options):
        answer = self.page(text, through, **options)
        assert not isinstance(answer, AnelError), answer
        return amounts_in(answer)

    def write_after_each_read(self, patch, text, batches):
        """Return the answer to a SELECT whose first reads are each followed by a batch."""
        held, read_page = [], Replica.read_page
        patch.setattr(Replica, "read_page", lambda *arguments: held.append(arguments))
        answers = self.begin(text)
        while not answers:
            assert self.world.run(5_000, lambda: bool(held or answers))
            if held:
                read_page(*held.pop())
                if self.moves < batches:
                    self.ask(self.move())
        return answers[0]


def batch(changes):
    updates = (
        f"UPDATE k.t SET {change} WHERE p = 0 AND c = {c};" for c, change in changes.items()
    )
    return f"BEGIN UNLOGGED BATCH {' '.join(updates)} APPLY BATCH"


def amounts_in(rows):
    return [number(value) for row in decode_rows(rows) for value in row.values()]


@pytest.mark.parametrize("copies", [1, 3])
def test_a_long_read_shows_a_busy_partition_at_one_moment(copies):
    ledger = Ledger(LONG_READ_ROWS - 1, copies=copies)
    ledger.keep_writing(ledger.move)
    for source in (
        TABLE,
        f"{TABLE} ORDER BY c DESC",
        f"{TABLE} AND g = 0",
        "k.t",
        "k.t WHERE g = 0",
        VIEW,
        f"{VIEW} ORDER BY p DESC",
        f"{VIEW} AND p = 0 AND c IN {tuple(range(ledger.rows))}",
        "k.by_g",
    ):
        for through in range(3):
            amounts = ledger.amounts(f"SELECT v FROM {source}", through)
            assert (len(amounts), sum(amounts)) == (ledger.rows, 0), source
    assert ledger.amounts(f"SELECT sum(v) FROM {TABLE}") == [0]


def test_a_page_of_the_usual_bound_takes_one_long_read_although_it_is_stored_larger(
    monkeypatch,
):
    def note(replica, request, *rest):
        bounds.append(request.bytes_max)
        read_page(replica, request, *rest)

    ledger, bounds, read_page = Ledger(2), [], Replica.read_page
    value, key = "v" * (CQL_PAGE_BYTES_MAX // 31), "k" * 30_000
    ledger.ask("CREATE TABLE k.wide (p int, c text, v text, PRIMARY KEY (p, c))")
    for at in range(30):
        ledger.ask(f"INSERT INTO k.wide (p, c, v) VALUES (0, '{key}{at}', '{value}')")
    monkeypatch.setattr(Replica, "read_page", note)
    assert len(decode_rows(ledger.page("SELECT v FROM k.wide WHERE p = 0"))) == 30
    assert sum(each > PARTITION_BYTES_MAX for each in bounds) == 1


def test_a_partition_that_an_index_gives_up_on_is_one_long_read_too(monkeypatch):
    monkeypatch.setattr(index_page, "_is_as_listed", lambda *_: False)
    monkeypatch.setattr(index_page, "_LOOKUPS_MAX", 1)
    monkeypatch.setattr(select_run, "_TRIES_MAX", 1)
    ledger = Ledger(LONG_READ_ROWS - 1, copies=3)
    ledger.keep_writing(ledger.move)
    for through in (0, 1, 2) * 4:
        amounts = ledger.amounts(f"SELECT v FROM {TABLE} AND g = 0", through)
        assert (len(amounts), sum(amounts)) == (ledger.rows, 0)


@pytest.mark.parametrize("order", ["", "ORDER BY c DESC"])
def test_a_page_in_parts_is_read_again_if_an_earlier_part_has_changed(order, monkeypatch):
    ledger = Ledger(100)
    answer = ledger.write_after_each_read(
        monkeypatch, f"SELECT v FROM {TABLE} {order}", batches=3
    )
    amounts = amounts_in(answer)
    assert (len(amounts), sum(amounts), max(amounts)) == (100, 0, 3)


@pytest.mark.parametrize("source", [TABLE, f"{TABLE} AND g = 0", "k.t", VIEW])
def test_a_page_in_parts_is_refused_only_while_they_keep_changing(source):
    ledger = Ledger(100)
    assert ledger.amounts(f"SELECT v FROM {source}") == [0] * 100
    ledger.keep_writing(ledger.move)
    refusal = ledger.page(f"SELECT v FROM {source}")
    assert isinstance(refusal, InvalidRequest)
    assert "writes keep changing" in refusal.text


def test_an_in_that_takes_several_requests_shows_one_moment(monkeypatch):
    monkeypatch.setattr(partition_reads, "PARTITION_RANGES_MAX", 2)
    text = f"SELECT v FROM {TABLE} AND c IN (0, 1, 2, 3, 4)"
    answer = Ledger(5).write_after_each_read(monkeypatch, text, batches=2)
    assert amounts_in(answer) == [2, 0, 0, 0, -2]


def test_neither_appended_rows_nor_skipped_deletions_count_as_changes(monkeypatch):
    monkeypatch.setattr(gaps, "GAP_ROWS_MIN", 2)
    monkeypatch.setattr(select_run, "_TRIES_MAX", 1)
    ledger, lines = Ledger(200), iter(range(200, 10_000))
    ledger.ask(f"DELETE FROM k.t WHERE p = 0 AND c IN {tuple(range(20, 150))}")
    ledger.keep_writing(lambda: batch({next(lines): "v = 0"}))
    assert len(ledger.amounts(f"SELECT v FROM {TABLE} AND c < 230")) >= 70


def test_a_busy_partition_can_be_counted_and_read_page_by_page():
    ledger = Ledger(200)
    ledger.keep_writing(ledger.move)
    for source in (TABLE, VIEW):
        assert ledger.amounts(f"SELECT count(*) FROM {source}", page_size=20) == [200]
    ledger.keep_writing(lambda: batch(dict.fromkeys(range(1, 199, 9), "g = 0")))
    for source in (TABLE, f"{TABLE} AND v < 1000000 ALLOW FILTERING", VIEW):
        page = ledger.page(f"SELECT c FROM {source}", page_size=3)
        lines = amounts_in(page)
        while state := page.paging_state:
            page = ledger.page(f"SELECT c FROM {source}", page_size=100, paging_state=state)
            lines += amounts_in(page)
        assert lines == list(range(200))


def rows_found_beside_moves():
    """Read a view beside batches that keep moving the value 7 from one row to another."""
    ledger = Ledger(3, copies=3)

    def move():
        ledger.moves += 1
        return batch({c: f"g = {7 * (c == ledger.moves % 3)}" for c in range(3)})

    ledger.ask("DELETE FROM k.t WHERE p = 0 AND c > 100")
    ledger.keep_writing(move)
    ledger.world.run(100)
    text = "SELECT g FROM k.by_g WHERE g = 7"
    return [ledger.amounts(text, through) for through in (0, 1, 2) * 8]


def test_a_view_finds_the_row_that_a_batch_moves_into_it(monkeypatch):
    assert rows_found_beside_moves() == [[7]] * 24
    monkeypatch.setattr(
        view_page, "partition_extent", lambda start, *_: view_page.extent_of([start], 1)
    )
    assert rows_found_beside_moves() != [[7]] * 24


def test_a_view_waits_for_the_last_slice_of_a_long_entry(monkeypatch):
    monkeypatch.setattr(log, "PROGRAM_SLICE_STEPS", 1)
    monkeypatch.setattr(log, "_SHORT_BYTES", 0)
    monkeypatch.setattr(log, "PROGRAM_ROWS_MAX", 1)
    ledger = Ledger(25, copies=3, option="WITH serial = true")
    ledger.begin(f"UPDATE k.t SET v = 1 WHERE p = 0 AND c IN {tuple(range(25))}")
    replicas = [machine.node.replica for machine in ledger.ring.machines]
    assert ledger.world.run(1_000, lambda: any(each.half_applied for each in replicas))
    ledger.world.run(5)  # Some of the slices.
    through = next(at for at, each in enumerate(replicas) if each.half_applied)
    text = f"SELECT v FROM {VIEW} LIMIT 9"
    assert ledger.numbers_in(text, through, level=ConsistencyLevel.ONE) == [1] * 9
