"""Steps of programs: times, places in lists, counts; each program sees those before it."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from anel.data import row
from anel.data.mutation import PARTITION_DELETION, decode_deletion
from anel.data.row import Kind
from anel.doors.cql.conditional.evaluator import evaluate
from anel.doors.cql.conditional.payload import (
    AnyStep,
    Append,
    Clear,
    Count,
    DeleteRow,
    Mark,
    Payload,
    Prepend,
    Put,
    PutAt,
    Remove,
    RemoveValues,
    Status,
    Write,
    encode_payload,
)
from tests.unit.doors.cql.conditional.programs import AT, FIRST, NOW_MS, Partition, moment

ORIGIN = b"nodenode"


def writing(*steps: AnyStep, ttl_s: int = 0) -> Payload:
    return Payload(writes=(Write(FIRST, steps, ttl_s),), origin=ORIGIN)


def entries_of(payload: Payload) -> list[row.Entry]:
    """Give what a program writes to an empty row."""
    _, records, *_ = evaluate(encode_payload(payload), {FIRST: b""}, moment())
    return [entry for _, raw in records for entry in row.decode(raw)]


def test_cells_have_the_moment_and_deletions_lie_before_it() -> None:
    found = entries_of(writing(Put(b"a", b"1"), Remove(b"b"), Clear(b"c"), Mark()))
    found += entries_of(writing(DeleteRow()))
    assert {entry.kind: entry.timestamp for entry in found} == {
        Kind.CELL: AT,
        Kind.TOMBSTONE: AT,
        Kind.LIVENESS: AT,
        Kind.COLLECTION_DELETION: AT - 1,
        Kind.ROW_DELETION: AT - 1,
    }
    assert {entry.issued for entry in found} <= {0, AT}


def test_expiries_count_from_the_moment() -> None:
    found = entries_of(writing(Mark(), Put(b"a", b"1"), Remove(b"b"), ttl_s=60))
    ends = {entry.kind: entry.expiry_ms for entry in found}
    assert ends[Kind.EXPIRING] == ends[Kind.EXPIRING_LIVENESS] == NOW_MS + 60_000
    assert ends[Kind.TOMBSTONE] == 0


def test_a_clients_own_present_is_counted_from() -> None:
    payload = Payload(writes=(Write(FIRST, (Put(b"a", b"1"),), 5),), now_ms=1000)
    (entry,) = entries_of(payload)
    assert entry.expiry_ms == 6000


@pytest.mark.parametrize("is_deleted_first", [True, False])
def test_what_one_program_deletes_and_writes_is_deleted(*, is_deleted_first: bool) -> None:
    order = 1 if is_deleted_first else -1
    partition = Partition()
    partition.run(writing(Put(b"a", b"1"), Put(b"m", b"1", b"x")))
    partition.run(writing(*(Clear(b"m", is_final=True), Put(b"m", b"2", b"y"))[::order]))
    assert (partition.values(b"a"), partition.values(b"m")) == ([b"1"], [])
    partition.run(writing(*(DeleteRow(), Put(b"a", b"2"), Mark())[::order]))
    assert partition.values(b"a") == []


def test_an_overwritten_collection_has_what_the_same_program_adds() -> None:
    partition = Partition()
    partition.run(writing(Put(b"m", b"1", b"x")))
    partition.run(writing(Put(b"m", b"2", b"y"), Clear(b"m")))
    assert partition.values(b"m") == [b"2"]


def test_partitions_and_ranges_are_deleted_before_the_moment() -> None:
    payload = Payload(deletions=(PARTITION_DELETION,))
    ((suffix, value),) = evaluate(encode_payload(payload), {}, moment()).records
    assert suffix == PARTITION_DELETION
    assert decode_deletion(value) == (AT - 1, AT)


def test_lists_grow_at_both_ends() -> None:
    partition = Partition()
    partition.run(writing(Append(b"l", (b"3", b"4"))))
    partition.run(
        writing(
            Append(b"l", (b"5",)),
            Prepend(b"l", (b"1", b"2")),
            Append(b"l", (b"6",)),
            Prepend(b"l", (b"0",)),
        )
    )
    partition.run(writing(Prepend(b"l", (b"-",))))
    assert partition.values(b"l") == [b"-", b"0", b"1", b"2", b"3", b"4", b"5", b"6"]


def test_lists_are_changed_where_they_stand() -> None:
    partition = Partition()
    partition.run(writing(Append(b"l", (b"a", b"b", b"c", b"b"))))
    partition.run(writing(PutAt(b"l", 0, b"A", "")))
    partition.run(writing(PutAt(b"l", 2, None, "")))
    assert partition.values(b"l") == [b"A", b"b", b"b"]
    partition.run(writing(RemoveValues(b"l", (b"b", b"x"))))
    assert partition.values(b"l") == [b"A"]
    partition.run(writing(Clear(b"l"), Append(b"l", (b"new",))))
    assert partition.values(b"l") == [b"new"]


def test_a_list_without_such_an_element_refuses_all() -> None:
    partition = Partition()
    answer = partition.run(writing(Put(b"v", b"1"), PutAt(b"l", 0, b"x", "no list")))
    assert (answer.status, answer.text) == (Status.REFUSED, "no list")
    partition.run(writing(Append(b"l", (b"a",))))
    answer = partition.run(writing(PutAt(b"l", 7, b"x", "no list")))
    assert answer.text == "List index 7 out of bound, list has size 1"
    assert partition.values(b"v") == []


def test_more_elements_than_one_time_tells_apart_are_refused() -> None:
    many = (b"",) * (1 << 16)
    partition = Partition()
    assert partition.run(writing(Append(b"l", many))).status is Status.APPLIED
    assert partition.run(writing(Prepend(b"l", many))).status is Status.APPLIED
    for step in (Append(b"l", (*many, b"")), Prepend(b"l", (*many, b""))):
        assert "split it" in partition.run(writing(step)).text


@given(st.lists(st.integers(-(1 << 63), (1 << 63) - 1), max_size=8))
def test_a_counter_is_the_sum_around_its_ends(deltas: list[int]) -> None:
    partition = Partition()
    for delta in deltas:
        assert partition.run(writing(Count(b"c", delta))).status is Status.APPLIED
    together = Partition()
    together.run(writing(*(Count(b"c", delta) for delta in deltas)))
    total = sum(deltas) & ((1 << 64) - 1)
    wanted = [total.to_bytes(8, "big")] if deltas else []
    assert partition.values(b"c") == together.values(b"c") == wanted


def test_a_deleted_counter_begins_anew() -> None:
    partition = Partition()
    partition.run(writing(Count(b"c", 5)))
    partition.run(writing(Remove(b"c")))
    partition.run(writing(Count(b"c", 2)))
    assert partition.values(b"c") == [(2).to_bytes(8, "big")]


@pytest.mark.parametrize("steps", [(Put(b"v", b"8"), Put(b"v", b"9")), (Put(b"v", b"9"),)])
def test_of_two_values_for_one_cell_the_greater_stays(steps: tuple[AnyStep, ...]) -> None:
    partition = Partition()
    partition.run(Payload(writes=tuple(Write(FIRST, (step,)) for step in steps)))
    assert partition.values(b"v") == [b"9"]
