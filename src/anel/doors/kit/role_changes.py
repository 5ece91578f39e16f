"""Warns when a change of a role does less than it seems to, for CQL and for `anel role`.

A revoked right may remain through another grant, or in Redis rules, which no grant or revoke
changes.

Source: docs/design/security.md#withdrawing-access.
"""

from collections.abc import Iterator, Sequence
from itertools import islice
from typing import Protocol

from anel.registry import REDIS_RULES, load
from anel.security import changes
from anel.security.permissions import Permission, shown
from anel.security.roles import Changes, Make, Roles

_WARNINGS_MAX = 20  # A role may have thousands of members.


class RedisRules(Protocol):
    """Compares the Redis rules of roles with their grants."""

    def warnings(self, before: Roles, after: Roles, name: str) -> Iterator[str]:
        """Say where rules keep a change of a role from taking effect on it or its members."""

    def trimmed(self, roles: Roles, name: str) -> str:
        """Return a role's rules without what its grants and memberships do not allow."""


def redis_rules() -> RedisRules:
    rules: RedisRules = load(REDIS_RULES)()
    return rules


class CheckedChange:
    """A change of the role `name`. Pass `make` to `Roles.change`, and then ask for `warnings`."""

    def __init__(self, roles: Roles, name: str, make: Make) -> None:
        self._roles = roles
        self._name = name
        self._make = make
        self._before = Roles()

    def make(self) -> Changes:
        self._before = self._roles.copy()
        return self._make()

    @property
    def replaced_rules(self) -> str:
        """The role's former Redis rules if the change has replaced them, or else ""."""
        before, after = self._before.get(self._name), self._roles.get(self._name)
        return before.redis if before and after and before.redis != after.redis else ""

    def warnings(self) -> list[str]:
        found = list(islice(self._find_warnings(), _WARNINGS_MAX + 1))
        if len(found) > _WARNINGS_MAX:
            found[-1] = "further roles are affected in the same way; see `anel role list`"
        return found

    def _find_warnings(self) -> Iterator[str]:
        yield from self._still_inherited()
        if self.replaced_rules or any(role.redis for role in self._roles):
            yield from redis_rules().warnings(self._before, self._roles, self._name)

    def _still_inherited(self) -> Iterator[str]:
        name = self._name
        before, after = self._before.get(name), self._roles.get(name)
        if before is None or after is None:
            return
        for group in self._roles.of(name)[1:]:
            if group.name in before.member_of and group.name not in after.member_of:
                yield f"{name} still belongs to {group.name} through another role"
            if group.is_superuser and before.is_superuser and not after.is_superuser:
                yield f"{name} is still a superuser through {group.name}"


class CheckedRevoke(CheckedChange):
    """A revoke of permissions. It warns even if they were not granted, or are revoked already."""

    def __init__(
        self, roles: Roles, name: str, permissions: Sequence[Permission], resource: str
    ) -> None:
        super().__init__(
            roles, name, lambda: changes.revoke(roles, name, permissions, resource)
        )
        self._permissions = permissions
        self._resource = resource

    def make(self) -> Changes:
        revoked = super().make()
        granted = changes.grant(self._before, self._name, self._permissions, self._resource)
        self._before.take(granted)
        return revoked

    def _still_inherited(self) -> Iterator[str]:
        if self._roles.get(self._name) is None:
            return
        principal = self._roles.principal(self._name)
        kept = [each for each in self._permissions if principal.may(each, self._resource)]
        if kept:
            yield (
                f"{self._name} still has {', '.join(kept)} on {shown(self._resource)}, through "
                "another grant or role, or as a superuser; see `anel role list`"
            )
