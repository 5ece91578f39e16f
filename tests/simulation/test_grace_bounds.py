"""Kept deletions get no request refused, and reads do not step over them."""

import re
from random import Random

import pytest

from anel.coordinator import replica
from anel.data import purging, row
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import one_row, prefix_of_key
from anel.notices import Notice
from anel.raft import evaluation
from anel.repair import exchange
from anel.runtime.admin.jobs import job_reports
from anel.simulation.workloads.cql_clients import decode_rows, number
from anel.storage import gaps, large_rows, purge, record_forms, records
from anel.storage.space import due_tombstones
from anel.storage.summary import after
from tests.process.kit.evidence import by_length
from tests.simulation.test_grace import Case

pytestmark = pytest.mark.sim

ROW_BYTES_MAX = 16_384
KEPT_RANGES_MAX = 6
QUEUED = 400
ROW = "WHERE p = 50 AND c = 1"
QUORUM = ConsistencyLevel.QUORUM


@pytest.fixture
def case():
    """An empty table with default options."""
    case = Case(grace_s=None)
    case.ask("TRUNCATE k.t")
    return case


@pytest.fixture
def small_rows(monkeypatch):
    for module in (records, record_forms, exchange, evaluation, purging):
        monkeypatch.setattr(module, "ROW_BYTES_MAX", ROW_BYTES_MAX)
    monkeypatch.setattr(large_rows, "BYTES_MAX", ROW_BYTES_MAX // 3)


def notices(case):
    return sum(node.notices.counts[Notice.CQL_SHORTENED_GRACE] for node in case.nodes)


def purge_amid_reads(case, text):
    """Replicas purge one after the other, so these reads see them differ."""
    now_ms = case.ring.now_ms()
    while not case.has_purged(now_ms):
        case.ask(text)
        case.world.run(50)


def numbers(case, text, index=0):
    return [number(each["c"]) for each in decode_rows(case.ask(text, index, QUORUM))]


@pytest.mark.parametrize("at_once", [4, 1_000])
def test_a_partition_keeps_its_newest_ranges_and_stays_readable(case, monkeypatch, at_once):
    monkeypatch.setattr(due_tombstones, "PURGE_TOMBSTONES_MAX", at_once)
    monkeypatch.setattr(replica, "TOMBSTONES_SCANNED_MAX", 10)
    for module in (replica, purge):
        monkeypatch.setattr(module, "KEPT_RANGES_MAX", KEPT_RANGES_MAX)
    text = "SELECT c FROM k.t WHERE p = 50"
    case.ask("DELETE FROM k.t USING TIMESTAMP 5 WHERE p = 50")
    for c in range(80, 0, -2):  # The newest sort first.
        case.ask(f"DELETE FROM k.t USING TIMESTAMP 20 WHERE p = 50 AND c >= {c} AND c <= {c}")
        if c % 16 == 2:
            purge_amid_reads(case, text)
    assert (case.stored(), case.moved()) == ({1 + KEPT_RANGES_MAX}, 0)
    assert notices(case) > 0
    for c, timestamp in ((1, 5), (2 * KEPT_RANGES_MAX, 10), (2 * KEPT_RANGES_MAX + 2, 10)):
        case.ask(f"INSERT INTO k.t (p, c) VALUES (50, {c}) USING TIMESTAMP {timestamp}")
    assert numbers(case, text) == [2 * KEPT_RANGES_MAX + 2]


@pytest.mark.parametrize("condition", ["", " IF v = null"])
def test_a_map_keeps_its_newest_deletions_and_takes_any_number(case, small_rows, condition):
    case.ask(f"DELETE v FROM k.t USING TIMESTAMP 20 {ROW}")
    for first in range(0, 1_500, 300):  # Three times what a row could hold.
        keys = range(first, first + 300)
        case.ask(f"UPDATE k.t SET m = m + {dict.fromkeys(keys, 0)} {ROW}{condition}")
        case.ask(f"UPDATE k.t SET m = m - {set(keys[:-1])} {ROW}{condition}")
        case.ask(f"UPDATE k.t SET m = m - {{{keys[-1]}}} {ROW}{condition}")
        purge_amid_reads(case, f"SELECT m FROM k.t {ROW}")
    assert (notices(case) > 0, case.moved()) == (True, 0)
    case.ask(f"UPDATE k.t USING TIMESTAMP 10 SET v = 'old', m[1499] = 1 {ROW}")
    assert case.shown() == {0}


def test_a_write_takes_the_room_of_kept_deletions(case, small_rows):
    case.ask(f"UPDATE k.t SET m = m - {{1, 2, 3, 4, 5}} {ROW}")
    case.purge()
    assert notices(case) == 0
    case.ask(f"UPDATE k.t SET v = '{'v' * (ROW_BYTES_MAX - 30)}' {ROW}")
    assert notices(case) == 3
    assert "would exceed" in case.refusal(f"UPDATE k.t SET m = m + {{1: 1}} {ROW}")


def test_a_condition_deletes_a_row_of_nearly_the_greatest_size(case, small_rows):
    case.ask(f"INSERT INTO k.t (p, c, v) VALUES (50, 1, '{'v' * (ROW_BYTES_MAX - 30)}')")
    assert case.is_applied(f"DELETE FROM k.t {ROW} IF EXISTS")
    assert case.shown() == {0}


def diverge(case, value_bytes):
    """Give two replicas each another element, as happens when two clients write at once."""
    case.ask(f"UPDATE k.t SET m = m - {{1, 2, 3, 4, 5}} {ROW}")
    case.purge()
    for index, node in enumerate(case.nodes[:2]):
        ((key, _),) = node.store.page(case.table, after(case.table), 9, 1 << 30).records
        element = row.cell(b"m", bytes(value_bytes), case.ring.now_ms() * 1000, bytes([index]))
        prefix = prefix_of_key(key)
        node.store.apply(one_row(1, prefix, key[len(prefix) :], row.encode([element])), False)


def warnings(case):
    return [job.warning for job in job_reports(case.nodes[0]) if job.warning]


def test_a_repair_takes_the_room_of_kept_deletions(case, small_rows):
    diverge(case, ROW_BYTES_MAX // 2 - 40)
    case.purge()
    assert (warnings(case), case.ring.differences(), notices(case) > 0) == ([], [], True)


def test_replicas_that_cannot_merge_a_full_row_say_so_and_heal(case, small_rows):
    diverge(case, ROW_BYTES_MAX * 2 // 3)
    assert case.world.run(60_000, lambda: warnings(case))
    assert "a row of k.t is too large to merge" in warnings(case)[0]
    (token,) = re.findall(r"at the token (-?\d+)", warnings(case)[0])
    assert case.shown(f"SELECT c FROM k.t WHERE token(p) = {token}") == {1}
    now_ms = case.ring.now_ms()
    assert not case.world.run(30_000, lambda: case.has_purged(now_ms))
    case.ask(f"DELETE m FROM k.t {ROW}")
    case.purge()
    assert (warnings(case), case.ring.differences()) == ([], [])


@pytest.mark.parametrize(
    ("removal", "where"),
    [
        ("DELETE FROM k.t WHERE p = 50 AND c IN {}", "WHERE p = 50"),
        ("DELETE FROM k.t WHERE p = 50 AND c IN {}", "WHERE p = 50 ORDER BY c DESC"),
        ("UPDATE k.t USING TTL 1 SET v = 'v' WHERE p = 50 AND c IN {}", "WHERE p = 50"),
        ("DELETE FROM k.t WHERE p IN {}", ""),
    ],
    ids=["deleted", "backward", "expired", "partitions"],
)
def test_a_quorum_skips_what_a_purge_has_kept(case, monkeypatch, removal, where):
    case.ask(removal.format(tuple(range(100, 100 + QUEUED))))
    live = 0 if "DESC" in where else 1_000
    case.ask(f"INSERT INTO k.t (p, c) VALUES (50, {live})")
    case.purge(1)
    assert case.stored() == {QUEUED + 1}
    text, read = f"SELECT c FROM k.t {where} LIMIT 1", []
    for index in (0, 1, 2, 0, 1, 2):
        assert numbers(case, text, index) == [live]
    whole = records.RecordStore._whole

    def counted(store, page):
        read.extend(key for key, _ in page.records if key.startswith(case.table))
        return whole(store, page)

    monkeypatch.setattr(records.RecordStore, "_whole", counted)
    assert numbers(case, text) == [live]
    assert len(read) < QUEUED // 5
    assert sum(node.coordinator.counters.repairs_sent for node in case.nodes) == 0
    case.ask("DELETE FROM k.t WHERE p = 50 AND c IN (0, 1000)")
    case.ask(f"INSERT INTO k.t (p, c) VALUES ({50 if where else 300}, 300)")
    assert numbers(case, text) == [300]


def test_expired_rows_are_skipped_although_they_keep_the_spelling_of_their_keys(case):
    case.ask("CREATE TABLE k.prices (p int, c decimal, v int, PRIMARY KEY (p, c))")
    case.ask(
        f"UPDATE k.prices USING TTL 1 SET v = 0 WHERE p = 1 AND c IN {tuple(range(QUEUED))}"
    )
    case.ask("UPDATE k.prices USING TTL 3600 SET v = 1 WHERE p = 1 AND c = 1000")
    case.purge(1)
    text = "SELECT v FROM k.prices WHERE p = 1 LIMIT 1"
    case.ask(text)
    before = sum(node.replica.pages for node in case.nodes)
    assert number(decode_rows(case.ask(text))[0]["v"]) == 1
    assert sum(node.replica.pages for node in case.nodes) - before == len(case.nodes)


def test_only_deleted_rows_that_no_purge_has_passed_ask_for_one(case):
    counters, text = (
        case.nodes[0].coordinator.counters,
        "SELECT c FROM k.t WHERE p = 50 LIMIT 1",
    )
    case.ask(f"DELETE FROM k.t WHERE p = 50 AND c IN {tuple(range(10))}")
    case.ask(text)
    assert counters.deleted_rows_read == 10
    case.purge()
    case.ask(text)
    assert counters.deleted_rows_read == 10


@pytest.mark.parametrize("seed", range(by_length(2, 20)))
def test_reads_that_skip_kept_records_show_what_has_the_greatest_timestamp(monkeypatch, seed):
    """Writes come in any order of their timestamps, through any node."""
    monkeypatch.setattr(gaps, "GAP_ROWS_MIN", 1)
    monkeypatch.setattr(replica, "RANGE_RECORDS_MAX", 3)
    case, random = Case(seed, grace_s=None), Random(seed)
    case.ask("TRUNCATE k.t")
    newest = {(p, c): (0, False) for p in range(5) for c in range(12)}
    for step in range(1, 121):
        timestamp = 1_000 * (step + random.randrange(40)) + step
        p, c = random.choice(list(newest))
        using, last = f"USING TIMESTAMP {timestamp}", c + random.randrange(4)
        text, rows = random.choices(
            [
                (f"INSERT INTO k.t (p, c) VALUES ({p}, {c}) {using}", [c]),
                (f"INSERT INTO k.t (p, c) VALUES ({p}, {c}) {using} AND TTL 1", [c]),
                (f"DELETE FROM k.t {using} WHERE p = {p} AND c = {c}", [c]),
                (
                    f"DELETE FROM k.t {using} WHERE p = {p} AND c >= {c} AND c <= {last}",
                    range(c, last + 1),
                ),
                (f"DELETE FROM k.t {using} WHERE p = {p}", range(12)),
            ],
            weights=(6, 1, 6, 2, 1),
        )[0]
        case.ask(text, random.randrange(3), QUORUM)
        for key in newest.keys() & {(p, each) for each in rows}:
            is_live = text.startswith("INSERT") and "TTL" not in text
            newest[key] = max(newest[key], (timestamp, is_live))
        if "TTL" in text:
            case.world.run(1_100)
        if step % 20 == 0:
            case.purge()
        live = [key for key, (_, is_live) in newest.items() if is_live]
        index, level = random.randrange(3), random.choice((QUORUM, ConsistencyLevel.ALL))
        found = decode_rows(case.ask("SELECT p, c FROM k.t", index, level))
        assert sorted((number(each["p"]), number(each["c"])) for each in found) == live
        order = random.choice(("ASC", "DESC"))
        expected = sorted((each for at, each in live if at == p), reverse=order == "DESC")
        text = f"SELECT c FROM k.t WHERE p = {p} ORDER BY c {order} LIMIT 2"
        assert numbers(case, text, index) == expected[:2]
    assert any(node.store.kept_gaps.bounds for node in case.nodes)
