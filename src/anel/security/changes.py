"""Operations on roles: each function validates its arguments and returns the changed roles.

The functions read the current roles, and are called again if a concurrent change wins
(`Roles.change`). The caller checks authorization.

Source: Apache Cassandra 5.0, for the rules and the error messages.
"""

from collections.abc import Callable, Iterable
from typing import Any

from msgspec.structs import replace

from anel.errors import InvalidRequest
from anel.security.audit import Actor
from anel.security.permissions import (
    Permission,
    applicable,
    covering,
    parts_of_all,
    pattern_of,
    role_path,
    shown,
)
from anel.security.role import NAME_BYTES_MAX, Role, with_recreated
from anel.security.roles import Changes, Done, Roles


def create(roles: Roles, role: Role, *, creator: str = "") -> Changes:
    """Create a role; if the creator is a role, it gets all permissions on the new one."""
    if roles.get(role.name) is not None:
        raise InvalidRequest(f"{role.name} already exists")
    if not role.name or len(role.name.encode()) > NAME_BYTES_MAX:
        raise InvalidRequest(f"the name of a role has 1 to {NAME_BYTES_MAX} bytes")
    return {role.name: role, **own(roles, role_path(role.name), creator)}


def alter(roles: Roles, name: str, **fields: Any) -> Changes:
    """Set fields of a role."""
    return {name: replace(_known(roles, name, f"Role {name} doesn't exist"), **fields)}


def drop(roles: Roles, name: str) -> Changes:
    """Remove a role, its memberships, and what others were granted on it."""
    _known(roles, name, f"{name} doesn't exist")
    changed = {role.name: _without(role, role_path(name)) for role in roles}
    for role in list(changed.values()):
        members = tuple(each for each in role.member_of if each != name)
        changed[role.name] = with_recreated(replace(role, member_of=members), [name])
    return {**_different(roles, changed), name: None}


def join(roles: Roles, name: str, group: str) -> Changes:
    """Make the role `name` a member of the role `group`."""
    _known(roles, group, f"{group} doesn't exist")
    role = _known(roles, name, f"{name} doesn't exist")
    if any(each.name == group for each in roles.of(name)):
        raise InvalidRequest(f"{name} is a member of {group}")
    if any(each.name == name for each in roles.of(group)):
        raise InvalidRequest(f"{group} is a member of {name}")
    return {name: replace(role, member_of=tuple(sorted({*role.member_of, group})))}


def leave(roles: Roles, name: str, group: str) -> Changes:
    """Remove the role `name` from the role `group`."""
    _known(roles, group, f"{group} doesn't exist")
    role = _known(roles, name, f"{name} doesn't exist")
    if group not in role.member_of:
        raise InvalidRequest(f"{name} is not a member of {group}")
    return {name: replace(role, member_of=tuple(e for e in role.member_of if e != group))}


def grant(roles: Roles, name: str, permissions: Iterable[str], resource: str) -> Changes:
    role = _known(roles, name, f"Role {name} doesn't exist")
    return {name: role.granted(resource, *permissions)}


def revoke(roles: Roles, name: str, permissions: Iterable[str], resource: str) -> Changes:
    role = _known(roles, name, f"Role {name} doesn't exist")
    if Permission.ALL in role.permissions.get(resource, ()):  # ALL would still imply them.
        role = role.revoked(resource, Permission.ALL).granted(resource, *parts_of_all(resource))
    return {name: role.revoked(resource, *permissions)}


def assign_owner(
    roles: Roles,
    resource: str,
    owner: str,
    done: Done,
    *,
    by: Actor,
    is_superseded: Callable[[], bool],
) -> None:
    """Make the creator of a keyspace or table its owner; an empty `owner` clears all grants.

    Call it right after the change of the schema, with which this node has caught up.

    Args:
        is_superseded: Returns whether the name has been dropped or created again since that
            change, as may happen while this node stands still. Its grants then stay as they are.
    """

    def make() -> Changes:
        return {} if is_superseded() else own(roles, resource, owner)

    if make():
        roles.change(f"{shown(resource)} belongs to {owner or 'nobody'}", make, done, by=by)
    else:
        done(None)


def own(roles: Roles, resource: str, owner: str) -> Changes:
    """Grant the owner all permissions on a new resource, and revoke those of all other roles.

    Any existing grants were made for a dropped resource of the same name.
    """
    changed = {role.name: _without(role, resource) for role in roles}
    if owner in changed:
        changed[owner] = changed[owner].granted(resource, *applicable(resource))
    return _different(roles, changed)


def _known(roles: Roles, name: str, refusal: str) -> Role:
    role = roles.get(name)
    if role is None:
        raise InvalidRequest(refusal)
    return role


def _without(role: Role, resource: str) -> Role:
    """Remove the grants on a resource and below it, except grants on the names of a `Kind`."""
    kept = {
        path: held
        for path, held in role.permissions.items()
        if pattern_of(path) or resource not in covering(path)
    }
    return replace(role, permissions=kept)


def _different(roles: Roles, changed: dict[str, Role]) -> dict[str, Role | None]:
    return {name: role for name, role in changed.items() if role != roles.get(name)}
