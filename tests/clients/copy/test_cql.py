"""Under test: `anel copy` between the keyspaces of two rings."""

import gc
import weakref
from contextlib import suppress
from itertools import count
from random import Random
from unittest.mock import Mock

import pytest
from cassandra import DriverException, OperationTimedOut, WriteTimeout, WriteType
from cassandra.cluster import NoHostAvailable
from cassandra.connection import DefaultEndPoint, DefaultEndPointFactory
from cassandra.protocol import OverloadedErrorMessage

from anel import testing
from anel.cli.copy import cql_compare, cql_server, cql_table, cql_writer
from anel.cli.copy.cql_schema import Definition
from anel.errors import CommandFailed
from tests.clients.copy.kit import cql_data
from tests.clients.copy.kit.command import copy, findings
from tests.clients.copy.kit.cql_data import assert_same, fill, send
from tests.clients.copy.kit.cql_kills import copy_with_kills
from tests.process.kit.waiting import wait_until

SMALL = """
CREATE TYPE place (street text, zip int)
CREATE TABLE t (p int, c int, a double, s text STATIC, l list<int>, e set<int>, m map<int, int>, u place, PRIMARY KEY (p, c))
CREATE TABLE n (k int PRIMARY KEY, n counter)
UPDATE n SET n = n + 5 WHERE k = 1
"""
ROW = "INSERT INTO t (p, c, a, s, l, e, m, u) VALUES ({}, 1, 0.0, 's', [1, 2], {{1}}, {{1: 1}}, {{zip: 1}}) USING TIMESTAMP 10\n"
# Each is planted in a partition of its own at the target, and must be found with these words.
PLANTED = [
    ("row ({p}, 1): its column a", "UPDATE t SET a = -0.0 WHERE {row}"),
    ("row ({p}, 1): its column a", "DELETE a FROM t WHERE {row}"),
    ("static row ({p}): its column s", "UPDATE t SET s = 'S' WHERE p = {p}"),
    ("static row ({p}): missing at the target", "DELETE s FROM t WHERE p = {p}"),
    ("row ({p}, 1): its column l", "UPDATE t SET l = [2, 1] WHERE {row}"),
    ("row ({p}, 1): its column l", "UPDATE t SET l = l + [2] WHERE {row}"),
    ("row ({p}, 1): its column e", "UPDATE t SET e = {{2}} WHERE {row}"),
    ("row ({p}, 1): its column m", "UPDATE t SET m[1] = 2 WHERE {row}"),
    ("row ({p}, 1): its column m", "UPDATE t SET m = {{2: 1}} WHERE {row}"),
    ("row ({p}, 1): its column u", "UPDATE t SET u.street = '' WHERE {row}"),
    (
        "row ({p}, 1): its column m expires earlier at the target",
        "UPDATE t USING TIMESTAMP 10 AND TTL 9000 SET m[1] = 1 WHERE {row}",
    ),
    ("row ({p}, 1): missing at the target", "DELETE FROM t WHERE {row}"),
    ("row ({p}, 0): only at the target", "INSERT INTO t (p, c) VALUES ({p}, 0)"),
]
_numbers = count()


def url_of(ring, keyspace, login="root:secret@"):
    return "cql://{}{}:{}/{}".format(login, *ring.nodes[0].address("cql"), keyspace)


@pytest.fixture(scope="module")
def other():
    with testing.cluster(1, roles={"root": "secret"}) as started:
        yield started


@pytest.fixture(autouse=True)
def long_tolerance(monkeypatch):
    """Let a busy machine delay a write, and so its expiries."""
    monkeypatch.setattr(cql_compare, "EXPIRY_TOLERANCE_S", 200)


@pytest.fixture
def source(other):
    return url_of(other, f"source{next(_numbers)}")


@pytest.fixture
def target(other):
    return url_of(other, f"target{next(_numbers)}")


