"""[applied] rows: which columns and rows a client is told of; which rows a program reads."""

import pytest

from anel.data.mutation import ROW, STATIC
from anel.doors.cql.call import UNSET, Rows
from anel.doors.cql.conditional.payload import decode_payload
from anel.errors import InvalidRequest
from tests.unit.doors.cql.statements.programs_node import ProgramsClient
from tests.unit.doors.cql.statements.rows_node import literals


@pytest.fixture
def client() -> ProgramsClient:
    made = ProgramsClient()
    made.run("CREATE TYPE inner (a int)")
    made.run("CREATE TYPE outer (i frozen<inner>)")
    made.run(
        "CREATE TABLE t (k int, c int, a int, b int, s int static, o frozen<outer>, "
        "PRIMARY KEY (k, c))"
    )
    return made


def told(client: ProgramsClient, text: str) -> tuple[list[str], list[list[str]]]:
    """Run a conditional statement; give its columns and rows."""
    outcome = client.run(text)
    assert isinstance(outcome, Rows)
    return [column.name for column in outcome.columns], literals(outcome)


def test_a_statement_tells_of_its_conditions_columns(client: ProgramsClient) -> None:
    client.run("INSERT INTO t (k, c, a, b, s) VALUES (1, 2, 3, 4, 5)")
    text = "UPDATE t SET a = 9 WHERE k = 1 AND c = 2 IF s = 5 AND b = 0 AND a = 3"
    assert told(client, text) == (["[applied]", "b", "a", "s"], [["false", "4", "3", "5"]])


def test_existence_tells_of_all_columns(client: ProgramsClient) -> None:
    text = "INSERT INTO t (k, c, a) VALUES (1, 2, 3) IF NOT EXISTS"
    assert told(client, text) == (["[applied]"], [["true"]])
    names = ["[applied]", "k", "c", "s", "a", "b", "o"]
    row = ["false", "1", "2", "null", "3", "null", "null"]
    assert told(client, text) == (names, [row])


def test_a_batch_tells_of_keys_first_and_of_each_row(client: ProgramsClient) -> None:
    client.run("INSERT INTO t (k, c, a) VALUES (1, 1, 1)")
    client.run("INSERT INTO t (k, c, a) VALUES (1, 2, 2)")
    text = (
        "BEGIN BATCH UPDATE t SET b = 1 WHERE k = 1 AND c = 2 IF a = 9; "
        "UPDATE t SET b = 1 WHERE k = 1 AND c = 1 IF a = 1; APPLY BATCH"
    )
    rows = [["false", "1", "1", "1"], ["false", "1", "2", "2"]]
    assert told(client, text) == (["[applied]", "k", "c", "a"], rows)
    assert client.rows("SELECT b FROM t WHERE k = 1") == [["null"], ["null"]]


def test_a_program_reads_the_rows_it_looks_at_and_those_it_writes(
    client: ProgramsClient,
) -> None:
    client.run(
        "BEGIN BATCH UPDATE t SET a = 1 WHERE k = 1 AND c = 1 IF b = 1; "
        "INSERT INTO t (k, c, a) VALUES (1, 2, 3); APPLY BATCH"
    )
    _, program, _, _ = client.port.ran[-1]
    assert [suffix[:1] for suffix in program.suffixes] == [ROW, ROW]
    client.run("INSERT INTO t (k, c, a) VALUES (1, 2, 3)")
    client.run("UPDATE t SET s = 1 WHERE k = 1 IF s = null")
    assert client.port.ran[-1][1].suffixes == (STATIC,)


def test_only_rows_with_conditions_are_told_of(client: ProgramsClient) -> None:
    client.run("INSERT INTO t (k, c, a) VALUES (1, 1, 3)")
    client.run("INSERT INTO t (k, c, a) VALUES (1, 2, 3)")
    text = (
        "BEGIN BATCH UPDATE t SET a = 1 WHERE k = 1 AND c = 1 IF b = 1; "
        "UPDATE t SET a = 4 WHERE k = 1 AND c = 2; APPLY BATCH"
    )
    assert told(client, text)[1] == [["false", "1", "1", "null"]]


def test_user_types_within_types_travel_with_the_program(client: ProgramsClient) -> None:
    client.run("UPDATE t SET a = 1 WHERE k = 1 AND c = 1 IF o = {i: {a: 1}}")
    payload = decode_payload(client.port.ran[-1][1].payload)
    assert payload.types == {"inner": (("a", "int"),), "outer": (("i", "frozen<inner>"),)}


def test_a_statement_that_writes_nothing_is_a_reading_program(client: ProgramsClient) -> None:
    client.run("UPDATE t SET a = ? WHERE k = 1 AND c = 1 IF a = null", UNSET)
    assert not client.port.ran[-1][1].writes


@pytest.mark.parametrize(
    ("first", "second", "text"),
    [
        ("IF EXISTS", "IF a = 1", "IF conditions and IF NOT EXISTS"),
        ("IF a = 1", "IF EXISTS", "IF conditions and IF EXISTS"),
    ],
)
def test_conditions_of_one_row_agree(
    client: ProgramsClient, first: str, second: str, text: str
) -> None:
    update = "UPDATE t SET b = 1 WHERE k = 1 AND c = 1"
    with pytest.raises(InvalidRequest, match=f"Cannot mix {text} for the same row"):
        client.run(f"BEGIN BATCH {update} {first}; {update} {second}; APPLY BATCH")


def test_a_conditional_batch_is_of_one_partition(client: ProgramsClient) -> None:
    update = "UPDATE t SET b = 1 WHERE k = {} AND c = 1"
    with pytest.raises(InvalidRequest, match="cannot span multiple partitions"):
        client.run(f"BEGIN BATCH {update.format(1)} IF a = 1; {update.format(2)}; APPLY BATCH")
    assert not client.port.ran
