"""Materialized views never differ from their tables: cases from other systems' bug reports.

Three replicas; a write may miss one of them, and every pair of them must give the same answer.
"""

import pytest

from anel.data.consistency import ConsistencyLevel
from anel.data.types.scalars import DECIMAL
from anel.doors.cql.call import Rows
from anel.errors import Unavailable
from tests.kit.shop import Shop
from tests.simulation.test_index_cases import Replicas, quiet  # noqa: F401 - A fixture.
from tests.unit.doors.cql.statements.rows_node import literals

TABLE = "k int, c int, v int, w int, PRIMARY KEY (k, c)"
NOT_NULL = "WHERE k IS NOT NULL AND c IS NOT NULL AND v IS NOT NULL"


class Viewed(Replicas):
    """Table g.x, whose view g.y is what `find` reads."""

    read_from = "g.y"

    def __init__(self, key="v, k, c", table=TABLE, selected="*", where=NOT_NULL) -> None:
        super().__init__(table)
        self.run(
            f"CREATE MATERIALIZED VIEW g.y AS SELECT {selected} FROM g.x {where} PRIMARY KEY ({key})"
        )


def shop_with(*statements):
    shop = Shop()
    shop.ask(
        "CREATE KEYSPACE g WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 2}"
    )
    for statement in statements:
        shop.ask(statement)
    return shop


def refusal(shop, text, **options):
    answers = shop.begin(text, **options)
    assert shop.world.run(20_000, lambda: bool(answers))
    return answers[0]


def test_a_write_that_missed_a_replica_leaves_no_ghost_and_hides_no_row() -> None:
    """ScyllaDB 5130 and 25655."""
    ring = Viewed()
    for c in range(3):
        ring.run(f"INSERT INTO g.x (k, c, v, w) VALUES (1, {c}, 1, 0)")
        ring.run(f"UPDATE g.x SET v = 2 WHERE k = 1 AND c = {c}", missing=c)
        ring.run(f"UPDATE g.x SET w = 9 WHERE k = 1 AND c = {c}", missing=(c + 1) % 3)
    assert ring.find("v = 1 LIMIT 1") == []
    assert ring.find("v = 2", "c, w", page_size=1) == [(0, 9), (1, 9), (2, 9)]
    assert ring.find("v = 2 ORDER BY k DESC LIMIT 2", "c") == [(2,), (1,)]


def test_writes_with_one_timestamp_leave_one_row() -> None:
    """ScyllaDB 29155."""
    ring = Viewed()
    for v in (2, 3, 1):
        ring.run(
            f"INSERT INTO g.x (k, c, v) VALUES (1, 1, {v}) USING TIMESTAMP 5", missing=v - 1
        )
    ring.run("UPDATE g.x USING TIMESTAMP 5 SET v = 3 WHERE k = 1 AND c = 1")
    assert ring.find("v IN (1, 2, 3)", "v") == [(3,)]


def test_deletions_of_a_long_partition_and_of_many_ranges_reach_the_view() -> None:
    """ScyllaDB 12297 and 17117."""
    ring = Viewed()
    rows = "".join(f"INSERT INTO g.x (k, c, v) VALUES (1, {c}, 7);" for c in range(120))
    ring.run(f"BEGIN BATCH {rows} APPLY BATCH")
    ranges = "".join(
        f"DELETE FROM g.x WHERE k = 1 AND c >= {c} AND c < {c + 1};" for c in range(118)
    )
    ring.run(f"BEGIN BATCH {ranges} APPLY BATCH", missing=1)
    assert ring.find("v = 7 LIMIT 1", "c") == [(118,)]
    ring.run("DELETE FROM g.x WHERE k = 1", missing=2)
    assert ring.find("v = 7") == []


def test_a_row_under_a_later_partition_tombstone_never_appears() -> None:
    """ScyllaDB 5793."""
    ring = Viewed()
    ring.run("DELETE FROM g.x USING TIMESTAMP 1000 WHERE k = 1", missing=0)
    ring.run("INSERT INTO g.x (k, c, v) VALUES (1, 1, 1)", missing=1)
    assert ring.find("v = 1") == []