def test_hard_cases_move_into_a_ring_of_three_and_back(other, ring, target):
    source, middle = url_of(other, "hard"), url_of(ring, "hard", "")
    fill(source, cql_data.HARD + cql_data.OF_ANEL.lstrip())
    cql_data.fill_large(source, 1 << 20)
    output = copy(source, middle)
    assert "Copied 75 rows and compared 75. The source and the target agree" in output
    assert "'datacenter1': 3" in findings(output, "applied")[0]
    assert "table agreed: it is serial at the target" in output
    assert "table only_keys: only a key" in output
    assert_same(source, middle, serial=["agreed"])
    copy(middle, target)
    assert_same(source, target, serial=["agreed"])
    described = str(send(target, "DESCRIBE KEYSPACE"))
    for option in ("serial = true", "change_topic = true", "tombstone_gc"):
        assert option in described
    assert "Leveled" not in described
    assert send(target, "SELECT id FROM by_town WHERE town = 'Porto'") == [{"id": 1}]
    assert "Copied 0 rows" in copy(source, middle)


def test_counters_and_lists_are_written_once_through_kills(source, ring):
    target = url_of(ring, "killed", "")
    fill(source, "CREATE TABLE empty (k int PRIMARY KEY)")
    cql_data.fill_unrepeatable(source, 1200)
    copy_with_kills(source, target)
    assert_same(source, target)


def test_each_planted_difference_is_found_and_only_replace_mends_it(source, target):
    fill(source, SMALL + "".join(ROW.format(p) for p in range(len(PLANTED))))
    copy(source, target)
    planted = [
        text.format(p=p, row=f"p = {p} AND c = 1") for p, (_, text) in enumerate(PLANTED)
    ]
    send(target, "\n".join([*planted, "UPDATE n SET n = n + 1 WHERE k = 1"]))
    wanted = [f"table t, {words.format(p=p)}" for p, (words, _) in enumerate(PLANTED)]
    wanted.append("table n, row (1): its column n")
    assert sorted(findings(copy("--compare-only", source, target, exits=1))) == sorted(wanted)
    assert "table n, row (1)" in copy(source, target, exits=1)
    output = copy("--replace", source, target, exits=1)
    assert findings(output, "removing") == ["table n: all its rows"]
    assert "table t: it has rows that the source lacks" in output
    send(target, f"DELETE FROM t WHERE p = {len(PLANTED) - 1} AND c = 0")
    output = copy("--replace", source, target)
    assert findings(output, "removing") == ["table t: all its rows"]
    assert_same(source, target)
    assert not findings(copy("--replace", source, target), "removing")


@pytest.mark.parametrize(
    ("words", "change"),
    [
        (
            "other write times in row (0, 1)",
            "UPDATE t USING TIMESTAMP 11 SET e = e + {1} WHERE p = 0 AND c = 1",
        ),
        (
            "later or no expiries in row (1, 1)",
            "UPDATE t USING TIMESTAMP 10 AND TTL 9000 SET a = 0 WHERE p = 1 AND c = 1",
        ),
        (
            "later or no expiries in row (1, 1)",
            "TRUNCATE t\n"
            + ROW.format(0)
            + "INSERT INTO t (p, c, a) VALUES (1, 1, 0) USING TIMESTAMP 10",
        ),
        (
            "default_time_to_live is 5 instead of 0",
            "ALTER TABLE t WITH default_time_to_live = 5",
        ),
    ],
    ids=["write time", "later expiry", "no expiry", "option"],
)
def test_other_times_and_options_are_told_apart_from_changed_data(
    source, target, words, change
):
    expiring = "INSERT INTO t (p, c, a) VALUES (1, 1, 0) USING TIMESTAMP 10 AND TTL 5000"
    fill(source, SMALL + ROW.format(0) + expiring)
    copy(source, target)
    send(target, change)
    output = copy("--compare-only", source, target, exits=1)
    assert findings(output, "deviates") == [f"table t: {words}"]
    assert "No data is missing or changed" in output
    copy("--replace", source, target)
    assert_same(source, target)


