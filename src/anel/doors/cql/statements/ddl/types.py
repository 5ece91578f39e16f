"""CREATE, ALTER and DROP TYPE.

Source: CQL 3.4.7, "User-defined types"; Cassandra 5.0 for the error messages.
"""

from functools import partial

from anel.data.schema.schema import Schema, Stamp, UserType
from anel.data.schema.type_changes import reaches
from anel.data.types.parse import parse_type
from anel.doors.cql.call import VOID, Call, Result, SchemaChange
from anel.doors.cql.catalog import Catalog
from anel.doors.cql.grammar import syntax
from anel.doors.cql.statements.ddl.schema_plan import check_changeable, check_keyspace, commit
from anel.doors.cql.statements.type_names import is_counter, is_user_type, type_named
from anel.doors.kit.schema_port import Change
from anel.errors import AlreadyExists, InvalidRequest, InvalidStatement
from anel.limits import CQL_TYPE_PARTS_MAX


async def create_type(
    statement: syntax.CreateType, catalog: Catalog, keyspace: str, name: str, call: Call
) -> Result:
    check_keyspace(catalog, keyspace)
    if _find(catalog, keyspace, name) is not None:
        if not statement.if_not_exists:
            raise InvalidRequest(f"A user type with name '{name}' already exists")
        return VOID
    if not is_user_type(syntax.TypeName(name)):
        raise InvalidStatement(f"{name} is a built-in CQL type: choose another name")
    fields = tuple(
        (field, _field_type(type_, keyspace, catalog)) for field, type_ in statement.fields
    )
    change = SchemaChange("CREATED", "TYPE", keyspace, name)
    create = partial(
        catalog.backend.schema.change,
        f"create type {keyspace}.{name}",
        lambda schema, at: schema.create_type(UserType(keyspace, name, fields), at),
    )
    try:
        return await commit(call, change, create, is_lenient=statement.if_not_exists)
    except AlreadyExists as error:  # The protocol has no such error for types.
        raise InvalidRequest(error.text) from None


async def alter_type(
    statement: syntax.AlterType, catalog: Catalog, keyspace: str, name: str, call: Call
) -> Result:
    check_changeable(keyspace)
    type_ = _find(catalog, keyspace, name)
    if type_ is not None:
        return await _alter(type_, statement.change, catalog, call)
    if not statement.if_exists:
        raise InvalidRequest(f"Type {keyspace}.{name} doesn't exist")
    return VOID


async def drop_type(
    statement: syntax.DropType, catalog: Catalog, keyspace: str, name: str, call: Call
) -> Result:
    check_changeable(keyspace)
    if _find(catalog, keyspace, name) is None:
        if not statement.if_exists:
            raise InvalidRequest(f"Type '{keyspace}.{name}' doesn't exist")
        return VOID
    change = SchemaChange("DROPPED", "TYPE", keyspace, name)
    start = partial(
        catalog.backend.schema.change,
        f"drop type {keyspace}.{name}",
        lambda schema, _: schema.drop_type(keyspace, name),
    )
    return await commit(call, change, start, is_lenient=statement.if_exists)


async def _alter(
    type_: UserType,
    change: syntax.AddColumns | syntax.RenameColumns,
    catalog: Catalog,
    call: Call,
) -> Result:
    keyspace, name = type_.keyspace, type_.name
    present = dict(type_.fields)

    async def make(what: str, alter: Change) -> Result:
        start = partial(
            catalog.backend.schema.change, f"alter type {keyspace}.{name}: {what}", alter
        )
        return await commit(call, SchemaChange("UPDATED", "TYPE", keyspace, name), start)

    if isinstance(change, syntax.AddColumns):
        fields = [
            (field.name, _field_type(field.type, keyspace, catalog))
            for field in change.columns
            if not (change.if_not_exists and field.name in present)
        ]
        if not fields:
            return VOID
        return await make("add fields", partial(_with_fields, type_, fields))
    renames = [pair for pair in change.renames if not change.if_exists or pair[0] in present]
    if not renames:
        return VOID
    return await make(
        "rename fields", lambda schema, at: schema.rename_fields(keyspace, name, renames, at)
    )


def _with_fields(
    type_: UserType, fields: list[tuple[str, str]], schema: Schema, stamp: Stamp
) -> Schema:
    """Add fields to a type, unless a column or a type that contains it would become invalid."""
    changed = schema.add_fields(type_.keyspace, type_.name, fields, stamp)
    keyspace = next(each for each in changed.keyspaces() if each.name == type_.keyspace)
    users = {of: f"type {each.name}" for each in keyspace.types for _, of in each.fields}
    users |= {it.type: f"table {each.name}" for each in keyspace.tables for it in each.columns}
    for name, user in users.items():
        if reaches(keyspace, name, type_.name):
            try:
                parse_type(name, keyspace.type, CQL_TYPE_PARTS_MAX)
            except InvalidRequest as error:
                raise InvalidRequest(
                    f"Cannot add to type {keyspace.name}.{type_.name}, because {user} contains "
                    f"it: {error.text}"
                ) from None
    return changed


def _field_type(type_: syntax.TypeName, keyspace: str, catalog: Catalog) -> str:
    """Validate the type of a field and return its canonical name."""
    if is_counter(type_):
        raise InvalidRequest("A user type cannot contain counters")
    if is_user_type(type_) and not type_.is_frozen:
        raise InvalidRequest("A user type cannot contain non-frozen UDTs")
    return type_named(type_, keyspace, catalog).name


def _find(catalog: Catalog, keyspace: str, name: str) -> UserType | None:
    present = catalog.backend.schema.keyspace(keyspace)
    return None if present is None else present.type(name)
