"""Rows as a table shows them: dropped columns, undeclared ones, expiry, shapes learnt."""

import pytest

from anel.doors.cql.statements.select.row_reader import RowReader
from anel.limits import CQL_SHAPES_LEARNT_MAX
from tests.unit.doors.cql.statements.rows_node import Client


@pytest.fixture
def client() -> Client:
    return Client()


def test_cells_of_a_dropped_column_stay_hidden_when_it_comes_back(client: Client) -> None:
    client.run("CREATE TABLE t (k int PRIMARY KEY, v int, w int)")
    client.run("INSERT INTO t (k, v, w) VALUES (1, 5, 6)")
    client.run("UPDATE t SET v = 7 WHERE k = 2")
    client.run("ALTER TABLE t DROP v")
    assert client.rows("SELECT * FROM t") == [["1", "6"]]  # Of row 2 nothing is left.
    client.run("ALTER TABLE t ADD v int")
    assert client.rows("SELECT v FROM t WHERE k = 1") == [["null"]]
    client.run("UPDATE t SET v = 8 WHERE k = 1")
    assert client.rows("SELECT v FROM t WHERE k = 1") == [["8"]]
    assert client.rows("SELECT k, v, w FROM t") == [["1", "8", "6"]]


def test_undeclared_columns_show_as_a_map_until_they_are_declared(client: Client) -> None:
    client.run("CREATE TABLE t (k int PRIMARY KEY, v int) WITH undeclared_columns = 'others'")
    client.run("INSERT INTO t (k, v, colour, size) VALUES (1, 5, 'red', 12)")
    assert client.rows("SELECT k, v, others FROM t") == [
        ["1", "5", "{'colour': 'red', 'size': '12'}"]
    ]
    assert client.rows("SELECT others['size'] FROM t WHERE k = 1") == [["'12'"]]
    client.run("ALTER TABLE t ADD colour text")
    client.run("ALTER TABLE t ADD size int")  # The value is a bigint: it does not fit.
    text = "SELECT colour, size, others FROM t"
    assert client.rows(text) == [["'red'", "null", "{'size': '12'}"]]
    client.run("UPDATE t SET colour = 'blue' WHERE k = 1")
    assert client.rows(text) == [["'blue'", "null", "{'size': '12'}"]]
    client.run("DELETE colour FROM t WHERE k = 1")
    assert client.rows(text) == [["null", "null", "{'size': '12'}"]]


def test_a_collection_is_put_together_from_its_elements(client: Client) -> None:
    client.run("CREATE TABLE t (k int PRIMARY KEY, s set<int>, l list<text>, m map<int, text>)")
    client.run("UPDATE t SET s = s + {3, -1}, l = l + ['b'], m[2] = 'two' WHERE k = 1")
    client.run("UPDATE t SET s = s + {2}, l = ['a'] + l, m[-1] = 'minus' WHERE k = 1")
    client.run("UPDATE t SET s = s - {3} WHERE k = 1")
    assert client.rows("SELECT s, l, m FROM t") == [
        ["{-1, 2}", "['a', 'b']", "{-1: 'minus', 2: 'two'}"]
    ]


def test_the_shapes_of_rows_that_are_remembered_are_bounded(client: Client) -> None:
    names = [f"c{at:02}" for at in range(12)]
    client.run(f"CREATE TABLE t (k int PRIMARY KEY, {', '.join(f'{n} int' for n in names)})")
    for at in range(100):
        chosen = [name for bit, name in enumerate(names) if at + 1 >> bit & 1]
        values = ", ".join("5" for _ in chosen)
        client.run(f"INSERT INTO t (k, {', '.join(chosen)}) VALUES ({at}, {values})")
    shape = client.door.shape("ks", "t")
    reader = RowReader(shape, list(shape.columns.values()))
    for key, raw in sorted(client.node.records.items()):
        assert reader.read(raw, b"", reader.partition(key[26:30]), 0) is not None
        assert len(reader.layouts) <= CQL_SHAPES_LEARNT_MAX
