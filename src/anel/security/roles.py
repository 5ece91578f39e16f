"""The ring's roles in each node's memory, and the principals that sessions hold.

Each request is checked with `Principal.may`. A principal collects the grants of its roles again
after any role has changed, so a change applies to open sessions as soon as it reaches the node.

A session's principal also remembers its password or key. Once that is removed, the session cannot
give the role another, or whoever has stolen it could let themselves in again
(docs/design/security.md#withdrawing-access).
"""

from collections.abc import Callable, Iterator, Mapping

from anel.env import Callback
from anel.errors import InvalidRequest, NotAuthorised, NotReady, RequestFailed, RequestRefused
from anel.request_context import check_not_cancelled
from anel.security.audit import THE_NODE, Actor, Origin, log_change
from anel.security.permissions import Kind, Permission, covering, pattern_of, sufficient
from anel.security.role import Credential, Role

type Changes = Mapping[str, Role | None]
"""The new state of roles by name; None removes a role."""
type Make = Callable[[], Changes]
"""Computes changes from the current roles; may raise RequestRefused.

It is called again if a concurrent change wins.
"""
type Done = Callable[[RequestRefused | RequestFailed | None], None]


class RoleContext:
    """Implements `anel.request_context.RequestContext` for the requests that a role has begun so far."""

    __slots__ = ("is_cancelled",)

    def __init__(self) -> None:
        self.is_cancelled = False