def test_each_difference_of_the_schema_is_found(source, target):
    tables = "".join(f"CREATE TABLE {name} (k int PRIMARY KEY, a text)\n" for name in "abcd")
    fill(
        source,
        SMALL
        + tables
        + "CREATE INDEX i ON d (a)\nCREATE TABLE o (p int, c int, PRIMARY KEY (p, c))",
    )
    assert findings(copy("--compare-only", source, target, exits=1))[0].startswith("keyspace")
    copy(source, target)
    send(
        target,
        """
        ALTER TYPE place ADD town text
        ALTER TABLE a ADD b int
        ALTER TABLE b ALTER a MASKED WITH DEFAULT
        DROP TABLE c
        DROP INDEX i
        DROP TABLE o
        CREATE TABLE o (p int, c int, PRIMARY KEY (p, c)) WITH CLUSTERING ORDER BY (c DESC)
        CREATE TABLE z (k int PRIMARY KEY)
        """,
    )
    output = copy("--compare-only", source, target, exits=1)
    subjects = [finding.partition(":")[0] for finding in findings(output)]
    assert subjects == [
        "type place",
        "table a",
        "table b",
        "table c",
        "index i",
        "table o",
        "table z",
    ]
    assert findings(output, "not copied") == [
        "table t: it uses a type that differs at the target"
    ]


@pytest.mark.parametrize("rights", ["SELECT", "SELECT, SELECT_MASKED"])
def test_a_role_that_sees_masked_values_gets_no_agreement(source, target, rights):
    role = f"reader{next(_numbers)}"
    table = "CREATE TABLE t (k int PRIMARY KEY, a text MASKED WITH DEFAULT)"
    fill(source, f"{table}\nINSERT INTO t (k, a) VALUES (1, 'clear') USING TIMESTAMP 1")
    fill(target, f"{table}\nINSERT INTO t (k, a) VALUES (1, 'other') USING TIMESTAMP 1")
    send(source, f"CREATE ROLE {role} WITH PASSWORD = 'secret' AND LOGIN = true")
    send(source, f"GRANT {rights} ON ALL KEYSPACES TO {role}")
    masked = [url.replace("root", role) for url in (source, target)]
    assert "grant it UNMASK" in copy("--compare-only", *masked, exits=1)
    send(target, "TRUNCATE t")
    assert "the source's role sees masked values" in copy(masked[0], target, exits=1)
    assert not send(target, "SELECT * FROM t")
    send(source, f"GRANT UNMASK ON KEYSPACE {cql_data.keyspace_of(source)} TO {role}")
    copy(masked[0], target)
    assert_same(source, target)


@pytest.mark.parametrize(
    "columns",
    [
        "k int PRIMARY KEY, a text MASKED WITH mask_inner(1, null)",
        "k int PRIMARY KEY, a text MASKED WITH mask_null()",
        "k int MASKED WITH DEFAULT PRIMARY KEY, a text",
    ],
)
def test_a_grant_that_is_listed_but_not_yet_applied_gets_no_agreement(
    source, target, monkeypatch, columns
):
    role = f"reader{next(_numbers)}"
    fill(source, f"CREATE TABLE t ({columns})\nINSERT INTO t (k, a) VALUES (1, 'clear')")
    send(source, f"CREATE ROLE {role} WITH PASSWORD = 'secret' AND LOGIN = true")
    send(source, f"GRANT SELECT, SELECT_MASKED ON ALL KEYSPACES TO {role}")
    monkeypatch.setattr(cql_server.Server, "may_unmask", lambda *_: True)
    assert "sees masked values" in copy(source.replace("root", role), target, exits=1)
    copy(source, target)
    assert_same(source, target)


def test_a_refused_row_is_named_and_the_others_of_its_batch_arrive(source, target):
    table = "CREATE TABLE t (p int, c int, v vector<float, 2>, PRIMARY KEY (p, c))\n"
    index = "CREATE INDEX i ON t (v) USING 'sai'"
    rows = "".join(f"INSERT INTO t (p, c, v) VALUES (1, {c}, [{c}, 0])\n" for c in (-1, 0, 1))
    fill(source, table + rows + index)
    fill(target, table + index)  # An index refuses a new vector of zeros.
    output = copy(source, target, exits=1)
    (refusal,) = findings(output, "not copied")
    assert refusal.startswith("table t, row (1, 0): the target refuses it")
    assert send(target, "SELECT c FROM t") == [{"c": -1}, {"c": 1}]