def test_columns_that_are_not_selected_keep_a_row_alive() -> None:
    """ScyllaDB 3140 and 3362; CASSANDRA-13826."""
    ring = Viewed("c, k", selected="k, c", where="WHERE k IS NOT NULL AND c IS NOT NULL")
    ring.run("UPDATE g.x USING TIMESTAMP 20 SET v = 1 WHERE k = 1 AND c = 1")
    ring.run("DELETE v FROM g.x USING TIMESTAMP 30 WHERE k = 1 AND c = 1", missing=1)
    assert ring.find("c = 1") == []
    ring.run("UPDATE g.x USING TIMESTAMP 10 SET w = 1 WHERE k = 1 AND c = 1", missing=2)
    ring.run("INSERT INTO g.x (k, c) VALUES (1, 1) USING TTL 1")
    ring.world.run(2_000)
    assert ring.find("c = 1") == [(1, 1)]


def test_a_row_leaves_when_the_cell_in_its_key_expires() -> None:
    """ScyllaDB 3360."""
    ring = Viewed()
    ring.run("UPDATE g.x USING TTL 20 SET v = 1 WHERE k = 1 AND c = 1")
    ring.run("UPDATE g.x SET w = 5 WHERE k = 1 AND c = 1")
    assert ring.find("v = 1", "w") == [(5,)]
    ring.world.run(20_000)
    assert ring.find("v = 1") == []


def test_an_empty_text_is_a_key_and_one_that_is_too_long_is_refused() -> None:
    """ScyllaDB 9375."""
    shop = shop_with(
        "CREATE TABLE g.x (k int, c int, v text, PRIMARY KEY (k, c))",
        f"CREATE MATERIALIZED VIEW g.y AS SELECT * FROM g.x {NOT_NULL} PRIMARY KEY (v, k, c)",
        "INSERT INTO g.x (k, c, v) VALUES (1, 1, '')",
        f"INSERT INTO g.x (k, c, v) VALUES (2, 1, '{'x' * 65_535}')",
    )
    assert shop.numbers_in("SELECT k FROM g.y") == [1, 2]
    for condition in ("", " IF NOT EXISTS"):
        text = f"INSERT INTO g.x (k, c, v) VALUES (3, 1, '{'x' * 65_536}'){condition}"
        assert "longer than maximum of 65535" in refusal(shop, text).text


LONG_TABLE = "CREATE TABLE g.x (k text PRIMARY KEY, v text, n int)"
LONG_VIEW = (
    "CREATE MATERIALIZED VIEW g.y AS SELECT * FROM g.x "
    "WHERE k IS NOT NULL AND v IS NOT NULL PRIMARY KEY ((v, k))"
)


def long_insert(size: int) -> str:
    return f"INSERT INTO g.x (k, v, n) VALUES ('{'k' * size}', '{'v' * size}', {size})"


def test_a_write_is_refused_if_its_key_in_a_view_is_too_long_as_a_whole() -> None:
    shop = shop_with(LONG_TABLE, LONG_VIEW, long_insert(30_000))
    update = f"UPDATE g.x SET v = '{'v' * 40_000}' WHERE k = '{'k' * 30_000}'"
    for text in (long_insert(40_000), update, f"{update} IF EXISTS"):
        assert "maximum of 65535 in a materialized view (g.y)" in refusal(shop, text).text
    assert shop.numbers_in("SELECT n FROM g.y") == [30_000]


