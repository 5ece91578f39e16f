"""Checks, creates and compares the declared roles, with their passwords, grants and access keys.

The ring applies each item of a role only once, so what an operator has revoked or dropped stays
so. The role `RECORD` lists the applied items. An item and its record are one entry of the ring's
log, so neither a crash nor another node can come between them.

A new ring may have applied its declaration before it is restored, so `anel restore --roles` gives a
declared role its former id. The record vouches only for a role that has come with it. It marks any
other name for good: that of a role which was there before, and that of a dropped one.
"""

import shlex
from collections.abc import Callable, Iterator
from functools import partial
from typing import NamedTuple

from msgspec.structs import replace

from anel.config.declaration import DeclaredRole
from anel.doors.kit.door import Difference, PostponedError
from anel.doors.kit.ring import call
from anel.errors import ConfigurationError, InvalidRequest, NotReady
from anel.node.node import Node
from anel.node.own_states import nodes_without_key
from anel.runtime.admin.role_orders import check_resource, shared_key
from anel.security import access_keys, changes
from anel.security.encryption import EncryptionKeys
from anel.security.logins import Logins
from anel.security.password import digest_of
from anel.security.permissions import pattern_of, permissions_named, resource_named, written
from anel.security.role import ROLE_ITEM, Role, with_recreated
from anel.security.roles import Changes, Roles

RECORD = "anel_declared"  # On disk, as are the names of the items: never change.
_PASSWORD, _SUPERUSER = "password", "superuser"
_MEMBER, _KEY = "member of ", "access key "  # Each is followed by a name.


class Item(NamedTuple):
    """One thing that is given to a role once.

    Attributes:
        apply: Returns the changes of the given roles that give it.
    """

    role: str
    name: str
    apply: Callable[[Roles], Changes]


def check_roles(declared: dict[str, DeclaredRole], *, has_encryption_keys: bool) -> None:
    """Raise `ConfigurationError` for a role that no ring could have."""
    owners: dict[str, str] = {}
    for name, role in declared.items():
        try:
            _check(name, role, owners)
        except InvalidRequest as error:
            raise ConfigurationError(f"the declared role {name}: {error.text}") from error
        if role.access_key and not has_encryption_keys:
            raise ConfigurationError(
                f"the access keys of the declared role {name} need the setting encryption_keys"
            )


def _check(name: str, role: DeclaredRole, owners: dict[str, str]) -> None:
    changes.create(Roles(), Role(name))
    if name == RECORD:
        raise InvalidRequest("this name is reserved")
    list(_grants(role))
    if len(role.access_key) > access_keys.KEYS_MAX:
        raise InvalidRequest(f"a role has at most {access_keys.KEYS_MAX} access keys")
    for key_id in role.access_key:
        access_keys.check_id(key_id)
        if owners.setdefault(key_id, name) != name:
            raise InvalidRequest(
                f"the access key {key_id} is declared for {owners[key_id]} too"
            )


def _grants(role: DeclaredRole) -> Iterator[tuple[str, str]]:
    """Yield each permission of a role with the path of its resource."""
    for text, names in role.grants.items():
        resource = resource_named(text)
        if pattern := pattern_of(resource):
            pattern.check()
        for permission in permissions_named([name.upper() for name in names], resource):
            yield permission, resource


