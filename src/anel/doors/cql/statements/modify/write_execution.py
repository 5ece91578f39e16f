"""Executes writes: reads the rows they need, collects the changes and sends the mutations.

::

    begin every statement  ->  read rows  ->  finish every statement  ->  one mutation: write
                               (rarely)                                   several: batch

A batch may have thousands of statements, and one statement may name thousands of rows. Both are
processed in slices, so that other connections run in between (CORRECTNESS 23). Invalid input is
detected before anything is written.

Source: Cassandra's `ModificationStatement` and `BatchStatement`.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, NamedTuple, Protocol

from anel.coordinator.fanout import Done, Fanout
from anel.coordinator.fault import fault
from anel.data import row
from anel.data.consistency import ConsistencyLevel
from anel.data.schema.keyspace import Table
from anel.data.schema.table_shape import TableShape
from anel.doors.cql.call import VOID, Call
from anel.doors.cql.statements.lateness import check_not_late
from anel.doors.cql.statements.modify.writing import Run, Writing
from anel.errors import InvalidRequest
from anel.limits import (
    CQL_BATCH_BYTES_MAX,
    CQL_BATCH_PARTITIONS_WARN,
    CQL_BATCH_WARN_BYTES,
    CQL_READS_BEFORE_WRITE_MAX,
    CQL_WRITES_PER_SLICE,
    KIB,
)

if TYPE_CHECKING:
    from anel.doors.cql.statements.modify.conditions import Conditions


class Target(NamedTuple):
    """One row that a statement writes: the partition's prefix and the row's suffix."""

    prefix: bytes
    suffix: bytes


class Part(NamedTuple):
    """One statement of a write request, with the rows that it will write.

    Attributes:
        writing: Holds the statement's timestamp and TTL, and collects its entries.
        targets: The rows, ranges or partitions that it names.
    """

    plan: Planned
    writing: Writing
    targets: Sequence[Target]


class Planned(Protocol):
    """What execution needs from a statement's plan (`modification.Modification`).

    Attributes:
        needs_read: Whether rows must be read before they are written.
        conditions: Its IF clause, if any.
        updates_statics: Whether it writes static columns.
        updates_regulars: Whether it writes or names regular rows.
    """

    shape: TableShape
    needs_read: bool
    conditions: Conditions | None
    updates_statics: bool
    updates_regulars: bool

    def row_of(self, part: Part, call: Call) -> bytes:
        """Return the row that the statement names, as its suffix."""

    def finish(self, part: Part) -> None:
        """Add the writes to the run's changes; `part` may have only some of the targets."""


class Batching(NamedTuple):
    """How to write changes that span several partitions.

    Attributes:
        is_logged: Whether the batch log must ensure that all are eventually written.
        is_batch: Whether the client sent a batch, which has size limits.
    """

    is_logged: bool = False
    is_batch: bool = False


SINGLE = Batching()


def perform(run: Run, parts: Iterable[Part], batching: Batching = SINGLE) -> None:
    """Execute a request's statements, and finish `run.call` with the outcome.

    `parts` may be lazy, so that the statements are begun in slices.
    """
    WriteExecution(run, batching).begin(parts)