@pytest.mark.parametrize(
    ("key", "room"),
    [("v, k, c", 65_535), ("(v, k), c", 65_535 - 2 - 6), ("k, v, c", 65_535 - 3)],
)
def test_an_append_is_refused_if_it_makes_a_key_in_a_view_too_long(key: str, room: int) -> None:
    shop = shop_with(
        "CREATE TABLE g.x (k text, c text, v text, w text, n int, PRIMARY KEY (k, c))",
        f"CREATE MATERIALIZED VIEW g.y AS SELECT * FROM g.x {NOT_NULL} PRIMARY KEY ({key})",
        f"INSERT INTO g.x (k, c, v, w, n) VALUES ('kk', 'ccc', '{'v' * (room - 1)}', 'w', 1)",
    )
    append = "UPDATE g.x SET {} += '{}' WHERE k = 'kk' AND c = 'ccc' IF EXISTS"
    assert shop.applied(append.format("w", "w" * 70_000))
    assert shop.applied(append.format("v", "v"))
    assert "in a materialized view" in refusal(shop, append.format("v", "v")).text
    assert shop.numbers_in("SELECT n FROM g.y") == [1]


def test_a_view_refuses_reads_while_an_older_row_is_too_long_for_it() -> None:
    shop = shop_with(LONG_TABLE, long_insert(1), long_insert(40_000), LONG_VIEW)
    shop.world.run(5_000)
    assert "view has failed" in refusal(shop, "SELECT n FROM g.y").text
    shop.ask(f"UPDATE g.x SET v = 'v' WHERE k = '{'k' * 40_000}'")
    shop.world.run(5_000)
    assert sorted(shop.numbers_in("SELECT n FROM g.y")) == [1, 40_000]


def test_another_spelling_of_its_key_does_not_move_a_row_in_a_view() -> None:
    ring = Viewed("c, v, k", table="k int, c decimal, v int, w int, PRIMARY KEY (k, c)")
    ring.run("UPDATE g.x SET v = 1 WHERE k = 1 AND c = 1.50", missing=2)
    ring.run("UPDATE g.x SET w = 2 WHERE k = 1 AND c = 1.500", missing=0)
    assert ring.find("c = 1.500", "c, v, w") == [(DECIMAL.from_text("1.500"), 1, 2)]


@pytest.mark.parametrize(
    ("type_", "value", "table_key"),
    [
        ("frozen<a>", "{x: 1}", "k"),
        ("frozen<a>", "{x: 1}", "k, v"),
        ("frozen<a>", "{x: null}", "k"),
        ("frozen<map<a, tuple<list<a>, vector<a, 1>>>>", "{{x: 1}: ([{x: 2}], [{x: 3}])}", "k"),
    ],
)
def test_values_from_before_and_after_a_new_field_share_a_partition(
    type_: str, value: str, table_key: str
) -> None:
    view = """CREATE MATERIALIZED VIEW g.{} AS SELECT * FROM g.x
              WHERE k IS NOT NULL AND v IS NOT NULL PRIMARY KEY (v, k)"""
    shop = shop_with(
        "CREATE TYPE g.a (x int)",
        f"CREATE TABLE g.x (k int, v {type_}, PRIMARY KEY ({table_key}))",
        f"CREATE INDEX ON g.x ({'full(v)' if 'map' in type_ else 'v'})",
        view.format("early"),
        f"INSERT INTO g.x (k, v) VALUES (1, {value})",
        "ALTER TYPE g.a ADD y int",
        view.format("late"),
        f"INSERT INTO g.x (k, v) VALUES (2, {value})",
    )
    rows = sorted(literals(shop.ask("SELECT k, v FROM g.x")))
    assert len(rows) == 2
    for source in ("early", "late", "x"):
        found = literals(shop.ask(f"SELECT k, v FROM g.{source} WHERE v = {value}"))
        assert sorted(found) == rows, source


@pytest.mark.parametrize("condition", ["", "IF EXISTS"])
def test_a_list_element_from_before_a_new_field_is_removed_by_value(condition: str) -> None:
    shop = shop_with(
        "CREATE TYPE g.a (x int)",
        "CREATE TABLE g.x (k int PRIMARY KEY, l list<frozen<a>>)",
        "INSERT INTO g.x (k, l) VALUES (1, [{x: 1}, {x: 2}])",
        "ALTER TYPE g.a ADD y int",
        "UPDATE g.x SET l = l + [{x: 1}, {x: 1, y: 2}] WHERE k = 1",
        f"UPDATE g.x SET l = l - [{{x: 1}}] WHERE k = 1 {condition}",
    )
    assert literals(shop.ask("SELECT l FROM g.x")) == [["[{x: 2, y: null}, {x: 1, y: 2}]"]]


