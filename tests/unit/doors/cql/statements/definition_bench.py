"""What tests of definitions share: a door on a schema in memory, and statements run on it."""

from collections.abc import Callable
from typing import cast

from anel.data.consistency import ConsistencyLevel
from anel.data.schema.keyspace import Table
from anel.doors.cql.backend import CqlBackend, NodeFacts
from anel.doors.cql.call import Call, Outcome
from anel.doors.cql.door import CqlDoor
from anel.doors.cql.grammar.parser import parse
from anel.doors.cql.statements.ddl.definitions import Definition, plan_definition
from anel.errors import AnelError, RequestRefused
from tests.unit.doors.cql.fake_node import FakeNode
from tests.unit.doors.cql.schema_in_memory import facts


class Node(FakeNode):
    """A node with the members that are wanted."""

    def __init__(self, members: list[NodeFacts]) -> None:
        super().__init__()
        self.members = members
        self.truncated: list[str] = []

    def healing_warning(self, keyspace: str, replication: object) -> str:
        return ""

    def self_facts(self) -> NodeFacts:
        return self.members[0]

    def peer_facts(self) -> list[NodeFacts]:
        return self.members[1:]

    def truncate(  # type: ignore[override]  # The fake's takes anything and does nothing.
        self, table: Table, done: Callable[[AnelError | None], None], **_: object
    ) -> None:
        self.truncated.append(f"{table.keyspace}.{table.name}")
        done(None)


class Bench:
    """A door, and what its statements answered."""

    def __init__(self, members: list[NodeFacts] | None = None) -> None:
        self.node = Node(members or [facts(1), facts(2), facts(3)])
        self.schema = self.node.schema
        self.door = CqlDoor(cast("CqlBackend", self.node))
        self.keyspace: str | None = None
        self.warnings: list[str] = []

    def run(self, text: str) -> Outcome:
        """Plan and run a statement; give its outcome, refusals too."""
        outcomes: list[Outcome] = []
        call = Call((), ConsistencyLevel.ONE, outcomes.append, keyspace=self.keyspace)
        try:
            statement = parse(text)[0]
            assert isinstance(statement, Definition)
            plan_definition(statement, self.door, self.keyspace).execute(call)
        except RequestRefused as refusal:
            outcomes.append(refusal)
        self.warnings = call.warnings
        (outcome,) = outcomes
        return outcome

    def make(self, *texts: str) -> None:
        """Run statements that must be done."""
        for text in texts:
            outcome = self.run(text)
            if isinstance(outcome, AnelError):
                raise outcome

    def refusal(self, text: str) -> AnelError:
        """Run a statement that must be refused."""
        outcome = self.run(text)
        assert isinstance(outcome, AnelError), outcome
        return outcome


SHOP = (
    "CREATE KEYSPACE shop WITH replication = "
    "{'class': 'SimpleStrategy', 'replication_factor': 2}"
)
CART = "CREATE TABLE shop.cart (id int, line int, what text, PRIMARY KEY (id, line))"
