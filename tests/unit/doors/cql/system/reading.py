"""What tests of system tables share: a door on a ring of three, and its tables read whole."""

from typing import cast

from anel.coordinator.merged_page import PageQuery
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import PREFIX_HEAD_SIZE, ROW, prefix_of_key
from anel.data.row import decode, live
from anel.data.schema.keyspace import Keyspace
from anel.data.schema.schema_state import Kind
from anel.data.schema.table_shape import TableShape, after
from anel.doors.cql.backend import (
    CqlBackend,
    HintsFacts,
    LogEntryFacts,
    NodeFacts,
    RowSource,
    SummaryFacts,
)
from anel.doors.cql.call import Call, Outcome, Rows
from anel.doors.cql.door import CqlDoor
from anel.doors.cql.grammar.parser import parse
from anel.doors.cql.statements.planner import plan
from anel.doors.kit.backend import Page
from anel.env import NodeId
from anel.errors import AnelError, RequestRefused
from anel.security.roles import ANYONE
from tests.unit.doors.cql.fake_node import FakeNode
from tests.unit.doors.cql.schema_in_memory import facts

__all__ = ["Kind", "Reading"]


class RingNode(FakeNode):
    """A node of three, with hints and a summary."""

    def __init__(self, members: list[NodeFacts] | None = None) -> None:
        self.members = members or [facts(1), facts(2), facts(3)]
        super().__init__()

    def self_facts(self) -> NodeFacts:
        return self.members[0]

    def peer_facts(self) -> list[NodeFacts]:
        return self.members[1:]

    def replicas(self, keyspace: Keyspace, token: int) -> list[NodeId]:
        copies = keyspace.replication_factor
        return [NodeId(bytes([(token + at) % 3 + 1]) * 16) for at in range(copies)]

    def hints(self) -> list[HintsFacts]:
        return [HintsFacts(facts(2).node, 7, 700), HintsFacts(NodeId(b"\x09" * 16), 1, 10)]

    def log_entries(self) -> list[LogEntryFacts]:
        return [
            LogEntryFacts(8, 5_000, facts(2).node, "schema", "drop table shop.cart", 90),
            LogEntryFacts(7, 4_000, facts(1).node, "schema", "create table shop.cart", 99),
        ]

    def summaries(self) -> list[SummaryFacts]:
        return [SummaryFacts("shop", "cart", 12, b"\xab" * 16, 3)]


class Reading:
    """A door whose tables are read as SELECT * does."""

    def __init__(self, members: list[NodeFacts] | None = None) -> None:
        self.node = RingNode(members)
        self.schema = self.node.schema
        self.door = CqlDoor(cast("CqlBackend", self.node))
        self.keyspace: str | None = None

    def run(self, text: str, *, page_size: int = 0, state: bytes | None = None) -> Outcome:
        """Plan and run a statement to its end; give its outcome, refusals too."""
        outcomes: list[Outcome] = []
        call = Call(
            (),
            ConsistencyLevel.ONE,
            outcomes.append,
            page_size=page_size,
            paging_state=state,
            keyspace=self.keyspace,
        )
        try:
            plan(parse(text)[0], self.door, self.keyspace).execute(call)
            while not outcomes:
                self.node.run_posted()
        except RequestRefused as refusal:
            outcomes.append(refusal)
        (outcome,) = outcomes
        return outcome

    def make(self, *texts: str) -> None:
        """Run statements that must be done."""
        for text in texts:
            outcome = self.run(text)
            assert not isinstance(outcome, AnelError), outcome

    def rows(self, text: str, *, page_size: int = 0) -> list[dict[str, str]]:
        """Run a statement that answers rows of texts, all pages of it."""
        found: list[dict[str, str]] = []
        state: bytes | None = None
        while True:
            outcome = self.run(text, page_size=page_size, state=state)
            assert isinstance(outcome, Rows), outcome
            at = 0
            for _ in range(outcome.rows_count):
                values = {}
                for column in outcome.columns:
                    size = int.from_bytes(outcome.content[at : at + 4], "big")
                    value = outcome.content[at + 4 : at + 4 + size]
                    values[column.name] = column.type.to_text(value)
                    at += 4 + size
                found.append(values)
            assert at == len(outcome.content)
            state = outcome.paging_state
            if state is None:
                return found

    # ------------------------------------------------------------------ system tables

    def shape(self, name: str) -> TableShape:
        """Give a table by its full name."""
        return self.door.shape(*name.split("."))

    def source(self, name: str) -> RowSource:
        """Give what serves a table."""
        return self.door.source(self.shape(name), reader=ANYONE)

    def page(
        self, name: str, start: bytes, end: bytes, records_max: int, *, backward: bool = False
    ) -> Page:
        """Read a page of a table."""
        pages: list[Page | AnelError] = []
        self.source(name).read_page(
            PageQuery(
                self.shape(name).table,
                start,
                end,
                ConsistencyLevel.ONE,
                records_max=records_max,
                backward=backward,
            ),
            pages.append,
        )
        while not pages:
            self.node.run_posted()
        (page,) = pages
        assert not isinstance(page, AnelError)
        return page

    def records(
        self, name: str, records_max: int = 1_000, *, backward: bool = False
    ) -> list[tuple[bytes, bytes]]:
        """Read a whole table, page by page."""
        id_ = self.shape(name).table.id
        start, end = id_, after(id_)
        found: list[tuple[bytes, bytes]] = []
        while True:
            page = self.page(name, start, end, records_max, backward=backward)
            assert len(page.rows) <= records_max
            found += page.rows
            if page.resume is None:
                return found
            if backward:
                end = page.resume
            else:
                start = page.resume

    def table(self, name: str) -> list[dict[str, str | None]]:
        """Read a whole table as texts."""
        return [self._texts(name, key, row) for key, row in self.records(name)]

    def _texts(self, name: str, key: bytes, row: bytes) -> dict[str, str | None]:
        shape = self.shape(name)
        prefix = prefix_of_key(key)
        partition, clustering = prefix[PREFIX_HEAD_SIZE:], key[len(prefix) + 1 :]
        assert key.startswith(prefix + ROW)
        found: dict[str, str | None] = {}
        keys = [*shape.partition_values(partition), *shape.clustering_values(clustering)]
        for column, value in zip((*shape.partition, *shape.clustering), keys, strict=True):
            found[column.name] = column.type.to_text(value)
        exists, cells = live(decode(row), self.node.now_ms())
        assert exists
        for column in shape.regulars:
            cell = cells.get((column.cell, b""))
            found[column.name] = None if cell is None else column.type.to_text(cell.value)
        return found
