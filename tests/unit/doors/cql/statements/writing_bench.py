"""What tests of writes share: a door on a store in memory, and statements run on it."""

from collections.abc import Callable, Sequence
from typing import cast

from anel.data import mutation, row
from anel.data.consistency import ConsistencyLevel
from anel.data.schema.keyspace import Table
from anel.data.types.parse import parse_type
from anel.doors.cql.backend import CqlBackend
from anel.doors.cql.call import Call, Outcome, Plan, Value
from anel.doors.cql.door import CqlDoor
from anel.doors.cql.grammar.parser import parse
from anel.doors.cql.statements.planner import plan
from anel.errors import AnelError, RequestRefused
from tests.unit.doors.cql.schema_in_memory import facts
from tests.unit.doors.cql.statements.definition_bench import SHOP, Node

START_MS = 1_700_000_000_000


class WrittenNode(Node):
    """A node that keeps what is written, and can answer reads at once or later."""

    def __init__(self) -> None:
        super().__init__([facts(1), facts(2)])
        self.clock = START_MS * 1000
        self.wall_ms = START_MS
        self.rows: dict[bytes, bytes] = {}
        self.written: list[bytes] = []
        self.stamped: list[bool] = []
        self.batches: list[tuple[int, bool]] = []
        self.levels: list[ConsistencyLevel] = []
        self.read: list[bytes] = []
        self.failure: AnelError | None = None
        self.posted: list[Callable[[], None]] = []
        self.slices = 0
        self.when_trace_came: list[Callable[[bytes], None]] = []
        self.later: list[Callable[[], None]] | None = None

    def now(self) -> int:
        self.clock += 1
        return self.clock

    def now_ms(self) -> int:
        return self.wall_ms

    def post(self, callback: Callable[[], None]) -> None:
        self.posted.append(callback)

    def share_trace(self, *_: object) -> None:
        """Keep none."""

    def write(  # type: ignore[override]  # The fake takes anything.
        self,
        table: Table,
        written: bytes,
        level: ConsistencyLevel,
        done: Callable[[AnelError | None], None],
        *,
        server_stamped: bool,
    ) -> None:
        assert mutation.table_of(written) == table.id
        self.written.append(written)
        self.stamped.append(server_stamped)
        self.levels.append(level)
        taken = mutation.decode(written)
        for suffix, value in taken.records:
            key = taken.prefix + suffix
            self.rows[key] = mutation.merge_record(suffix, self.rows.get(key, b""), value)
        done(self.failure)

    def batch(  # type: ignore[override]  # The fake takes anything.
        self,
        mutations: Sequence[tuple[Table, bytes]],
        level: ConsistencyLevel,
        done: Callable[[AnelError | None], None],
        *,
        server_stamped: bool,
        logged: bool,
    ) -> None:
        self.batches.append((len(mutations), logged))
        for table, written in mutations:
            self.write(table, written, level, lambda _: None, server_stamped=server_stamped)
        done(self.failure)

    def read_row(  # type: ignore[override]  # The fake takes anything.
        self,
        table: Table,
        key: bytes,
        level: ConsistencyLevel,
        done: Callable[[bytes | AnelError], None],
    ) -> None:
        assert key.startswith(table.id)
        self.levels.append(level)
        self.read.append(key)
        answer = self.failure or self.rows.get(key, b"")
        if self.later is None:
            done(answer)
        else:
            self.later.append(lambda: done(answer))


class WritingBench:
    """A door, its store, and what its statements answered."""

    def __init__(self, *tables: str) -> None:
        self.node = WrittenNode()
        self.door = CqlDoor(cast("CqlBackend", self.node))
        self.warnings: list[str] = []
        for text in (SHOP, *tables):
            outcome = self.run(text)
            assert not isinstance(outcome, AnelError), outcome

    def plan(self, text: str) -> Plan:
        return plan(parse(text)[0], self.door, "shop")

    def run(self, text: str, *values: Value, **options: object) -> Outcome:
        """Plan and run a statement; give its outcome, refusals too."""
        try:
            return self.execute(self.plan(text), *values, **options)
        except RequestRefused as refusal:
            return refusal

    def execute(self, made: Plan, *values: Value, **options: object) -> Outcome:
        """Run a plan."""
        outcomes: list[Outcome] = []
        level = cast("ConsistencyLevel", options.pop("level", ConsistencyLevel.ONE))
        call = Call(list(values), level, outcomes.append, **options)  # type: ignore[arg-type]
        try:
            made.execute(call)
        except RequestRefused as refusal:
            outcomes.append(refusal)
        while self.node.posted:
            self.node.slices += 1
            self.node.posted.pop(0)()
        self.warnings = call.warnings
        (outcome,) = outcomes
        return outcome

    def make(self, text: str, *values: Value, **options: object) -> None:
        """Run a statement that must be done."""
        outcome = self.run(text, *values, **options)
        assert not isinstance(outcome, AnelError), outcome

    def refusal(self, text: str, *values: Value, **options: object) -> str:
        """Run a statement that must be refused; give the message."""
        outcome = self.run(text, *values, **options)
        assert isinstance(outcome, AnelError), outcome
        return str(outcome.args[0])

    def entries(self) -> list[row.Entry]:
        """Give the entries of all rows in the store, in order of key."""
        return [
            entry
            for key in sorted(self.node.rows)
            if _suffix(key)[0] >= mutation.FIRST_ROW_KIND
            for entry in row.decode(self.node.rows[key])
        ]

    def cells(self) -> list[tuple[str, bytes, bytes]]:
        """Give the live cells of all rows in order of key: column, path, value."""
        return [
            (name.decode(), path, each.value)
            for key in sorted(self.node.rows)
            if _suffix(key)[0] >= mutation.FIRST_ROW_KIND
            for (name, path), each in row.live(
                row.decode(self.node.rows[key]), self.node.wall_ms
            ).cells.items()
        ]

    def live(self) -> dict[tuple[str, bytes], bytes]:
        """Give the live cells by column and path; of a store with one row."""
        return {(name, path): value for name, path, value in self.cells()}

    def values(self, column: str) -> list[bytes]:
        """Give the values of a column's live cells, in order of key and path."""
        return [value for name, _, value in self.cells() if name == column]

    def last(self) -> mutation.Mutation:
        """Give the last mutation."""
        return mutation.decode(self.node.written[-1])


def wire(type_name: str, text: str) -> bytes:
    """Give a scalar's bytes."""
    return parse_type(type_name).from_text(text)


def int_(number: int) -> bytes:
    """Give an int's bytes."""
    return number.to_bytes(4, "big", signed=True)


def _suffix(key: bytes) -> bytes:
    size = int.from_bytes(key[24:26], "big")
    return key[26 + size :]
