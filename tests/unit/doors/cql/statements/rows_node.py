"""A node that keeps rows in memory, and a client that runs CQL texts on it.

Deletions are overlaid as the coordinator does it. It answers at once, or, with `is_slow`, when
the test says so; pages are as short as `page_records_max`.
"""

from bisect import bisect_left
from collections.abc import Callable, Sequence
from typing import NamedTuple

from anel.coordinator.merged_page import PageQuery, overlaid_rows
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import STATIC, decode, merge_record, prefix_of_key, suffix_in
from anel.doors.cql.call import Call, Outcome, Plan, Rows, Value
from anel.doors.cql.door import CqlDoor
from anel.doors.cql.grammar.parser import parse
from anel.doors.cql.statements.planner import plan
from anel.doors.kit.backend import Page, Table
from anel.env import Callback
from anel.errors import AnelError
from tests.unit.doors.cql.fake_node import FakeNode


class MemoryPage(NamedTuple):
    """One page."""

    rows: list[tuple[bytes, bytes]]
    resume: bytes | None


class RowsNode(FakeNode):
    """A `CqlBackend` that keeps what is written to it."""

    def __init__(self) -> None:
        super().__init__()
        self.records: dict[bytes, bytes] = {}
        self.failure: AnelError | None = None
        self.is_slow = False
        self.under_way: list[Callback] = []
        self.page_records_max = 500
        self.asked: list[tuple[str, ConsistencyLevel, int]] = []
        self.mutations: list[bytes] = []

    def write(  # type: ignore[override]  # The fake node's does nothing.
        self,
        table: Table,
        mutation: bytes,
        level: ConsistencyLevel,
        done: Callable[[AnelError | None], None],
        *,
        server_stamped: bool,
    ) -> None:
        assert mutation[8:24] == table.id
        self.asked.append(("write", level, 1))
        self.mutations.append(mutation)
        _, prefix, records = decode(mutation)
        for suffix, value in records:
            key = prefix + suffix
            self.records[key] = merge_record(suffix, self.records.get(key, b""), value)
        self.answer(lambda: done(self.failure))

    def batch(  # type: ignore[override]  # The fake node's does nothing.
        self,
        mutations: Sequence[tuple[Table, bytes]],
        level: ConsistencyLevel,
        done: Callable[[AnelError | None], None],
        *,
        server_stamped: bool,
        logged: bool,
    ) -> None:
        for table, mutation in mutations:
            self.write(table, mutation, level, lambda _: None, server_stamped=server_stamped)
        self.answer(lambda: done(self.failure))

    def read_row(  # type: ignore[override]  # The fake node's does nothing.
        self,
        table: Table,
        key: bytes,
        level: ConsistencyLevel,
        done: Callable[[bytes | AnelError], None],
    ) -> None:
        assert key.startswith(table.id)
        self.asked.append(("row", level, 1))
        prefix = prefix_of_key(key)
        tombstones = sorted(each for each in self.records.items() if each[0].startswith(prefix))
        found = dict(overlaid_rows(tombstones)).get(key, b"")
        self.answer(lambda: done(self.failure or found))

    def read_page(  # type: ignore[override]  # The fake node's does nothing.
        self, query: PageQuery, done: Callable[[Page | AnelError], None]
    ) -> None:
        assert query.lookup is None
        assert query.start.startswith(query.table.id)
        self.asked.append(("page", query.level, query.records_max))
        page = self._page(query, min(query.records_max, self.page_records_max))
        self.answer(lambda: done(self.failure or page))

    def _page(self, query: PageQuery, count: int) -> MemoryPage:
        rows, backward = overlaid_rows(sorted(self.records.items())), query.backward
        keys = [key for key, _ in rows]
        inside = []
        for start, end in query.ranges or [(query.start, query.end)]:
            some = rows[bisect_left(keys, start) : bisect_left(keys, end or start + b"\0")]
            inside += reversed(some) if backward else some
        if query.ranges and inside and suffix_in(inside[0][0]) == STATIC:
            count += 1
        found = inside[:count]
        if len(found) == len(inside):
            return MemoryPage(found, None)
        return MemoryPage(found, found[-1][0] if backward else found[-1][0] + b"\0")

    def truncate(  # type: ignore[override]  # The fake node's does nothing.
        self, table: Table, done: Callable[[AnelError | None], None], **_: object
    ) -> None:
        self.records = {
            key: raw for key, raw in self.records.items() if not key.startswith(table.id)
        }
        self.answer(lambda: done(self.failure))

    def answer(self, step: Callback) -> None:
        """Answer at once, or when the test says so."""
        if self.is_slow:
            self.under_way.append(step)
        else:
            step()

    def settle(self) -> None:
        """Let everything under way be answered and everything posted run."""
        while self.under_way or self.posted:
            if self.under_way:
                self.under_way.pop(0)()
            else:
                self.posted.pop(0)()


class Client:
    """Runs statements by their text, with keyspace `ks` in use."""

    def __init__(self) -> None:
        self.node = RowsNode()
        self.door = CqlDoor(self.node)
        self.keyspace = "ks"
        self.warnings: list[str] = []
        self.run(
            "CREATE KEYSPACE ks WITH replication = "
            "{'class': 'SimpleStrategy', 'replication_factor': 1}"
        )

    def plan(self, text: str) -> Plan:
        """Look up a text's names."""
        return plan(parse(text)[0], self.door, self.keyspace)

    def call(
        self,
        planned: Plan,
        *values: Value,
        level: ConsistencyLevel = ConsistencyLevel.ONE,
        page_size: int = 0,
        paging_state: bytes | None = None,
        timestamp: int | None = None,
        now_s: int | None = None,
    ) -> Outcome:
        outcomes: list[Outcome] = []
        call = Call(
            values,
            level,
            outcomes.append,
            page_size=page_size,
            paging_state=paging_state,
            timestamp=timestamp,
            now_s=now_s,
            keyspace=self.keyspace,
        )
        planned.execute(call)
        self.node.settle()
        assert len(outcomes) == 1, outcomes
        self.warnings = call.warnings
        return outcomes[0]

    def run(self, text: str, *values: Value) -> Outcome:
        """Run a text."""
        outcome = self.call(self.plan(text), *values)
        if isinstance(outcome, AnelError):
            raise outcome
        return outcome

    def rows(self, text: str, *values: Value, now_s: int | None = None) -> list[list[str]]:
        """Run a SELECT; give each row's values as CQL literals."""
        outcome = self.call(self.plan(text), *values, now_s=now_s)
        if isinstance(outcome, AnelError):
            raise outcome
        return literals(outcome)

    def pages(self, text: str, page_size: int, *values: Value) -> list[list[list[str]]]:
        """Run a SELECT page after page."""
        planned = self.plan(text)
        pages = []
        state: bytes | None = None
        while True:
            outcome = self.call(planned, *values, page_size=page_size, paging_state=state)
            pages.append(literals(outcome))
            assert isinstance(outcome, Rows)
            state = outcome.paging_state
            if state is None:
                return pages
            assert len(pages) < 1000


def literals(outcome: Outcome) -> list[list[str]]:
    """Write the values of a result as CQL literals."""
    assert isinstance(outcome, Rows), outcome
    rows = []
    at = 0
    content = outcome.content
    for _ in range(outcome.rows_count):
        texts = []
        for column in outcome.columns:
            size = int.from_bytes(content[at : at + 4], "big", signed=True)
            at += 4
            if size < 0:
                texts.append("null")
            else:
                texts.append(column.type.literal(content[at : at + size]))
                at += size
        rows.append(texts)
    assert at == len(content)
    return rows
