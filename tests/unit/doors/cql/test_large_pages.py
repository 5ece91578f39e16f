"""Large pages share the turns of their node: each gets one, waits, ends early or is refused."""

from functools import partial
from types import SimpleNamespace

import pytest

from anel.coordinator import merged_page
from anel.doors.cql import large_pages, session
from anel.doors.cql.door import CqlDoor
from anel.doors.cql.protocol import wire
from anel.doors.cql.statements.select import select_run
from anel.limits import (
    CQL_LARGE_PAGE_TURN_MS,
    CQL_LARGE_PAGE_WAIT_MS,
    CQL_LARGE_PAGES_MAX,
    MIB,
    READ_TIMEOUT_MS,
)
from anel.notices import Notice
from tests.unit.doors.cql.fake_node import FakeConnection
from tests.unit.doors.cql.statements.rows_node import Client, literals

ROWS, ROW_BYTES = 20, 1_000
SHORT = 5  # The rows of a page that has no turn: one more than make it large.
PAGE_SIZE, PAGING_STATE = 0x04, 0x08  # Flags of a QUERY.
OVERLOADED = 0x1001


class Site(Client):
    """A node with one turn, room for two waiting pages, and timers that the test fires."""

    def __init__(self):
        super().__init__()
        self.timers = {}
        self.node.set_timer = self._set_timer
        self.run("CREATE TABLE t (k int, c int, v text, PRIMARY KEY (k, c))")
        for at in range(ROWS):
            self.run(f"INSERT INTO t (k, c, v) VALUES (0, {at}, '{'x' * ROW_BYTES}')")
        # The state of a page that has ended before all those rows.
        self.run("INSERT INTO t (k, c) VALUES (0, -1)")
        self.state = self.call(self.plan("SELECT * FROM t"), page_size=1).paging_state
        self.run("DELETE FROM t WHERE k = 0 AND c = -1")

    def _set_timer(self, delay_ms, callback):
        self.timers[callback] = delay_ms
        return SimpleNamespace(cancel=partial(self.timers.pop, callback, None))

    def fire(self, delay_ms):
        for callback in [each for each, delay in self.timers.items() if delay == delay_ms]:
            del self.timers[callback]
            callback()
        self.node.settle()

    def ask(self, text="SELECT * FROM ks.t WHERE k = 0", *, reads=True, is_first=False):
        """Ask for a page through a new connection, whose client may fail to read it."""
        client = FakeConnection(self.node, self.door)
        client.start(4)
        send_query(client, None if is_first else self.state, text)
        while self.node.posted and not any(client.written):
            self.node.posted.pop(0)()
        if not reads:
            client.session.pause()
        self.node.settle()
        return client


def send_query(client, state, text="SELECT * FROM ks.t WHERE k = 0"):
    flags, tail = PAGE_SIZE, wire.I32.pack(5000)
    if state:
        flags, tail = flags | PAGING_STATE, tail + wire.long_bytes(state)
    query = client.query(text, flags=flags, tail=tail)
    client.send(client.envelope(wire.QUERY, query))


def page_of(client):
    """Return the rows of a client's page, and whether it has a warning; None without a page."""
    for answer in client.answers():
        assert answer.opcode == wire.RESULT, answer.error
        return answer.body.count(b"x" * ROW_BYTES), bool(answer.flags & wire.WARNING)
    return None


def is_refused(client):
    (answer,) = client.answers()
    return answer.opcode == wire.ERROR and answer.error[0] == OVERLOADED


@pytest.fixture
def site(monkeypatch):
    monkeypatch.setattr(select_run, "CQL_ROWS_PER_SLICE", 1)
    monkeypatch.setattr(select_run, "CQL_ANSWER_BYTES_LARGE", ROW_BYTES)
    monkeypatch.setattr(select_run, "CQL_PAGE_BYTES_LARGE", (SHORT - 1) * ROW_BYTES)
    monkeypatch.setattr(large_pages, "CQL_LARGE_PAGES_MAX", 1)
    monkeypatch.setattr(large_pages, "CQL_LARGE_PAGES_WAITING_MAX", 2)
    return Site()


def test_a_page_that_was_read_returns_its_turn(site):
    assert [page_of(site.ask()) for _ in range(3)] == [(ROWS, False)] * 3
    assert not site.timers


@pytest.mark.parametrize("end", ["resume", "closed"])
def test_pages_wait_in_order_until_an_earlier_one_is_read_or_dropped(site, end):
    slow, first, second = site.ask(reads=False), site.ask(), site.ask()
    assert (page_of(first), page_of(second)) == (None, None)
    getattr(slow.session, end)()
    while not any(first.written):
        site.node.posted.pop(0)()
    assert (page_of(first), page_of(second)) == ((ROWS, False), None)
    site.node.settle()
    assert page_of(second) == (ROWS, False)
    assert not site.timers