class DeclaredRoles:
    """Applies the items of the declared roles that the ring has not recorded.

    Attributes:
        items, keys: Keys come last and apart, since they may have to wait for other nodes.
    """

    def __init__(
        self,
        declared: dict[str, DeclaredRole],
        node: Node,
        logins: Logins,
        encryption: EncryptionKeys,
    ) -> None:
        self._declared = declared
        self._node = node
        self._logins = logins
        self._encryption = encryption
        self._hashes: dict[str, str] = {}  # By role.
        self._fingerprint = ""
        # All roles come first, since the other items may name any of them.
        self.items = [Item(name, ROLE_ITEM, partial(self._create, name)) for name in declared]
        self.items += [item for name in declared for item in self._items_of(name)]
        self.keys = [
            Item(name, _KEY + key_id, partial(self._add_key, name, key_id))
            for name, role in declared.items()
            for key_id in role.access_key
        ]

    async def create_roles(self) -> bool:
        missing = self._missing(self.items)
        for item in missing:
            if item.name == _PASSWORD and item.role not in self._hashes:
                digest = digest_of(self._declared[item.role].password)
                self._hashes[item.role] = await call(partial(self._logins.store, digest))
        return bool(missing) and await self._commit("roles", missing)

    async def create_keys(self) -> bool:
        if self._missing(self.items):
            raise PostponedError("their roles do not exist yet")
        missing = self._missing(self.keys)
        if missing or self._unreadable_keys():
            self._fingerprint = self._shared_key()
        has_changed = bool(missing) and await self._commit("access keys", missing)
        for name, key_id in self._unreadable_keys():
            summary = f"the access key {key_id} has its declared secret again"
            await call(
                partial(
                    self._node.roles.change, summary, partial(self._renew_key, name, key_id)
                )
            )
        return has_changed

    def _unreadable_keys(self) -> list[tuple[str, str]]:
        """List the role and id of each declared key that no node can decrypt, as after a restore."""
        node = self._node
        peers = [each for each in node.ring.members if each != node.settings.node]
        return [
            (role.name, key_id)
            for role in filter(None, map(node.roles.get, self._declared))
            for key_id, fingerprint in access_keys.fingerprints_of(role).items()
            if key_id in self._declared[role.name].access_key
            and fingerprint not in self._encryption.fingerprints
            and nodes_without_key(fingerprint, peers, node.membership) == peers
        ]

    def _renew_key(self, name: str, key_id: str) -> Changes:
        # An operator may have dropped the key meanwhile.
        is_needed = (name, key_id) in self._unreadable_keys()
        return self._put_key(name, key_id, self._node.roles) if is_needed else {}

    def _record(self) -> dict[str, tuple[str, ...]]:
        return (self._node.roles.get(RECORD) or Role(RECORD)).declared

    def _missing(self, items: list[Item]) -> list[Item]:
        """Return the items that are not recorded. The record only grows, so this needs no quorum."""
        roles = self._node.roles
        recorded = {(role, name) for role, names in self._record().items() for name in names}
        return [
            item
            for item in items
            if (item.role, item.name) not in recorded
            and not ((item.role, ROLE_ITEM) in recorded and roles.get(item.role) is None)
        ]

    async def _commit(self, what: str, items: list[Item]) -> bool:
        roles, has_changed = self._node.roles, False

        def make() -> Changes:
            nonlocal has_changed
            missing, draft = self._missing(items), Roles()
            has_changed = bool(missing)
            if not missing:
                return {}
            draft.take({role.name: role for role in roles})
            record = roles.get(RECORD) or Role(RECORD)
            applied = dict(record.declared)
            for item in missing:
                try:
                    draft.take(item.apply(draft))
                except InvalidRequest as error:
                    raise InvalidRequest(f"role {item.role}: {error.text}") from error
                applied[item.role] = (*applied.get(item.role, ()), item.name)
            adopted = [it.role for it in missing if it.name == ROLE_ITEM and roles.get(it.role)]
            draft.take({RECORD: with_recreated(replace(record, declared=applied), adopted)})
            return {role.name: role for role in draft}

        names = ", ".join(dict.fromkeys(item.role for item in items))
        await call(partial(roles.change, f"the declared {what} are applied to {names}", make))
        return has_changed

    def _shared_key(self) -> str:
        node = self._node
        try:
            return shared_key(node, self._encryption)
        except InvalidRequest as error:
            # Nodes that lack the key get it by a restart, which may be waiting for this node.
            told = map(node.membership.endpoint, node.ring.members)
            is_known = all(each is not None and "release" in each.states for each in told)
            raise (PostponedError if is_known else NotReady)(error.text) from error

    # The items.

    def _items_of(self, name: str) -> Iterator[Item]:
        role = self._declared[name]
        if role.password:
            yield Item(name, _PASSWORD, partial(self._set_password, name))
        if role.superuser:
            yield Item(name, _SUPERUSER, partial(changes.alter, name=name, is_superuser=True))
        for group in dict.fromkeys(role.member_of):
            yield Item(name, _MEMBER + group, partial(_join, name, group))
        for permission, resource in dict.fromkeys(_grants(role)):
            grant = partial(self._grant, name, permission, resource)
            yield Item(name, f"{permission} on {resource}", grant)

    def _create(self, name: str, roles: Roles) -> Changes:
        role = Role(name, can_login=self._declared[name].login)
        return {} if roles.get(name) else changes.create(roles, role)

    def _set_password(self, name: str, roles: Roles) -> Changes:
        role = roles.get(name)
        if role is not None and role.passwords:
            return {}
        return changes.alter(roles, name, passwords=(self._hashes[name],))

    def _grant(self, name: str, permission: str, resource: str, roles: Roles) -> Changes:
        check_resource(resource, self._node.schema, roles)
        return changes.grant(roles, name, [permission], resource)

    def _add_key(self, name: str, key_id: str, roles: Roles) -> Changes:
        owner = next((role for role in roles if key_id in access_keys.ids_of(role)), None)
        if owner is not None and owner.name != name:
            raise InvalidRequest(f"the access key {key_id} belongs to {owner.name}")
        return self._put_key(name, key_id, roles) if owner is None else {}

    def _put_key(self, name: str, key_id: str, roles: Roles) -> Changes:
        secret = self._declared[name].access_key[key_id].secret.encode()
        encrypted = self._encryption.encrypt(secret, self._fingerprint)
        return access_keys.add(roles, name, key_id, encrypted)

    # What the ring has instead.

    def names(self) -> list[str]:
        """List the roles that are declared, or ever were."""
        return list({**self._declared, **self._record()})

    async def compare(self, name: str) -> list[Difference]:
        """List how a role differs. Only `anel role` ends that, since a right may have leaked."""
        declared, role = self._declared.get(name), self._node.roles.get(name)
        if role is None:
            is_dropped = declared is not None and name in self._record()
            return [Difference("it was dropped", _command("add", name))] * is_dropped
        if declared is None:
            return [Difference("it was removed from the declaration", _command("drop", name))]
        found = []
        if role.is_superuser != declared.superuser:
            text = f"it is {'a' if role.is_superuser else 'not a'} superuser"
            option = "--superuser" if declared.superuser else "--no-superuser"
            found.append(Difference(text, _command("alter", name, option)))
        if role.can_login != declared.login:
            text = f"it {'can' if role.can_login else 'cannot'} log in"
            option = "--login" if declared.login else "--no-login"
            found.append(Difference(text, _command("alter", name, option)))
        if declared.password and not await self._has_password(name, declared.password):
            remedy = (
                f"{_command('password', name)}; if it has leaked, declare the new one instead"
            )
            found.append(Difference("it has another password", remedy))
        return [*found, *self._right_differences(role), *self._key_differences(role)]

    def _right_differences(self, role: Role) -> Iterator[Difference]:
        """Compare the rights that were ever declared; those that were granted by hand may stay."""
        declared = {item.name for item in self._items_of(role.name)}
        groups = [each.name for each in self._node.roles.of(role.name)[1:]]
        permissions: dict[tuple[bool, str], list[str]] = {}
        for item in self._record().get(role.name, ()):
            is_declared = item in declared
            permission, _, resource = item.partition(" on ")
            if (group := item.removeprefix(_MEMBER)) != item:
                if is_declared and group not in groups:
                    yield Difference(f"it is not a {item}", _command("grant", role.name, group))
                elif not is_declared and group in role.member_of:
                    yield Difference(f"it is a {item}", _command("revoke", role.name, group))
            elif resource and is_declared != (permission in role.permissions.get(resource, ())):
                permissions.setdefault((is_declared, written(resource)), []).append(permission)
        for (is_declared, resource), some in permissions.items():
            state, verb = ("lacks", "grant") if is_declared else ("has", "revoke")
            command = _command(verb, role.name, ",".join(some), "--on", resource)
            yield Difference(f"it {state} {', '.join(some)} on {resource}", command)

    def _key_differences(self, role: Role) -> Iterator[Difference]:
        keys = access_keys.AccessKeys(self._node.roles, self._encryption)
        given = self._record().get(role.name, ())
        anew = "give the key a new id there"
        for key_id in (item.removeprefix(_KEY) for item in given if item.startswith(_KEY)):
            key = self._declared[role.name].access_key.get(key_id)
            if key_id not in access_keys.ids_of(role):
                if key is not None:
                    yield Difference(f"its access key {key_id} was dropped", anew)
            elif key is None:
                command = _command("drop-key", role.name, key_id)
                yield Difference(f"it has the access key {key_id}", command)
            elif (found := keys.find(key_id)) and found[1] != key.secret.encode():
                yield Difference(f"its access key {key_id} has another secret", anew)

    async def _has_password(self, name: str, password: str) -> bool:
        role = self._node.roles.get(name)
        if role is not None and self._hashes.get(name) in role.passwords:
            return True
        return bool(await call(partial(self._logins.find, name, digest_of(password))))


def _command(*words: str) -> str:
    return f"run `anel role {shlex.join(words)}`"


def _join(name: str, group: str, roles: Roles) -> Changes:
    is_member = any(each.name == group for each in roles.of(name)[1:])
    return {} if is_member else changes.join(roles, name, group)
