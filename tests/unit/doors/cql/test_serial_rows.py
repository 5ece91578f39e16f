"""Strong reads: rows by programs, ranges once what was begun is finished, scans as ever."""

import pytest

from anel.data.consistency import ConsistencyLevel
from anel.doors.cql.call import Rows
from anel.errors import InvalidRequest, ReadTimeout
from tests.unit.doors.cql.statements.programs_node import ProgramsClient
from tests.unit.doors.cql.statements.rows_node import literals

SERIAL, QUORUM, ONE = ConsistencyLevel.SERIAL, ConsistencyLevel.QUORUM, ConsistencyLevel.ONE
ROW = "SELECT v FROM {} WHERE k = 1 AND c = 1"
RANGE = "SELECT v FROM {} WHERE k = 1"
SCAN = "SELECT v FROM {}"


@pytest.fixture
def client() -> ProgramsClient:
    made = ProgramsClient()
    for name, option in (("plain", ""), ("serial", "WITH serial = true")):
        made.run(f"CREATE TABLE {name} (k int, c int, v int, PRIMARY KEY (k, c)) {option}")
        made.run(f"INSERT INTO {name} (k, c, v) VALUES (1, 1, 5)")
        made.run(f"INSERT INTO {name} (k, c, v) VALUES (2, 1, 6)")
    made.port.ran.clear()
    made.node.asked.clear()
    return made


def ask(client: ProgramsClient, text: str, level: ConsistencyLevel) -> str:
    """Run a SELECT; tell by what it was served."""
    outcome = client.call(client.plan(text), level=level)
    assert literals(outcome)[0] == ["5"] or len(literals(outcome)) == 2
    by = [f"program at {each[2].name}" for each in client.port.ran]
    by += ["settled"] * len(client.port.finished)
    by += [f"{kind} at {asked.name}" for kind, asked, _ in client.node.asked]
    client.port.ran.clear()
    client.port.finished.clear()
    client.node.asked.clear()
    return ", ".join(by)


@pytest.mark.parametrize("table", ["plain", "serial"])
def test_serial_reads_see_what_was_begun(client: ProgramsClient, table: str) -> None:
    assert ask(client, ROW.format(table), SERIAL) == "program at SERIAL"
    barrier = "settled, " if table == "plain" else ""  # Otherwise the coordinator sends it.
    assert ask(client, RANGE.format(table), SERIAL) == f"{barrier}page at QUORUM"
    assert ask(client, SCAN.format(table), SERIAL) == "page at QUORUM"


def test_local_serial_reads_of_plain_tables_are_serial(client: ProgramsClient) -> None:
    local = ConsistencyLevel.LOCAL_SERIAL
    assert ask(client, ROW.format("plain"), local) == "program at SERIAL"
    assert ask(client, RANGE.format("plain"), local) == "settled, page at QUORUM"


@pytest.mark.parametrize("level", ["LOCAL_SERIAL", "LOCAL_QUORUM"])
def test_strong_reads_of_serial_tables_ask_all_datacenters(
    client: ProgramsClient, level: str
) -> None:
    local = ConsistencyLevel[level]
    assert ask(client, ROW.format("serial"), local) == "program at SERIAL"
    assert ask(client, RANGE.format("serial"), local) == "page at QUORUM"
    assert ask(client, SCAN.format("serial"), local) == "page at QUORUM"


def test_strong_reads_of_serial_tables_are_serial(client: ProgramsClient) -> None:
    assert ask(client, ROW.format("serial"), QUORUM) == "program at SERIAL"
    assert ask(client, ROW.format("serial"), ConsistencyLevel.ALL) == "program at SERIAL"
    assert ask(client, RANGE.format("serial"), QUORUM) == "page at QUORUM"
    assert ask(client, ROW.format("serial"), ONE) == "row at ONE"
    assert ask(client, RANGE.format("serial"), ONE) == "page at ONE"


def test_reads_of_plain_tables_are_as_they_were(client: ProgramsClient) -> None:
    assert ask(client, ROW.format("plain"), QUORUM) == "row at QUORUM"
    assert ask(client, RANGE.format("plain"), QUORUM) == "page at QUORUM"


def test_a_program_only_reads(client: ProgramsClient) -> None:
    client.call(client.plan(ROW.format("serial")), level=SERIAL)
    ((_, program, _, _),) = client.port.ran
    assert not program.writes
    assert len(program.suffixes) == 1


def test_serial_reads_are_of_one_partition(client: ProgramsClient) -> None:
    plan = client.plan("SELECT v FROM plain WHERE k IN (1, 2)")
    with pytest.raises(InvalidRequest, match="for one partition at a time"):
        client.call(plan, level=SERIAL)
    assert isinstance(client.call(plan, level=QUORUM), Rows)


@pytest.mark.parametrize("text", [ROW, RANGE])
def test_a_failure_is_told(client: ProgramsClient, text: str) -> None:
    client.port.failure = failure = ReadTimeout(SERIAL, 2, 1)
    assert client.call(client.plan(text.format("plain")), level=SERIAL) is failure


def test_pages_go_on_after_the_first(client: ProgramsClient) -> None:
    for c in range(2, 6):
        client.run(f"INSERT INTO serial (k, c, v) VALUES (1, {c}, {c})")
    plan = client.plan(RANGE.format("serial"))
    first = client.call(plan, level=SERIAL, page_size=2)
    assert isinstance(first, Rows)
    rest = client.call(plan, level=SERIAL, page_size=9, paging_state=first.paging_state)
    assert literals(first) + literals(rest) == [["5"], ["2"], ["3"], ["4"], ["5"]]