class Roles:
    """Roles in local memory; `anel.metadata.roles` replicates them to all nodes.

    Args:
        is_away: Returns whether the node may have missed changes. If a role loses a right by one
            that arrives meanwhile, the context of its requests is cancelled.

    Attributes:
        stale_reason: Why the roles may be outdated, so that no role gets data from this node; empty
            while they are trusted (`anel.node.returning.role_lease`).
        is_provisionally_stale: Whether the node has only just woken, so that its peers may yet
            confirm the roles. Clients then wait: their input is held back, and they lose no
            subscription.
        version: Grows with each change, also of `stale_reason`.
        has_cancelled: Whether a context was ever cancelled, so that contexts must be asked.
        when_changing: Called before each such change.
        listeners: Called after each such change.
        when_recreated: Called with the name of each role that `replace_all` takes for a new one.
    """

    def __init__(self, is_away: Callable[[], bool] = bool) -> None:
        self._by_name: dict[str, Role] = {}
        self._principals: dict[str, dict[Credential | None, Principal]] = {}
        self.stale_reason = ""
        self.is_provisionally_stale = False
        self.version = 0
        self._is_away = is_away
        self.has_cancelled = False
        self._rights_before: list[tuple[Principal, set[tuple[str, str]]]] = []
        self.when_changing: list[Callback] = []
        self.listeners: list[Callable[[], None]] = []
        self.when_recreated: list[Callable[[str], None]] = []

    def __iter__(self) -> Iterator[Role]:
        """Iterate over all roles in order of name."""
        return iter([role for _, role in sorted(self._by_name.items())])

    @property
    def is_empty(self) -> bool:
        return not self._by_name

    def get(self, name: str) -> Role | None:
        return self._by_name.get(name)

    def principal(self, name: str, credential: Credential | None = None) -> Principal:
        """Return the principal of an existing role; all sessions of one credential share one."""
        try:
            return self._principals[name][credential]
        except KeyError:
            assert name in self._by_name
        of_role = None if credential is None else self.principal(name)
        principal = Principal(name, self, credential, of_role)
        self._principals.setdefault(name, {})[credential] = principal
        return principal

    def copy(self) -> Roles:
        """Return the present roles as a local copy, which later changes do not reach."""
        copy = Roles()
        copy.take(self._by_name)
        return copy

    def when_known(self, callback: Callback) -> None:
        """Call back once this node knows the roles; a joining node must receive them first."""
        callback()

    def catch_up(self, done: Done) -> None:
        """Wait until this node has all changes that are committed by now."""
        done(None)

    def change(
        self,
        summary: str,
        make: Make,
        done: Done,
        *,
        by: Actor = THE_NODE,
        is_restore: bool = False,
    ) -> None:
        """Change roles and log the change; `done` is called once, with None on success.

        If `make` changes nothing or raises a refusal, the answer waits until this node has caught
        up with the ring. So every check of the present roles belongs into `make`.

        Args:
            summary: A description of the change, for the log.
            is_restore: The caller answers for the size of all roles (`RESTORE_SPARE_BYTES`).
        """
        logged = ""

        def differences() -> Changes:
            nonlocal logged
            check_not_cancelled(by.context)
            changes = {name: role for name, role in make().items() if role != self.get(name)}
            for name, role in changes.items():
                if role is None and self._by_name[name].declared:
                    raise InvalidRequest(
                        f"{name} cannot be dropped: it keeps declarations from granting again "
                        "what was revoked"
                    )
            self._check_credential(by, changes)
            if changes:
                is_grave = any(map(self._makes_superuser, filter(None, changes.values())))
                logged = summary + " (this makes a superuser)" * is_grave
            return changes

        def decided(outcome: RequestRefused | RequestFailed | None) -> None:
            if logged:
                log_change(by, logged, outcome)
            done(outcome)

        self._decide(summary, differences, decided, is_restore=is_restore)

    def _check_credential(self, by: Actor, changes: Changes) -> None:
        """Refuse to change a role's credentials for a client whose own has been removed."""
        if by.credential is None or by.name not in changes:
            return
        present, changed = self.get(by.name), changes[by.name]
        if present is not None and present.accepts(by.credential):
            return
        if present is None or changed is None or not changed.has_credentials_of(present):
            raise NotAuthorised(
                f"the password or key of this connection has been removed from {by.name}; "
                "log in again to change that role's passwords or keys"
            )

    def _makes_superuser(self, role: Role) -> bool:
        groups = [each for name in role.member_of for each in self.of(name)]
        was_one = any(each.is_superuser for each in self.of(role.name))
        return not was_one and any(each.is_superuser for each in (role, *groups))

    def _decide(self, summary: str, make: Make, done: Done, *, is_restore: bool) -> None:
        try:
            self.take(make())
        except RequestRefused as refusal:
            done(refusal)
        else:
            done(None)

    def take(self, changes: Changes) -> None:
        """Apply committed changes and notify the listeners."""
        self._begin_change()
        self._apply(changes)

    def _begin_change(self) -> None:
        if self._is_away():
            logins = (
                each for of_role in self._principals.values() for each in of_role.values()
            )
            self._rights_before = [(each, each.rights()) for each in logins]
        for callback in self.when_changing:
            callback()

    def _apply(self, changes: Changes) -> None:
        for name, role in changes.items():
            if role is None:
                self._by_name.pop(name, None)
                self._principals.pop(name, None)
            else:
                self._by_name[name] = role
                self._forget_removed_credentials(role)
        self.version += 1
        while self._rights_before:
            login, rights = self._rights_before.pop()
            if not rights <= login.rights():
                login.cancel_requests()
                self.has_cancelled = True
        for listener in list(self.listeners):
            listener()

    def set_stale_reason(self, reason: str, *, is_provisional: bool = False) -> None:
        """Set `stale_reason`, and make the doors check their clients again."""
        self._begin_change()
        self.stale_reason, self.is_provisionally_stale = reason, is_provisional
        self._apply({})

    def replace_all(self, roles: list[Role]) -> None:
        """Jump to a later state of all roles, without knowing the changes that led to it.

        A role that has none of its former credentials may have been dropped and created again,
        so its sessions are treated like those of a dropped role.
        """
        self._begin_change()
        for role in roles:
            former = self.get(role.name)
            if (
                former is not None
                and former != role
                and not role.shares_credential_with(former)
            ):
                self._principals.pop(role.name, None)
                for callback in self.when_recreated:
                    callback(role.name)
        gone = {role.name: None for role in self}
        self._apply(gone | {role.name: role for role in roles})

    def _forget_removed_credentials(self, role: Role) -> None:
        principals = self._principals.get(role.name, {})
        for credential in list(principals):
            if credential is not None and not role.accepts(credential):
                del principals[credential]

    def of(self, name: str) -> list[Role]:
        """Return a role and all roles granted to it, transitively; empty if it is unknown."""
        found: dict[str, Role] = {}
        waiting = [name]
        while waiting:
            role = self._by_name.get(waiting.pop())
            if role is not None and role.name not in found:
                found[role.name] = role
                waiting.extend(reversed(role.member_of))
        return list(found.values())


