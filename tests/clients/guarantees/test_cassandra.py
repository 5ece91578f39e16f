"""What Cassandra guarantees holds on five nodes, for clients at different ones.

Guarantees that need a chosen clock or lost messages are in
`tests/simulation/test_cql_guarantees.py`.
"""

import itertools
import time

import pytest
from cassandra import ConsistencyLevel as Level
from cassandra import InvalidRequest, ReadFailure
from cassandra.query import SimpleStatement

from anel.limits import CLOCK_DRIFT_MS_MAX
from tests.clients.guarantees.threads import together
from tests.process.kit.waiting import wait_until


class Nodes:
    """Runs statements through chosen nodes. Any number means some node."""

    def __init__(self, session, addresses):
        self.session = session
        wait_until(lambda: len(session.get_pools()) == len(addresses))
        by_port = {host.endpoint.port: host for host in session.cluster.metadata.all_hosts()}
        self._hosts = [by_port[port] for _, port in addresses]

    def page(self, node, text, level=Level.QUORUM, *, size=5_000, state=None):
        """Return a page's rows as tuples, and its paging state."""
        statement = SimpleStatement(text, consistency_level=level, fetch_size=size)
        host = self._hosts[node % len(self._hosts)]
        result = self.session.execute(statement, host=host, paging_state=state)
        return [tuple(row) for row in result.current_rows], result.paging_state

    def run(self, node, text, level=Level.QUORUM):
        return self.page(node, text, level)[0]

    def build(self, creation, read):
        """Create an index or a view, and wait until all replicas can serve a read of it."""

        def is_built():
            try:
                self.run(0, read, Level.ALL)
            except ReadFailure:
                return False
            return True

        self.run(0, creation)
        wait_until(is_built)


@pytest.fixture(scope="module")
def connected(cql, keyspace):
    # The driver must not wait for the schema, or it would hide a node that lags.
    options = {"schema_metadata_enabled": False, "max_schema_agreement_wait": 0}
    with cql.session(keyspace, **options) as session:
        yield Nodes(session, cql.addresses)


@pytest.fixture
def nodes(connected):
    connected.session.use_client_timestamp = True
    return connected


def batch(statements, kind=""):
    return f"BEGIN {kind} BATCH {'; '.join(statements)} APPLY BATCH"


def view(name, table, key):
    present = " AND ".join(f"{column} IS NOT NULL" for column in key.split(", "))
    return (
        f"CREATE MATERIALIZED VIEW {name} AS SELECT * FROM {table} "
        f"WHERE {present} PRIMARY KEY ({key})"
    )


def test_a_read_sees_a_write_whose_level_overlaps_its_own(ring, nodes):
    nodes.run(0, "CREATE TABLE locks (k int PRIMARY KEY, v int)")
    nodes.build("CREATE INDEX ON locks (v)", "SELECT * FROM locks WHERE v = 0")
    nodes.build(view("locks_by_v", "locks", "v, k"), "SELECT * FROM locks_by_v")
    cases = itertools.product(
        [(Level.ALL, Level.ONE), (Level.QUORUM, Level.QUORUM), (Level.ONE, Level.ALL)],
        ["", "IF NOT EXISTS"],
        [
            "locks WHERE k = {}",
            "locks WHERE v = {}",
            "locks_by_v WHERE v = {}",
            "locks WHERE token(k) = token({})",
        ],
    )
    ring.slow(0, 30)  # A write that is acknowledged too early is then still on its way.
    try:
        for k, ((write_level, read_level), condition, rows) in enumerate(cases):
            nodes.run(0, f"INSERT INTO locks (k, v) VALUES ({k}, {k}) {condition}", write_level)
            found = nodes.run(1 + k % 3, f"SELECT k FROM {rows.format(k)}", read_level)
            assert found == [(k,)], (write_level, condition, rows)
    finally:
        ring.heal()


