"""Rows as a table shows them: dropped columns, undeclared ones, expiry, shapes learnt."""

from random import Random

import pytest

from anel.data import row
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


def random_write(chance: Random, column: str) -> str:
    p, c, ttl = chance.randrange(3), chance.randrange(20), chance.choice([0, 0, 50, 500])
    where, value = f"WHERE p = {p} AND c = {c}", chance.choice([c, c, "null"])
    values = f"({p}, {c}, '{'v' * (c % 4)}', {value})"
    return chance.choice(
        6 * [f"INSERT INTO t (p, c, a, {column}) VALUES {values} USING TTL {ttl}"]
        + 3 * [f"UPDATE t USING TTL {ttl} SET d = {value} {where}"]
        + [f"DELETE FROM t {where}", f"DELETE a FROM t {where}"]
        + [f"UPDATE t USING TTL {ttl} SET s = s + {{{c}}} {where}"]
    )


def random_pages(client: Client, chance: Random) -> list[bytes]:
    what = chance.choice(["*", "count(*)", "d, a", "c", "a, a", "count(d)", "p, s", "ttl(a)"])
    where = chance.choice(["", "WHERE p IN (1, 2)", "WHERE p = 0 ORDER BY c ASC"])
    plan = client.plan(f"SELECT {what} FROM t {where} {chance.choice(['', '', 'LIMIT 9'])}")
    now_s = client.node.now_ms() // 1000 + chance.choice([0, 0, 100, 1000])
    pages, state, size = [], None, chance.choice([0, 2, 10, 5000])
    while not pages or state is not None:
        rows = client.call(plan, page_size=size, paging_state=state, now_s=now_s)
        pages.append(b"%d:%b" % (rows.rows_count, rows.content))
        state = rows.paging_state
    return pages


@pytest.mark.parametrize("wide", [row.WIDE, 1])
def test_the_short_cuts_give_the_pages_of_the_decoder(client, monkeypatch, wide) -> None:
    client.run(
        "CREATE TABLE t (p int, c int, a text, b int, d int, s set<int>, PRIMARY KEY (p, c)) "
        "WITH CLUSTERING ORDER BY (c DESC)"
    )
    chance = Random(wide)
    for column, change in ("b", "DROP b"), ("d", "ADD b int"), ("b", "DROP s"):
        for _ in range(80):
            client.run(random_write(chance, column))
        for seed in (chance.random() for _ in range(20)):
            with monkeypatch.context() as patch:
                patch.setattr(row, "WIDE", wide)
                patch.setattr("anel.data.row_patterns._LEARNS_EVERY", 1)
                found = random_pages(client, Random(seed))
            with monkeypatch.context() as patch:
                patch.setattr(RowReader, "_layout", lambda *_: None)
                patch.setattr("anel.doors.cql.statements.select.select.Query.is_plain", False)
                assert found == random_pages(client, Random(seed))
        client.run(f"ALTER TABLE t {change}")
