"""CREATE and DROP INDEX, and which queries they allow: as Cassandra does, in its words."""

import pytest

from anel.doors.cql.call import VOID, SchemaChange
from anel.doors.cql.grammar.parser import parse
from anel.doors.cql.statements.planner import plan
from anel.errors import AnelError, InvalidRequest, InvalidSetting
from tests.unit.doors.cql.statements.definition_bench import SHOP, Bench

TABLE = """CREATE TABLE shop.t (a int, b int, c int, d int, s text static, v text, "W" int, n int,
    tags set<text>, notes map<text, int>, f frozen<list<int>>, u uuid, x blob, length duration,
    PRIMARY KEY ((a, b), c, d))"""
CHANGED = SchemaChange("UPDATED", "TABLE", "shop", "t")


@pytest.fixture
def bench() -> Bench:
    bench = Bench()
    bench.make(SHOP, TABLE, "CREATE TABLE shop.k (k int PRIMARY KEY, v int)")
    return bench


def names(bench: Bench) -> list[str]:
    table = bench.schema.table("shop", "t")
    assert table is not None
    return [index.name for index in table.indexes]


def test_indexes_get_names_and_go(bench: Bench) -> None:
    assert bench.run("CREATE INDEX ON shop.t (v)") == CHANGED
    assert bench.run('CREATE INDEX ON shop.t ("W")') == CHANGED
    assert bench.run("CREATE INDEX ON shop.t (notes)") == CHANGED
    assert bench.run("CREATE INDEX ON shop.t (keys(notes))") == CHANGED
    assert bench.run("CREATE INDEX shop.mine ON t (n)") == CHANGED
    found = ["mine", "t_W_idx", "t_notes_idx", "t_notes_idx_1", "t_v_idx"]
    assert names(bench) == found
    assert bench.run("CREATE INDEX IF NOT EXISTS ON shop.t (v)") == VOID
    assert bench.run("CREATE INDEX IF NOT EXISTS mine ON shop.t (v)") == VOID
    assert bench.run("DROP INDEX shop.mine") == CHANGED
    assert bench.run("DROP INDEX IF EXISTS shop.mine") == VOID
    assert names(bench) == found[1:]


@pytest.mark.parametrize(
    ("statement", "text"),
    [
        ("CREATE INDEX i ON shop.t (v)", "Index i is a duplicate of existing index t_v_idx"),
        ("CREATE INDEX t_v_idx ON shop.t (n)", "Index 't_v_idx' already exists"),
        ("CREATE INDEX ON shop.t (nobody)", "Column 'nobody' doesn't exist"),
        ("CREATE INDEX ON shop.nothing (v)", "Table 'nothing' doesn't exist"),
        ("CREATE INDEX ON shop.k (k)", "index on the only partition key column k"),
        ("CREATE INDEX ON shop.t (f)", "Frozen collections are immutable"),
        ("CREATE INDEX ON shop.t (full(tags))", "can only be created on frozen collections"),
        ("CREATE INDEX ON shop.t (keys(tags))", "with non-map type"),
        ("CREATE INDEX ON shop.t (values(v))", "only support simple indexes"),
        ("CREATE INDEX ON shop.t (length)", "not supported on duration columns"),
        ("CREATE INDEX ON shop.t (v, n)", "Only CUSTOM indexes support multiple columns"),
        ("CREATE CUSTOM INDEX ON shop.t (v)", "requires specifying the index class"),
        ("CREATE CUSTOM INDEX ON shop.t (x) USING 'sai'", "Unsupported type for SAI: blob"),
        (
            "CREATE INDEX ON shop.t (n) USING 'sai' WITH OPTIONS = {'ascii': 'true'}",
            "CQL type int cannot be analyzed",
        ),
        ("DROP INDEX shop.nothing", "Index 'shop.nothing' doesn't exist"),
        ("ALTER TABLE shop.t DROP v", "because it has dependent secondary indexes"),
    ],
)
def test_what_makes_no_sense_is_refused(bench: Bench, statement: str, text: str) -> None:
    bench.make("CREATE INDEX ON shop.t (v)")
    with pytest.raises(InvalidRequest) as refusal:
        _raised(bench.run(statement))
    assert text in str(refusal.value)


def test_applications_that_make_their_schema_at_each_start_find_it_there(bench: Bench) -> None:
    as_they_are = {"case_sensitive": "true", "normalize": "false", "ascii": "false"}
    for target in ("v", "n", "entries(notes)", "c"):
        create = f"CREATE INDEX IF NOT EXISTS ON shop.t ({target}) USING 'sai'"
        create += f" WITH OPTIONS = {as_they_are}"
        assert bench.run(create) == CHANGED
        assert bench.run(create) == VOID
    table = bench.schema.table("shop", "t")
    assert table is not None
    assert {index.column: index.options for index in table.indexes} == {
        "v": as_they_are,
        "n": {},
        "notes": {},
        "c": {},
    }


@pytest.mark.parametrize("using", ["'nothing'", "'sai' WITH OPTIONS = {'x': 'y'}"])
def test_unknown_classes_and_options_are_wrong_settings(bench: Bench, using: str) -> None:
    with pytest.raises(InvalidSetting):
        _raised(bench.run(f"CREATE CUSTOM INDEX ON shop.t (v) USING {using}"))


def _raised(outcome: object) -> None:
    if isinstance(outcome, AnelError):
        raise outcome


@pytest.mark.parametrize(
    ("where", "is_allowed"),
    [
        ("v = 'x'", True),
        ("a = 1 AND b = 1 AND v = 'x'", True),
        ("a = 1 AND b = 1 AND c = 1 AND v = 'x'", True),
        ("c = 1 AND v = 'x'", False),
        ("a = 1 AND v = 'x'", False),
        ("v = 'x' AND u = 00000000-0000-1000-8000-000000000000", False),
        ("v > 'x'", False),
        ("v IN ('x', 'y')", False),
        ('n = 1 AND "W" = 2', True),  # All `sai` indexes of a table are one.
        ('n > 1 AND n < 5 AND "W" >= 2', True),
        ("n = 1 AND v = 'x'", False),
        ("tags CONTAINS 'x'", True),
        ("notes['x'] = 1", False),
        ("s = 'x'", False),
    ],
)
def test_filtering_has_to_be_allowed_unless_one_index_covers_all(
    bench: Bench, where: str, is_allowed: bool
) -> None:
    bench.make(
        "CREATE INDEX ON shop.t (v)",
        "CREATE INDEX ON shop.t (tags)",
        "CREATE CUSTOM INDEX ON shop.t (n) USING 'sai'",
        "CREATE CUSTOM INDEX ON shop.t (\"W\") USING 'sai'",
    )
    select = f"SELECT * FROM shop.t WHERE {where}"
    if is_allowed:
        plan(parse(select)[0], bench.door, None)
    else:
        with pytest.raises(InvalidRequest, match="use ALLOW FILTERING"):
            plan(parse(select)[0], bench.door, None)
        plan(parse(f"{select} ALLOW FILTERING")[0], bench.door, None)


def test_order_and_several_partitions_do_not_go_with_an_index(bench: Bench) -> None:
    bench.make("CREATE INDEX ON shop.t (v)")
    for rest, text in (
        ("a = 1 AND b IN (1, 2) AND v = 'x'", "IN clause for the PRIMARY KEY"),
        ("a = 1 AND b = 1 AND v = 'x' ORDER BY c", "ORDER BY with 2ndary indexes"),
    ):
        with pytest.raises(InvalidRequest, match=text):
            plan(parse(f"SELECT * FROM shop.t WHERE {rest}")[0], bench.door, None)