class Principal:
    """The identity of a session: a role, with the permissions that it holds and inherits.

    Args:
        credential: What the session has logged in with; None for the role as such.
        of_role: The principal of the role as such, which tells it from a later role of its name.
    """

    __slots__ = (
        "_context",
        "_held",
        "_is_superuser",
        "_of_role",
        "_prefix_lengths",
        "_roles",
        "_version",
        "credential",
        "name",
    )

    def __init__(
        self,
        name: str,
        roles: Roles,
        credential: Credential | None = None,
        of_role: Principal | None = None,
    ) -> None:
        self.name = name
        self.credential = credential
        self._of_role = of_role
        self._roles = roles
        # A session outlives its password, and `Roles` then forgets its principal.
        has_own = of_role is None or (credential is not None and credential.kind == "key")
        self._context = RoleContext() if has_own else None
        self._version = -1
        self._is_superuser = False
        self._held: dict[str, set[str]] = {}  # By resource, from all its roles.
        self._prefix_lengths: list[int] = []

    @property
    def version(self) -> int:
        """The version of the roles. Cached permission checks are stale once it changes."""
        return self._roles.version

    @property
    def is_superuser(self) -> bool:
        """Whether the principal may do everything."""
        self._refresh()
        return self._is_superuser

    @property
    def is_anonymous(self) -> bool:
        """Whether the client is served without a login."""
        return isinstance(self, Anyone) and not self.is_superuser

    @property
    def role(self) -> Role | None:
        """The present state of its role; None once that is dropped, even if the name is reused."""
        role = self._roles.get(self.name)
        if role is None or self._roles.principal(self.name) is not (self._of_role or self):
            return None
        return role

    @property
    def stale_reason(self) -> str:
        """See `Roles.stale_reason`; empty for a guest or the owner, whose rights no role gives."""
        return self._roles.stale_reason

    @property
    def context(self) -> RoleContext | None:
        """The context for a request that is admitted now; None for a guest or the owner."""
        if self._context is None and self._of_role is not None:
            return self._of_role.context
        return self._context

    def cancel_requests(self) -> None:
        """Stop the writes of the requests that were admitted so far."""
        if self._context is not None:
            self._context.is_cancelled, self._context = True, RoleContext()

    def check_lease(self) -> None:
        """Raise `NotReady` if this node does not trust its roles; call it before serving data."""
        if self._roles.stale_reason:
            raise NotReady(self._roles.stale_reason)

    @property
    def hidden_secret(self) -> bytes:
        """Bytes that every node knows of this login, but no client; empty if it has no credential.

        A password's stored hash has a random salt, which is never shown. It stays with the session,
        also after the role has got another password.
        """
        if self.credential is not None and self.credential.kind == "password":
            return self.credential.id.encode()
        role = self.role or Role(self.name)
        return "".join(role.passwords).encode() + b"".join(role.secrets.values())

    def actor(self, origin: Origin) -> Actor:
        """Return the principal as the author of a change of roles."""
        return Actor(self.name, origin, self.credential, self.context)

    def may(self, permission: Permission, resource: str) -> bool:
        """Return whether the principal has a permission on a resource.

        A principal whose role was dropped has no permissions, even if the name is reused. LOGIN
        is checked only at login.
        """
        self._refresh()
        if self._is_superuser:
            return True
        wanted = sufficient(permission, resource)
        for path in covering(resource, self._prefix_lengths):
            if path in self._held and not self._held[path].isdisjoint(wanted):
                return True
        return False

    def may_on_some(self, permission: Permission, kind: Kind) -> bool:
        """Return whether the principal has a permission on at least one name of a kind."""
        return self.may(permission, kind.prefix_path()) or any(
            pattern.kind is kind and self.may(permission, pattern.path)
            for pattern in filter(None, map(pattern_of, self._held))
        )

    def rights(self) -> set[tuple[str, str]]:
        """Return everything that gives it access; a change that removes none takes nothing away.

        Redis rules count as a whole, and so does their absence, since new rules may also forbid.
        """
        role, credential = self.role, self.credential
        if role is None:
            return set()
        rights = {("own Redis rules", role.redis)}
        if credential is not None and credential.kind == "key" and role.accepts(credential):
            rights.add(("access key", credential.id))
        if not self._roles.stale_reason or self._roles.is_provisionally_stale:
            rights.add(("lease", ""))
        for each in self._own_roles():
            if each.is_superuser:
                rights.add(("superuser", ""))
            if each.redis:
                rights.add(("Redis rules", each.redis))
            for path, held in each.permissions.items():
                rights.update((permission, path) for permission in held)
        return rights

    def _refresh(self) -> None:
        if self._version == self._roles.version:
            return
        self._version, self._held, roles = self._roles.version, {}, self._own_roles()
        self._is_superuser = any(role.is_superuser for role in roles)
        for role in roles:
            for path, held in role.permissions.items():
                self._held.setdefault(path, set()).update(held)
        patterns = filter(None, map(pattern_of, self._held))
        lengths = [len(each.name) for each in patterns if each.is_prefix]
        self._prefix_lengths = sorted(dict.fromkeys(lengths), reverse=True)

    def _own_roles(self) -> list[Role]:
        return [] if self.role is None else self._roles.of(self.name)


class Anyone(Principal):
    """An anonymous client where login is not required; it may do anything but manage roles."""

    __slots__ = ()

    def __init__(self, name: str = "anonymous") -> None:
        super().__init__(name, Roles())
        self._context = None

    def may(self, permission: Permission, resource: str) -> bool:
        return True


class Owner(Anyone):
    """The principal of a local command that can read the node's data folder; a superuser."""

    __slots__ = ()

    @property
    def is_superuser(self) -> bool:
        return True


ANYONE = Anyone()
NOBODY = Principal("anonymous", Roles())  # A client without a login where one is required.
OWNER = Owner("(owner)")
