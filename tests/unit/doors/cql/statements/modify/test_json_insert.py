"""Under test: INSERT JSON, and writes of columns that no DDL declared."""

import pytest

from anel.data import undeclared
from anel.data.row import Kind
from anel.data.types.scalars import BIGINT, BOOLEAN, DOUBLE, INT, TEXT
from anel.doors.cql.call import UNSET
from anel.errors import AnelError
from tests.unit.doors.cql.statements.writing_bench import WritingBench, int_

TABLE = 'CREATE TABLE shop.d (k int PRIMARY KEY, t text, l list<int>, "Mixed" int)'
OPEN = "CREATE TABLE shop.open (k int PRIMARY KEY, t text) WITH undeclared_columns = 'others'"


@pytest.fixture
def bench() -> WritingBench:
    return WritingBench(TABLE, OPEN)


def others(bench: WritingBench) -> dict[str, tuple[str, bytes]]:
    """Give the undeclared values: type and bytes by name."""
    found = {}
    for (name, path), value in bench.live().items():
        if name.encode() == undeclared.CELL:
            type_, plain = undeclared.unpack(value)
            found[TEXT.from_sort_key(path, 0)[0].decode()] = (type_.name, plain)
    return found


def test_an_object_gives_columns_and_leaves_the_others_null(bench: WritingBench) -> None:
    bench.make("""INSERT INTO d JSON '{"k": 1, "T": "x", "l": [2, 1], "\\"Mixed\\"": 5}'""")
    assert bench.values("t") == [b"x"]
    assert bench.values("l") == [int_(2), int_(1)]
    assert bench.values("Mixed") == [int_(5)]
    bench.make("""INSERT INTO d JSON '{"k": 1, "t": "y"}'""")
    assert bench.values("t") == [b"y"]
    assert bench.values("l") == []


def test_default_unset_leaves_the_others_alone(bench: WritingBench) -> None:
    bench.make("""INSERT INTO d JSON '{"k": 1, "t": "x"}'""")
    bench.make("""INSERT INTO d JSON '{"k": 1, "l": [1]}' DEFAULT UNSET""")
    assert bench.values("t") == [b"x"]
    bench.make("""INSERT INTO d JSON '{"k": 1}' DEFAULT NULL""")
    assert bench.values("t") == []


def test_the_object_may_be_bound(bench: WritingBench) -> None:
    plan = bench.plan("INSERT INTO d JSON ? USING TTL 5")
    assert [(spec.name, spec.type.name) for spec in plan.markers] == [("[json]", "text")]
    bench.execute(plan, b'{"k": 1, "t": "x"}')
    bench.execute(plan, b'{"k": 2, "t": "y"}')
    assert bench.values("t")
    assert Kind.EXPIRING_LIVENESS in {entry.kind for entry in bench.entries()}
    for value, message in ((None, "Got null for"), (UNSET, "Got unset for"), (b"null", "Got")):
        outcome = bench.execute(plan, value)
        assert isinstance(outcome, AnelError)
        assert message in str(outcome)


@pytest.mark.parametrize(
    ("json", "message"),
    [
        ('{"t": "no key"}', "Invalid null value in condition for column k"),
        (
            '{"k": 5, "nothing": 1}',
            "JSON values map contains unrecognized column: nothing",
        ),
        (
            '{"k": 5, "t": 5}',
            "Error decoding JSON value for t: Expected a UTF-8 string, but got a Integer: 5",
        ),
        ('{"k": 5', "Could not decode JSON string as a map: "),
        ("[1]", "Could not decode JSON string as a map: "),
    ],
)
def test_wrong_objects_are_refused(bench: WritingBench, json: str, message: str) -> None:
    assert bench.refusal(f"INSERT INTO d JSON '{json}'").startswith(message)
    assert not bench.node.written


# -------------------------------------------------------------------------------- undeclared


def test_undeclared_columns_keep_values_with_their_natural_types(bench: WritingBench) -> None:
    bench.make("INSERT INTO open (k, t, a, b, c, d) VALUES (1, 'x', 'José', 5, 1.5, true)")
    assert others(bench) == {
        "a": ("text", "José".encode()),
        "b": ("bigint", BIGINT.from_text("5")),
        "c": ("double", DOUBLE.from_text("1.5")),
        "d": ("boolean", BOOLEAN.from_text("true")),
    }
    assert bench.values("t") == [b"x"]


def test_markers_of_undeclared_columns_are_text_unless_hinted(bench: WritingBench) -> None:
    plan = bench.plan("UPDATE open SET a = ?, b = (int) ? WHERE k = 1")
    assert [spec.type for spec in plan.markers] == [TEXT, INT, INT][:2]
    bench.execute(plan, b"x", int_(5))
    assert others(bench) == {"a": ("text", b"x"), "b": ("int", int_(5))}


def test_undeclared_columns_are_deleted_by_null_and_by_delete(bench: WritingBench) -> None:
    bench.make("INSERT INTO open (k, a, b, c) VALUES (1, 'x', 'y', 'z')")
    bench.make("UPDATE open SET a = null, c = ? WHERE k = 1", UNSET)
    bench.make("DELETE b FROM open WHERE k = 1")
    assert others(bench) == {"c": ("text", b"z")}


def test_json_may_name_undeclared_columns(bench: WritingBench) -> None:
    bench.make("""INSERT INTO open JSON '{"k": 1, "a": "x", "n": 5, "f": 1.5, "b": true}'""")
    assert {name: type_ for name, (type_, _) in others(bench).items()} == {
        "a": "text",
        "n": "bigint",
        "f": "double",
        "b": "boolean",
    }
    assert "is not declared" in bench.refusal("""INSERT INTO open JSON '{"k": 1, "a": [1]}'""")


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("INSERT INTO open (k, others) VALUES (1, {'a': 'b'})", "only shows the columns"),
        ("UPDATE open SET a = a + 1 WHERE k = 1", "only be given a whole value"),
        ("INSERT INTO open (k, a) VALUES (1, [1])", "say what type its value has"),
        ("INSERT INTO d (k, a) VALUES (1, 'x')", "Undefined column name a in table shop.d"),
        ("DELETE a['x'] FROM open WHERE k = 1", "non collection column a"),
    ],
)
def test_what_undeclared_columns_cannot_do_is_refused(
    bench: WritingBench, text: str, message: str
) -> None:
    assert message in bench.refusal(text)
