"""Programs as bytes: what was written is read again, and nothing else is."""

import pytest

from anel.data.mutation import ROW
from anel.data.schema.schema_state import Fields
from anel.doors.cql.conditional.payload import (
    READ,
    AnyStep,
    Append,
    Check,
    Clear,
    Comparison,
    ConditionColumn,
    Count,
    DeleteRow,
    Mark,
    Payload,
    Prepend,
    ProgramResult,
    Put,
    PutAt,
    Remove,
    RemoveValues,
    Status,
    Wanted,
    Write,
    decode_answer,
    decode_payload,
    encode_answer,
    encode_payload,
)
from anel.errors import CorruptData

STEPS: tuple[AnyStep, ...] = (
    Put(b"v", b"1"),
    Put(b"m", b"1", b"path"),
    Remove(b"v"),
    Clear(b"l"),
    Mark(),
    DeleteRow(),
    Append(b"l", (b"a", b"b")),
    Prepend(b"l", (b"c",)),
    PutAt(b"l", 3, None, "no list"),
    RemoveValues(b"l", (b"a",)),
    Count(b"c", -5),
)


def test_a_program_is_read_as_it_was_written() -> None:
    payload = Payload(
        writes=(Write(ROW, STEPS, 60),),
        deletions=(b"\x02x",),
        checks=(Check(ROW, Wanted.TESTS, (Comparison(0, "IN", (b"1", None), b"k"),)),),
        columns=(ConditionColumn("v", "frozen<u>", is_static=True, dropped_at=7),),
        types={"u": (("a", "int"),)},
        dropped=((b"gone", 5),),
        shown=((b"v",), None),
        origin=b"12345678",
        now_ms=9,
        claims=True,
        is_redis=True,
    )
    assert decode_payload(encode_payload(payload)) == payload
    assert decode_payload(READ).is_read


def test_an_answer_is_read_as_it_was_written() -> None:
    answer = ProgramResult(Status.NOT_APPLIED, "why", ((ROW, b"raw"),))
    assert decode_answer(encode_answer(answer)) == answer


def test_equal_programs_are_equal_bytes() -> None:
    types: dict[str, Fields] = {"b": (("x", "int"),), "a": (("y", "int"),)}
    turned = dict(reversed(types.items()))
    assert encode_payload(Payload(types=types)) == encode_payload(Payload(types=turned))


@pytest.mark.parametrize("data", [b"", b"\x02\x90", b"\x01", b"\x01\xc1", READ[:-1]])
def test_bytes_of_another_format_are_refused(data: bytes) -> None:
    with pytest.raises(CorruptData):
        decode_payload(data)
    with pytest.raises(CorruptData):
        decode_answer(data)
