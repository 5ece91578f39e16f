"""Maps the ring's roles to Redis users: who may log in, and what each user may run.

A role that has Redis rules is bound by them. A role without any, as created by CQL or `anel
role`, gets the rules of the roles that it belongs to, plus those implied by its permissions on
the table `redis.data`. SELECT allows reading, subscribing and tracking keys. MODIFY allows
writing, publishing, flushing and killing scripts, and changing functions. Either allows running
scripts and functions. ALTER allows changing size limits. A superuser may do everything.

The guest of an open port may run every command but those on users and, by default, scripts.
"""

from collections.abc import Callable, Mapping
from dataclasses import replace

from anel.doors.resp.acl.guard import NOT_LOGGED_IN, Guard, NotLoggedIn
from anel.doors.resp.acl.log import AclLog, Denial
from anel.doors.resp.acl.rules import EVERYTHING, CommandNames, Selector, read_rules
from anel.doors.resp.acl.stale_roles import StaleRolesGuard
from anel.doors.resp.client import DEFAULT_USER, Client
from anel.doors.resp.declarations.command import Command
from anel.doors.resp.declarations.key_access import READ, WRITE
from anel.security.guests import Guest
from anel.security.logins import Logins
from anel.security.permissions import Permission, table_path
from anel.security.role import Credential, Role
from anel.security.roles import ANYONE, Principal

_KEYS = table_path("redis", "data")
_OF_EVERYBODY = (
    "-@all",
    "+@connection",
    "-@admin",  # CLIENT LIST shows who else is connected.
    "-client|tracking",
    "+@transaction",
    "+info",
    "+role",  # Clients of Sentinel check their primary with it.
    # Clients of Redis Cluster find the nodes with these, none of which shows a key.
    *("+cluster|slots", "+cluster|shards", "+cluster|nodes", "+cluster|info"),
    *("+cluster|myid", "+cluster|myshardid", "+cluster|keyslot"),
    "+time",
    "+acl|whoami",
)
_OF_GUESTS = ("+@all", "-acl", "+acl|whoami", "+acl|cat", "+acl|genpass")
_ADVICE_FOR_GUESTS = "; log in, or for scripts see the setting insecure_open_scripts"


class AclUsers:
    """The users of one node's Redis door.

    Args:
        commands: The door's commands, by lower-case name.
        draw: Returns the given number of unpredictable bytes.
    """

    def __init__(
        self, logins: Logins, commands: Mapping[str, Command], draw: Callable[[int], bytes]
    ) -> None:
        self.logins = logins
        self.draw = draw
        self.commands = commands
        self.names = CommandNames(commands)
        self.log = AclLog()
        self.takes_any_login = False  # Under `pytest --anel`, where settings still have theirs.
        self._guards: dict[str, Guard] = {}
        self._guest_guard: Guard | None = None
        logins.roles.listeners.append(self._roles_changed)

    def first(self) -> Principal | None:
        """Return the principal of a new connection, or None if it must log in."""
        logins = self.logins
        return (
            logins.at_first
            or self.without_password(DEFAULT_USER)
            or logins.without_login("resp")
        )

    def without_password(self, name: str) -> Principal | None:
        """Return the principal for a name that needs no password, or None if it needs one."""
        role = self.logins.roles.get(name)
        if role is None:
            may_enter = name == DEFAULT_USER or self.takes_any_login
            return self.logins.without_login("resp") if may_enter else None
        may_enter = role.can_login and role.is_open
        return self.logins.roles.principal(name, Credential("nopass")) if may_enter else None

    def guard(
        self, principal: Principal | None
    ) -> Guard | NotLoggedIn | StaleRolesGuard | None:
        """Return the guard that checks a principal's commands, or None if all are allowed."""
        if principal is None:
            return NOT_LOGGED_IN
        if isinstance(principal, Guest):
            return self._guard_of_guest(principal)
        is_free = principal is ANYONE or principal.is_superuser
        usual = None if is_free else self.guard_of(principal.name)
        if not principal.stale_reason or self.logins.roles.is_provisionally_stale:
            return usual  # While that is provisional, no command arrives and none tries again.
        return StaleRolesGuard(usual, self.commands, principal.stale_reason)

    def _guard_of_guest(self, guest: Guest) -> Guard:
        if self._guest_guard is None:
            rules = _OF_GUESTS if guest.runs_code else (*_OF_GUESTS, "-@scripting")
            selectors = [replace(EVERYTHING, commands=rules)]
            self._guest_guard = Guard(
                selectors, self.names, self.commands, self.log, _ADVICE_FOR_GUESTS
            )
        return self._guest_guard

    def may_configure(self, principal: Principal) -> bool:
        """Return whether Redis rules allow CONFIG SET; ALTER allows it only for size limits."""
        if principal.is_anonymous or principal.is_superuser:
            return True
        selectors = self.selectors(principal.name)
        ruled = [each for each in selectors if each != permitted(principal)]
        return any("config|set" in self.names.allowed(each.commands) for each in ruled)

    def refuse_login(self, client: Client, command: str, name: str) -> None:
        """Record a failed login in the ACL log."""
        self.log.add(client, Denial("auth", command.encode()), name)

    def guard_of(self, name: str) -> Guard:
        """Return a role's guard, which is cached."""
        known = self._guards.get(name)
        if known is None:
            known = Guard(self.selectors(name), self.names, self.commands, self.log)
            self._guards[name] = known
        return known

    def selectors(self, name: str) -> list[Selector]:
        """Return a role's effective selectors: its own, or those derived from its grants."""
        roles = self.logins.roles
        own = roles.get(name)
        if own is None:
            return []
        principal = roles.principal(name)
        if principal.is_superuser:
            return [EVERYTHING]
        if own.redis:
            return read_rules(own.redis, self.names)
        found = [permitted(principal)]
        for role in roles.of(name):
            found += read_rules(role.redis, self.names) if role.redis else ()
        return found

    def selectors_to_extend(self, role: Role) -> list[Selector]:
        """Return the selectors from which ACL SETUSER starts."""
        selectors = self.selectors(role.name)
        if role.redis:
            return selectors
        granted, *inherited = selectors
        return [as_stored_rules(granted), *inherited]

    def _roles_changed(self) -> None:
        """Drop the cached guards of roles whose rules have changed."""
        for name, guard in list(self._guards.items()):
            if guard.selectors != self.selectors(name):
                del self._guards[name]


def as_stored_rules(granted: Selector) -> Selector:
    """Return what grants allow without CONFIG SET, which a rule cannot restrict to size limits."""
    commands = tuple(rule for rule in granted.commands if rule != "+config|set")
    return replace(granted, commands=commands)


def permitted(principal: Principal) -> Selector:
    """Return what a role's permissions on Redis's table allow."""
    commands: tuple[str, ...] = _OF_EVERYBODY
    access = 0
    if principal.may(Permission.SELECT, _KEYS):
        commands += ("+@read", "+@pubsub", "-publish", "-spublish", "+client|tracking")
        commands += (
            "+@scripting",
            "-script|flush",
            "-script|kill",
            "-function|kill",
            "-@write",
        )
        access |= READ
    if principal.may(Permission.MODIFY, _KEYS):
        commands += ("+@write", "+publish", "+spublish", "+@scripting")
        access |= WRITE
    if access == WRITE:
        # These return messages, although Redis's key rules count them as mere writes.
        commands += ("-xclaim", "-xautoclaim")
    if principal.may(Permission.ALTER, _KEYS):
        commands += ("+config|get", "+config|set")
    return Selector({"*": access} if access else {}, ("*",) if access else (), commands)
