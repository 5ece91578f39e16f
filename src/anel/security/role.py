"""The stored record of a role: its passwords, memberships and permissions."""

from collections.abc import Iterable
from typing import Literal, NamedTuple

import msgspec

NAME_BYTES_MAX = 256
PASSWORDS_MAX = 16  # Per role. Redis allows several, for rotation without downtime.
KEY_PREFIX = "AWS4/"  # Precedes the id of an access key in `Role.secrets`.
NO_PASSWORD = "nopass"  # Starts the Redis rules of a role that takes any password on that port.
ROLE_ITEM = "role"  # In `Role.declared`: a declaration has created or adopted the role.
_RECREATED_ITEM = "namesake"  # There too: the role of that name may be another.


class Credential(NamedTuple):
    """What a client has logged in with; `id` is a password's stored hash, or a key's id."""

    kind: Literal["password", "key", "nopass"]
    id: str = ""


class Role(msgspec.Struct, frozen=True, omit_defaults=True):
    """A role. On disk and between nodes: fields may be added, never renamed.

    Attributes:
        name: Unique and case-sensitive, although CQL folds the case of unquoted names.
        is_superuser: Whether the role and its members may do everything.
        can_login: Whether clients may log in as this role.
        passwords: Hashes in the format of `anel.security.password`. Any of them is accepted.
        member_of: The roles granted to this one, sorted. It inherits their permissions.
        permissions: Sorted permissions by resource (`anel.security.permissions`).
        redis: Limits on its Redis commands, in the syntax of `ACL SETUSER`; "" if only its
            permissions limit them.
        secrets: The secrets of its access keys (`anel.security.access_keys`), encrypted with a
            key that never enters the ring's log.
        declared: What declarations have given to each role; only one role has this record
            (`anel.runtime.declared.roles`).
        id: Tells it from other roles of its name, in the things that it has created
            (`anel.security.creators`). Empty until it first asks to create one.
    """

    name: str
    is_superuser: bool = False
    can_login: bool = False
    passwords: tuple[str, ...] = ()
    member_of: tuple[str, ...] = ()
    permissions: dict[str, tuple[str, ...]] = {}
    redis: str = ""
    secrets: dict[str, bytes] = {}
    declared: dict[str, tuple[str, ...]] = {}
    id: str = ""

    @property
    def is_open(self) -> bool:
        """Whether the Redis port accepts any password for it, provided that it may log in."""
        return not self.passwords and self.redis.startswith(NO_PASSWORD)

    def accepts(self, credential: Credential) -> bool:
        if credential.kind == "password":
            return credential.id in self.passwords
        if credential.kind == "key":
            return KEY_PREFIX + credential.id in self.secrets
        return self.is_open

    def has_credentials_of(self, other: Role) -> bool:
        """Return whether two states of a role accept the same passwords and keys."""
        return (
            self.passwords == other.passwords
            and self.secrets.keys() == other.secrets.keys()
            and self.is_open == other.is_open
        )

    def shares_credential_with(self, other: Role) -> bool:
        """Return whether two states of a role have a password, a key or `nopass` in common."""
        return (
            any(password in other.passwords for password in self.passwords)
            or any(key in other.secrets for key in self.secrets)
            or (self.is_open and other.is_open)
        )

    def granted(self, resource: str, *permissions: str) -> Role:
        """Return the role with more permissions on a resource."""
        return self._with(resource, {*self.permissions.get(resource, ()), *permissions})

    def revoked(self, resource: str, *permissions: str) -> Role:
        """Return the role with fewer permissions on a resource."""
        return self._with(resource, {*self.permissions.get(resource, ())} - {*permissions})

    def _with(self, resource: str, permissions: set[str]) -> Role:
        kept = {path: held for path, held in self.permissions.items() if path != resource}
        if permissions:
            kept[resource] = tuple(sorted(permissions))
        return msgspec.structs.replace(self, permissions=dict(sorted(kept.items())))


def declared_names(roles: Iterable[Role]) -> set[str]:
    """Return the names of those among a ring's roles that are known to be declared ones."""
    return {
        name
        for role in roles
        for name, items in role.declared.items()
        if ROLE_ITEM in items and _RECREATED_ITEM not in items
    }


def with_recreated(record: Role, names: Iterable[str]) -> Role:
    """Return a record by which no role of these names is ever taken for the declared one.

    A record vouches only for a role that has come with it, so this is for the roles that were there
    first, and for dropped ones.
    """
    doubted = declared_names([record]).intersection(names)
    declared = {
        name: (*items, _RECREATED_ITEM) if name in doubted else items
        for name, items in record.declared.items()
    }
    return msgspec.structs.replace(record, declared=declared)
