"""Under test: batches: one mutation for each partition, one timestamp, and their bounds."""

import pytest

from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import Mutation, decode
from anel.data.row import Kind, stamp_of
from anel.doors.cql.call import VOID, Call, Outcome, Plan, Value
from anel.doors.cql.statements.modify.batch import Kind as BatchKind
from anel.doors.cql.statements.modify.batch import execute_batch
from anel.errors import AnelError, InvalidRequest, RequestRefused, WriteTimeout
from tests.unit.doors.cql.statements.writing_bench import WritingBench, int_

TABLE = "CREATE TABLE shop.b (k int, c int, v text, PRIMARY KEY (k, c))"
OTHER = "CREATE TABLE shop.o (k int PRIMARY KEY, v text)"
INSERT = "INSERT INTO b (k, c, v) VALUES (?, ?, ?)"


@pytest.fixture
def bench() -> WritingBench:
    return WritingBench(TABLE, OTHER)


def written(bench: WritingBench) -> list[Mutation]:
    return [decode(each) for each in bench.node.written]


def run(
    bench: WritingBench,
    kind: BatchKind,
    parts: list[tuple[Plan, list[Value]]],
    level: ConsistencyLevel = ConsistencyLevel.ONE,
) -> tuple[Outcome, Call]:
    outcomes: list[Outcome] = []
    call = Call([], level, outcomes.append)
    try:
        execute_batch(kind, parts, call, bench.door)
    except RequestRefused as refusal:
        outcomes.append(refusal)
    while bench.node.posted:
        bench.node.slices += 1
        bench.node.posted.pop(0)()
    (outcome,) = outcomes
    return outcome, call


def test_statements_of_one_partition_are_one_mutation(bench: WritingBench) -> None:
    bench.make(
        "BEGIN BATCH INSERT INTO b (k, c, v) VALUES (1, 1, 'a'); "
        "UPDATE b SET v = 'b' WHERE k = 1 AND c = 2; DELETE FROM b WHERE k = 1 AND c > 5 "
        "APPLY BATCH"
    )
    (mutation,) = written(bench)
    assert len(mutation.records) == 3
    assert not bench.node.batches


def test_several_partitions_go_as_a_logged_or_unlogged_batch(bench: WritingBench) -> None:
    body = "INSERT INTO b (k, c) VALUES (1, 1); INSERT INTO o (k) VALUES (1); APPLY BATCH"
    bench.make(f"BEGIN BATCH {body}")
    bench.make(f"BEGIN UNLOGGED BATCH {body}")
    assert bench.node.batches == [(2, True), (2, False)]


def test_all_statements_have_one_timestamp(bench: WritingBench) -> None:
    body = "INSERT INTO b (k, c) VALUES (1, 1); INSERT INTO b (k, c) VALUES (1, 2); APPLY BATCH"
    bench.make(f"BEGIN BATCH USING TIMESTAMP 5 {body}")
    (mutation,) = written(bench)
    assert {stamp_of(value) for _, value in mutation.records} == {5}
    assert bench.node.stamped == [False]
    bench.node.written.clear()
    bench.make(f"BEGIN BATCH {body}")
    (mutation,) = written(bench)
    assert {stamp_of(value) for _, value in mutation.records} == {mutation.issued}
    assert bench.node.stamped[-1]


def test_of_two_values_for_one_cell_the_greater_stays(bench: WritingBench) -> None:
    bench.make(
        "BEGIN BATCH UPDATE b SET v = 'b' WHERE k = 1 AND c = 1; "
        "UPDATE b SET v = 'a' WHERE k = 1 AND c = 1; APPLY BATCH"
    )
    assert bench.values("v") == [b"b"]


def test_a_delete_hides_an_insert_of_the_same_batch(bench: WritingBench) -> None:
    bench.make(
        "BEGIN BATCH DELETE FROM o WHERE k = 1; INSERT INTO o (k, v) VALUES (1, 'x'); "
        "APPLY BATCH"
    )
    assert [entry.kind for entry in bench.entries()] == [
        Kind.ROW_DELETION,
        Kind.LIVENESS,
        Kind.CELL,
    ]
    assert not bench.live()


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (
            (
                "BEGIN BATCH USING TIMESTAMP 5 INSERT INTO o (k) VALUES (1) USING TIMESTAMP 6; "
                "APPLY BATCH"
            ),
            "Timestamp must be set either on BATCH or individual statements",
        ),
        (
            "BEGIN BATCH USING TTL 5 INSERT INTO o (k) VALUES (1); APPLY BATCH",
            "Global TTL on the BATCH statement is not supported.",
        ),
        (
            "BEGIN COUNTER BATCH INSERT INTO o (k) VALUES (1); APPLY BATCH",
            "Cannot include non-counter statement in a counter batch",
        ),
    ],
)
def test_what_makes_no_sense_is_refused(bench: WritingBench, text: str, message: str) -> None:
    assert bench.refusal(text) == message
    assert not bench.node.written


def test_an_empty_batch_does_nothing(bench: WritingBench) -> None:
    assert bench.run("BEGIN BATCH APPLY BATCH") is VOID
    assert run(bench, "LOGGED", [])[0] is VOID


