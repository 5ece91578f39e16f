"""The plans of INSERT, UPDATE and DELETE: one plan, run alone or in a batch.

    begin     the keys that the statement names, its timestamp and time to live
    finish    what it writes, into the changes of the run

What lies between and after is `write_execution`'s. The usual plan, of plain cells, has a short way
(`plain_write`).

Source: Cassandra's `ModificationStatement`.
"""

from abc import ABC, abstractmethod
from collections.abc import Container, Sequence

from anel.data.consistency import ConsistencyLevel
from anel.data.schema.table_shape import TableShape
from anel.data.types.scalars import BIGINT, INT
from anel.derived.vectors import similarity_of
from anel.doors.cql.call import Call, ColumnSpec
from anel.doors.cql.catalog import SERIAL_LEVELS, Catalog
from anel.doors.cql.grammar import syntax
from anel.doors.cql.statements.ddl.schema_plan import check_changeable, full_name
from anel.doors.cql.statements.modify.assignments import Assignment, SetColumn
from anel.doors.cql.statements.modify.conditions import Conditions
from anel.doors.cql.statements.modify.plain_write import PlainWrite, is_plain
from anel.doors.cql.statements.modify.program_run import ProgramRun
from anel.doors.cql.statements.modify.program_sending import (
    ConditionalWriteExecution,
    SerialWriteExecution,
    check_commit_level,
)
from anel.doors.cql.statements.modify.where_key import WhereKey
from anel.doors.cql.statements.modify.write_execution import SINGLE, Part, perform
from anel.doors.cql.statements.modify.writing import Run, Times
from anel.doors.cql.statements.term_binder import bind_term
from anel.doors.cql.statements.terms import Bound, Markers, key_markers
from anel.errors import InvalidRequest, NotSupported

CONDITIONAL = "conditional writes (IF) are not supported yet (docs/reference/cql.md)"


class Modification(ABC):
    """INSERT, UPDATE or DELETE with its names looked up.

    Attributes:
        shape: The table.
        markers: Its bind markers.
        partition_key_markers: Which of them give the partition key, in key order.
        marked: By column, the last marker for it.
        result_columns: None: it answers no rows.
        keyspace: The table's.
        times: USING TIMESTAMP and TTL.
        needs_read: Rows must be read before they are written.
        conditions: Its IF; None for none.
        updates_statics: It writes static columns.
        updates_regulars: It writes, or names, single rows.
        is_program: It runs as a program: it has conditions, or its table is serial.
    """

    result_columns = None

    def __init__(
        self,
        catalog: Catalog,
        shape: TableShape,
        times: Times,
        conditions: Conditions | None = None,
    ) -> None:
        self.catalog = catalog
        self.shape = shape
        self.keyspace = shape.keyspace
        self.times = times
        self.markers: tuple[ColumnSpec, ...] = ()
        self.partition_key_markers: tuple[int, ...] = ()
        self.marked: dict[str, int] = {}
        self.needs_read = False
        self.conditions = conditions
        self.updates_statics = False
        self.updates_regulars = True
        self.is_program = conditions is not None or (
            shape.table.is_serial and catalog.backend.programs is not None
        )
        if self.is_program:
            _check_program(shape, times, conditions)

    def take(self, markers: Markers) -> None:
        """Take the statement's markers."""
        self.markers = markers.specs
        self.marked = markers.columns
        self.partition_key_markers = key_markers(self.shape, markers.columns)

    def execute(self, call: Call) -> None:
        """Write what the statement says.

        Raises:
            RequestRefused: A value makes no sense; nothing was attempted.
        """
        plain = self.plain()
        run = self.run_slowly if plain is None else plain.execute
        setattr(self, "execute", run)  # noqa: B010 - In the method's place, from now on.
        run(call)

    def run_slowly(self, call: Call) -> None:
        """Write what the statement says, whatever it is.

        Raises:
            RequestRefused: A value makes no sense; nothing was attempted.
        """
        if self.is_program:
            self._run_program(call)
            return
        check_level(call.consistency)
        run = Run(call, self.catalog)
        perform(run, (self.begin(run, call),))

    def _run_program(self, call: Call) -> None:
        run = ProgramRun(call, self.catalog)
        if self.conditions is not None:
            check_commit_level(call.consistency, self.shape, run)
            ConditionalWriteExecution(run, SINGLE).begin((self.begin(run, call),))
            return
        if self.shape.table.is_counter:
            _check_counter_level(call.consistency, self.shape)
        check_level(call.consistency)
        SerialWriteExecution(run).begin((self.begin(run, call),))

    def plain(self) -> PlainWrite | None:
        """Return the short way, if it writes one row of plain cells with its key given."""
        return None

    def plain_row(
        self,
        partition: Sequence[Bound],
        clustering: Sequence[Bound],
        assignments: Sequence[Assignment],
        *,
        has_liveness: bool,
    ) -> PlainWrite | None:
        """Return the short way to write a row, if it has one."""
        cells = [
            (each.column, each.bound) for each in assignments if isinstance(each, SetColumn)
        ]
        bounds = [*partition, *clustering, *(bound for _, bound in cells)]
        if (
            self.is_program
            or not self.times.is_plain
            or any(similarity_of(self.shape.table, each) for each in self.shape.table.indexes)
            or len(cells) < len(assignments)
            or not is_plain(self.shape, bounds, [column for column, _ in cells])
        ):
            return None
        return PlainWrite(
            self.catalog,
            self.shape,
            partition,
            clustering,
            cells,
            markers_count=len(self.markers),
            has_liveness=has_liveness,
            slow=self.run_slowly,
        )

    @property
    def names_by(self) -> WhereKey | None:
        """Its WHERE; None for INSERT."""
        return None

    @abstractmethod
    def row_of(self, part: Part, call: Call) -> bytes:
        """Return the row that the statement names, as its suffix; the static one if none."""

    @abstractmethod
    def begin(self, run: Run, call: Call, timestamp: int | None = None) -> Part:
        """Find out which rows a run writes.

        Args:
            run: The request.
            call: With this statement's values.
            timestamp: The batch's own.
        """

    @abstractmethod
    def finish(self, part: Part) -> None:
        """Put what the statement writes into the run's changes; also for some targets alone."""


