"""The rights of the role that has created a bucket, a queue, a topic or a DynamoDB table.

The write that creates such a thing stores the role's id in it. A door compares that id twice: before
it looks at a request, and within the write that changes the thing, since another role may have
taken the name in between.

A later role of the same name has another id. A copy that a restore makes has no creator, or the
role whose damage the operator is mending could delete it.

Source: docs/design/security.md#creators.
"""

from msgspec.structs import replace

from anel.errors import NotAuthorised
from anel.security.permissions import Permission
from anel.security.roles import Changes, Principal, Roles

RIGHTS = frozenset({Permission.ALTER, Permission.ALTER_CONFIGS, Permission.DROP})


def required_creator(principal: Principal, permission: Permission, resource: str) -> str:
    """Return the creator that a thing must have for a principal to get a permission on it.

    Returns "" if the grants alone decide: they allow it anyway, or the role may not create that name.
    """
    if permission not in RIGHTS or principal.may(permission, resource):
        return ""
    role = principal.role
    return role.id if role and principal.may(Permission.CREATE, resource) else ""


def depends_on_id(roles: Roles, name: str) -> bool:
    """Return whether a role may create something that its grants do not let it alter and drop."""
    principal = roles.principal(name)
    return any(
        not all(principal.may(right, resource) for right in (Permission.ALTER, Permission.DROP))
        for role in roles.of(name)
        for resource, held in role.permissions.items()
        if Permission.CREATE in held
    )


def identify(principal: Principal, new_id: str) -> Changes:
    """Assign an id to a principal's role, unless it has one."""
    role = principal.role
    if role is None:
        raise NotAuthorised(f"the role {principal.name} has been dropped")
    return {role.name: replace(role, id=role.id or new_id)}