def test_the_statements_of_a_batch_have_the_drivers_one_timestamp(nodes):
    nodes.run(0, "CREATE TABLE pairs (k int PRIMARY KEY, v int)")
    for turn in range(10):
        keys = tuple(range(4 * turn, 4 * turn + 4))

        def write(who, turn=turn, keys=keys):
            nodes.run(
                turn + who, batch(f"UPDATE pairs SET v = {who} WHERE k = {k}" for k in keys)
            )

        together(2, write)
        cells = nodes.run(turn, f"SELECT v, writetime(v) FROM pairs WHERE k IN {keys}")
        assert cells == [cells[0]] * 4


def test_now_is_unique_and_tells_the_time_of_the_call(nodes):
    nodes.run(0, "CREATE TABLE times (k int, t timeuuid, PRIMARY KEY (k, t))")
    insert = "INSERT INTO times (k, t) VALUES (0, now())"

    def write(node):
        nodes.run(node, batch([insert] * 40))
        nodes.run(node, f"{insert} IF NOT EXISTS")

    earliest_ms = time.time() * 1000 - CLOCK_DRIFT_MS_MAX
    together(5, write)
    latest_ms = time.time() * 1000 + CLOCK_DRIFT_MS_MAX
    rows = nodes.run(0, "SELECT t, now(), toUnixTimestamp(t) FROM times WHERE k = 0")
    stored, selected, times_ms = zip(*rows, strict=True)
    assert len({*stored, *selected}) == 2 * 5 * 41
    assert earliest_ms <= min(times_ms) <= max(times_ms) <= latest_ms