def test_undeclared_columns_are_a_difference_until_they_are_declared(source, target):
    fill(source, "CREATE TABLE t (k int PRIMARY KEY) WITH undeclared_columns = 'rest'")
    send(source, "INSERT INTO t (k, age) VALUES (1, 30)")
    output = copy(source, target, exits=1)
    assert findings(output) == ["table t, row (1): its column rest"]
    assert "declare them" in output
    send(source, "ALTER TABLE t ADD age bigint")
    send(target, "DROP TABLE t")
    copy(source, target)
    assert send(target, "SELECT age FROM t") == [{"age": 30}]


def test_cells_that_expire_during_the_copy_neither_stay_nor_differ(source, target, monkeypatch):
    fill(source, SMALL + "INSERT INTO t (p, c, l) VALUES (1, 1, [1])")
    scan = cql_table.Table.scan

    def scan_and_wait(table, *level):
        """Give the source's first scan cells that have expired when the copy gets them."""
        if str(table) != "table t" or table.server.endpoint.side != "source":
            return scan(table, *level)
        send(source, "UPDATE t USING TTL 2 SET a = 1, l = [0] + l WHERE p = 1 AND c IN (1, 2)")
        rows = list(scan(table, *level))
        wait_until(lambda: send(source, "SELECT c FROM t") == [{"c": 1}])
        return iter(rows)

    monkeypatch.setattr(cql_table.Table, "scan", scan_and_wait)
    copy(source, target)
    wait_until(lambda: send(target, "SELECT a, l FROM t") == [{"a": None, "l": [1]}])


@pytest.mark.parametrize(("table", "is_repeated"), [("a int", True), ("a list<int>", False)])
def test_an_unanswered_write_is_repeated_only_if_that_is_harmless(
    source, target, monkeypatch, table, is_repeated
):
    value = "1" if is_repeated else "[1]"
    fill(
        source,
        f"CREATE TABLE t (k int PRIMARY KEY, {table})\nINSERT INTO t (k, a) VALUES (1, {value})",
    )
    result, lost = cql_server.Server.result, []

    def lose_first_write(server, future):
        answer = result(server, future)
        if not answer.column_names and not lost:
            lost.append(future)
            raise cql_server.Unanswered("the answer is lost")
        return answer

    monkeypatch.setattr(cql_server.Server, "result", lose_first_write)
    if not is_repeated:
        with pytest.raises(CommandFailed, match="run the same command again"):
            copy(source, target)
    assert f"Copied {int(is_repeated)} row" in copy(source, target)
    assert lost
    assert_same(source, target)


def test_a_held_write_to_a_serial_table_ends_the_run_with_advice(source, target, monkeypatch):
    """It has no write time, so it would overwrite what clients write after a repetition."""
    table = "CREATE TABLE t (k int PRIMARY KEY, a int) WITH serial = true"
    fill(source, f"{table}\nINSERT INTO t (k, a) VALUES (1, 1)")
    held = []

    def hold_first_write(writer, rows):
        if held:
            return send_rows(writer, rows)
        held.append(rows)
        return Mock(result=Mock(side_effect=OperationTimedOut()))

    send_rows = cql_writer.Writer._send
    monkeypatch.setattr(cql_writer.Writer, "_send", hold_first_write)
    with pytest.raises(CommandFailed, match="may still be applied, so first let"):
        copy(source, target)
    assert "Copied 1 row" in copy(source, target)


@pytest.mark.parametrize("has_timed_out", [False, True])
def test_a_write_to_a_serial_table_is_repeated_once_its_node_has_given_it_up(
    source, target, monkeypatch, has_timed_out
):
    table = "CREATE TABLE t (k int PRIMARY KEY, a int) WITH serial = true"
    fill(source, f"{table}\nINSERT INTO t (k, a) VALUES (1, 1)")
    busy = OverloadedErrorMessage(0x1001, "nothing was done", None)
    errors = [WriteTimeout("unknown", WriteType.CAS) if has_timed_out else busy, busy]
    nodes, futures = [], []

    def fail_twice(writer, rows, node=None):
        nodes.append(node)
        futures.append(future := send_rows(writer, rows))
        if not errors:
            return future
        future.result()
        return Mock(
            result=Mock(side_effect=errors.pop(0)), coordinator_host=future.coordinator_host
        )

    send_rows = cql_writer.Writer._send
    monkeypatch.setattr(cql_writer.Writer, "_send", fail_twice)
    monkeypatch.setattr(cql_server, "RETRY_PAUSES_S", (0.01,) * 5)
    assert "Copied 1 row" in copy(source, target)
    assert nodes[1:3] == [futures[0].coordinator_host if has_timed_out else None] * 2


