"""SELECT, seen from outside: what rows a text gives, in which order, in which pages."""

import itertools

import pytest

from anel.data.consistency import ConsistencyLevel
from anel.doors.cql.call import UNSET, Call, Outcome, Rows
from anel.errors import InvalidRequest, ReadTimeout, RequestRefused
from tests.unit.doors.cql.statements.rows_node import Client, literals


@pytest.fixture
def client() -> Client:
    made = Client()
    made.run("CREATE TABLE t (k int, a int, b int, v int, w text, PRIMARY KEY (k, a, b))")
    rows = [
        (1, 1, 1, "10", "'x'"),
        (1, 1, 2, "20", "'y'"),
        (1, 2, 1, "30", "'x'"),
        (1, 3, 1, "null", "'y'"),
        (2, 1, 1, "50", "'x'"),
        (3, 5, 5, "60", "'z'"),
    ]
    for row in rows:
        values = ", ".join(map(str, row))
        made.run(f"INSERT INTO t (k, a, b, v, w) VALUES ({values})")
    return made


@pytest.fixture
def statics() -> Client:
    made = Client()
    made.run("CREATE TABLE s (k int, c int, s text static, v int, PRIMARY KEY (k, c))")
    made.run("INSERT INTO s (k, s) VALUES (1, 'alone')")
    made.run("INSERT INTO s (k, s) VALUES (2, 'two')")
    made.run("INSERT INTO s (k, c, v) VALUES (2, 1, 10)")
    made.run("INSERT INTO s (k, c, v) VALUES (2, 2, 20)")
    made.run("INSERT INTO s (k, c, v) VALUES (3, 1, 30)")
    return made


def number(value: int) -> bytes:
    return value.to_bytes(4, "big", signed=True)


# ------------------------------------------------------------------ which rows


def test_a_row_is_found_by_its_whole_key(client: Client) -> None:
    rows = client.rows("SELECT * FROM t WHERE k = 1 AND a = 2 AND b = 1")
    assert rows == [["1", "2", "1", "30", "'x'"]]


def test_columns_come_as_they_are_named_also_twice(client: Client) -> None:
    rows = client.rows("SELECT w, k, w AS again FROM t WHERE k = 1 AND a = 2 AND b = 1")
    assert rows == [["'x'", "1", "'x'"]]
    assert client.rows("SELECT v FROM t WHERE k = 1 AND a = 3 AND b = 1") == [["null"]]


def test_a_partition_comes_in_clustering_order_and_backward(client: Client) -> None:
    forward = [["1", "1"], ["1", "2"], ["2", "1"], ["3", "1"]]
    assert client.rows("SELECT a, b FROM t WHERE k = 1") == forward
    assert client.rows("SELECT a, b FROM t WHERE k = 1 ORDER BY a DESC") == forward[::-1]


@pytest.mark.parametrize(
    ("where", "expected"),
    [
        ("a > 1", ["21", "31"]),
        ("a >= 1 AND a < 3", ["11", "12", "21"]),
        ("a = 1 AND b >= 2", ["12"]),
        ("a IN (3, 1) AND b = 1", ["11", "31"]),
        ("(a, b) > (1, 1) AND (a, b) <= (2, 1)", ["12", "21"]),
        ("(a, b) IN ((3, 1), (1, 2), (9, 9))", ["12", "31"]),
        ("a BETWEEN 2 AND 3", ["21", "31"]),
        ("a > 3 AND a < 2", []),
        ("a IN ()", []),
        ("b = 1 ALLOW FILTERING", ["11", "21", "31"]),
        ("a > 1 AND b = 1 AND w = 'y' ALLOW FILTERING", ["31"]),
        ("v IN (10, 30) ALLOW FILTERING", ["11", "21"]),
    ],
)
def test_clustering_columns_are_restricted(
    client: Client, where: str, expected: list[str]
) -> None:
    rows = client.rows(f"SELECT a, b FROM t WHERE k = 1 AND {where}")
    assert ["".join(row) for row in rows] == expected