def check_level(level: ConsistencyLevel) -> None:
    """Accept a consistency level for a write.

    Raises:
        InvalidRequest: It is one of conditional writes.
    """
    if level in SERIAL_LEVELS:
        raise InvalidRequest("You must use conditional updates for serializable writes")


# -------------------------------------------------------------------------------- planning


def writable_shape(
    table: syntax.TableName, catalog: Catalog, keyspace: str | None
) -> TableShape:
    """Find the table that a statement writes.

    Raises:
        InvalidRequest: There is none, or clients may not write it.
    """
    shape = catalog.shape(*full_name(table, keyspace))
    check_changeable(shape.keyspace)
    if shape.table.base:
        raise InvalidRequest("Cannot directly modify a materialized view")
    return shape


def has_short_key(catalog: Catalog, shape: TableShape, given: Container[str]) -> bool:
    """Return whether a write gives only the first clustering columns, as compact tables allow.

    Raises:
        InvalidRequest: It leaves a gap between them.
    """
    is_given = [column.name in given for column in shape.clustering]
    if not shape.table.is_compact or all(is_given) or not any(is_given):
        return False
    gap = is_given.index(False)
    if any(is_given[gap:]):
        raise InvalidRequest(
            f'PRIMARY KEY column "{shape.clustering[is_given.index(True, gap)].name}" cannot be '
            f'restricted as preceding column "{shape.clustering[gap].name}" is not restricted'
        )
    return catalog.all_nodes_have_views()  # Earlier releases cannot read such a row.


def times_of(
    using: syntax.Using, shape: TableShape, catalog: Catalog, markers: Markers
) -> Times:
    """Bind USING.

    Raises:
        InvalidRequest: What is given is no number.
    """

    def bound(term: "syntax.Term | None", name: str, *, is_long: bool) -> Bound | None:
        if term is None:
            return None
        spec = ColumnSpec(shape.keyspace, shape.name, name, BIGINT if is_long else INT)
        return bind_term(term, spec, catalog, markers)

    return Times(
        shape,
        bound(using.timestamp, "[timestamp]", is_long=True),
        bound(using.ttl, "[ttl]", is_long=False),
    )


def check_conditional(catalog: Catalog, *, is_conditional: bool) -> None:
    """Refuse IF where nothing runs programs.

    Raises:
        NotSupported: It was written.
    """
    if is_conditional and catalog.backend.programs is None:
        raise NotSupported(CONDITIONAL)


def _check_program(shape: TableShape, times: Times, conditions: Conditions | None) -> None:
    """Accept what USING says of a statement whose times are its partition's to decide.

    Raises:
        InvalidRequest: It says what such a statement cannot have.
    """
    if shape.table.is_counter:
        if conditions is not None:
            raise InvalidRequest("Conditional updates are not supported on counter tables")
        if times.timestamp is not None:
            raise InvalidRequest("Cannot provide custom timestamp for counter updates")
        if times.ttl is not None:
            raise InvalidRequest("Cannot provide custom TTL for counter updates")
    if times.timestamp is None:
        return
    if conditions is not None:
        raise InvalidRequest("Cannot provide custom timestamp for conditional updates")
    raise InvalidRequest(
        f"Cannot provide custom timestamp for {shape.keyspace}.{shape.name}: the table is "
        "serial, and its writes are ordered by their rounds (docs/reference/cql.md)"
    )


def _check_counter_level(level: ConsistencyLevel, shape: TableShape) -> None:
    if level is ConsistencyLevel.ANY:
        raise InvalidRequest(
            f"Consistency level ANY is not yet supported for counter table {shape.name}"
        )
    if level in SERIAL_LEVELS:
        raise InvalidRequest("Counter operations are inherently non-serializable")
