"""CREATE, ALTER and DROP TYPE.

Source: CQL 3.4.7, "User-defined types"; the texts of refusals as Cassandra 5.0 words them.
"""

from anel.data.schema.schema import UserType
from anel.doors.cql.call import VOID, Call, SchemaChange
from anel.doors.cql.catalog import Catalog
from anel.doors.cql.grammar import syntax
from anel.doors.cql.statements.ddl.schema_plan import (
    SchemaPlan,
    answer,
    check_changeable,
    check_keyspace,
    full_name,
)
from anel.doors.cql.statements.type_names import is_counter, is_user_type, type_named
from anel.errors import AlreadyExists, InvalidRequest, InvalidStatement


def plan_create_type(
    statement: syntax.CreateType, catalog: Catalog, keyspace: str | None
) -> SchemaPlan:
    """Plan CREATE TYPE."""
    keyspace, name = full_name(statement.type, keyspace)

    def run(call: Call) -> None:
        check_keyspace(catalog, keyspace)
        if _find(catalog, keyspace, name) is not None:
            if not statement.if_not_exists:
                raise InvalidRequest(f"A user type with name '{name}' already exists")
            call.done(VOID)
            return
        if not is_user_type(syntax.TypeName(name)):
            raise InvalidStatement(f"{name} is a type of CQL itself: choose another name")
        fields = tuple(
            (field, _field_type(type_, keyspace, catalog)) for field, type_ in statement.fields
        )
        change = SchemaChange("CREATED", "TYPE", keyspace, name)
        taken = answer(call, change, is_lenient=statement.if_not_exists)

        def done(outcome: Exception | None) -> None:
            # The protocol has no "already exists" for types.
            if isinstance(outcome, AlreadyExists) and not statement.if_not_exists:
                outcome = InvalidRequest(outcome.text)
            taken(outcome)  # type: ignore[arg-type]

        catalog.backend.schema.change(
            f"create type {keyspace}.{name}",
            lambda schema, at: schema.create_type(UserType(keyspace, name, fields), at),
            done,
        )

    return SchemaPlan(keyspace, run)


def plan_alter_type(
    statement: syntax.AlterType, catalog: Catalog, keyspace: str | None
) -> SchemaPlan:
    """Plan ALTER TYPE."""
    keyspace, name = full_name(statement.type, keyspace)

    def run(call: Call) -> None:
        check_changeable(keyspace)
        type_ = _find(catalog, keyspace, name)
        if type_ is not None:
            _alter(type_, statement.change, catalog, call)
        elif statement.if_exists:
            call.done(VOID)
        else:
            raise InvalidRequest(f"Type {keyspace}.{name} doesn't exist")

    return SchemaPlan(keyspace, run)


def plan_drop_type(
    statement: syntax.DropType, catalog: Catalog, keyspace: str | None
) -> SchemaPlan:
    """Plan DROP TYPE."""
    keyspace, name = full_name(statement.type, keyspace)

    def run(call: Call) -> None:
        check_changeable(keyspace)
        if _find(catalog, keyspace, name) is None:
            if not statement.if_exists:
                raise InvalidRequest(f"Type '{keyspace}.{name}' doesn't exist")
            call.done(VOID)
            return
        change = SchemaChange("DROPPED", "TYPE", keyspace, name)
        catalog.backend.schema.change(
            f"drop type {keyspace}.{name}",
            lambda schema, _: schema.drop_type(keyspace, name),
            answer(call, change, is_lenient=statement.if_exists),
        )

    return SchemaPlan(keyspace, run)


def _alter(
    type_: UserType,
    change: syntax.AddColumns | syntax.RenameColumns,
    catalog: Catalog,
    call: Call,
) -> None:
    keyspace, name = type_.keyspace, type_.name
    done = answer(call, SchemaChange("UPDATED", "TYPE", keyspace, name))
    present = dict(type_.fields)
    if isinstance(change, syntax.AddColumns):
        fields = [
            (field.name, _field_type(field.type, keyspace, catalog))
            for field in change.columns
            if not (change.if_not_exists and field.name in present)
        ]
        if fields:
            catalog.backend.schema.change(
                f"alter type {keyspace}.{name}: add fields",
                lambda schema, at: schema.add_fields(keyspace, name, fields, at),
                done,
            )
        else:
            call.done(VOID)
        return
    renames = [pair for pair in change.renames if not change.if_exists or pair[0] in present]
    if renames:
        catalog.backend.schema.change(
            f"alter type {keyspace}.{name}: rename fields",
            lambda schema, at: schema.rename_fields(keyspace, name, renames, at),
            done,
        )
    else:
        call.done(VOID)


def _field_type(type_: syntax.TypeName, keyspace: str, catalog: Catalog) -> str:
    """Return the canonical name of a field's type.

    Raises:
        InvalidRequest: It is a user type and not frozen, or no type.
    """
    if is_counter(type_):
        raise InvalidRequest("A user type cannot contain counters")
    if is_user_type(type_) and not type_.is_frozen:
        raise InvalidRequest("A user type cannot contain non-frozen UDTs")
    return type_named(type_, keyspace, catalog).name


def _find(catalog: Catalog, keyspace: str, name: str) -> UserType | None:
    present = catalog.backend.schema.keyspace(keyspace)
    return None if present is None else present.type(name)