def test_mixed_clustering_orders_are_read_both_ways() -> None:
    client = Client()
    client.run(
        "CREATE TABLE m (k int, a int, b int, PRIMARY KEY (k, a, b)) "
        "WITH CLUSTERING ORDER BY (a DESC, b ASC)"
    )
    for a in (1, 2, 3):
        for b in (1, 2):
            client.run(f"INSERT INTO m (k, a, b) VALUES (1, {a}, {b})")

    def found(rest: str) -> list[str]:
        return ["".join(row) for row in client.rows(f"SELECT a, b FROM m WHERE k = 1 {rest}")]

    assert found("") == ["31", "32", "21", "22", "11", "12"]
    assert found("ORDER BY a ASC, b DESC") == ["12", "11", "22", "21", "32", "31"]
    assert found("AND (a, b) > (2, 1)") == ["31", "32", "22"]
    assert found("AND (a, b) > (2, 1) ORDER BY a ASC, b DESC") == ["22", "32", "31"]
    assert found("AND (a, b) <= (2, 1)") == ["21", "11", "12"]


def test_several_partitions_come_in_the_order_of_their_keys(client: Client) -> None:
    assert client.rows("SELECT k FROM t WHERE k IN (3, 9, 2, 3)") == [["2"], ["3"]]


def test_several_partitions_are_sorted_together(client: Client) -> None:
    rows = client.rows("SELECT k, b FROM t WHERE k IN (1, 2) ORDER BY a DESC LIMIT 3")
    assert rows == [["1", "1"], ["1", "1"], ["1", "2"]]
    rows = client.rows("SELECT k, a FROM t WHERE k IN (2, 1) ORDER BY a")
    assert rows == [["1", "1"], ["1", "1"], ["2", "1"], ["1", "2"], ["1", "3"]]


def test_a_scan_goes_by_token_and_can_be_cut_by_it(client: Client) -> None:
    assert client.rows("SELECT DISTINCT k FROM t") == [["1"], ["2"], ["3"]]
    assert client.rows("SELECT DISTINCT k FROM t WHERE token(k) > token(1)") == [["2"], ["3"]]
    (token,) = client.rows("SELECT token(k) FROM t WHERE k = 2")[0]
    assert client.rows(f"SELECT DISTINCT k FROM t WHERE token(k) = {token}") == [["2"]]
    assert client.rows(f"SELECT DISTINCT k FROM t WHERE token(k) < {token}") == [["1"]]
    everything = "token(k) >= -9223372036854775808 AND token(k) <= 9223372036854775807"
    assert len(client.rows(f"SELECT k FROM t WHERE {everything}")) == 6


def test_token_ranges_that_meet_give_every_row_once(client: Client) -> None:
    bounds = [-(1 << 63), -(1 << 62), 0, 1 << 62, (1 << 63) - 1]
    found = []
    for low, high in itertools.pairwise(bounds):
        found += client.rows(
            f"SELECT k, a, b FROM t WHERE token(k) > {low} AND token(k) <= {high}"
        )
    assert sorted(found) == sorted(client.rows("SELECT k, a, b FROM t"))


def test_a_row_that_was_deleted_or_has_expired_is_gone(client: Client) -> None:
    client.run("DELETE FROM t WHERE k = 1 AND a = 1 AND b = 1")
    client.run("DELETE FROM t WHERE k = 1 AND a >= 3")
    client.run("INSERT INTO t (k, a, b, v) VALUES (1, 2, 2, 5) USING TTL 100")
    later = client.node.now_ms() // 1000 + 101
    text = "SELECT a, b, v FROM t WHERE k = 1"
    assert client.rows(text) == [["1", "2", "20"], ["2", "1", "30"], ["2", "2", "5"]]
    assert client.rows(text, now_s=later) == [["1", "2", "20"], ["2", "1", "30"]]
    one = "SELECT v FROM t WHERE k = 1 AND a = 2 AND b = 2"
    assert client.rows(one) == [["5"]]
    assert client.rows(one, now_s=later) == []


# ------------------------------------------------------------------ limits and pages


