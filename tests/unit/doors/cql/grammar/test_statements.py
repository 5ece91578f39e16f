"""Whole statements: what tree each gives."""

import pytest

from anel.doors.cql.grammar import syntax as s
from anel.doors.cql.grammar.cursor import RESERVED
from anel.doors.cql.grammar.parser import parse

INT, TEXT = s.TypeName("int"), s.TypeName("text")
ONE, TWO = s.Constant("integer", "1"), s.Constant("integer", "2")
T, KT = s.TableName("t"), s.TableName("t", "k")
A, B = s.ColumnName("a"), s.ColumnName("b")


def check(text: str, tree: s.Statement) -> None:
    found, _ = parse(text)
    assert found == tree
    assert type(found) is type(tree)


def test_select_with_everything() -> None:
    check(
        "SELECT JSON DISTINCT a AS x, b FROM k.t WHERE a = 1 AND b > 2 GROUP BY a, b "
        "ORDER BY a DESC, b ASC, c, d ANN OF 1 PER PARTITION LIMIT 1 LIMIT 2 "
        "ALLOW FILTERING ;;",
        s.Select(
            KT,
            (s.Selection(A, "x", "a"), s.Selection(B, None, "b")),
            is_distinct=True,
            is_json=True,
            where=(s.Relation(A, "=", ONE), s.Relation(B, ">", TWO)),
            group_by=(A, B),
            order_by=(
                s.Ordering("a", is_descending=True),
                s.Ordering("b"),
                s.Ordering("c"),
                s.Ordering("d", nearest_to=ONE),
            ),
            per_partition_limit=ONE,
            limit=TWO,
            allow_filtering=True,
        ),
    )
    check('select * from "K"."t""x"', s.Select(s.TableName('t"x', "K"), None))


@pytest.mark.parametrize(
    ("text", "relation"),
    [
        ("a != 1", s.Relation(A, "!=", ONE)),
        ("a <= 1", s.Relation(A, "<=", ONE)),
        ("a >= 1", s.Relation(A, ">=", ONE)),
        ("a < 1", s.Relation(A, "<", ONE)),
        ("a IN ()", s.Relation(A, "IN", ())),
        ("a IN (1, 2)", s.Relation(A, "IN", (ONE, TWO))),
        ("a IN :x", s.Relation(A, "IN", s.Marker(0, "x"))),
        ("a NOT IN (1)", s.Relation(A, "NOT IN", (ONE,))),
        ("a CONTAINS 1", s.Relation(A, "CONTAINS", ONE)),
        ("a CONTAINS KEY 1", s.Relation(A, "CONTAINS KEY", ONE)),
        ("a NOT CONTAINS 1", s.Relation(A, "NOT CONTAINS", ONE)),
        ("a NOT CONTAINS KEY 1", s.Relation(A, "NOT CONTAINS KEY", ONE)),
        ("a LIKE 1", s.Relation(A, "LIKE", ONE)),
        ("a BETWEEN 1 AND 2", s.Relation(A, "BETWEEN", (ONE, TWO))),
        ("a IS NOT NULL", s.Relation(A, "IS NOT NULL", s.Null())),
        ("a[1] = 2", s.Relation(s.ElementOf("a", ONE), "=", TWO)),
        ("token(a, b) > 1", s.Relation(s.TokenOf(("a", "b")), ">", ONE)),
        ("(a, b) = (1, 2)", s.Relation(s.TupleOf(("a", "b")), "=", s.TupleLiteral((ONE, TWO)))),
        ("(a) IN ((1), ?)",
            s.Relation(s.TupleOf(("a",)), "IN", (s.TupleLiteral((ONE,)), s.Marker(0)))),
        ("((a = 1))", s.Relation(A, "=", ONE)),
        ("key = 1", s.Relation(s.ColumnName("key"), "=", ONE)),
    ],
)  # fmt: skip
def test_where(text: str, relation: s.Relation) -> None:
    found, _ = parse(f"SELECT * FROM t WHERE {text}")
    assert isinstance(found, s.Select)
    assert found.where == (relation,)
    assert type(found.where[0].left) is type(relation.left)