@pytest.mark.parametrize("is_serial", [False, True])
def test_appends_and_prepends_keep_the_order_of_a_list(nodes, is_serial):
    table, option = ("serial_lists", "WITH serial = true") if is_serial else ("lists", "")
    nodes.run(0, f"CREATE TABLE {table} (k int PRIMARY KEY, l list<int>) {option}")
    for k, has_timestamps in enumerate((True, False)):
        nodes.session.use_client_timestamp = has_timestamps

        def write(who, k=k):
            for n in range(100 * who, 100 * who + 12, 2):
                more = f"l + [{n}, {n + 1}]" if who else f"[{n + 1}, {n}] + l"
                nodes.run(n // 2, f"UPDATE {table} SET l = {more} WHERE k = {k}")

        together(3, write)
        [(found,)] = nodes.run(1, f"SELECT l FROM {table} WHERE k = {k}")
        assert found[:12] == list(range(11, -1, -1))
        for who in 1, 2:
            assert [n % 100 for n in found if n // 100 == who] == list(range(12))


def test_each_acknowledged_increment_counts_once(nodes):
    nodes.run(0, "CREATE TABLE counts (k int PRIMARY KEY, n counter)")
    adds = [f"UPDATE counts SET n = n + 1 WHERE k = {k}" for k in (0, 1, 2, 0)]
    together(5, lambda node: [nodes.run(node, batch(adds, "COUNTER")) for _ in range(6)])
    assert sorted(nodes.run(1, "SELECT * FROM counts")) == [(0, 60), (1, 30), (2, 30)]


def test_truncate_removes_earlier_rows_and_no_later_ones_whatever_their_timestamps(nodes):
    nodes.run(0, "CREATE TABLE emptied (k int PRIMARY KEY, v int)")
    nodes.build("CREATE INDEX ON emptied (v)", "SELECT * FROM emptied WHERE v = 1")
    next_hour = f"USING TIMESTAMP {time.time_ns() // 1000 + 3_600_000_000}"
    nodes.run(0, f"INSERT INTO emptied (k, v) VALUES (1, 1) {next_hour}")
    nodes.run(0, f"DELETE FROM emptied {next_hour} WHERE k = 3")
    nodes.run(1, "TRUNCATE emptied")
    nodes.run(2, "INSERT INTO emptied (k, v) VALUES (2, 1) USING TIMESTAMP 5")
    nodes.run(3, "INSERT INTO emptied (k, v) VALUES (3, 1)")
    for where in "", "WHERE v = 1":
        assert sorted(nodes.run(4, f"SELECT k FROM emptied {where}")) == [(2,), (3,)]


def test_a_dropped_column_or_table_is_gone_at_once_and_its_data_never_returns(nodes):
    for node in range(2):
        nodes.run(node, "CREATE TABLE changing (k int PRIMARY KEY, a int)")
        assert nodes.run(node + 1, "SELECT * FROM changing") == []
        nodes.run(node + 2, "INSERT INTO changing (k, a) VALUES (1, 1)")
        nodes.run(node + 3, "ALTER TABLE changing DROP a")
        assert nodes.run(node + 4, "SELECT * FROM changing") == [(1,)]
        nodes.run(node + 4, "ALTER TABLE changing ADD a int")
        assert nodes.run(node, "SELECT * FROM changing") == [(1, None)]
        nodes.run(node + 1, "UPDATE changing SET a = 2 WHERE k = 1")
        assert nodes.run(node + 2, "SELECT * FROM changing") == [(1, 2)]
        nodes.run(node + 3, "DROP TABLE changing")
        with pytest.raises(InvalidRequest):
            nodes.run(node + 4, "SELECT * FROM changing")


@pytest.fixture(scope="module")
def paged_tables(connected):
    columns = "k int, c int, v int, w int, PRIMARY KEY (k, c)"
    connected.run(0, f"CREATE TABLE pages (s int static, {columns})")
    connected.run(0, f"CREATE TABLE flat ({columns})")
    connected.build("CREATE INDEX ON pages (w)", "SELECT * FROM pages WHERE w = 1")
    connected.build(view("flat_by_w", "flat", "w, c, k"), "SELECT * FROM flat_by_w")


PAGED = {
    "scan": "k, c FROM pages",
    "partition": "k, c FROM pages WHERE k = 2",
    "reversed": "k, c FROM pages WHERE k = 2 ORDER BY c DESC",
    "partitions": "k, c FROM pages WHERE k IN (0, 1, 3)",
    "rows": "k, c FROM pages WHERE k = 1 AND c IN (0, 1, 3, 4)",
    "index": "k, c FROM pages WHERE w = 1",
    "filter": "k, c FROM pages WHERE v = 1 ALLOW FILTERING",
    "first_rows": "k, c FROM pages PER PARTITION LIMIT 4",
    "limit": "k, c FROM pages LIMIT 17",
    "groups": "k, c FROM pages GROUP BY k, c",
    "distinct": "DISTINCT k, s FROM pages",
    "view": "k, c FROM flat_by_w WHERE w = 1",
    "view_scan": "k, c FROM flat_by_w",
}


@pytest.mark.usefixtures("paged_tables")
@pytest.mark.parametrize("name", PAGED)
def test_pages_give_each_row_once_while_rows_are_deleted_and_the_schema_grows(nodes, name):
    select, table = f"SELECT {PAGED[name]}", "flat" if "view" in name else "pages"
    for k in range(4):
        insert = f"INSERT INTO {table} (k, c, v, w) VALUES ({k}, {{}}, 1, 1)"
        nodes.run(k, batch(map(insert.format, range(5))))
    expected = nodes.run(0, select)
    found, state = nodes.page(1, select, size=3)
    assert state

    nodes.run(2, f"ALTER TABLE {table} ADD added_{name} int")
    if name == "filter":
        nodes.build("CREATE INDEX ON pages (v)", "SELECT * FROM pages WHERE v = 1")
    rows = found
    while state and len(found) <= len(expected):
        # A worker deletes the rows that it has handled, among them the one that the state names.
        for k, c in rows:
            row = "" if name == "distinct" else f"AND c = {c}"
            nodes.run(k, f"DELETE FROM {table} WHERE k = {k} {row}")
        rows, state = nodes.page(len(found), select, size=3, state=state)
        found = found + rows
    assert found == expected