def test_limits_count_rows_of_the_result_and_of_each_partition(client: Client) -> None:
    assert len(client.rows("SELECT * FROM t LIMIT 4")) == 4
    rows = client.rows("SELECT k, a, b FROM t PER PARTITION LIMIT 1")
    assert rows == [["1", "1", "1"], ["2", "1", "1"], ["3", "5", "5"]]
    rows = client.rows("SELECT k, a FROM t PER PARTITION LIMIT 2 LIMIT 3")
    assert rows == [["1", "1"], ["1", "1"], ["2", "1"]]
    assert len(client.rows("SELECT * FROM t LIMIT ?", number(2))) == 2
    assert len(client.rows("SELECT * FROM t LIMIT ?", UNSET)) == 6


@pytest.mark.parametrize("page_size", [1, 2, 3, 5, 6, 7])
@pytest.mark.parametrize("records", [1, 2, 500])
@pytest.mark.parametrize(
    "text",
    [
        "SELECT * FROM t",
        "SELECT * FROM t WHERE k = 1 ORDER BY a DESC, b DESC",
        "SELECT * FROM t WHERE k = 1 AND a IN (3, 1)",
        "SELECT * FROM t WHERE k = 1 AND a IN (3, 1) ORDER BY a DESC",
        "SELECT * FROM t WHERE k IN (3, 2, 1)",
        "SELECT * FROM t WHERE w = 'x' ALLOW FILTERING",
        "SELECT * FROM t PER PARTITION LIMIT 2",
        "SELECT * FROM t WHERE k = 1 AND a IN (1, 2, 3) PER PARTITION LIMIT 3",
        "SELECT * FROM t LIMIT 5",
        "SELECT DISTINCT k FROM t",
        "SELECT k, a, count(*), max(v) FROM t GROUP BY k, a",
        "SELECT k, a, count(*) FROM t GROUP BY k, a PER PARTITION LIMIT 2",
        "SELECT k, count(*) FROM t GROUP BY k LIMIT 2",
        "SELECT count(*) FROM t",
    ],
)
def test_pages_give_what_one_answer_gives(
    client: Client, text: str, page_size: int, records: int
) -> None:
    client.node.page_records_max = records
    pages = client.pages(text, page_size)
    assert all(len(page) == page_size for page in pages[:-1])
    assert [row for page in pages for row in page] == client.rows(text)


def state_after(client: Client, text: str, rows: int) -> bytes | None:
    outcome = client.call(client.plan(text), page_size=rows)
    assert isinstance(outcome, Rows)
    return outcome.paging_state


@pytest.mark.parametrize(
    ("first", "then", "expected"),
    [
        ("k = 1", "k = 1 AND c < 4", "12 13"),
        ("k = 1", "k = 1 AND c > 3", "14"),
        ("k = 1", "k = 1 AND c < 1", ""),
        ("k = 1", "k = 1 AND c = 1", ""),
        ("k = 1", "k = 1 ORDER BY c DESC", "10"),
        ("k = 1", "k = 2", "22 23 24"),
        ("k = 1", "k IN (0, 1, 2) AND c IN (0, 4)", "14 20 24"),
        ("k = 1", "k IN (0, 2)", ""),
        ("k = 1 AND c IN (0, 1, 4)", "k = 1", "12 13 14"),
        ("k = 1 AND c IN (0, 1)", "k = 1", "12 13 14"),
        ("k = 1 ORDER BY c DESC", "k = 1 AND c > 0 ORDER BY c DESC", "12 11"),
        ("k = 1", "token(k) = token(1)", "12 13 14"),
        ("k = 1", "token(k) = token(2)", "20 21 22 23 24"),
        ("k = 2", "token(k) = token(1)", ""),
    ],
)
def test_paging_continues_in_another_statement_on_the_table(
    client: Client, first: str, then: str, expected: str
) -> None:
    client.run("CREATE TABLE p (k int, c int, s int static, v int, PRIMARY KEY (k, c))")
    for k in range(3):
        for c in range(5):
            client.run(f"INSERT INTO p (k, c, s, v) VALUES ({k}, {c}, 7, {k}{c})")
    state = state_after(client, f"SELECT c FROM p WHERE {first}", 2)
    outcome = client.call(client.plan(f"SELECT v, s FROM p WHERE {then}"), paging_state=state)
    assert literals(outcome) == [[value, "7"] for value in expected.split()]


