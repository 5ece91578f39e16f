"""Builds one program from conditional statements, and turns its result into CQL rows.

An applied request returns only `[applied]` = True. Otherwise each checked row that exists is
returned with `[applied]` = False and the columns of the conditions, or all columns for IF [NOT]
EXISTS.

In a batch the primary key's columns come first. If no checked row exists, the static row is
returned once; if that is missing too, the result has only `[applied]`.

Source: Cassandra's `ModificationStatement.buildCasResultSet` and `CQL3CasRequest`.
"""

from collections.abc import Callable, Sequence
from typing import NamedTuple

import msgspec

from anel.data.mutation import PREFIX_HEAD_SIZE, ROW, STATIC
from anel.data.schema.table_shape import ShapeColumn, TableShape
from anel.data.types.scalars import BOOLEAN
from anel.doors.cql.call import Call, ColumnSpec, Rows
from anel.doors.cql.conditional.payload import (
    Check,
    Comparison,
    ProgramResult,
    Status,
    Wanted,
)
from anel.doors.cql.conditional.recording import described, user_types
from anel.doors.cql.statements.masks import check_restricted, masking, may_unmask
from anel.doors.cql.statements.modify.conditions import Condition, Conditions
from anel.doors.cql.statements.modify.program_run import (
    Draft,
    ProgramRun,
)
from anel.doors.cql.statements.modify.write_execution import Part
from anel.doors.cql.statements.select.row_reader import Cells, RowReader, pack_values
from anel.errors import InvalidRequest
from anel.programs.program import Program

APPLIED = "[applied]"
_TRUE, _FALSE = b"\1", b"\0"
_NEVER_MS = 0  # The returned cells are live, so none may expire while they are read.


class ConditionalProgram(NamedTuple):
    """The program of a conditional request, with what is needed to build its result rows.

    Attributes:
        columns: The columns after [applied] if the request is not applied.
        masks: The masks that apply to this client, by column name.
    """

    shape: TableShape
    program: Program
    columns: tuple[ShapeColumn, ...]
    masks: dict[str, Callable[[bytes | None], bytes | None]]


def asked_of(run: ProgramRun, parts: Sequence[Part], *, is_batch: bool) -> ConditionalProgram:
    """Build the program for statements of which at least one is conditional.

    Raises:
        InvalidRequest: The statements span partitions, their conditions conflict, or a value is
            invalid.
    """
    shape = parts[0].plan.shape
    prefixes = {target.prefix: None for part in parts for target in part.targets}
    if len(prefixes) != 1:
        raise InvalidRequest("Batch with conditions cannot span multiple partitions")
    (prefix,) = prefixes
    draft = run.drafts.get(prefix) or Draft(shape, prefix)
    checks = _Checks(run)
    for part in parts:
        checks.take(part)
    updates_statics = any(part.plan.updates_statics for part in parts)
    updates_regulars = any(part.plan.updates_regulars for part in parts)
    looked_at = list(checks.columns)
    check_restricted(run.call.principal, shape.table, [column.name for column in looked_at])
    statics = [column for column in looked_at if column.kind == "static"]
    draft.suffixes.update(dict.fromkeys(checks.rows))
    if statics or (updates_statics and shape.statics):
        draft.suffixes[STATIC] = None
    payload = msgspec.structs.replace(
        run.payload(draft),
        checks=checks.all(),
        columns=tuple(map(described, looked_at)),
        types=user_types(looked_at, run.catalog.backend.schema.keyspace(shape.keyspace)),
        shown=(
            None if updates_regulars else _cells(looked_at, "regular"),
            None if updates_statics else _cells(looked_at, "static"),
        ),
    )
    program = draft.program(payload)
    if not (draft.writes or draft.deletions):
        program = program._replace(writes=False)
    masks = {
        name: masking(mask, shape.columns[name].type, run.catalog.context)
        for name, mask in shape.table.masks.items()
        if not may_unmask(run.call.principal, shape.table)
    }
    return ConditionalProgram(shape, program, checks.told(shape, is_batch=is_batch), masks)