@pytest.mark.parametrize("hiding", ["source", "target"])
def test_collections_whose_times_are_hidden_agree_only_in_a_table_without_ttls(
    source, target, monkeypatch, hiding
):
    inspect = cql_server.Server._inspect

    def pose_as_cassandra_4(server):
        inspect(server)
        server.shows_element_times = server.endpoint.side != hiding

    monkeypatch.setattr(cql_server.Server, "_inspect", pose_as_cassandra_4)
    fill(source, SMALL + ROW.format(0))
    assert "expiries Cassandra 4 hides, in row (0, 1)" in copy(source, target)
    (row,) = send(target, "SELECT l, writetime(a) AS written FROM t")
    assert row == {"l": [1, 2], "written": 10}
    send(source, "INSERT INTO t (p, c, a) VALUES (1, 1, 0) USING TTL 9000")
    (found,) = findings(copy(source, target, exits=1), "not copied")
    assert "in row (0, 1); the table uses TTLs" in found


@pytest.mark.parametrize(
    "sign",
    [
        "ALTER TABLE t WITH default_time_to_live = 9000",
        "INSERT INTO t (k, a) VALUES (2, 2) USING TTL 9000",
    ],
)
def test_a_row_of_only_a_key_gets_no_agreement_in_a_table_that_uses_ttls(source, target, sign):
    fill(
        source,
        f"CREATE TABLE t (k int PRIMARY KEY, a int)\nINSERT INTO t (k) VALUES (1)\n{sign}",
    )
    (found,) = findings(copy(source, target, exits=1), "not copied")
    assert found.startswith("table t: only a key")
    assert send(target, "SELECT k FROM t WHERE k = 1")


def test_writes_wait_while_the_socket_to_the_target_is_full(source, target, monkeypatch):
    fill(source, "CREATE TABLE t (k int PRIMARY KEY, l list<blob>)")
    rows = [(k, [Random(k).randbytes(2 << 20)]) for k in range(12)]
    cql_data.load(source, "INSERT INTO t (k, l) VALUES (?, ?)", rows, 1)
    monkeypatch.setattr(cql_writer, "_IN_FLIGHT_BYTES_MAX", 32 << 20)
    assert "Copied 12 rows" in copy(source, target)


def test_no_request_waits_for_the_garbage_collector(source, target, monkeypatch):
    """It counts objects, not bytes, so large rows would pile up between its runs."""
    fill(source, SMALL + ROW.format(0))
    send_request, futures = cql_server.Server.send, weakref.WeakSet()

    def send_and_watch(*arguments):
        futures.add(future := send_request(*arguments))
        return future

    monkeypatch.setattr(cql_server.Server, "send", send_and_watch)
    gc.disable()
    try:
        copy(source, target)
        # The driver may still hold each side's last one.
        wait_until(lambda: len(futures) <= 2)
    finally:
        gc.enable()


def test_a_peers_address_that_leads_to_the_other_side_is_not_used(other, ring, monkeypatch):
    source, target = url_of(other, "tunnelled"), url_of(ring, "tunnelled")
    fill(source, SMALL + ROW.format(0))
    copy(source, target)
    send(target, "UPDATE n SET n = n + 1 WHERE k = 1\nDELETE a FROM t WHERE p = 0 AND c = 1")
    with (
        monkeypatch.context() as tunnel
    ):  # The target's peers are listed at the source's address.
        address = DefaultEndPoint(*other.nodes[0].address("cql"))
        tunnel.setattr(DefaultEndPointFactory, "create", lambda *_: address)
        assert len(findings(copy("--compare-only", source, target, exits=1))) == 2
        copy("--replace", source, target)
    assert send(source, "SELECT n FROM n") == [{"n": 5}]
    assert_same(source, target)