def test_a_paging_state_of_another_table_is_refused(client: Client) -> None:
    client.run("CREATE TABLE other (k int PRIMARY KEY)")
    state = state_after(client, "SELECT * FROM t", 2)
    with pytest.raises(InvalidRequest, match="Invalid value for the paging state"):
        client.call(client.plan("SELECT * FROM other"), paging_state=state)


def test_a_state_of_format_1_is_refused(client: Client) -> None:
    state = bytes.fromhex(
        "b2baf8050185757793000000007fffffffffffffff000000000000000205afab"
        "31e81236faf516060f49baf689478499982ae4e0cf000400000001040180000001018000000200"
    )
    with pytest.raises(InvalidRequest, match="Invalid value for the paging state"):
        client.call(client.plan("SELECT * FROM t"), paging_state=state)


def test_a_row_written_between_pages_is_neither_lost_nor_repeated(client: Client) -> None:
    planned = client.plan("SELECT a, b FROM t WHERE k = 1")
    first = client.call(planned, page_size=2)
    assert isinstance(first, Rows)
    client.run("INSERT INTO t (k, a, b) VALUES (1, 0, 0)")
    client.run("INSERT INTO t (k, a, b) VALUES (1, 2, 0)")
    second = client.call(planned, page_size=9, paging_state=first.paging_state)
    assert literals(second) == [["2", "0"], ["2", "1"], ["3", "1"]]


def test_a_sorted_result_cannot_be_paged(client: Client) -> None:
    planned = client.plan("SELECT * FROM t WHERE k IN (1, 2) ORDER BY a")
    with pytest.raises(InvalidRequest, match="Cannot page queries with both ORDER BY and a IN"):
        client.call(planned, page_size=2)


# ------------------------------------------------------------------ static columns


def test_a_static_value_stands_in_each_row_and_alone(statics: Client) -> None:
    rows = statics.rows("SELECT k, c, s, v FROM s")
    assert sorted(rows) == [
        ["1", "null", "'alone'", "null"],
        ["2", "1", "'two'", "10"],
        ["2", "2", "'two'", "20"],
        ["3", "1", "null", "30"],
    ]
    assert statics.rows("SELECT k, c FROM s WHERE k = 1") == [["1", "null"]]
    assert statics.rows("SELECT * FROM s WHERE k = 1 AND c = 1") == []
    assert statics.rows("SELECT c, s FROM s WHERE k = 2 AND c = 2") == [["2", "'two'"]]
    assert statics.rows("SELECT c, s FROM s WHERE k = 2 ORDER BY c DESC LIMIT 1") == [
        ["2", "'two'"]
    ]
    assert statics.rows("SELECT count(*) FROM s") == [["4"]]


def test_static_values_are_filtered_by(statics: Client) -> None:
    rows = statics.rows("SELECT k, c FROM s WHERE s = 'two' ALLOW FILTERING")
    assert rows == [["2", "1"], ["2", "2"]]
    assert statics.rows("SELECT k, c FROM s WHERE s = 'alone' ALLOW FILTERING") == [
        ["1", "null"]
    ]


@pytest.mark.parametrize("records", [1, 2, 3, 500])
@pytest.mark.parametrize("page_size", [1, 2, 3])
@pytest.mark.parametrize(
    "text",
    [
        "SELECT * FROM s",
        "SELECT k, s FROM s WHERE k IN (1, 2, 3)",
        "SELECT * FROM s WHERE k = 2 ORDER BY c DESC",
        "SELECT c, s FROM s WHERE k = 2 AND c IN (1, 2)",
        "SELECT DISTINCT k, s FROM s",
        "SELECT s, v FROM s WHERE v > 0 ALLOW FILTERING",
        "SELECT k, count(v) FROM s GROUP BY k",
    ],
)
def test_static_values_survive_page_ends(
    statics: Client, text: str, page_size: int, records: int
) -> None:
    statics.node.page_records_max = records
    pages = statics.pages(text, page_size)
    assert [row for page in pages for row in page] == statics.rows(text)


# ------------------------------------------------------------------ groups, functions, JSON