def test_insert() -> None:
    check(
        "INSERT INTO k.t (a, B) VALUES (1, 2) IF NOT EXISTS USING TTL 1 AND TIMESTAMP -2",
        s.Insert(
            KT,
            ("a", "b"),
            (ONE, TWO),
            if_not_exists=True,
            using=s.Using(s.Constant("integer", "-2"), ONE),
        ),
    )
    check(
        "INSERT INTO t JSON '{}' DEFAULT UNSET USING TTL 1",
        s.Insert(
            T, json=s.Constant("string", "{}"), is_default_unset=True, using=s.Using(ttl=ONE)
        ),
    )
    check("INSERT INTO t JSON ? DEFAULT NULL", s.Insert(T, json=s.Marker(0)))


def test_update() -> None:
    check(
        "UPDATE t USING TIMESTAMP 1 SET c = 1, a = a + 1, a = 1 + a, a = a - 1, a += 1, "
        "a -= 1, a[1] = 2, a.f = 2, d = 1 + now() WHERE b = 2",
        s.Update(
            T,
            (
                s.Assignment("set", "c", ONE),
                s.Assignment("add", "a", ONE),
                s.Assignment("prepend", "a", ONE),
                s.Assignment("subtract", "a", ONE),
                s.Assignment("add", "a", ONE),
                s.Assignment("subtract", "a", ONE),
                s.Assignment("element", "a", TWO, ONE),
                s.Assignment("field", "a", TWO, "f"),
                s.Assignment("set", "d", s.Arithmetic("+", ONE, s.FunctionCall("now", ()))),
            ),
            (s.Relation(B, "=", TWO),),
            s.Using(ONE),
        ),
    )
    check(
        "UPDATE t SET a = 1 WHERE b = 2 IF a = 1 AND a.f IN (1) AND a[1] < 2",
        s.Update(
            T,
            (s.Assignment("set", "a", ONE),),
            (s.Relation(B, "=", TWO),),
            conditions=(
                s.Relation(A, "=", ONE),
                s.Relation(s.FieldOf("a", "f"), "IN", (ONE,)),
                s.Relation(s.ElementOf("a", ONE), "<", TWO),
            ),
        ),
    )
    found, _ = parse("UPDATE t SET a = 1 WHERE b = 2 IF EXISTS")
    assert isinstance(found, s.Update)
    assert found.if_exists
    found, _ = parse("UPDATE t SET a = 1 WHERE b = 2 IF exists = 1")
    assert isinstance(found, s.Update)
    assert found.conditions == (s.Relation(s.ColumnName("exists"), "=", ONE),)


def test_delete() -> None:
    where = (s.Relation(A, "=", ONE),)
    check("DELETE FROM t WHERE a = 1", s.Delete(T, (), where))
    check(
        "DELETE a, b[1], c.d FROM t USING TIMESTAMP 2 WHERE a = 1 IF EXISTS",
        s.Delete(
            T,
            (s.Deletion("a"), s.Deletion("b", ONE), s.Deletion("c", field="d")),
            where,
            s.Using(TWO),
            if_exists=True,
        ),
    )


def test_batch() -> None:
    inserted = s.Insert(T, ("a",), (ONE,))
    deleted = s.Delete(T, (), (s.Relation(A, "=", ONE),), if_exists=True)
    check(
        "BEGIN BATCH USING TIMESTAMP 1 INSERT INTO t (a) VALUES (1); DELETE FROM t WHERE a = 1 "
        "IF EXISTS DELETE FROM t WHERE a = 1 IF EXISTS APPLY BATCH;",
        s.Batch("LOGGED", (inserted, deleted, deleted), s.Using(ONE)),
    )
    check("BEGIN UNLOGGED BATCH APPLY BATCH", s.Batch("UNLOGGED", ()))
    updated = s.Update(T, (s.Assignment("add", "a", ONE),), (s.Relation(B, "=", TWO),))
    check(
        "BEGIN COUNTER BATCH UPDATE t SET a = a + 1 WHERE b = 2 APPLY BATCH",
        s.Batch("COUNTER", (updated,)),
    )


