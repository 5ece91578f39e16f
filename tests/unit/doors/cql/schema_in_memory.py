"""A schema in memory behind `SchemaPort`, and members of a ring: for planners' tests."""

from collections.abc import Callable

from anel.data.replication import Replication, simple
from anel.data.schema.keyspace import Keyspace, Table
from anel.data.schema.schema import KeyspaceDefinition, Schema
from anel.data.schema.schema_state import Stamp
from anel.doors.cql.backend import NodeFacts
from anel.doors.kit.schema_port import Change, Done
from anel.env import NodeId
from anel.errors import RequestRefused


class SchemaInMemory:
    """One node's schema, where every change is agreed on at once."""

    def __init__(self) -> None:
        self.schema = Schema()
        self.listeners: list[Callable[[], None]] = []
        self.known: dict[str, Keyspace] = {}
        self._clock = 0

    @property
    def digest(self) -> str:
        return self.schema.digest().hex()

    def keyspaces(self) -> list[Keyspace]:
        return list(self.known.values())

    def keyspace(self, name: str) -> Keyspace | None:
        return self.known.get(name)

    def table(self, keyspace: str, name: str) -> Table | None:
        present = self.known.get(keyspace)
        return None if present is None else present.table(name)

    def creating_node(self, keyspace: str, table: str = "") -> bytes:
        return self.schema.creating_node(keyspace, table)

    def create_keyspace(
        self,
        name: str,
        replication: Replication | int,
        *,
        durable_writes: bool = True,
        first_copy: bool = False,
        done: Done,
    ) -> None:
        placed = simple(replication) if isinstance(replication, int) else replication
        definition = KeyspaceDefinition(placed, first_copy, durable_writes)
        self.change("", lambda schema, at: schema.create_keyspace(name, definition, at), done)

    def alter_keyspace(
        self,
        name: str,
        replication: Replication | int | None = None,
        *,
        durable_writes: bool | None = None,
        first_copy: bool | None = None,
        done: Done,
    ) -> None:
        placed = simple(replication) if isinstance(replication, int) else replication
        self.change(
            "",
            lambda schema, at: schema.alter_keyspace(
                name,
                at,
                replication=placed,
                first_copy=first_copy,
                durable_writes=durable_writes,
            ),
            done,
        )

    def catch_up(self, done: Done) -> None:
        done(None)

    def change(self, what: str, change: Change, done: Done) -> None:
        self._clock += 1
        before = self.schema
        try:
            self.schema = change(self.schema, Stamp(self._clock, facts(1).node))
        except RequestRefused as refusal:
            done(refusal)
            return
        self.known = self.schema.keyspaces_since(before, self.known)
        for listener in self.listeners:
            listener()
        done(None)


def facts(number: int, datacenter: str = "datacenter1", rack: str = "rack1") -> NodeFacts:
    """A member of a ring."""
    return NodeFacts(
        node=NodeId(bytes([number]) * 16),
        address=("127.0.0.1", 7000 + number),
        cql=("127.0.0.1", 9042 + number),
        datacenter=datacenter,
        rack=rack,
        tokens=(number,),
        is_up=True,
        generation=1,
        release="1",
        schema="",
        states={"level": 1},
    )