def test_groups_are_added_up(client: Client) -> None:
    rows = client.rows("SELECT a, count(*), sum(v), min(w), b FROM t WHERE k = 1 GROUP BY a")
    assert rows == [
        ["1", "2", "30", "'x'", "1"],
        ["2", "1", "30", "'x'", "1"],
        ["3", "1", "0", "'y'", "1"],
    ]
    assert client.rows("SELECT count(*), max(v) FROM t WHERE k = 404") == [["0", "null"]]
    assert client.rows("SELECT k, count(*) FROM t WHERE k = 404 GROUP BY k") == []
    assert client.rows("SELECT max(v) - min(v), abs(min(v)) FROM t") == [["50", "10"]]


def test_aggregates_without_a_partition_key_are_warned_of(client: Client) -> None:
    client.rows("SELECT count(*) FROM t")
    assert client.warnings == ["Aggregation query used without partition key"]
    client.rows("SELECT count(*) FROM t WHERE k IN (1, 2)")
    assert client.warnings == [
        "Aggregation query used on multiple partition keys (IN restriction)"
    ]
    client.rows("SELECT count(*) FROM t WHERE k = 1")
    assert client.warnings == []


def test_functions_and_casts_are_evaluated(client: Client) -> None:
    rows = client.rows(
        "SELECT CAST(v AS text), v * 2 + 1, (int) 7, [a, b], (a, w), abs(v - (int) ?) "
        "FROM t WHERE k = 1 AND a = 1 AND b = 2",
        number(25),
    )
    assert rows == [["'20'", "41", "7", "[1, 2]", "(1, 'y')", "5"]]


def test_a_function_that_refuses_a_value_fails_the_statement(client: Client) -> None:
    with pytest.raises(RequestRefused, match="by zero"):
        client.rows("SELECT v / 0 FROM t WHERE k = 1")


def test_rows_become_json() -> None:
    client = Client()
    client.run('CREATE TABLE j (k int PRIMARY KEY, "Mixed" text, m map<text, int>)')
    client.run("""INSERT INTO j (k, "Mixed", m) VALUES (1, 'é"', {'a': 1})""")
    (row,) = client.rows("SELECT JSON * FROM j")
    assert row == ["""'{"k": 1, "\\"Mixed\\"": "é\\"", "m": {"a": 1}}'"""]
    assert client.rows("SELECT JSON k AS key, m FROM j WHERE k = 1") == [
        ["""'{"key": 1, "m": {"a": 1}}'"""]
    ]


def test_times_of_cells_are_read() -> None:
    client = Client()
    client.run("CREATE TABLE c (k int PRIMARY KEY, v int, w int, m map<text, int>)")
    client.run("INSERT INTO c (k, v) VALUES (1, 5) USING TIMESTAMP 100 AND TTL 1000")
    client.run("UPDATE c USING TIMESTAMP 200 SET w = 6, m['a'] = 1 WHERE k = 1")
    client.run("UPDATE c USING TIMESTAMP 300 SET m['b'] = 2 WHERE k = 1")
    rows = client.rows(
        "SELECT writetime(v), ttl(v), writetime(w), ttl(w), writetime(m), maxwritetime(m), "
        "writetime(m['b']) FROM c"
    )
    assert rows == [["100", "1000", "200", "null", "[200, 300]", "300", "300"]]


def test_times_of_a_collection_have_one_for_each_cell_and_of_a_type_for_each_field() -> None:
    client = Client()
    client.run("CREATE TYPE pair (a int, b int)")
    client.run("CREATE TABLE c (k int PRIMARY KEY, s set<int>, p pair)")
    client.run("INSERT INTO c (k, s, p) VALUES (1, {1, 2}, {b: 3}) USING TIMESTAMP 100")
    client.run("INSERT INTO c (k) VALUES (2)")
    assert client.rows("SELECT JSON ttl(s) AS s, writetime(p) AS p FROM c") == [
        ["""'{"s": [null, null], "p": [null, 100]}'"""],
        ["""'{"s": null, "p": null}'"""],
    ]


