"""Programs of tests, and rows to run them on."""

from collections.abc import Mapping

from anel.data import row
from anel.data.mutation import ROW, STATIC, merge_record
from anel.data.row import Entry
from anel.doors.cql.conditional.evaluator import evaluate
from anel.doors.cql.conditional.payload import (
    Check,
    Comparison,
    ConditionColumn,
    Operator,
    Payload,
    ProgramResult,
    Status,
    Wanted,
    decode_answer,
    encode_payload,
)
from anel.programs.program import Moment, Outcome

NOW_MS = 1_700_000_000_000
AT = NOW_MS * 1000
FIRST = ROW + b"1"
STATIC_ROW = STATIC


def moment(timestamp: int = AT, *, now_ms: int = NOW_MS, skew_ms: int = 0) -> Moment:
    """Make a moment."""
    return Moment(timestamp, now_ms, skew_ms)


def cells(values: Mapping[str, bytes], timestamp: int = AT - 1000) -> bytes:
    """Make a row of plain cells, with a marker."""
    entries = [row.cell(name.encode(), value, timestamp) for name, value in values.items()]
    return row.encode([*entries, row.liveness(timestamp)])


class Partition:
    """One partition that programs change, each a microsecond later."""

    def __init__(self) -> None:
        self.records: dict[bytes, bytes] = {}
        self.timestamp = AT

    def run(self, payload: Payload, *, skew_ms: int = 0, now_ms: int = NOW_MS) -> ProgramResult:
        """Run a program on the rows that it names."""
        suffixes = {check.suffix for check in payload.checks} | {
            each.suffix for each in payload.writes
        }
        rows = {suffix: self.records.get(suffix, b"") for suffix in sorted(suffixes)}
        self.timestamp += 1
        at = Moment(self.timestamp, now_ms, skew_ms)
        answer, records, *_ = evaluate(encode_payload(payload), rows, at)
        assert evaluate(encode_payload(payload), rows, at) == Outcome(answer, records)
        for suffix, value in records:
            self.records[suffix] = merge_record(suffix, self.records.get(suffix, b""), value)
        return decode_answer(answer)

    def live(self, suffix: bytes = FIRST) -> dict[tuple[bytes, bytes], Entry]:
        """Give the living cells of a row."""
        return row.live(row.decode(self.records.get(suffix, b"")), NOW_MS).cells

    def values(self, name: bytes, suffix: bytes = FIRST) -> list[bytes]:
        """Give the living values of a column, in order."""
        return [entry.value for (cell, _), entry in self.live(suffix).items() if cell == name]


def holds(
    raw: bytes,
    operator: Operator,
    *values: bytes | None,
    type_: str = "int",
    key: bytes | None = None,
    field: int | None = None,
    skew_ms: int = 0,
    payload: Payload = Payload(),  # noqa: B008 - it never changes.
) -> bool:
    """Tell whether a comparison of column `v` holds."""
    column = ConditionColumn("v", type_)
    test = Comparison(0, operator, values, key, field)
    asked = Payload(
        checks=(Check(FIRST, Wanted.TESTS, (test,)),),
        columns=(column,),
        types=payload.types,
        dropped=payload.dropped,
        claims=payload.claims,
        is_redis=payload.is_redis,
    )
    answer, records, *_ = evaluate(encode_payload(asked), {FIRST: raw}, moment(skew_ms=skew_ms))
    assert not records
    return decode_answer(answer).status is Status.APPLIED