def test_nodes_behind_one_address_are_all_counted(source, ring, monkeypatch):
    target = url_of(ring, "balanced")
    fill(source, SMALL)
    address = DefaultEndPoint(*ring.nodes[0].address("cql"))
    create = DefaultEndPointFactory.create
    ports = {node.address("cql")[1] for node in ring.nodes}
    monkeypatch.setattr(
        DefaultEndPointFactory,
        "create",
        lambda *words: address if create(*words).port in ports else create(*words),
    )
    assert findings(copy(source, target), "applied")[0].endswith(": 3}")


def test_a_node_that_lacks_a_table_stops_the_copy_until_it_has_caught_up(target, monkeypatch):
    monkeypatch.setattr(cql_server, "RETRY_PAUSES_S", ())
    with testing.cluster(3) as ring:
        source = url_of(ring, "behind")
        fill(source, SMALL)
        with cql_data.connect(source) as session:
            session.cluster.max_schema_agreement_wait = 0
            hosts = {host.endpoint.port: host for host in session.cluster.metadata.all_hosts()}
            ring.partition([0, 1], [2])
            statement = "CREATE TABLE IF NOT EXISTS late (k int PRIMARY KEY)"

            def is_created():
                with suppress(DriverException, NoHostAvailable):  # The leader may be cut off.
                    session.execute(statement, host=hosts[ring.nodes[0].address("cql")[1]])
                    return True

            wait_until(is_created)
        with pytest.raises(CommandFailed, match="have different schemas"):
            copy(source, target)
        ring.heal()
        monkeypatch.setattr(cql_server, "RETRY_PAUSES_S", (0.5,) * 200)
        copy(source, target)
    assert send(target, "SELECT * FROM late") == []


def test_a_table_that_appears_during_the_copy_is_named(source, target, monkeypatch):
    def print_and_create(comparison):
        print_faults(comparison)
        send(source, "CREATE TABLE IF NOT EXISTS late (k int PRIMARY KEY)")

    fill(source, SMALL)
    print_faults = cql_compare.Comparison.print
    monkeypatch.setattr(cql_compare.Comparison, "print", print_and_create)
    assert findings(copy(source, target, exits=1)) == [
        "table late: the source has changed its definition during the copy"
    ]
    copy(source, target)


def test_two_nodes_of_one_ring_are_the_same_server():
    with testing.cluster(2, replication=2) as ring:
        first, second = ("cql://{}:{}/own".format(*node.address("cql")) for node in ring.nodes)
        fill(first, SMALL)
        for words in (first, second), (second, first):
            with pytest.raises(CommandFailed, match="the same server"):
                copy("--replace", *words)


def test_a_copy_that_cannot_be_right_is_refused(other, source, target):
    with pytest.raises(CommandFailed, match="has no keyspace"):
        copy(source, target)
    with pytest.raises(CommandFailed, match="the same server"):
        copy("--replace", source, source.replace("127.0.0.1", "localhost"))
    with pytest.raises(CommandFailed, match="belongs to the Redis port"):
        copy(source, url_of(other, "redis"))
    for login in ("", "root@"):
        with pytest.raises(CommandFailed, match=r"cannot connect.*ANEL_SOURCE_PASSWORD"):
            copy(url_of(other, "any", login), target)
    assert "one keyspace" in copy(url_of(other, ""), target, exits=2)


def test_options_are_not_looked_for_inside_strings():
    comment = "'a\n) WITH b\n    AND gc_grace_seconds = 1'"
    text = f"CREATE TABLE k.t (\n    k int PRIMARY KEY\n) WITH cdc = false\n    AND comment = {comment};"
    definition = Definition.parse("table", "t", text, ("comment", "gc_grace_seconds"))
    assert definition.options == {"comment": comment}


def test_a_table_without_read_repair_is_created_with_it():
    text = "CREATE TABLE k.t (\n    k int PRIMARY KEY\n) WITH cdc = false\n    AND read_repair = 'NONE';"
    definition = Definition.parse("table", "t", text, ("comment",))
    assert definition.lacks_read_repair
    assert "read_repair" not in definition.statement(())