def test_times_are_of_no_other_partition() -> None:
    client = Client()
    client.run("CREATE TABLE c (k int, c int, s int static, v int, PRIMARY KEY (k, c))")
    client.run("INSERT INTO c (k, c, s, v) VALUES (1, 1, 1, 1) USING TIMESTAMP 100")
    client.run("INSERT INTO c (k, s) VALUES (0, 2) USING TIMESTAMP 200")
    client.run("INSERT INTO c (k, c, v) VALUES (2, 1, 1) USING TIMESTAMP 300")
    assert client.rows("SELECT k, writetime(s), writetime(v) FROM c") == [
        ["1", "100", "100"],
        ["0", "200", "null"],
        ["2", "null", "300"],
    ]


def test_parts_of_collections_and_types_are_read() -> None:
    client = Client()
    client.run("CREATE TYPE address (street text, number int)")
    client.run(
        "CREATE TABLE p (k int PRIMARY KEY, m map<text, int>, s set<int>, l list<int>, "
        "f frozen<map<text, int>>, u address)"
    )
    client.run(
        "INSERT INTO p (k, m, s, l, f, u) VALUES (1, {'a': 1, 'b': 2, 'c': 3}, {3, 1}, [5, 5], "
        "{'z': 9}, {street: 'x', number: 4})"
    )
    rows = client.rows("SELECT m['b'], m['none'], m['b'..], s[3], f['z'], u.number, l FROM p")
    assert rows == [["2", "null", "{'b': 2, 'c': 3}", "3", "9", "4", "[5, 5]"]]
    for where in (
        "m CONTAINS 2",
        "m CONTAINS KEY 'c'",
        "m['a'] = 1",
        "s CONTAINS 1",
        "l CONTAINS 5",
        "f = {'z': 9}",
    ):
        assert client.rows(f"SELECT k FROM p WHERE {where} ALLOW FILTERING") == [["1"]]
    for where in ("m CONTAINS 4", "m['a'] = 2", "s CONTAINS 2", "f CONTAINS KEY 'y'"):
        assert client.rows(f"SELECT k FROM p WHERE {where} ALLOW FILTERING") == []


# ------------------------------------------------------------------ markers and levels


def test_markers_say_what_they_take(client: Client) -> None:
    planned = client.plan(
        "SELECT * FROM t WHERE k = ? AND a IN ? AND b > :low PER PARTITION LIMIT ? LIMIT ?"
    )
    assert [(spec.name, spec.type.name) for spec in planned.markers] == [
        ("k", "int"),
        ("in(a)", "list<int>"),
        ("low", "int"),
        ("[per_partition_limit]", "int"),
        ("[limit]", "int"),
    ]
    assert planned.partition_key_markers == (0,)
    assert planned.keyspace == "ks"
    planned = client.plan("SELECT (int) ?, abs((int) ?), minTimeuuid(?) FROM t")
    assert [(spec.name, spec.type.name) for spec in planned.markers] == [
        ("[selection]", "int"),
        ("[selection]", "int"),
        ("[selection]", "timestamp"),
    ]


def test_a_list_that_is_null_is_no_list(client: Client) -> None:
    planned = client.plan("SELECT * FROM t WHERE k = 1 AND a IN ?")
    with pytest.raises(InvalidRequest, match="Invalid null value for column a"):
        client.call(planned, None)
    with pytest.raises(InvalidRequest, match="Invalid unset value for column a"):
        client.call(planned, UNSET)


def test_whole_lists_and_tuples_are_bound(client: Client) -> None:
    planned = client.plan("SELECT a FROM t WHERE k = 1 AND a IN ?")
    two = number(2) + b"".join(number(4) + number(a) for a in (3, 1))
    assert literals(client.call(planned, two)) == [["1"], ["1"], ["3"]]
    pair = number(4) + number(1) + number(4) + number(2)
    planned = client.plan("SELECT b FROM t WHERE k = 1 AND (a, b) IN ?")
    assert literals(client.call(planned, number(1) + number(16) + pair)) == [["2"]]
    planned = client.plan("SELECT a FROM t WHERE k = 1 AND (a, b) > ?")
    assert literals(client.call(planned, pair)) == [["2"], ["3"]]


