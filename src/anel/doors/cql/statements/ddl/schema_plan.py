"""Plans of statements that change the schema: what they have in common.

Nothing is looked up before such a plan runs: it may have been prepared long ago. It answers
once every living node has the change on disk, so that the next statement on any node finds it.
"""

import re
from collections.abc import Callable
from typing import TypeAlias

from anel.doors.cql.call import VOID, Call, ColumnSpec, SchemaChange
from anel.doors.cql.catalog import Catalog
from anel.doors.cql.grammar.syntax import TableName
from anel.doors.kit.schema_port import Done
from anel.errors import (
    AlreadyExists,
    InvalidRequest,
    NotAuthorised,
    RequestFailed,
    RequestRefused,
    Unconfirmed,
    UnknownTable,
)
from anel.security.permissions import OWN_KEYSPACES

_WORD = re.compile(r"\w++", re.ASCII)

Run: TypeAlias = Callable[[Call], None]


class SchemaPlan:
    """A statement without markers and without rows.

    Args:
        keyspace: The keyspace it is about.
        run: Does it; answers the call.
    """

    __slots__ = ("_run", "keyspace")

    markers: tuple[ColumnSpec, ...] = ()
    partition_key_markers: tuple[int, ...] = ()
    result_columns: tuple[ColumnSpec, ...] | None = None

    def __init__(self, keyspace: str, run: Run) -> None:
        self.keyspace = keyspace
        self._run = run

    def execute(self, call: Call) -> None:
        """Run it; `call.done` gets the outcome.

        Raises:
            RequestRefused: The change makes no sense; nothing was attempted.
        """
        self._run(call)


def full_name(table: TableName, keyspace: str | None) -> tuple[str, str]:
    """Return the keyspace and the name that a statement means.

    Raises:
        InvalidRequest: Neither the statement nor a USE names a keyspace.
    """
    name = table.keyspace or keyspace
    if name is None:
        raise InvalidRequest(
            "No keyspace has been specified. USE a keyspace, or explicitly specify "
            "keyspace.tablename"
        )
    return name, table.name


def is_word(name: str) -> bool:
    """Return whether a name is of letters, digits and _ alone: a keyspace's or a table's."""
    return _WORD.fullmatch(name) is not None


def check_changeable(keyspace: str) -> None:
    """Accept a keyspace that clients may change.

    Raises:
        NotAuthorised: It is the node's own.
    """
    if keyspace in OWN_KEYSPACES:
        raise NotAuthorised(f"{keyspace} keyspace is not user-modifiable.")


def check_keyspace(catalog: Catalog, keyspace: str) -> None:
    """Accept a keyspace that exists and that clients may change.

    Raises:
        InvalidRequest: It does not.
        NotAuthorised: They may not.
    """
    check_changeable(keyspace)
    if catalog.backend.schema.keyspace(keyspace) is None:
        raise InvalidRequest(f"Keyspace '{keyspace}' doesn't exist")


def answer(call: Call, change: SchemaChange, *, is_lenient: bool = False) -> Done:
    """Return what takes a change's outcome and answers a call.

    Args:
        call: Whose answer it is.
        change: What to tell of, if it was done.
        is_lenient: IF [NOT] EXISTS was said: that another client did the same just before is
            no refusal.
    """

    def done(outcome: RequestRefused | RequestFailed | None) -> None:
        if isinstance(outcome, Unconfirmed):
            # It holds, and Cassandra too answers before a node that is down knows of it.
            call.warnings.append(outcome.text)
            outcome = None
        if outcome is None:
            call.changed(change)
        elif is_lenient and isinstance(outcome, AlreadyExists | UnknownTable):
            call.done(VOID)
        else:
            call.done(outcome)

    return done
