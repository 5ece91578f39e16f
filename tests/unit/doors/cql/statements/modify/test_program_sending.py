"""What clients are told of programs: levels, unknown outcomes, counters, several partitions."""

import pytest

from anel.data.consistency import ConsistencyLevel
from anel.doors.cql.call import VOID, Call
from anel.doors.cql.statements.modify.batch import execute_batch
from anel.errors import (
    AnelError,
    InvalidRequest,
    OutcomeUnknown,
    Overloaded,
    Unavailable,
    WriteFailed,
    WriteTimeout,
)
from tests.unit.doors.cql.statements.programs_node import ProgramsClient
from tests.unit.doors.cql.statements.rows_node import literals

UPDATE = "UPDATE t SET v = 1 WHERE k = 1 IF v = null"
COUNT = "UPDATE counts SET c = c + 1 WHERE k = {}"
UNKNOWN = OutcomeUnknown(ConsistencyLevel.SERIAL, 2, 1)


@pytest.fixture
def client() -> ProgramsClient:
    made = ProgramsClient()
    made.run("CREATE TABLE t (k int PRIMARY KEY, v int)")
    made.run("CREATE TABLE counts (k int PRIMARY KEY, c counter)")
    made.run("CREATE TABLE serial (k int PRIMARY KEY, v int) WITH serial = true")
    return made


def test_levels_are_the_clients_and_serial_unless_it_says(client: ProgramsClient) -> None:
    plan = client.plan(UPDATE)
    client.call(plan, level=ConsistencyLevel.QUORUM)
    assert client.port.ran[-1][2:] == (ConsistencyLevel.SERIAL, ConsistencyLevel.QUORUM)
    outcomes: list[object] = []
    call = Call(
        (),
        ConsistencyLevel.ONE,
        outcomes.append,
        serial_consistency=ConsistencyLevel.LOCAL_SERIAL,
    )
    plan.execute(call)
    assert client.port.ran[-1][2:] == (ConsistencyLevel.LOCAL_SERIAL, ConsistencyLevel.ONE)
    assert len(outcomes) == 1


@pytest.mark.parametrize("is_done", [True, False])
def test_an_unknown_outcome_is_told_as_such(client: ProgramsClient, *, is_done: bool) -> None:
    client.port.failure, client.port.is_done = UNKNOWN, is_done
    assert client.call(client.plan(UPDATE)) is UNKNOWN


@pytest.mark.parametrize(
    ("text", "kind"),
    [
        (COUNT.format(1), "COUNTER"),
        ("INSERT INTO serial (k, v) VALUES (1, 1)", "SIMPLE"),
        ("BEGIN BATCH INSERT INTO serial (k, v) VALUES (1, 1); APPLY BATCH", "BATCH"),
        (
            "BEGIN UNLOGGED BATCH INSERT INTO serial (k, v) VALUES (1, 1); APPLY BATCH",
            "UNLOGGED_BATCH",
        ),
        (f"BEGIN COUNTER BATCH {COUNT.format(1)}; APPLY BATCH", "COUNTER"),
    ],
)
def test_without_a_condition_it_is_a_write_timeout(
    client: ProgramsClient, text: str, kind: str
) -> None:
    client.port.failure = UNKNOWN
    outcome = client.call(client.plan(text), level=ConsistencyLevel.QUORUM)
    assert type(outcome) is WriteTimeout
    assert (outcome.write_type, outcome.level) == (kind, ConsistencyLevel.QUORUM)
    assert (outcome.required, outcome.received) == (2, 1)


@pytest.mark.parametrize(
    "failure", [Unavailable(ConsistencyLevel.SERIAL, 2, 1), Overloaded("x")]
)
def test_other_failures_are_told_as_they_are(
    client: ProgramsClient, failure: Unavailable | Overloaded
) -> None:
    client.port.failure, client.port.is_done = failure, False
    assert client.call(client.plan(UPDATE)) is failure
    assert client.call(client.plan(COUNT.format(1))) is failure


def test_counters_of_many_partitions_are_counted_once_each(client: ProgramsClient) -> None:
    keys = ", ".join(map(str, range(100)))
    client.node.is_slow = True
    for _ in range(2):
        client.run(f"UPDATE counts SET c = c + 3 WHERE k IN ({keys})")
    assert client.rows("SELECT c FROM counts") == [["6"]] * 100
    assert len(client.port.ran) == 200


def test_one_failure_of_many_is_told_after_all_were_answered(client: ProgramsClient) -> None:
    client.node.is_slow = True
    client.port.failure = UNKNOWN
    outcome = client.call(client.plan("UPDATE counts SET c = c + 3 WHERE k IN (1, 2, 3)"))
    assert isinstance(outcome, WriteTimeout)
    assert len(client.port.ran) == 3