def test_a_later_page_that_waits_in_vain_ends_early(site):
    _, waiting = site.ask(reads=False), site.ask()
    site.fire(CQL_LARGE_PAGE_WAIT_MS)
    assert page_of(waiting) == (SHORT, False)


def test_a_first_page_is_full_or_refused(site):
    slow, first, second = site.ask(reads=False), *(site.ask(is_first=True) for _ in range(2))
    assert is_refused(site.ask(is_first=True))
    site.fire(CQL_LARGE_PAGE_WAIT_MS)
    assert (page_of(first), page_of(second)) == (None, None)
    first.session.pause()
    slow.session.resume()
    site.node.settle()
    site.fire(READ_TIMEOUT_MS)
    assert is_refused(second)
    first.session.resume()
    site.node.settle()
    assert page_of(first) == (ROWS, False)


@pytest.mark.parametrize(("turns", "slow_readers"), [(3, 1), (11, 3)])
def test_first_pages_outgrow_later_ones_a_few_at_a_time(site, monkeypatch, turns, slow_readers):
    for module in (select_run, large_pages):
        monkeypatch.setattr(module, "CQL_PAGE_BYTES_MAX", 10 * ROW_BYTES)
    monkeypatch.setattr(large_pages, "CQL_LARGE_PAGES_MAX", turns)
    site.door = CqlDoor(site.node)
    slow = [site.ask(reads=False, is_first=True) for _ in range(slow_readers)]
    assert all(page_of(each) == (ROWS, False) for each in slow)
    waiting = site.ask(is_first=True)
    assert (page_of(waiting), page_of(site.ask())) == (None, (10, False))
    for each in slow:
        each.session.resume()
    site.node.settle()
    assert page_of(waiting) == (ROWS, False)
    assert not site.timers


def test_a_node_without_turns_ends_a_first_page_early_with_a_notice(site):
    site.door = CqlDoor(site.node, buffer_bytes=8 * MIB)
    assert page_of(site.ask(is_first=True)) == (SHORT, True)


@pytest.mark.parametrize(("buffer_mib", "turns"), [(128, 11), (32, 3), (8, 0)])
def test_unread_pages_fit_into_the_buffers_that_the_node_was_given(
    site, monkeypatch, buffer_mib, turns
):
    monkeypatch.setattr(large_pages, "CQL_LARGE_PAGES_MAX", CQL_LARGE_PAGES_MAX)
    site.door = CqlDoor(site.node, buffer_bytes=buffer_mib * MIB)
    assert [page_of(site.ask(reads=False)) for _ in range(turns)] == [(ROWS, False)] * turns
    assert page_of(site.ask()) == (None if turns else (SHORT, False))