def test_views_and_indexes_keep_the_scale_of_decimal_keys() -> None:
    where = "WHERE k IS NOT NULL AND c IS NOT NULL AND v IS NOT NULL"
    shop = shop_with(
        "CREATE TABLE g.x (k decimal, c decimal, v decimal, m map<decimal, int>, PRIMARY KEY (k, c))",
        f"CREATE MATERIALIZED VIEW g.y AS SELECT * FROM g.x {where} PRIMARY KEY (c, v, k)",
        f"CREATE MATERIALIZED VIEW g.z AS SELECT * FROM g.x {where} PRIMARY KEY (v, k, c)",
        *(f"CREATE INDEX ON g.x ({on})" for on in ("c", "keys(m)", "values(m)", "entries(m)")),
        "INSERT INTO g.x (k, c, v, m) VALUES (1.0, 2.00, 3.000, {4.50: 5})",
    )
    for source in (
        "g.y WHERE c = 2.00",
        "g.y WHERE c = 2",
        "g.y WHERE token(c) >= token(2.0) AND token(c) <= token(2.00)",
        "g.z WHERE v = 3.000 AND k = 1 AND c = 2",
        "g.x WHERE c = 2",
        "g.x WHERE m CONTAINS KEY 4.5",
        "g.x WHERE m CONTAINS 5",
        "g.x WHERE m[4.5] = 5",
    ):
        found = literals(shop.ask(f"SELECT k, c, v, m FROM {source}"))
        assert found == [["1.0", "2.00", "3.000", "{4.50: 5}"]], source


@pytest.mark.parametrize("options", ["", "WITH serial = true"])
def test_a_view_of_rows_that_exist_is_whole_from_its_first_read(options) -> None:
    shop = shop_with(f"CREATE TABLE g.x ({TABLE}) {options}")
    for k in range(40):
        shop.ask(f"INSERT INTO g.x (k, c, v) VALUES ({k}, 0, {k % 2})", k % 3)
    shop.ask(
        f"CREATE MATERIALIZED VIEW g.y AS SELECT * FROM g.x {NOT_NULL} PRIMARY KEY (v, k, c)"
    )
    assert shop.numbers_in("SELECT k FROM g.y WHERE v = 1", 1) == list(range(1, 40, 2))
    for k in range(0, 12, 2):
        assert shop.applied(f"UPDATE g.x SET v = 5 WHERE k = {k} AND c = 0 IF v = 0", k % 3)
        assert shop.numbers_in(f"SELECT k FROM g.y WHERE v = 5 AND k = {k}", (k + 1) % 3) == [k]
    assert shop.numbers_in("SELECT count(*) FROM system.built_views") == [1]


def test_a_read_needs_its_level_in_every_range_unless_it_names_the_partition_of_the_table() -> (
    None
):
    shop = shop_with(
        f"CREATE TABLE g.x ({TABLE})",
        f"CREATE MATERIALIZED VIEW g.y AS SELECT * FROM g.x {NOT_NULL} PRIMARY KEY (v, k, c)",
        f"CREATE MATERIALIZED VIEW g.local AS SELECT * FROM g.x {NOT_NULL} PRIMARY KEY (k, v, c)",
        *(f"INSERT INTO g.x (k, c, v) VALUES ({k}, 0, 1)" for k in range(12)),
    )
    shop.ring.crash(2)
    shop.world.run(20_000)
    assert isinstance(refusal(shop, "SELECT k FROM g.y WHERE v = 1"), Unavailable)
    at_one = shop.numbers_in("SELECT k FROM g.y WHERE v = 1", level=ConsistencyLevel.ONE)
    assert at_one == list(range(12))
    kinds = {type(refusal(shop, f"SELECT * FROM g.local WHERE k = {k}")) for k in range(12)}
    assert kinds == {Rows, Unavailable}
