"""IF: which columns and operators it takes, what is refused, and in whose words."""

import pytest

from anel.data.consistency import ConsistencyLevel
from anel.doors.cql.call import UNSET
from anel.errors import AnelError, InvalidRequest, InvalidStatement
from tests.unit.doors.cql.statements.programs_node import ProgramsClient
from tests.unit.doors.cql.statements.rows_node import literals

TABLE = (
    "CREATE TABLE t (k int, c int, v int, s int static, d duration, ld list<frozen<tuple<int, "
    "duration>>>, l list<int>, m map<text, int>, u address, PRIMARY KEY (k, c))"
)


@pytest.fixture
def client() -> ProgramsClient:
    made = ProgramsClient()
    made.run("CREATE TYPE address (street text, since duration)")
    made.run(TABLE)
    return made


def if_(client: ProgramsClient, condition: str) -> str:
    """Run an UPDATE with a condition; give what it is refused with."""
    with pytest.raises(AnelError) as refused:
        client.run(f"UPDATE t SET v = 1 WHERE k = 1 AND c = 1 IF {condition}")
    return refused.value.text


@pytest.mark.parametrize(
    ("condition", "text"),
    [
        ("k = 1", "PRIMARY KEY column 'k' cannot have IF conditions"),
        ("x = 1", "Undefined column name x in table ks.t"),
        ("d > 1d", "Slice conditions ( > ) are not supported on durations"),
        ("u < {}", "Slice conditions are not supported on UDTs containing durations"),
        ("v CONTAINS 1", "Cannot use CONTAINS on non-collection column v"),
        ("l CONTAINS KEY 1", "Cannot use CONTAINS KEY on non-map column l"),
        ("v[1] = 1", "Invalid element access syntax for non-collection column v"),
        ("v.a = 1", "Invalid field access syntax for non-UDT column v"),
        ("u.a = 1", "Unknown field a for column u"),
        ("l[-1] = 1", "Invalid negative list index -1"),
        ("m[null] = 1", "Invalid null value for map element access"),
        ("v > null", 'Invalid comparison with null for operator ">"'),
        ("l CONTAINS null", 'Invalid comparison with null for operator "CONTAINS"'),
    ],
)
def test_what_makes_no_sense_is_refused(
    client: ProgramsClient, condition: str, text: str
) -> None:
    assert text in if_(client, condition)


@pytest.mark.parametrize("condition", ["v NOT IN (1)", "v LIKE 'a'", "v IS NOT NULL", "v ~ 1"])
def test_operators_of_where_alone_are_no_syntax_here(
    client: ProgramsClient, condition: str
) -> None:
    with pytest.raises(InvalidStatement):
        client.run(f"UPDATE t SET v = 1 WHERE k = 1 AND c = 1 IF {condition}")


def test_unset_values_are_refused_but_in_a_list_left_out(client: ProgramsClient) -> None:
    text = "UPDATE t SET v = 1 WHERE k = 1 AND c = 1 IF "
    with pytest.raises(InvalidRequest, match="Invalid 'unset' value in condition"):
        client.run(text + "v = ?", UNSET)
    with pytest.raises(InvalidRequest, match="Invalid null list in IN condition"):
        client.run(text + "v IN ?", None)
    with pytest.raises(InvalidRequest, match="Invalid unset value for map element access"):
        client.run(text + "m[?] = 1", UNSET)
    assert client.rows(text + "v IN (?, null)", UNSET) == [["true"]]


def test_columns_that_nobody_declared_have_no_conditions(client: ProgramsClient) -> None:
    client.run("CREATE TABLE open (k int PRIMARY KEY) WITH undeclared_columns = 'others'")
    with pytest.raises(InvalidRequest, match="is not declared"):
        client.run("UPDATE open SET a = 1 WHERE k = 1 IF a = 1")


def test_a_column_declared_later_is_compared_by_what_it_was_given(
    client: ProgramsClient,
) -> None:
    client.run("CREATE TABLE open (k int PRIMARY KEY) WITH undeclared_columns = 'others'")
    client.run("INSERT INTO open (k, a) VALUES (1, 5)")
    client.run("ALTER TABLE open ADD a bigint")
    assert client.rows("UPDATE open SET a = 6 WHERE k = 1 IF a = 5") == [["true"]]
    assert client.rows("UPDATE open SET a = 7 WHERE k = 1 IF a = 5") == [["false", "6"]]


def test_a_column_dropped_and_added_again_is_null(client: ProgramsClient) -> None:
    client.run("INSERT INTO t (k, c, v) VALUES (1, 1, 5)")
    client.run("ALTER TABLE t DROP v")
    client.run("ALTER TABLE t ADD v int")
    assert client.rows("UPDATE t SET v = 6 WHERE k = 1 AND c = 1 IF v = null") == [["true"]]


def test_a_drop_counts_for_existence_too(client: ProgramsClient) -> None:
    client.run("UPDATE t SET v = 5 WHERE k = 1 AND c = 1")
    client.run("ALTER TABLE t DROP v")
    assert client.rows("UPDATE t SET s = 1, l = [1] WHERE k = 1 AND c = 1 IF EXISTS") == [
        ["false"]
    ]


def test_levels_of_reads_are_none_of_commits(client: ProgramsClient) -> None:
    plan = client.plan("UPDATE t SET v = 1 WHERE k = 1 AND c = 1 IF v = 1")
    for level in (ConsistencyLevel.SERIAL, ConsistencyLevel.LOCAL_SERIAL):
        with pytest.raises(InvalidRequest, match="not supported as conditional update commit"):
            client.call(plan, level=level)


def test_a_marker_in_a_condition_is_named_as_in_cassandra(client: ProgramsClient) -> None:
    plan = client.plan(
        "UPDATE t SET v = ? WHERE k = ? AND c = ? IF l[?] = ? AND m[?] > ? AND u.street = ?"
    )
    assert [marker.name for marker in plan.markers] == [
        *("v", "k", "c", "idx(l)", "value(l)", "key(m)", "value(m)", "u.street")
    ]
    assert plan.partition_key_markers == (1,)
    assert plan.result_columns is None
    assert literals(
        client.call(
            plan,
            *[None, b"\0\0\0\1", b"\0\0\0\1"],
            b"\0\0\0\0",
            b"\0\0\0\1",
            b"a",
            b"\0\0\0\1",
            b"x",
        )
    ) == [["false"]]
