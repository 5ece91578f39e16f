"""A node in memory that runs programs, one after another, and a client that runs CQL on it."""

from collections.abc import Callable

from anel.coordinator.merged_page import overlaid_rows
from anel.data import row
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import merge_record
from anel.data.schema.keyspace import Table
from anel.doors.cql.conditional.evaluator import evaluate
from anel.doors.cql.door import CqlDoor
from anel.errors import AnelError
from anel.paxos.ballot import STEP_US
from anel.programs.port import Ran, SingleCopyPort
from anel.programs.program import Evaluator, Language, Moment, Program
from tests.unit.doors.cql.statements.rows_node import Client, RowsNode


class MemoryPort:
    """A `ProgramRunnerPort` whose programs are one step each.

    Attributes:
        failure: What a program ends with instead of an answer, after it was done or not.
        failures: The same for the next programs, one by one.
        is_done: Whether it was done, when it fails.
        ran: What was asked: table, program, serial level, level of the commit.
        finished: Partitions that were finished.
        skew_ms: Of every moment.
    """

    def __init__(self, node: RowsNode) -> None:
        self._node = node
        self._languages: dict[Language, Evaluator] = {}
        self.failure: AnelError | None = None
        self.failures: list[AnelError | None] = []
        self.is_done = True
        self.ran: list[tuple[str, Program, ConsistencyLevel, ConsistencyLevel]] = []
        self.finished: list[bytes] = []
        self.skew_ms = 0

    @property
    def single_copy(self) -> SingleCopyPort:
        raise NotImplementedError  # The CQL door runs programs only.

    def register_evaluator(self, language: Language, evaluator: Evaluator) -> None:
        self._languages[language] = evaluator

    def run(
        self,
        table: Table,
        program: Program,
        level: ConsistencyLevel,
        commit_level: ConsistencyLevel,
        done: Ran,
    ) -> None:
        assert program.prefix.startswith(table.id)
        self.ran.append((table.name, program, level, commit_level))
        failure = self.failures.pop(0) if self.failures else self.failure
        if failure is not None and not self.is_done:
            self._node.answer(lambda: done(failure))
            return
        records = self._node.records
        known = sorted(each for each in records.items() if each[0].startswith(program.prefix))
        found = dict(overlaid_rows(known))
        rows = {suffix: found.get(program.prefix + suffix, b"") for suffix in program.suffixes}
        answer, written, *_ = self._languages[program.language](
            program.payload, rows, self._moment(rows)
        )
        assert program.writes or not written
        for suffix, value in written:
            key = program.prefix + suffix
            records[key] = merge_record(suffix, records.get(key, b""), value)
        self._node.answer(lambda: done(self.failure or answer))

    def _moment(self, rows: dict[bytes, bytes]) -> Moment:
        stamps = [row.stamp_of(raw) for raw in rows.values() if raw]
        self._node.time_us += STEP_US
        timestamp = max([self._node.time_us, *(stamp + 1 for stamp in stamps)])
        return Moment(timestamp, self._node.now_ms(), self.skew_ms)

    def finish_pending(
        self,
        table: Table,
        prefix: bytes,
        level: ConsistencyLevel,
        done: Callable[[AnelError | None], None],
    ) -> None:
        assert prefix.startswith(table.id)
        assert level in {ConsistencyLevel.SERIAL, ConsistencyLevel.LOCAL_SERIAL}
        self.finished.append(prefix)
        done(self.failure)


class ProgramsClient(Client):
    """Runs statements on a node that runs programs."""

    def __init__(self) -> None:
        super().__init__()
        self.port = MemoryPort(self.node)
        self.port.register_evaluator(Language.CQL, evaluate)
        self.node.programs = self.port
        self.door = CqlDoor(self.node)