def test_a_small_answer_from_a_long_partition_is_not_refused_for_lack_of_a_turn(
    site, monkeypatch
):
    site.ask(reads=False)
    monkeypatch.setattr(merged_page, "PARTITION_RECORDS_MAX", ROWS // 2)
    text = "SELECT max(v) FROM ks.t WHERE k = 0"
    small, large = site.ask(text, is_first=True), site.ask(is_first=True)
    assert page_of(small) is None
    for _ in range(2):  # The large one waits again, since this node's clock stands still.
        site.fire(READ_TIMEOUT_MS)
    assert page_of(small)[0] == 1
    assert is_refused(large)


def test_one_turn_covers_the_first_long_read(site, monkeypatch):
    site.door = CqlDoor(site.node, buffer_bytes=32 * MIB)  # Too little for a huge page.
    monkeypatch.setattr(merged_page, "PARTITION_RECORDS_MAX", ROWS // 2)
    assert page_of(site.ask(is_first=True)) == (ROWS, False)


def test_only_a_few_pages_wait(site):
    site.ask(reads=False)
    assert [page_of(site.ask()) for _ in range(3)] == [None, None, (SHORT, False)]


def test_a_client_that_leaves_gives_up_its_place(site):
    slow, left, _ = site.ask(reads=False), site.ask(), site.ask()
    left.session.closed()
    last = site.ask()
    slow.session.resume()
    site.node.settle()
    assert page_of(last) == (ROWS, False)


def test_a_client_that_never_reads_loses_its_turn(site):
    _, waiting = site.ask(reads=False), site.ask()
    site.fire(CQL_LARGE_PAGE_TURN_MS)
    assert page_of(waiting) == (ROWS, False)


def test_a_page_that_is_complete_as_it_becomes_large_needs_no_turn(site):
    site.ask(reads=False)
    client = site.ask(f"SELECT * FROM ks.t WHERE k = 0 AND c < {SHORT - 1}")
    assert page_of(client) == (SHORT - 1, False)


def test_a_page_that_ends_with_the_last_row_gets_no_notice(site):
    site.door = CqlDoor(site.node, buffer_bytes=8 * MIB)
    client = site.ask(f"SELECT * FROM ks.t WHERE k = 0 AND c < {SHORT}", is_first=True)
    assert page_of(client) == (SHORT, False)


def test_rows_that_repeat_a_static_column_need_a_turn_too(site, monkeypatch):
    monkeypatch.setattr(select_run, "CQL_ROWS_PER_SLICE", 1_000)
    site.run("CREATE TABLE s (k int, c int, v text static, PRIMARY KEY (k, c))")
    for at in range(ROWS):
        site.run(f"INSERT INTO s (k, c, v) VALUES (0, {at}, '{'x' * ROW_BYTES}')")
    text = "SELECT * FROM ks.s WHERE k = 0"
    _, waiting = [site.ask(text, reads=reads, is_first=True) for reads in (False, True)]
    site.fire(READ_TIMEOUT_MS)
    assert is_refused(waiting)


@pytest.mark.parametrize("is_full", [False, True], ids=["started", "left unread"])
def test_the_wait_is_counted_from_the_arrival_of_each_request(site, monkeypatch, is_full):
    if is_full:  # The connection starts one request at a time.
        monkeypatch.setattr(session, "CQL_BYTES_UNDER_WAY_MAX", ROW_BYTES)
    _, client = site.ask(reads=False), site.ask()
    for arrival_ms in (0, 300, 700):
        site.node.clock_ns = arrival_ms * 1_000_000
        assert not client.session.paused  # Or the request would wait in the socket, undated.
        send_query(client, site.state)
        site.node.settle()
    assert client.session.in_flight == (1 if is_full else 4)
    for now_ms, timer_ms, pages in ((1000, 1000, 2), (1300, 300, 1), (1700, 400, 1)):
        site.node.clock_ns = now_ms * 1_000_000
        site.fire(timer_ms)
        assert [each.body.count(b"x" * ROW_BYTES) for each in client.answers()] == [
            SHORT
        ] * pages
    send_query(client, site.state)
    site.node.settle()
    assert sorted(site.timers.values()) == [CQL_LARGE_PAGE_WAIT_MS, CQL_LARGE_PAGE_TURN_MS]


def test_a_connection_reads_only_a_little_ahead_of_a_waiting_page(site, monkeypatch):
    monkeypatch.setattr(session, "CQL_BYTES_UNDER_WAY_MAX", ROW_BYTES)
    _, client = site.ask(reads=False), site.ask()
    assert not client.session.paused
    send_query(client, None, "SELECT * FROM ks.t" + " " * session._READ_AHEAD_BYTES)
    assert client.session.paused


@pytest.mark.parametrize(
    "text",
    [
        "SELECT c, v FROM h WHERE k = 0",
        "SELECT c, v FROM h WHERE k = 0 ORDER BY c DESC",
        "SELECT c, v FROM h LIMIT 6",
        "SELECT c, v FROM h PER PARTITION LIMIT 6",
        "SELECT JSON c, v FROM h WHERE k = 0",
        "SELECT c, max(v) FROM h WHERE k = 0 GROUP BY k, c",
    ],
)
@pytest.mark.parametrize("huge_bytes", [2_500, 4_000], ids=["fits alone", "exceeds any page"])
def test_a_page_ends_before_a_huge_row(monkeypatch, text, huge_bytes):
    client = Client()
    client.run("CREATE TABLE h (k int, c int, v text, PRIMARY KEY (k, c))")
    for at, size in enumerate([300, 300, 300, huge_bytes, 300, 300, 300]):
        client.run(f"INSERT INTO h (k, c, v) VALUES (0, {at}, '{'x' * size}')")
    rows = client.rows(text)
    monkeypatch.setattr(select_run, "CQL_PAGE_BYTES_MAX", 2_000)
    monkeypatch.setattr(select_run, "CQL_FIRST_PAGE_BYTES_MAX", 2_000)
    monkeypatch.setattr(select_run, "CQL_RESULT_BYTES_MAX", 3_000)
    assert literals(client.call(client.plan(text), page_size=5000)) == rows[:3]
    assert client.node.notices.counts[Notice.CQL_SHORT_PAGE] == 1
    assert client.pages(text, 5000) == [rows[:3], rows[3:4], rows[4:]]
    assert "ask for it in pages" in str(client.call(client.plan(text)))
