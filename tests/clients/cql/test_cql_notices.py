"""cassandra-driver gets Cassandra's result, or a warning that says how the result differs."""

import pytest

from anel import testing
from anel.limits import CQL_FIRST_PAGE_BYTES_MAX
from anel.notices import Notice
from anel.testing.cql import cql_session
from tests.kit.notices import noticed
from tests.process.kit.waiting import wait_until

VALUE_BYTES = 100_000
FITTING = CQL_FIRST_PAGE_BYTES_MAX // VALUE_BYTES
ROWS = FITTING + 5


@pytest.fixture(scope="module")
def large(session, keyspace):
    """The name of a table with one partition that is larger than a page."""
    session.execute("CREATE TABLE large (k int, c int, v blob, PRIMARY KEY (k, c))")
    insert = session.prepare("INSERT INTO large (k, c, v) VALUES (0, ?, ?)")
    for at in range(ROWS):
        session.execute(insert, (at, bytes(VALUE_BYTES)))
    return f"{keyspace}.large"


@pytest.mark.parametrize("where", ["", "WHERE k = 0"])
def test_a_page_is_whole_up_to_its_bound_and_has_a_warning_beyond(ring, session, large, where):
    with noticed(ring) as given:
        whole = session.execute(f"SELECT c, v FROM large {where} LIMIT {FITTING}")
        assert (len(whole.current_rows), given) == (FITTING, set())
        assert not whole.response_future.warnings
        short = session.execute(f"SELECT c, v FROM large {where}")
    assert given == {Notice.CQL_SHORT_PAGE}
    assert short.response_future.warnings == [Notice.CQL_SHORT_PAGE.describe(large)]
    assert len(short.current_rows) == FITTING + 1
    assert [row.c for row in short] == list(range(ROWS))


def warnings_of(session, statement, *values):
    host = min(session.cluster.metadata.all_hosts())  # So that one connection carries them all.
    return session.execute(statement, values, host=host).response_future.warnings or []


def test_a_set_without_room_for_its_deletions_gives_a_notice_at_the_purge():
    def purge_often(purging):
        purging.settle_us, purging.interval_s = 0, 1

    with testing.cluster(1) as ring, cql_session(ring) as session, noticed(ring) as given:
        replication = {"class": "SimpleStrategy", "replication_factor": 1}
        session.execute(f"CREATE KEYSPACE k WITH replication = {replication}")
        session.execute("CREATE TABLE k.churned (k int PRIMARY KEY, s set<int>)")
        removal = session.prepare("UPDATE k.churned SET s = s - ? WHERE k = 0")
        session.execute(removal, (set(range(12_000)),))
        ring.call(lambda: purge_often(ring.nodes[0].server.node.purging))
        wait_until(lambda: Notice.CQL_SHORTENED_GRACE in given, within_ms=120_000)


def test_neither_a_late_write_nor_a_long_grace_gives_a_notice(ring, session):
    with noticed(ring) as given:
        for text in (
            "CREATE TABLE graced (k int PRIMARY KEY, v int) WITH gc_grace_seconds = 2592000",
            "INSERT INTO graced (k, v) VALUES (1, 1) USING TIMESTAMP 1",
        ):
            assert warnings_of(session, text) == []
    assert given == set()