def test_a_composite_partition_key_is_routed_in_its_own_order() -> None:
    client = Client()
    client.run("CREATE TABLE two (x int, y text, v int, PRIMARY KEY ((x, y)))")
    client.run("INSERT INTO two (x, y, v) VALUES (1, 'a', 5)")
    planned = client.plan("SELECT v FROM two WHERE y = ? AND x = ?")
    assert planned.partition_key_markers == (1, 0)
    assert literals(client.call(planned, b"a", number(1))) == [["5"]]
    assert client.plan("SELECT v FROM two WHERE y = 'a' AND x = ?").partition_key_markers == ()
    assert client.rows("SELECT x, y FROM two WHERE x = 1 AND y IN ('b', 'a')") == [["1", "'a'"]]
    assert client.rows("SELECT v FROM two WHERE x = 1 ALLOW FILTERING") == [["5"]]


def test_reads_go_out_at_the_level_that_was_asked_for(client: Client) -> None:
    client.node.asked.clear()
    client.call(client.plan("SELECT * FROM t WHERE k = 1"), level=ConsistencyLevel.QUORUM)
    assert {level for _, level, _ in client.node.asked} == {ConsistencyLevel.QUORUM}


@pytest.mark.parametrize(
    "text", ["SELECT * FROM t", "SELECT v FROM t WHERE k=1 AND a=1 AND b=1"]
)
def test_levels_that_no_read_has_are_refused(client: Client, text: str) -> None:
    planned = client.plan(text)
    with pytest.raises(
        InvalidRequest, match="ANY ConsistencyLevel is only supported for writes"
    ):
        client.call(planned, level=ConsistencyLevel.ANY)


@pytest.mark.parametrize(
    "text", ["SELECT * FROM t", "SELECT v FROM t WHERE k = 1 AND a = 1 AND b = 1"]
)
def test_a_failure_of_the_ring_is_the_outcome(client: Client, text: str) -> None:
    failure = client.node.failure = ReadTimeout(ConsistencyLevel.ONE, 1, 0)
    assert client.call(client.plan(text)) is failure


def test_a_table_of_the_system_is_read_like_any_other(client: Client) -> None:
    rows = client.rows("SELECT key, cluster_name FROM system.local WHERE key = 'local'")
    assert rows == [["'local'", "'test'"]]
    rows = client.rows(
        "SELECT table_name FROM system_schema.tables WHERE keyspace_name = 'ks' LIMIT 1"
    )
    assert rows == [["'t'"]]


class Notes:
    """What is noted of a traced request."""

    def __init__(self) -> None:
        self.events: list[str] = []

    def event(self, activity: str) -> None:
        self.events.append(activity)


def test_a_traced_select_says_what_it_read(client: Client) -> None:
    outcomes: list[Outcome] = []
    call = Call((), ConsistencyLevel.ONE, outcomes.append)
    call.trace = notes = Notes()
    client.plan("SELECT * FROM t WHERE k IN (1, 2)").execute(call)
    client.node.settle()
    assert notes.events == ["Reading 2 key ranges of t", "Read 5 rows"]


def test_rows_are_grouped_by_spans_of_time() -> None:
    client = Client()
    client.run("CREATE TABLE s (k int, d date, at time, v int, PRIMARY KEY (k, d, at))")
    for day, at, v in (
        ("01", "08:10", 1),
        ("01", "08:50", 2),
        ("01", "09:05", 4),
        ("02", "09:10", 8),
    ):
        client.run(f"INSERT INTO s (k, d, at, v) VALUES (1, '2024-01-{day}', '{at}:00', {v})")
    text = "SELECT floor(at, 1h), sum(v) FROM s GROUP BY k, d, floor(at, 1h)"
    wanted = [
        ["'08:00:00.000000000'", "3"],
        ["'09:00:00.000000000'", "4"],
        ["'09:00:00.000000000'", "8"],
    ]
    assert client.rows(text) == wanted
    assert [row for page in client.pages(text, 1) for row in page] == wanted
    for group, refusal in (
        ("k, floor(d, 1w), at", "only supported on the last element"),
        ("k, d, sum(v)", "Aggregate functions are not supported"),
        ("k, abs(v)", "only supported on clustering columns"),
        ("k, now()", "must have one clustering column"),
        ("k, floor(at, 1h)", "following their declared order"),
    ):
        with pytest.raises(InvalidRequest, match=refusal):
            client.run(f"SELECT k FROM s GROUP BY {group}")
