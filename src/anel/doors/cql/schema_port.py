"""The schema as the CQL door reads and changes it (`anel.metadata.schema.SchemaBook`)."""

from collections.abc import Callable
from typing import Protocol, TypeAlias

from anel.data.replication import Replication
from anel.data.schema.schema import IndexDefinition, Keyspace, Schema, Stamp, Table
from anel.errors import RequestFailed, RequestRefused

Done: TypeAlias = Callable[[RequestRefused | RequestFailed | None], None]
"""Gets None when every living node has the change on disk."""
Change: TypeAlias = Callable[[Schema, Stamp], Schema]


class SchemaPort(Protocol):
    """Reading is immediate; a change is answered when every living node has it on disk."""

    @property
    def digest(self) -> str:
        """32 hexadecimal digits, equal on nodes that know the same."""

    def keyspaces(self) -> list[Keyspace]:
        """List the keyspaces in order of name."""

    def keyspace(self, name: str) -> Keyspace | None:
        """Return a keyspace as it is now."""

    def table(self, keyspace: str, name: str) -> Table | None:
        """Return a table as it is now."""

    def change(self, what: str, change: Change, done: Done) -> None:
        """Change it as a function of `Schema` does; `what` names it in the ring's log.

        The function runs again when another change was decided first.
        """

    def create_keyspace(
        self,
        name: str,
        replication: Replication | int,
        *,
        durable_writes: bool = True,
        first_copy: bool = False,
        done: Done,
    ) -> None: ...

    def alter_keyspace(
        self,
        name: str,
        replication: Replication | int | None = None,
        *,
        durable_writes: bool | None = None,
        first_copy: bool | None = None,
        done: Done,
    ) -> None: ...

    def create_index(
        self, keyspace: str, table: str, name: str, definition: IndexDefinition, *, done: Done
    ) -> None: ...