def test_keyspaces() -> None:
    options = (
        ("replication", {"class": "SimpleStrategy", "replication_factor": "3"}),
        ("durable_writes", True),
    )
    said = (
        "WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3} "
        "AND durable_writes = true"
    )
    check(f"CREATE KEYSPACE k {said}", s.CreateKeyspace("k", options))
    check(f"create schema if not exists K {said}", s.CreateKeyspace("k", options, True))
    check(f"ALTER KEYSPACE IF EXISTS k {said}", s.AlterKeyspace("k", options, if_exists=True))
    check("DROP KEYSPACE IF EXISTS k", s.DropKeyspace("k", if_exists=True))
    check('USE "K"', s.Use("K"))


def test_create_table() -> None:
    check(
        "CREATE TABLE IF NOT EXISTS k.t (a int, b text STATIC, c frozen<list<int>>, "
        "d map<text, k.u>, e tuple<int, text>, f vector<int, 3>, g 'X', h set<int>, "
        "PRIMARY KEY ((a, b), c, d),) WITH CLUSTERING ORDER BY (c DESC, d ASC) AND "
        "gc_grace_seconds = 5 AND bloom = 0.5 AND comment = 'x' AND cdc = false AND "
        "compaction = {} AND speculative_retry = ALWAYS AND x = 123456789012345678901",
        s.CreateTable(
            KT,
            (
                s.ColumnDefinition("a", INT),
                s.ColumnDefinition("b", TEXT, is_static=True),
                s.ColumnDefinition("c", s.TypeName("list", (INT,), is_frozen=True)),
                s.ColumnDefinition(
                    "d", s.TypeName("map", (TEXT, s.TypeName("u", keyspace="k")))
                ),
                s.ColumnDefinition("e", s.TypeName("tuple", (INT, TEXT))),
                s.ColumnDefinition("f", s.TypeName("vector", (INT, 3))),
                s.ColumnDefinition("g", s.TypeName("X", is_custom=True)),
                s.ColumnDefinition("h", s.TypeName("set", (INT,))),
            ),
            ("a", "b"),
            ("c", "d"),
            (("c", True), ("d", False)),
            (
                ("gc_grace_seconds", 5),
                ("bloom", 0.5),
                ("comment", "x"),
                ("cdc", False),
                ("compaction", {}),
                ("speculative_retry", "always"),
                ("x", "123456789012345678901"),
            ),
            if_not_exists=True,
        ),
    )
    check(
        "CREATE COLUMNFAMILY t (a int PRIMARY KEY)",
        s.CreateTable(T, (s.ColumnDefinition("a", INT, is_primary_key=True),), (), ()),
    )


def test_alter_table() -> None:
    a, b = s.ColumnDefinition("a", INT), s.ColumnDefinition("b", TEXT, is_static=True)
    for said, change in (
        ("ADD a int", s.AddColumns((a,))),
        ("ADD IF NOT EXISTS (a int, b text static)", s.AddColumns((a, b), if_not_exists=True)),
        ("DROP a", s.DropColumns(("a",))),
        ("DROP IF EXISTS (a, b) USING TIMESTAMP -5", s.DropColumns(("a", "b"), True, -5)),
        ("RENAME a TO b AND c TO d", s.RenameColumns((("a", "b"), ("c", "d")))),
        ("RENAME IF EXISTS a TO b", s.RenameColumns((("a", "b"),), if_exists=True)),
        ("WITH a = 1 AND b = {'x': true}", s.WithOptions((("a", 1), ("b", {"x": "true"})))),
    ):
        check(f"ALTER TABLE t {said}", s.AlterTable(T, change))
    check("ALTER TABLE IF EXISTS k.t DROP a", s.AlterTable(KT, s.DropColumns(("a",)), True))
    check("DROP TABLE IF EXISTS k.t", s.DropTable(KT, if_exists=True))
    check("TRUNCATE k.t", s.Truncate(KT))
    check("TRUNCATE TABLE t", s.Truncate(T))


def test_types() -> None:
    check(
        "CREATE TYPE IF NOT EXISTS k.t (a int, b text,)",
        s.CreateType(KT, (("a", INT), ("b", TEXT)), if_not_exists=True),
    )
    check(
        "ALTER TYPE IF EXISTS t ADD IF NOT EXISTS a int",
        s.AlterType(T, s.AddColumns((s.ColumnDefinition("a", INT),), True), if_exists=True),
    )
    check("ALTER TYPE t RENAME a TO b", s.AlterType(T, s.RenameColumns((("a", "b"),))))
    check("DROP TYPE k.t", s.DropType(KT))


