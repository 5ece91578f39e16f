"""The ring's roles as users of the Redis door: who enters, and what each may run.

A role that has Redis rules is held to them. One without, as CQL and `anel role` make them, may do
what the roles it belongs to may, and what its permissions on the table `redis.data` say: SELECT
reads, subscribes and tracks keys; MODIFY writes, publishes, flushes scripts and changes functions;
either runs scripts and functions. A superuser may do everything.
"""

from collections.abc import Callable, Mapping

from anel.doors.resp.acl.guard import NOT_LOGGED_IN, Guard, NotLoggedIn
from anel.doors.resp.acl.key_access import READ, WRITE
from anel.doors.resp.acl.log import AclLog, Denial
from anel.doors.resp.acl.rules import EVERYTHING, CommandNames, Selector, read_rules
from anel.doors.resp.acl.user_change import is_open
from anel.doors.resp.client import DEFAULT_USER, Client
from anel.doors.resp.commands.command import Command
from anel.security.logins import Logins
from anel.security.permissions import Permission, table_path
from anel.security.roles import ANYONE, Principal

_KEYS = table_path("redis", "data")
_OF_EVERYBODY = (
    "-@all",
    "+@connection",
    "-@admin",  # CLIENT LIST shows who else is connected.
    "-client|tracking",
    "+@transaction",
    "+info",
    "+time",
    "+acl|whoami",
)


class AclUsers:
    """Who may do what at the Redis door of one node.

    Args:
        logins: Checks passwords, and has the roles.
        commands: Those of the door, by lower-case name.
        draw: Gives so many bytes that nobody can foresee.

    Attributes:
        logins, commands, draw: As given.
        names: What rules on commands mean.
        log: Who was refused.
    """

    def __init__(
        self, logins: Logins, commands: Mapping[str, Command], draw: Callable[[int], bytes]
    ) -> None:
        self.logins = logins
        self.draw = draw
        self.commands = commands
        self.names = CommandNames(commands)
        self.log = AclLog()
        self._guards: dict[str, Guard] = {}
        logins.roles.listeners.append(self._roles_changed)

    def first(self) -> Principal | None:
        """Return who a new connection is; None: it must log in."""
        return self.logins.at_first or self.without_password(DEFAULT_USER)

    def without_password(self, name: str) -> Principal | None:
        """Return who enters by a name with whatever password; None: the right one is needed."""
        role = self.logins.roles.get(name)
        if role is None:
            return self.logins.at_first if name == DEFAULT_USER else None
        may_enter = role.can_login and is_open(role)
        return self.logins.roles.principal(name) if may_enter else None

    def guard(self, principal: Principal | None) -> Guard | NotLoggedIn | None:
        """Return what somebody is held to; None: to nothing."""
        if principal is None:
            return NOT_LOGGED_IN
        if principal is ANYONE or principal.is_superuser:
            return None
        return self.guard_of(principal.name)

    def refuse_login(self, client: Client, command: str, name: str) -> None:
        """Note that a name and a password did not open."""
        self.log.add(client, Denial("auth", command.encode()), name)

    def guard_of(self, name: str) -> Guard:
        """Return what a role may run."""
        known = self._guards.get(name)
        if known is None:
            known = Guard(self.selectors(name), self.names, self.commands, self.log)
            self._guards[name] = known
        return known

    def selectors(self, name: str) -> list[Selector]:
        """Return the rules that hold for a role, whether it has some of its own or not."""
        roles = self.logins.roles
        own = roles.get(name)
        if own is None:
            return []
        principal = roles.principal(name)
        if principal.is_superuser:
            return [EVERYTHING]
        if own.redis:
            return read_rules(own.redis, self.names)
        found = [_permitted(principal)]
        for role in roles.of(name):
            found += read_rules(role.redis, self.names) if role.redis else ()
        return found

    def _roles_changed(self) -> None:
        """Forget the guards of the roles that a change concerns."""
        for name, guard in list(self._guards.items()):
            if guard.selectors != self.selectors(name):
                del self._guards[name]


def _permitted(principal: Principal) -> Selector:
    """Return what a role's permissions on Redis's table allow."""
    commands: tuple[str, ...] = _OF_EVERYBODY
    access = 0
    if principal.may(Permission.SELECT, _KEYS):
        commands += ("+@read", "+@pubsub", "-publish", "-spublish", "+client|tracking")
        commands += ("+@scripting", "-script|flush", "-@write")
        access |= READ
    if principal.may(Permission.MODIFY, _KEYS):
        commands += ("+@write", "+publish", "+spublish", "+@scripting")
        access |= WRITE
    return Selector({"*": access} if access else {}, ("*",) if access else (), commands)