@pytest.mark.parametrize(
    "failure", [Unavailable(ConsistencyLevel.SERIAL, 2, 1), Overloaded("x")]
)
def test_a_retry_is_not_invited_where_some_partitions_have_counted(
    client: ProgramsClient, failure: AnelError
) -> None:
    """Drivers send a request again that was unavailable or met an overloaded node."""
    update = client.plan("UPDATE counts SET c = c + 3 WHERE k IN (1, 2, 3)")
    client.port.is_done = False
    client.port.failures = [failure, None, failure]
    outcome = client.call(update)
    assert type(outcome) is WriteTimeout
    assert (outcome.write_type, outcome.required, outcome.received) == ("COUNTER", 3, 1)
    client.port.failure = failure
    assert client.call(update) is failure


def test_counters_ask_for_a_level_that_counts(client: ProgramsClient) -> None:
    plan = client.plan(COUNT.format(1))
    with pytest.raises(
        InvalidRequest, match="ANY is not yet supported for counter table counts"
    ):
        client.call(plan, level=ConsistencyLevel.ANY)
    with pytest.raises(InvalidRequest, match="inherently non-serializable"):
        client.call(plan, level=ConsistencyLevel.SERIAL)


def test_a_list_that_is_too_short_is_told_of(client: ProgramsClient) -> None:
    client.run("CREATE TABLE lists (k int PRIMARY KEY, l list<int>) WITH serial = true")
    with pytest.raises(InvalidRequest, match="Attempted to set an element on a list which is"):
        client.run("UPDATE lists SET l[0] = 1 WHERE k = 1")
    client.run("UPDATE lists SET l = [1] WHERE k = 1")
    with pytest.raises(InvalidRequest, match="List index 5 out of bound, list has size 1"):
        client.run("UPDATE lists SET l[5] = 1 WHERE k = 1 IF EXISTS")


def test_a_refusal_by_one_of_several_partitions_tells_that_others_were_written(
    client: ProgramsClient,
) -> None:
    client.run("CREATE TABLE lists (k int PRIMARY KEY, l list<int>) WITH serial = true")
    client.run("UPDATE lists SET l = [1] WHERE k = 1")
    with pytest.raises(WriteFailed, match=r"list which is null; other partitions .* written"):
        client.run("UPDATE lists SET l[0] = 2 WHERE k IN (1, 2)")
    assert client.rows("SELECT * FROM lists") == [["1", "[2]"]]


def test_logged_batches_of_serial_tables_are_of_one_partition(client: ProgramsClient) -> None:
    two = "INSERT INTO serial (k) VALUES (1); INSERT INTO serial (k) VALUES ({})"
    with pytest.raises(InvalidRequest, match="must stay within one partition"):
        client.run(f"BEGIN BATCH {two.format(2)}; APPLY BATCH")
    assert not client.port.ran
    assert client.run(f"BEGIN BATCH {two.format(1)}; APPLY BATCH") is VOID
    assert len(client.port.ran) == 1
    assert client.run(f"BEGIN UNLOGGED BATCH {two.format(2)}; APPLY BATCH") is VOID


def test_a_batch_is_of_serial_tables_or_of_others(client: ProgramsClient) -> None:
    with pytest.raises(InvalidRequest, match="cannot mix serial tables"):
        client.run(
            "BEGIN BATCH INSERT INTO serial (k) VALUES (1); "
            "INSERT INTO t (k) VALUES (1); APPLY BATCH"
        )


def test_a_batch_message_is_a_program_too(client: ProgramsClient) -> None:
    plans = [client.plan("INSERT INTO t (k, v) VALUES (?, ?) IF NOT EXISTS")]
    plans.append(client.plan("UPDATE t SET v = ? WHERE k = ?"))
    one = b"\0\0\0\1"

    def sent() -> list[list[str]]:
        outcomes: list[object] = []
        call = Call((), ConsistencyLevel.QUORUM, outcomes.append)
        execute_batch("LOGGED", [(plan, (one, one)) for plan in plans], call, client.door)
        (outcome,) = outcomes
        return literals(outcome)  # type: ignore[arg-type]

    assert sent() == [["true"]]
    assert sent() == [["false", "1", "1"]]


def test_one_batch_can_replace_a_partition_of_a_serial_table(client: ProgramsClient) -> None:
    client.run("CREATE TABLE wide (k int, c int, PRIMARY KEY (k, c)) WITH serial = true")
    client.run("INSERT INTO wide (k, c) VALUES (1, 1)")
    client.run(
        "BEGIN BATCH INSERT INTO wide (k, c) VALUES (1, 2); "
        "DELETE FROM wide WHERE k = 1; APPLY BATCH"
    )
    assert literals(client.run("SELECT c FROM wide WHERE k = 1")) == [["2"]]  # type: ignore[arg-type]
