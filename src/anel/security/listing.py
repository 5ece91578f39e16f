"""Describes all that a role may do, for `anel role list` and the console."""

from collections.abc import Mapping, Sequence
from typing import Any

from anel.security.access_keys import ids_of
from anel.security.permissions import shown
from anel.security.role import NO_PASSWORD, Role
from anel.security.roles import Roles

COLUMNS = ("role", "login", "may", "member of", "access keys")


def report(roles: Roles, role: Role) -> dict[str, Any]:
    """Return a role for JSON, with what it inherits from each role that it belongs to."""
    return {
        "name": role.name,
        "superuser": role.is_superuser,
        "login": role.can_login,
        "member_of": role.member_of,
        "permissions": role.permissions,
        "access_keys": ids_of(role),
        "redis_rules": _rules_of(role),
        "redis_nopass": role.is_open,
        "inherited": [_inherited(role, group) for group in roles.of(role.name)[1:]],
    }


def _inherited(role: Role, group: Role) -> dict[str, Any]:
    return {
        "from": group.name,
        "superuser": group.is_superuser,
        "permissions": group.permissions,
        # A role that has rules of its own inherits none.
        "redis_rules": "" if role.redis else _rules_of(group),
    }


def cells(role: Mapping[str, Any], *, separator: str) -> tuple[str, ...]:
    """Format a report as one text for each of `COLUMNS`."""
    login = "yes" if role["login"] else "no"
    if role["login"] and role["redis_nopass"]:
        login += ", in Redis without a password"
    return (
        role["name"],
        login,
        separator.join(_rights(role)) or "-",
        ", ".join(role["member_of"]) or "-",
        ", ".join(role["access_keys"]) or "-",
    )


def _rights(role: Mapping[str, Any]) -> list[str]:
    if role["superuser"]:
        return ["everything"]
    rights = _grants(role["permissions"])
    for group in role["inherited"]:
        through = f" (through {group['from']})"
        if group["superuser"]:
            return ["everything" + through]
        rights += [grant + through for grant in _grants(group["permissions"])]
        if group["redis_rules"]:
            rights.append(f"in Redis{through}: {group['redis_rules']}")
    if role["redis_rules"]:
        rights.append(f"in Redis, whatever its grants: {role['redis_rules']}")
    return rights


def _grants(permissions: Mapping[str, Sequence[str]]) -> list[str]:
    return [f"{', '.join(held)} on {shown(path)}" for path, held in permissions.items()]


def _rules_of(role: Role) -> str:
    return role.redis.removeprefix(NO_PASSWORD).lstrip()