@pytest.mark.parametrize(
    ("text", "what", "name"),
    [
        ("CLUSTER", "cluster", None),
        ("SCHEMA", "schema", None),
        ("FULL SCHEMA", "full schema", None),
        ("KEYSPACES", "keyspaces", None),
        ("KEYSPACE k", "keyspace", s.TableName("k")),
        ("SCHEMA k", "keyspace", s.TableName("k")),
        ("KEYSPACE", "keyspace", None),
        ('ONLY KEYSPACE "K"', "only keyspace", s.TableName("K")),
        ("ONLY SCHEMA", "only keyspace", None),
        ("TABLES", "tables", None),
        ("COLUMNFAMILIES", "tables", None),
        ("TABLE k.t", "table", KT),
        ("COLUMNFAMILY t", "table", T),
        ("TYPES", "types", None),
        ("TYPE k.t", "type", KT),
        ("FUNCTIONS", "functions", None),
        ("FUNCTION t", "function", T),
        ("AGGREGATES", "aggregates", None),
        ("AGGREGATE t", "aggregate", T),
        ("INDEX k.t", "index", KT),
        ("MATERIALIZED VIEW t", "view", T),
        ("t", "element", T),
        ("k.t", "element", KT),
        ("tables.t", "element", s.TableName("t", "tables")),
    ],
)
def test_describe(text: str, what: str, name: s.TableName | None) -> None:
    check(f"DESCRIBE {text}", s.Describe(what, name))
    check(f"desc {text} WITH INTERNALS;", s.Describe(what, name, is_internals=True))


def test_indexes() -> None:
    check("CREATE INDEX ON k.t (a)", s.CreateIndex(None, KT, (s.IndexTarget("a"),)))
    check(
        """CREATE INDEX IF NOT EXISTS i ON t ("A")""",
        s.CreateIndex(s.TableName("i"), T, (s.IndexTarget("A"),), if_not_exists=True),
    )
    for part in ("values", "keys", "entries", "full"):
        check(
            f"CREATE INDEX ON t ({part}(a))",
            s.CreateIndex(None, T, (s.IndexTarget("a", part),)),
        )
    check("CREATE INDEX ON t (keys)", s.CreateIndex(None, T, (s.IndexTarget("keys"),)))
    check(
        "CREATE CUSTOM INDEX ON t (a) USING 'sai' WITH OPTIONS = {'case_sensitive': 'false'}",
        s.CreateIndex(
            None,
            T,
            (s.IndexTarget("a"),),
            is_custom=True,
            class_name="sai",
            options=(("options", {"case_sensitive": "false"}),),
        ),
    )
    check("DROP INDEX IF EXISTS k.t", s.DropIndex(KT, if_exists=True))


@pytest.mark.parametrize(
    ("text", "what"),
    [
        ("CREATE OR REPLACE FUNCTION f () CALLED ON NULL INPUT", "user-defined functions"),
        ("CREATE TRIGGER x ON t USING 'y'", "triggers"),
    ],
)
def test_what_is_not_built_is_named(text: str, what: str) -> None:
    check(text, s.Unbuilt(what))


def test_a_drop_of_what_is_not_built_names_it() -> None:
    check("DROP AGGREGATE k.f (int)", s.Unbuilt("user-defined aggregates", "k.f(int)"))
    check("DROP FUNCTION IF EXISTS f", s.Unbuilt("user-defined functions", "f", True))


def test_words_that_are_not_reserved_may_be_names() -> None:
    for word in ("key", "type", "values", "json", "ttl", "count", "timestamp", "text", "list"):
        assert word.upper() not in RESERVED
        parse(f"CREATE TABLE {word} ({word} int PRIMARY KEY)")
        parse(f"SELECT {word}, {word} AS {word} FROM {word} WHERE {word} = 1 ORDER BY {word}")
        parse(f"UPDATE {word} SET {word} = {word} + 1 WHERE {word} = 1")


def test_reserved_words_are_names_in_quotes() -> None:
    for word in sorted(RESERVED):
        parse(f'CREATE TABLE "{word}" ("{word}" int PRIMARY KEY)')