def test_markers_of_a_batch_follow_each_other(bench: WritingBench) -> None:
    plan = bench.plan(
        "BEGIN BATCH USING TIMESTAMP ? INSERT INTO b (k, c, v) VALUES (?, ?, ?); "
        "UPDATE b SET v = ? WHERE k = ? AND c = ? APPLY BATCH"
    )
    assert [spec.name for spec in plan.markers] == [
        *("[timestamp]", "k", "c", "v"),
        *("v", "k", "c"),
    ]
    assert plan.partition_key_markers == (5,)
    values = [bytes(7) + b"\x09", int_(1), int_(1), b"x", b"y", int_(1), int_(2)]
    bench.execute(plan, *values)
    assert bench.values("v") == [b"x", b"y"]
    assert {entry.timestamp for entry in bench.entries()} == {9}


def test_a_message_mixes_prepared_statements_and_text(bench: WritingBench) -> None:
    insert = bench.plan(INSERT)
    outcome, _ = run(
        bench,
        "LOGGED",
        [
            (insert, [int_(1), int_(1), b"a"]),
            (insert, [int_(1), int_(2), b"b"]),
            (bench.plan("DELETE FROM o WHERE k = 7"), []),
        ],
    )
    assert outcome is VOID
    assert bench.values("v") == [b"a", b"b"]
    assert bench.node.batches == [(2, True)]


def test_only_modifications_may_be_in_a_message(bench: WritingBench) -> None:
    outcome, _ = run(bench, "LOGGED", [(bench.plan("TRUNCATE o"), [])])
    assert isinstance(outcome, InvalidRequest)
    assert outcome.args[0] == (
        "Invalid statement in batch: only UPDATE, INSERT and DELETE statements are allowed."
    )
    outcome, _ = run(bench, "COUNTER", [(bench.plan("DELETE FROM o WHERE k = 7"), [])])
    assert isinstance(outcome, InvalidRequest)


def test_a_wrong_value_in_one_statement_leaves_all_unwritten(bench: WritingBench) -> None:
    insert = bench.plan(INSERT)
    parts: list[tuple[Plan, list[Value]]] = [
        (insert, [int_(1), int_(1), b"a"]),
        (insert, [int_(2), int_(1), b"\xff"]),
    ]
    outcome, _ = run(bench, "UNLOGGED", parts)
    assert isinstance(outcome, InvalidRequest)
    assert not bench.node.written


def test_large_batches_of_several_partitions_warn_and_then_are_refused(
    bench: WritingBench,
) -> None:
    insert = bench.plan(INSERT)

    def sized(size: int, partitions: int) -> tuple[Outcome, Call]:
        value = b"x" * (size // partitions)
        parts: list[tuple[Plan, list[Value]]] = [
            (insert, [int_(at), int_(1), value]) for at in range(partitions)
        ]
        return run(bench, "LOGGED", parts)

    outcome, call = sized(1_000, 2)
    assert (outcome, call.warnings) == (VOID, [])
    outcome, call = sized(10_000, 2)
    assert outcome is VOID
    assert call.warnings[0].startswith("Batch for [shop.b] is of size ")
    outcome, call = sized(60_000, 2)
    assert isinstance(outcome, InvalidRequest)
    assert outcome.args[0] == "Batch too large"
    assert sized(60_000, 1)[0] is VOID


def test_an_unlogged_batch_of_many_partitions_warns(bench: WritingBench) -> None:
    insert = bench.plan(INSERT)
    parts: list[tuple[Plan, list[Value]]] = [
        (insert, [int_(at), int_(1), b""]) for at in range(11)
    ]
    assert "covering 11 partitions" in run(bench, "UNLOGGED", parts)[1].warnings[0]
    assert not run(bench, "LOGGED", parts)[1].warnings
    assert not run(bench, "UNLOGGED", parts[:10])[1].warnings


def test_a_failure_is_the_outcome_and_serial_levels_mean_their_plain_ones(
    bench: WritingBench,
) -> None:
    parts: list[tuple[Plan, list[Value]]] = [(bench.plan("DELETE FROM o WHERE k = 7"), [])]
    assert run(bench, "LOGGED", parts, ConsistencyLevel.SERIAL)[0] is VOID
    assert bench.node.levels[-1] is ConsistencyLevel.QUORUM
    failure: AnelError = WriteTimeout(ConsistencyLevel.TWO, 2, 1)
    bench.node.failure = failure
    assert run(bench, "LOGGED", parts)[0] is failure


def test_a_batch_of_many_statements_is_worked_through_in_slices(bench: WritingBench) -> None:
    insert = bench.plan(INSERT)
    parts: list[tuple[Plan, list[Value]]] = [
        (insert, [int_(1), int_(at), b"x"]) for at in range(1000)
    ]
    assert run(bench, "LOGGED", parts)[0] is VOID
    assert bench.node.slices > 3 * 1000 // 64 - 3
    assert len(bench.node.rows) == 1000


def test_a_wrong_value_far_behind_leaves_all_unwritten(bench: WritingBench) -> None:
    insert = bench.plan(INSERT)
    parts: list[tuple[Plan, list[Value]]] = [
        (insert, [int_(1), int_(at), b"x" if at < 900 else b"\xff"]) for at in range(1000)
    ]
    assert isinstance(run(bench, "LOGGED", parts)[0], InvalidRequest)
    assert not bench.node.written
