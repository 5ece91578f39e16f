"""Records a program's changes in its partition's outbox, if the table has a change topic.

The outbox holds changes until they are published. It lies in the static row, so a deleted row
stays deleted for every reader. A row's old and new images are JSON as `SELECT JSON` writes it,
with the columns that the table had at the time of the write.

Source: `anel.doors.kit.changes`; docs/design/aws.md#streams.
"""

from collections.abc import Iterator, Sequence

import msgspec
from msgspec.structs import replace

from anel.data import row
from anel.data.dynamodb_rows import StoredItem
from anel.data.mutation import STATIC
from anel.data.schema.table_shape import shape_of
from anel.data.types.json_text import bounded_json
from anel.doors.cql.conditional.judging import ConditionValidator, columns_of
from anel.doors.cql.conditional.payload import (
    Payload,
    ProgramResult,
    Recording,
    Status,
    encode_answer,
)
from anel.doors.cql.conditional.recording import member, range_refusal, recording_of
from anel.doors.cql.statements.select.cell_values import value_of_cells
from anel.doors.kit.changes.outbox import Feed, change_of, is_backlogged, outbox_in, outbox_row
from anel.doors.kit.changes.tables import cql_stream
from anel.limits import CQL_RECORDED_ROWS_MAX, DYNAMODB_OUTBOX_BYTES_MAX
from anel.programs.current_table import CurrentTable
from anel.programs.program import Moment, Outcome
from anel.programs.rows import Rows
from anel.storage.store import Record

_TOO_MUCH = (
    f"one request may change at most {CQL_RECORDED_ROWS_MAX} rows of a partition whose table has a "
    f"change topic, with {DYNAMODB_OUTBOX_BYTES_MAX} bytes of JSON before and after: split it"
)


def with_current_recording(asked: Payload, current: CurrentTable | None) -> Payload | str:
    """Return a payload that records in the stream which the leader knows, or else a refusal."""
    if current is None or (stream := cql_stream(current.table)) is None:
        return asked
    if asked.recording is not None and asked.recording.shard.stream_id == stream.id:
        return asked
    keyspace, table, prefix = current
    if asked.deletions:
        return range_refusal(table)
    shape = shape_of(table, keyspace.type)
    return replace(asked, recording=recording_of(stream, keyspace, shape, prefix, asked.writes))


def recorded(asked: Payload, rows: Rows, records: Sequence[Record], moment: Moment) -> Outcome:
    """Return the outcome of a program that writes `records` and adds them to the outbox."""
    recording = asked.recording
    assert recording is not None
    if len(records) > CQL_RECORDED_ROWS_MAX:
        return Outcome(encode_answer(ProgramResult(Status.REFUSED, _TOO_MUCH)))
    written = dict(records)
    before = {suffix: rows.read(suffix) for suffix in written}
    after = {suffix: row.merge(before[suffix], raw) for suffix, raw in records}
    # What a reader of this node would see; an image need not wait until all clocks agree.
    validators = [
        ConditionValidator(asked, each, moment._replace(skew_ms=0)) for each in (before, after)
    ]
    keys, changes, size_bytes = dict(recording.keys), [], 0
    for suffix in written:
        old, new = (
            _image(recording, validator, suffix, keys[suffix]) for validator in validators
        )
        if old != new:
            key = _object([keys[suffix]])
            feed = Feed(recording.shard, "NEW_AND_OLD_IMAGES", key)
            changes.append(change_of(feed, old, new, moment))
            if (size_bytes := size_bytes + changes[-1].size_bytes) > DYNAMODB_OUTBOX_BYTES_MAX:
                return Outcome(encode_answer(ProgramResult(Status.REFUSED, _TOO_MUCH)))
    outbox = []
    if changes:
        outbox = outbox_in(rows.read(STATIC))
        if is_backlogged(outbox):
            return Outcome(encode_answer(ProgramResult(Status.THROTTLED)))
        outbox += changes
        written[STATIC] = row.merge(written.get(STATIC, b""), outbox_row(outbox, moment))
    answer = ProgramResult(Status.APPLIED, outbox=outbox)
    return Outcome(encode_answer(answer), tuple(written.items()))


def _image(
    recording: Recording, validator: ConditionValidator, suffix: bytes, key: str
) -> StoredItem | None:
    live = validator.live(suffix)
    if not live.exists:
        return None
    cells: dict[bytes, list[row.Entry]] = {}
    for (name, _), entry in live.cells.items():
        cells.setdefault(name, []).append(entry)

    def members() -> Iterator[str]:
        for column in columns_of(recording.columns, tuple(sorted(recording.types.items()))):
            if (column.kind == "static") == (suffix == STATIC):
                found, type_ = cells.get(column.cell), column.type
                value = type_.to_json(value_of_cells(type_, found)) if found else "null"
                yield member(column.name, value)

    if recording.spelled:
        key = _respelled(recording, key, live)
    return _object([key, *bounded_json(members())])


def _respelled(recording: Recording, key: str, live: row.LiveRow) -> str:
    """Return the JSON members of a primary key, with the spellings that its row has."""
    found = msgspec.json.decode(f"{{{key}}}", type=dict[str, msgspec.Raw])
    texts = {name: bytes(value).decode() for name, value in found.items()}
    names, described = zip(*recording.spelled, strict=True)
    columns = columns_of(described, tuple(sorted(recording.types.items())))
    for name, column in zip(names, columns, strict=True):
        if (cell := live.cells.get((name, b""))) is not None:
            texts[column.name] = column.type.to_json(cell.value)
    return ",".join(member(name, text) for name, text in texts.items())


def _object(members: Sequence[str]) -> StoredItem:
    text = f"{{{','.join(members)}}}".encode()
    return StoredItem(text, len(text))