class _Checks:
    """Collects the conditions of a request's statements into one check for each row."""

    def __init__(self, run: ProgramRun) -> None:
        self._context = run.catalog.context
        self.columns: dict[ShapeColumn, int] = {}
        self.rows: dict[bytes, tuple[Wanted, list[Comparison]]] = {}
        self._is_about_rows = False

    def take(self, part: Part) -> None:
        """Add a statement's conditions.

        Raises:
            InvalidRequest: They conflict with earlier conditions on the same row.
        """
        conditions = part.plan.conditions
        if conditions is None:
            return
        for column in conditions.columns:
            self.columns.setdefault(column, len(self.columns))
        call = part.writing.call
        if conditions.wanted is Wanted.TESTS:
            if conditions.regulars:
                self._test(part.plan.row_of(part, call), conditions.regulars, call)
            if conditions.statics:
                self._test(STATIC, conditions.statics, call)
            return
        self._is_about_rows = True
        self._want(_row_wanted(part, conditions), conditions.wanted)

    def _want(self, suffix: bytes, wanted: Wanted) -> None:
        before = self.rows.setdefault(suffix, (wanted, []))[0]
        if before is Wanted.TESTS:
            negation = "NOT " if wanted is Wanted.ABSENT else ""
            raise InvalidRequest(
                f"Cannot mix IF conditions and IF {negation}EXISTS for the same row"
            )
        if before is not wanted:
            raise InvalidRequest(
                "Cannot mix IF EXISTS and IF NOT EXISTS conditions for the same row"
            )

    def _test(self, suffix: bytes, conditions: Sequence[Condition], call: Call) -> None:
        wanted, tests = self.rows.setdefault(suffix, (Wanted.TESTS, []))
        if wanted is not Wanted.TESTS:
            raise InvalidRequest("Cannot mix IF conditions and IF NOT EXISTS for the same row")
        tests += [
            each.test(self.columns[each.column], call, self._context) for each in conditions
        ]

    def all(self) -> tuple[Check, ...]:
        """Return the checks, sorted by row."""
        return tuple(
            Check(suffix, wanted, tuple(tests))
            for suffix, (wanted, tests) in sorted(self.rows.items())
        )

    def told(self, shape: TableShape, *, is_batch: bool) -> tuple[ShapeColumn, ...]:
        """Return the columns that the client receives if the conditions fail."""
        if self._is_about_rows:
            return tuple(shape.columns.values())
        keys = (*shape.partition, *shape.clustering) if is_batch else ()
        return (*keys, *self.columns)


def _row_wanted(part: Part, conditions: Conditions) -> bytes:
    """Return the row that EXISTS tests: the static row if only static columns are written."""
    plan = part.plan
    assert conditions.wanted is not Wanted.TESTS
    if plan.updates_statics and not plan.updates_regulars:
        return STATIC
    return plan.row_of(part, part.writing.call)


def _cells(columns: Sequence[ShapeColumn], kind: str) -> tuple[bytes, ...]:
    return tuple(column.cell for column in columns if column.kind == kind)


# -------------------------------------------------------------------------------- answering


def told(asked: ConditionalProgram, answer: ProgramResult) -> Rows:
    """Return the result rows of a conditional request.

    Raises:
        CorruptData: The answer's rows cannot be read.
    """
    shape = asked.shape
    applied = ColumnSpec(shape.keyspace, shape.name, APPLIED, BOOLEAN)
    if answer.status is Status.APPLIED:
        return Rows((applied,), 1, pack_values([_TRUE]))
    found = _rows(asked, answer)
    if not found:
        return Rows((applied,), 1, pack_values([_FALSE]))
    columns = (
        applied,
        *(
            ColumnSpec(shape.keyspace, shape.name, column.name, column.type)
            for column in asked.columns
        ),
    )
    for at, column in enumerate(asked.columns):
        for values in found if column.name in asked.masks else ():
            values[at] = asked.masks[column.name](values[at])
    content = b"".join(pack_values([_FALSE, *values]) for values in found)
    return Rows(columns, len(found), content)


def _rows(asked: ConditionalProgram, answer: ProgramResult) -> list[list[bytes | None]]:
    reader = RowReader(asked.shape, asked.columns)
    start = reader.partition(asked.program.prefix[PREFIX_HEAD_SIZE:])
    cells: Cells = [()] * len(asked.columns)
    has_static = False
    found: list[list[bytes | None]] = []
    for suffix, raw in answer.rows:  # The static row, if read, comes first.
        if suffix == STATIC:
            has_static = bool(raw) and reader.take_static(raw, start, cells, _NEVER_MS)
        elif raw and suffix.startswith(ROW):
            values = reader.read(raw, suffix[1:], start, _NEVER_MS)
            if values is not None:
                found.append(values)
    if not found and has_static:
        found.append(start)
    return found
