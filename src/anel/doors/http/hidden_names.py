"""Takes the names of other roles' data out of the ring's status, which every login may read.

Each node writes its status once for all readers, and its sentences quote keyspaces in many ways.
So the finished status is filtered by word: a keyspace that is named like an ordinary word then
hides that word too, but no new sentence can leak a name.
"""

import re
from typing import Any

import msgspec

from anel.data.dynamodb_rows import KEYSPACE as DYNAMODB
from anel.data.schema.schema import OWNERS, REDIS
from anel.security.permissions import DATA, Permission, keyspace_path, table_path
from anel.security.roles import Principal

HIDDEN = "(hidden)"
_BUILT_IN = frozenset({*OWNERS, REDIS, DYNAMODB})  # They have these names in every ring.
_ON_TABLES = (Permission.SELECT, Permission.MODIFY)
_ON_KEYSPACES = (*_ON_TABLES, Permission.CREATE, Permission.ALTER, Permission.DROP)
_NAME = re.compile(r"(\w++)(\.\w++)?")
# The rest of these sentences may quote any object: a job's error, and the owners of lost parts.
_QUOTING = re.compile(r"(keeps failing to [^:]*+: |They belong to ).*+", re.DOTALL)
_QUOTING_FIELDS = ("last_error", "needed_by", "writing")

type Json = Any


def sees_all_names(who: Principal) -> bool:
    return who.may(Permission.SELECT, DATA)


def may_know(who: Principal, keyspace: str, table: str = "") -> bool:
    """Return whether a role has a permission on a table, or without one on a whole keyspace."""
    if table:
        return any(who.may(each, table_path(keyspace, table)) for each in _ON_TABLES)
    return any(who.may(each, keyspace_path(keyspace)) for each in _ON_KEYSPACES)


def visible_keyspaces(who: Principal, keyspaces: Json) -> list[Json]:
    """Return the `KeyspaceReport`s that a role may see as JSON, each with only its own tables."""
    visible = []
    for keyspace in msgspec.to_builtins(keyspaces):
        name = keyspace["name"]
        tables = [each for each in keyspace["tables"] if may_know(who, name, each)]
        if tables or name in _BUILT_IN or may_know(who, name):
            visible.append(keyspace | {"tables": tables})
    return visible


def visible_status(who: Principal, status: Json) -> Json:
    """Return a node's status, or the joined one, as a role may see it."""
    if sees_all_names(who):
        return status
    report = msgspec.json.decode(msgspec.json.encode(status))
    if not report:  # That node could not make its status.
        return report
    keyspaces = report.pop("keyspaces")
    visible = visible_keyspaces(who, keyspaces)
    for restore in report["restores"]:
        restore["what"] = HIDDEN
    return _without(_names_in(keyspaces) - _names_in(visible), report) | {"keyspaces": visible}


def _names_in(keyspaces: list[Json]) -> set[str]:
    tables = {f"{each['name']}.{table}" for each in keyspaces for table in each["tables"]}
    return tables | {each["name"] for each in keyspaces}


def _without(names: set[str], value: Json, field: str = "") -> Json:
    """Copy a part of a status, with `HIDDEN` in the place of some names."""

    def replace(found: re.Match[str]) -> str:
        return HIDDEN if found[0] in names or found[1] in names else found[0]

    if isinstance(value, dict):
        return {key: _without(names, each, key) for key, each in value.items()}
    if isinstance(value, list):
        return [_without(names, each, field) for each in value]
    if not (value and isinstance(value, str)):
        return value
    if field in _QUOTING_FIELDS:
        return HIDDEN
    # Programs compare states, ids and the other single words.
    if (" " in value and field != "state") or field == "keyspace":
        return _NAME.sub(replace, _QUOTING.sub(rf"\1{HIDDEN}", value))
    return value
