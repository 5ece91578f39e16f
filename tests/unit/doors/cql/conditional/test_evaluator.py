"""Programs: all conditions hold or nothing is written; compare-and-set as people use it."""

from hypothesis import given
from hypothesis import strategies as st

from anel.data import row
from anel.data.mutation import ROW, STATIC
from anel.data.types.parse import parse_type
from anel.doors.cql.conditional.evaluator import evaluate
from anel.doors.cql.conditional.payload import (
    READ,
    Check,
    Comparison,
    ConditionColumn,
    Mark,
    Payload,
    Put,
    Status,
    Wanted,
    Write,
    decode_answer,
    encode_payload,
)
from tests.unit.doors.cql.conditional.programs import FIRST, Partition, cells, moment

INT = parse_type("int")
SECOND = ROW + b"2"


def put(value: bytes, suffix: bytes = FIRST) -> Write:
    return Write(suffix, (Mark(), Put(b"v", value)))


def insert(value: bytes, *suffixes: bytes) -> Payload:
    """INSERT ... IF NOT EXISTS of rows."""
    return Payload(
        writes=tuple(put(value, suffix) for suffix in suffixes),
        checks=tuple(Check(suffix, Wanted.ABSENT) for suffix in suffixes),
    )


def swap(before: int | None, after: int) -> Payload:
    """UPDATE ... SET v = after IF v = before."""
    wanted = None if before is None else before.to_bytes(4, "big")
    return Payload(
        writes=(put(after.to_bytes(4, "big")),),
        checks=(Check(FIRST, Wanted.TESTS, (Comparison(0, "=", (wanted,)),)),),
        columns=(ConditionColumn("v", "int"),),
    )


def test_of_two_first_inserts_one_is_applied_and_the_other_told_of_it() -> None:
    partition = Partition()
    assert partition.run(insert(b"mine", FIRST)).status is Status.APPLIED
    answer = partition.run(insert(b"yours", FIRST))
    assert answer.status is Status.NOT_APPLIED
    ((suffix, raw),) = answer.rows
    assert suffix == FIRST
    assert [entry.value for entry in row.decode(raw) if entry.name] == [b"mine"]


def test_several_rows_are_written_together_or_not_at_all() -> None:
    partition = Partition()
    partition.run(insert(b"a", SECOND))
    answer = partition.run(insert(b"b", FIRST, SECOND))
    assert answer.status is Status.NOT_APPLIED
    assert [bool(raw) for _, raw in answer.rows] == [False, True]
    assert partition.values(b"v") == []
    assert partition.values(b"v", SECOND) == [b"a"]


def test_a_row_that_must_exist_is_made_by_nobody() -> None:
    update = Payload(writes=(put(b"x"),), checks=(Check(FIRST, Wanted.PRESENT),))
    partition = Partition()
    assert partition.run(update).status is Status.NOT_APPLIED
    partition.run(insert(b"a", FIRST))
    assert partition.run(update).status is Status.APPLIED
    assert partition.values(b"v") == [b"x"]


@given(st.lists(st.tuples(st.none() | st.integers(0, 3), st.integers(0, 3)), max_size=12))
def test_swaps_do_what_a_variable_would(swaps: list[tuple[int | None, int]]) -> None:
    partition = Partition()
    variable: int | None = None
    for before, after in swaps:
        answer = partition.run(swap(before, after))
        assert (answer.status is Status.APPLIED) is (variable == before)
        if variable == before:
            variable = after
        assert partition.values(b"v") == (
            [] if variable is None else [variable.to_bytes(4, "big")]
        )


def test_the_static_row_is_told_of_where_it_was_read() -> None:
    rows = {FIRST: b"", STATIC: cells({"s": b"x"}), SECOND: cells({"v": b"y"})}
    checks = (Check(FIRST, Wanted.PRESENT),)
    answer, records, *_ = evaluate(encode_payload(Payload(checks=checks)), rows, moment())
    assert not records
    assert [suffix for suffix, _ in decode_answer(answer).rows] == [STATIC, FIRST]


def test_a_reading_program_gives_rows_as_they_are() -> None:
    rows = {SECOND: b"", FIRST: cells({"v": b"x"})}
    answer, records, *_ = evaluate(READ, rows, moment())
    assert not records
    assert decode_answer(answer).rows == ((FIRST, rows[FIRST]), (SECOND, b""))


def test_a_program_that_writes_nothing_is_applied_at_any_time() -> None:
    # A time before all timestamps.
    payload = encode_payload(Payload(checks=(Check(FIRST, Wanted.ABSENT),)))
    answer = decode_answer(evaluate(payload, {FIRST: b""}, moment(-(1 << 63))).answer)
    assert answer.status is Status.APPLIED