class WriteExecution:
    """Executes one write request in slices; `program_sending` subclasses it for programs.

    Attributes:
        parts: The statements begun so far.
    """

    __slots__ = ("_steps", "batching", "parts", "run")

    def __init__(self, run: Run, batching: Batching) -> None:
        self.run = run
        self.batching = batching
        self.parts: list[Part] = []
        self._steps: Iterator[None] = iter(())

    def begin(self, parts: Iterable[Part]) -> None:
        """Start the execution by beginning each statement."""
        self._steps = self._begin(parts)
        self._go_on()

    def _go_on(self) -> None:
        """Continue the execution for one slice."""
        try:
            for _ in self._steps:
                self.run.catalog.backend.post(self.run.call.in_trace(self._go_on))
                return
        except Exception as error:  # noqa: BLE001 - It fails this run's call, nothing else.
            self.run.call.done(fault(error))

    def _begin(self, parts: Iterable[Part]) -> Iterator[None]:
        begun = self.parts
        for part in parts:
            begun.append(part)
            if not len(begun) % CQL_WRITES_PER_SLICE:
                yield
        keys = self.keys_to_read()
        if not keys:
            yield from self._finish()
            return
        if self.run.call.consistency is ConsistencyLevel.ANY:
            raise InvalidRequest(
                "Write operation require a read but consistency ANY is not supported on reads"
            )
        _read_rows(self.run, keys, self._resume)

    def _resume(self) -> None:
        self._steps = self._finish()
        self._go_on()

    def _finish(self) -> Iterator[None]:
        size = CQL_WRITES_PER_SLICE
        left = size
        for part in self.parts:
            targets = part.targets
            for at in range(0, len(targets), size):
                some = part._replace(targets=targets[at : at + size])
                part.plan.finish(some)
                left -= len(some.targets)
                if left <= 0:
                    left = size
                    yield
        yield from self.send()

    def keys_to_read(self) -> list[tuple[TableShape, bytes]]:
        """List the rows that must be read before anything is written."""
        keys = dict.fromkeys(
            (part.plan.shape, target.prefix + target.suffix)
            for part in self.parts
            if part.plan.needs_read
            for target in part.targets
        )
        return list(keys)

    def send(self) -> Iterator[None]:
        """Send the collected changes to the replicas.

        Raises:
            InvalidRequest: They exceed the size of one write.
            Late: The request is late, and its client's timestamps do not order it.
        """
        run = self.run
        if self._depends_on_arrival():
            check_not_late(run.catalog, run.call)
        mutations = []
        for made in run.changes.mutations(run.issued):
            if made is None:
                yield
            else:
                mutations.append(made)
        self._write(mutations)

    def _depends_on_arrival(self) -> bool:
        """Return whether this node's clock, or rows that it has read, decide what is written."""
        run = self.run
        if run.rows or run.has_list_elements:
            return True
        return any(part.writing.timestamp == run.issued for part in self.parts)

    def _write(self, mutations: Sequence[tuple[Table, bytes]]) -> None:
        run = self.run
        call = run.call
        backend = run.catalog.backend
        if not mutations:
            call.done(VOID)
        elif len(mutations) == 1:
            table, mutation = mutations[0]
            backend.write(
                table,
                mutation,
                call.consistency,
                call.written,
                server_stamped=run.is_server_stamped,
            )
        else:
            if self.batching.is_batch:
                _check_size(mutations, call, is_logged=self.batching.is_logged)
            backend.batch(
                mutations,
                call.consistency,
                call.written,
                server_stamped=run.is_server_stamped,
                logged=self.batching.is_logged,
            )


def _check_size(
    mutations: Sequence[tuple[Table, bytes]], call: Call, *, is_logged: bool
) -> None:
    """Warn of a large batch and refuse one that is too large, as Cassandra does."""
    size = sum(len(mutation) for _, mutation in mutations)
    names = list(dict.fromkeys(f"{table.keyspace}.{table.name}" for table, _ in mutations))
    tables = f"[{', '.join(names)}]"
    if size > CQL_BATCH_BYTES_MAX:
        raise InvalidRequest("Batch too large")
    if size > CQL_BATCH_WARN_BYTES:
        call.warnings.append(
            f"Batch for {tables} is of size {_kib(size)}, exceeding specified threshold of "
            f"{_kib(CQL_BATCH_WARN_BYTES)} by {_kib(size - CQL_BATCH_WARN_BYTES)}."
        )
    if not is_logged and len(mutations) > CQL_BATCH_PARTITIONS_WARN:
        plural = "s" if len(names) > 1 else ""
        call.warnings.append(
            f"Unlogged batch covering {len(mutations)} partitions detected against "
            f"table{plural} {tables}. You should use a logged batch for atomicity, or "
            "asynchronous writes for performance."
        )


def _kib(size: int) -> str:
    return f"{size / KIB:.3f}KiB"


def _read_rows(
    run: Run, keys: list[tuple[TableShape, bytes]], then: Callable[[], None]
) -> None:
    """Read rows into `run.rows`, a few at a time; a failure finishes the call instead."""

    def read(item: tuple[TableShape, bytes], done: Done) -> None:
        shape, key = item
        run.catalog.source(shape).read_row(shape.table, key, run.call.consistency, done)

    def on_row(index: int, raw: bytes) -> None:
        run.rows[keys[index][1]] = row.live(row.decode(raw), run.now_ms).cells

    Fanout(
        run.catalog.backend,
        keys,
        read,
        on_row,
        done=lambda error: then() if error is None else run.call.done(error),
        concurrency=CQL_READS_BEFORE_WRITE_MAX,
    ).start()
