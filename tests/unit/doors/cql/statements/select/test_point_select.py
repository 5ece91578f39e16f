"""The read by a whole primary key: the short way gives what the long way gives."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from anel.data.consistency import ConsistencyLevel
from anel.doors.cql.call import UNSET, Call, Outcome, Rows, Value
from anel.doors.cql.statements.select.point_select import PointSelect
from anel.errors import CorruptData, InvalidRequest
from anel.limits import CQL_SHAPES_LEARNT_MAX
from tests.unit.doors.cql.statements.rows_node import Client, literals

COLUMNS = "k, a, b, v, w"


def made() -> Client:
    client = Client()
    client.run(
        "CREATE TABLE t (k text, a int, b decimal, v int, w text, m map<text, int>, "
        "PRIMARY KEY (k, a, b)) WITH CLUSTERING ORDER BY (a DESC, b ASC)"
    )
    return client


@pytest.fixture
def client() -> Client:
    return made()


def number(value: int) -> bytes:
    return value.to_bytes(4, "big", signed=True)


KEY = (b"one", number(-5), number(2) + b"\x0f")  # 0.15
WHERE = "WHERE k = ? AND a = ? AND b = ?"


def test_it_is_taken_for_bare_columns_by_the_whole_key(client: Client) -> None:
    for text in (
        f"SELECT * FROM t {WHERE}",
        f"SELECT w, k, w FROM t {WHERE}",
        "SELECT v FROM t WHERE b = 1.5 AND k = 'x' AND a = :a",
    ):
        assert isinstance(client.plan(text), PointSelect)
    for text in (
        "SELECT v FROM t WHERE k = ? AND a = ?",
        "SELECT v FROM t WHERE k = ? AND a = ? AND b IN ?",
        f"SELECT v + 1 FROM t {WHERE}",
        f"SELECT JSON v FROM t {WHERE}",
        f"SELECT writetime(v) FROM t {WHERE}",
        f"SELECT count(*) FROM t {WHERE}",
    ):
        assert not isinstance(client.plan(text), PointSelect)


@pytest.mark.parametrize(
    "columns", ["*", "v, w", "w, v", "v", "k, v, w", "v, k", "m, a, b", "b"]
)
@pytest.mark.parametrize(
    "write",
    [
        "INSERT INTO t (k, a, b, v, w) VALUES ('one', -5, 0.15, 7, 'é')",
        "UPDATE t SET v = 7, w = 'é' WHERE k = 'one' AND a = -5 AND b = 0.15",
        "INSERT INTO t (k, a, b) VALUES ('one', -5, 0.15)",
        "INSERT INTO t (k, a, b, v) VALUES ('one', -5, 0.15, 7)",
        "INSERT INTO t (k, a, b, v, w) VALUES ('one', -5, 0.15, 7, null)",
        "INSERT INTO t (k, a, b, v, w) VALUES ('one', -5, 0.15, 7, 'x') USING TTL 100",
        "UPDATE t SET m['x'] = 5, w = 'y' WHERE k = 'one' AND a = -5 AND b = 0.15",
    ],
)
def test_every_kind_of_row_is_read_as_the_long_way_reads_it(
    client: Client, write: str, columns: str
) -> None:
    client.run(write)
    short = client.plan(f"SELECT {columns} FROM t {WHERE}")
    long = client.plan(f"SELECT {columns} FROM t WHERE k = ? AND a = ? AND b = ? LIMIT 1")
    assert isinstance(short, PointSelect)
    assert not isinstance(long, PointSelect)
    expected = literals(client.call(long, *KEY))
    for _ in range(2):  # The second time it knows the shape.
        assert literals(client.call(short, *KEY)) == expected
    assert len(expected) == 1


texts = st.text(max_size=5)


@given(st.lists(st.tuples(st.booleans(), st.integers(-9, 9), texts), max_size=6))
@settings(max_examples=25, deadline=None)
def test_after_any_writes_both_ways_agree(writes: list[tuple[bool, int, str]]) -> None:
    client = made()
    short = client.plan(f"SELECT {COLUMNS} FROM t {WHERE}")
    long = client.plan(f"SELECT {COLUMNS} FROM t {WHERE} LIMIT 5")
    insert = client.plan("INSERT INTO t (k, a, b, v, w) VALUES (?, ?, ?, ?, ?)")
    update = client.plan(f"UPDATE t SET w = ? {WHERE}")
    for is_insert, v, w in writes:
        if is_insert:
            client.call(insert, *KEY, number(v), w.encode())
        else:
            client.call(update, w.encode(), *KEY)
        assert literals(client.call(short, *KEY)) == literals(client.call(long, *KEY))


def test_what_was_asked_with_another_scale_shows_what_is_stored(client: Client) -> None:
    client.run("INSERT INTO t (k, a, b, v) VALUES ('one', 1, 1.50, 7)")
    rows = client.rows("SELECT b, v FROM t WHERE k = 'one' AND a = 1 AND b = 1.5")
    assert rows == client.rows("SELECT b, v FROM t")


def test_a_row_that_is_not_there_gives_no_rows(client: Client) -> None:
    outcome = client.call(client.plan(f"SELECT * FROM t {WHERE}"), *KEY)
    assert isinstance(outcome, Rows)
    assert (outcome.rows_count, outcome.content) == (0, b"")


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ((None, KEY[1], KEY[2]), "Invalid null value in condition for column k"),
        ((KEY[0], UNSET, KEY[2]), "Invalid unset value for column a"),
        ((KEY[0], b"xy", KEY[2]), "Expected 4 or 0 byte int"),
        ((b"\xff", KEY[1], KEY[2]), "String didn't validate"),
        ((b"", KEY[1], KEY[2]), "Key may not be empty"),
        ((b"x" * 70_000, KEY[1], KEY[2]), "is longer than maximum of 65535"),
    ],
)
def test_values_that_are_no_keys_are_refused(
    client: Client, values: tuple[Value, ...], expected: str
) -> None:
    with pytest.raises(InvalidRequest, match=expected):
        client.call(client.plan(f"SELECT * FROM t {WHERE}"), *values)


def test_the_answer_may_come_later_and_to_several_at_once(client: Client) -> None:
    client.run("INSERT INTO t (k, a, b, v) VALUES ('one', 1, 1, 7)")
    client.run("INSERT INTO t (k, a, b, v) VALUES ('two', 1, 1, 8)")
    planned = client.plan("SELECT k, v FROM t WHERE k = ? AND a = 1 AND b = 1")
    client.node.is_slow = True
    outcomes: list[Outcome] = []
    for key in (b"one", b"two"):
        planned.execute(Call((key,), ConsistencyLevel.ONE, outcomes.append))
    assert not outcomes
    client.node.under_way.pop()()
    client.node.under_way.pop()()
    assert [literals(outcome) for outcome in outcomes] == [[["'two'", "8"]], [["'one'", "7"]]]


def test_a_row_cut_short_fails_the_statement(client: Client) -> None:
    client.run("INSERT INTO t (k, a, b, v, w) VALUES ('one', -5, 0.15, 7, 'x')")
    planned = client.plan(f"SELECT v FROM t {WHERE}")
    assert literals(client.call(planned, *KEY)) == [["7"]]
    ((key, raw),) = client.node.records.items()
    client.node.records[key] = raw[:-7]
    assert isinstance(client.call(planned, *KEY), CorruptData)


def test_the_shapes_of_rows_that_are_remembered_are_bounded(client: Client) -> None:
    names = [f"c{at:02}" for at in range(8)]
    client.run(f"CREATE TABLE wide (k int PRIMARY KEY, {', '.join(f'{n} int' for n in names)})")
    planned = client.plan("SELECT c01 FROM wide WHERE k = ?")
    assert isinstance(planned, PointSelect)
    for at in range(1, 200):
        chosen = [name for bit, name in enumerate(names) if at >> bit & 1]
        values = ", ".join("5" for _ in chosen)
        client.run(f"INSERT INTO wide (k, {', '.join(chosen)}) VALUES ({at}, {values})")
        expected = "5" if at & 2 else "null"
        for _ in range(2):
            assert literals(client.call(planned, number(at))) == [[expected]]
    cuts = planned.execute.__globals__["cuts"]
    assert 0 < len(cuts) <= CQL_SHAPES_LEARNT_MAX
