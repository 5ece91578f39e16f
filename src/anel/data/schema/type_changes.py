"""Validates CREATE, ALTER and DROP TYPE, and applies them to a user type's state.

Error texts are Cassandra's wherever it has the same check.
"""

from collections.abc import Sequence

import msgspec

from anel.data.schema.keyspace import Keyspace, Users, names_in, quoted
from anel.data.schema.schema_state import Stamp, TypeState
from anel.data.schema.schema_view import fields_of
from anel.data.schema.table_changes import check_column_name
from anel.errors import InvalidRequest
from anel.limits import TYPE_FIELDS_MAX


def check_fields(name: str, fields: Sequence[tuple[str, str]]) -> None:
    """Validate the fields of a type.

    Raises:
        InvalidRequest: There are none or too many, or two have one name.
    """
    if not fields:
        raise InvalidRequest(f"a user type has at least one field: {name}")
    if len(fields) > TYPE_FIELDS_MAX:
        raise InvalidRequest(
            f"a user type has at most {TYPE_FIELDS_MAX} fields, not {len(fields)}: {name}"
        )
    seen: dict[str, bool] = {}
    for field, _ in fields:
        if field in seen:
            raise InvalidRequest(f"Duplicate field name '{field}' in type '{name}'")
        seen[field] = True
        check_column_name(field)


def with_fields(
    keyspace: Keyspace,
    name: str,
    state: TypeState,
    fields: Sequence[tuple[str, str]],
    *,
    stamp: Stamp,
) -> TypeState:
    """Add fields after the others.

    Raises:
        InvalidRequest: See `anel.data.schema.schema.Schema.add_fields`.
    """
    full_name = f"{keyspace.name}.{name}"
    known = fields_of(state)
    holders = [
        f"{keyspace.name}.{table.name}"
        for table in keyspace.tables
        if any(
            reaches(keyspace, column.type, name)
            for column in table.columns
            if column.kind == "partition"
        )
    ]
    for field, type_ in fields:
        if field in dict(known):
            raise InvalidRequest(
                f"Cannot add field {field} to type {full_name}: a field with name {field} "
                "already exists"
            )
        if reaches(keyspace, type_, name):
            raise InvalidRequest(
                f"Cannot add new field {field} of type {type_} to user type {full_name} as it "
                "would create a circular reference"
            )
        if holders:
            raise InvalidRequest(
                f"Cannot add new field {field} of type {type_} to user type {full_name} as "
                "the type is being used in partition key by the following tables: "
                + ", ".join(holders)
            )
        known = (*known, (field, type_))
    check_fields(name, known)
    added = tuple((stamp, field, type_) for field, type_ in fields)
    return msgspec.structs.replace(state, added=(*state.added, *added))


def with_renames(
    keyspace: str,
    name: str,
    state: TypeState,
    renames: Sequence[tuple[str, str]],
    *,
    stamp: Stamp,
) -> TypeState:
    """Rename fields.

    Raises:
        InvalidRequest: See `anel.data.schema.schema.Schema.rename_fields`.
    """
    before = [field for field, _ in fields_of(state)]
    names = list(before)
    changed = dict(state.renames)
    for old, new in renames:
        if old not in before:
            # The misspelling is Cassandra's; drivers' tests match on it.
            raise InvalidRequest(f"Unkown field {old} in user type {keyspace}.{name}")
        check_column_name(new)
        place = before.index(old)
        names[place] = new
        changed[str(place)] = (stamp, new)
    for field in names:
        if names.count(field) > 1:
            raise InvalidRequest(f"Duplicate field name {field} in type {keyspace}.{name}")
    return msgspec.structs.replace(state, renames=changed)


def check_unused(keyspace: str, name: str, users: Users) -> None:
    """Check that a type can be dropped.

    Raises:
        InvalidRequest: A table or another type uses it.
    """
    for kind, found in (("user types", users.types), ("tables", users.tables)):
        if found:
            raise InvalidRequest(
                f"Cannot drop user type '{keyspace}.{name}' as it is still used by {kind} "
                + ", ".join(found)
            )


def reaches(keyspace: Keyspace, type_name: str, wanted: str) -> bool:
    """Return whether a type mentions another one, also through other user types."""
    waiting = names_in(type_name)
    seen: dict[str, bool] = {}
    by_name = {quoted(known.name): known for known in keyspace.types}
    while waiting:
        mentioned = waiting.pop()
        if mentioned == quoted(wanted):
            return True
        if mentioned in by_name and mentioned not in seen:
            seen[mentioned] = True
            for _, inner in by_name[mentioned].fields:
                waiting += names_in(inner)
    return False
