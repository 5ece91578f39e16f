"""Evaluates a CQL program on the node that proposes its partition's writes.

If all checks hold, the program's writes are applied. Otherwise nothing is written, and the
result contains the rows that were checked.

Evaluation is a pure function of the payload, the rows and the moment. It reads no clock, and
of the schema only whether the table has a change topic, so it may be repeated.

Source: Cassandra's `CQL3CasRequest`; CORRECTNESS 16 and 18.
"""

from collections.abc import Mapping

from msgspec.structs import replace

from anel.data.mutation import STATIC
from anel.doors.cql.conditional.changes import recorded, with_current_recording
from anel.doors.cql.conditional.judging import ConditionValidator
from anel.doors.cql.conditional.payload import (
    ProgramResult,
    Status,
    decode_answer,
    decode_payload,
    encode_answer,
)
from anel.doors.cql.conditional.row_steps import PartitionWriter, Refused
from anel.doors.cql.foreign.redis_data import WholeRows, completed, read_whole
from anel.programs.current_table import current_table
from anel.programs.program import Moment, Outcome
from anel.programs.rows import Rows

_APPLIED = encode_answer(ProgramResult(Status.APPLIED))


def evaluate(payload: bytes, rows: Mapping[bytes, bytes], moment: Moment) -> Outcome:
    """Evaluate a program; see `anel.programs.program.Evaluator`.

    Raises:
        CorruptData: The payload or a row cannot be read.
        UnsureError: A checked value expires within the clock skew, so its state is uncertain.
    """
    asked = decode_payload(payload)
    if asked.is_read:
        found = tuple(sorted(rows.items()))
        if asked.is_redis:
            found = tuple((each, read_whole(rows, each, moment.now_ms)) for each, _ in found)
        return Outcome(encode_answer(ProgramResult(Status.APPLIED, rows=found)))
    planned = with_current_recording(asked, current_table(rows))
    if isinstance(planned, str):
        return Outcome(encode_answer(ProgramResult(Status.REFUSED, planned)))
    asked, present = planned, moment
    if asked.now_ms is not None:
        moment = moment._replace(now_ms=asked.now_ms, skew_ms=0, relied_on=None)
    validator = ConditionValidator(
        asked, WholeRows(rows, present.now_ms) if asked.is_redis else rows, moment
    )
    if not all(validator.holds(check) for check in asked.checks):
        suffixes = sorted({check.suffix for check in asked.checks} | (rows.keys() & {STATIC}))
        told = tuple((suffix, validator.told(suffix)) for suffix in suffixes)
        return Outcome(encode_answer(ProgramResult(Status.NOT_APPLIED, rows=told)))
    try:
        records = PartitionWriter(asked, validator, moment.timestamp, moment.now_ms).records()
    except Refused as refused:
        return Outcome(encode_answer(ProgramResult(Status.REFUSED, refused.text)))
    if asked.is_redis:
        records = completed(rows, records, moment.timestamp, present.now_ms)
    if asked.recording is not None:
        assert isinstance(rows, Rows)
        # A deletion must go on, although its change is recorded beside it.
        outcome = recorded(asked, rows, records, present)._replace(measured=records)
    else:
        outcome = Outcome(_APPLIED, records)
    if asked.returns_writes and outcome.records:
        result = replace(decode_answer(outcome.answer), rows=records)
        return outcome._replace(answer=encode_answer(result))
    return outcome
