"""Checks and runs the declared CQL statements, each as if it said IF NOT EXISTS."""

from collections.abc import Callable, Iterator
from functools import partial
from typing import TypeAlias

from anel.config import NodeConfig
from anel.config.declaration import Declaration
from anel.data.consistency import ConsistencyLevel
from anel.doors.cql.call import Call, Outcome, SchemaChange
from anel.doors.cql.door import CqlDoor
from anel.doors.cql.grammar import syntax
from anel.doors.cql.grammar.lexer import statements_of
from anel.doors.cql.grammar.parser import parse
from anel.doors.cql.statements.ddl.schema_plan import full_name
from anel.doors.cql.statements.planner import plan
from anel.doors.kit.door import Wanted
from anel.doors.kit.ring import call
from anel.errors import ConfigurationError, InvalidRequest, RequestRefused
from anel.security.changes import own
from anel.security.permissions import keyspace_path, shown, table_path
from anel.security.roles import Changes

_Creation: TypeAlias = (
    syntax.CreateKeyspace
    | syntax.CreateTable
    | syntax.CreateType
    | syntax.CreateIndex
    | syntax.CreateView
)
_SHOWN_CHARS_MAX = 80  # Of a statement; enough for the name of what it creates.


def wanted(declaration: Declaration, _: NodeConfig) -> Iterator[Wanted]:
    """Implement `anel.registry.Door.declared`."""
    keyspace = None
    for text in statements_of(declaration.cql):
        try:
            tree = parse(text)[0]
            if isinstance(tree, syntax.Use):
                keyspace = tree.keyspace
                continue
            creation = _creation(tree)
            name = _name(creation, keyspace)
        except RequestRefused as error:
            start = " ".join(text.split())[:_SHOWN_CHARS_MAX]
            raise ConfigurationError(
                f"the declared statement `{start}`: {error.text}"
            ) from error
        yield Wanted(name, partial(_create, creation, keyspace))


def _creation(tree: syntax.Statement) -> _Creation:
    if not isinstance(tree, _Creation):
        raise InvalidRequest(
            "only USE and the creation of keyspaces, tables, types, indexes and views are accepted"
        )
    return tree._replace(if_not_exists=True)


def _name(tree: _Creation, keyspace: str | None) -> str:
    def full(name: syntax.TableName) -> str:
        return ".".join(full_name(name, keyspace))

    match tree:
        case syntax.CreateKeyspace():
            return f"keyspace {tree.name}"
        case syntax.CreateTable():
            return f"table {full(tree.table)}"
        case syntax.CreateType():
            return f"type {full(tree.type)}"
        case syntax.CreateView():
            return f"view {full(tree.view)}"
        case syntax.CreateIndex():
            return f"index {f'{tree.name.name} ' if tree.name else ''}on {full(tree.table)}"


async def _create(tree: _Creation, keyspace: str | None, door: CqlDoor) -> bool:
    def start(done: Callable[[Outcome], None]) -> None:
        plan(tree, door, keyspace).execute(Call((), ConsistencyLevel.QUORUM, done))

    await _revoke_stale_grants(tree, keyspace, door)
    return isinstance(await call(start), SchemaChange)


async def _revoke_stale_grants(tree: _Creation, keyspace: str | None, door: CqlDoor) -> None:
    """Revoke the grants that a dropped keyspace or table of the same name may have left.

    A client's CREATE does so afterwards. Here that could revoke a declared grant, which another
    node makes as soon as it sees the table.
    """
    schema, roles = door.backend.schema, door.backend.logins.roles
    find: Callable[[], object]
    if isinstance(tree, syntax.CreateKeyspace):
        resource, find = keyspace_path(tree.name), partial(schema.keyspace, tree.name)
    elif isinstance(tree, syntax.CreateTable):
        names = full_name(tree.table, keyspace)
        resource, find = table_path(*names), partial(schema.table, *names)
    else:
        return

    def revoked() -> Changes:
        return own(roles, resource, "") if find() is None else {}

    if revoked():
        await call(partial(roles.change, f"revoke the grants on {shown(resource)}", revoked))
