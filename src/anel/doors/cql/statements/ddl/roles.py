"""Statements about roles: authorized when they run, then committed to the ring's log.

CREATE ROLE needs CREATE on all roles. ALTER and DROP ROLE need that permission on the role,
except to change one's own password. Granting or revoking a role needs AUTHORIZE on it. Granting
or revoking permissions needs AUTHORIZE and those permissions on the resource. LIST needs
DESCRIBE on all roles, except for one's own roles.

Only superusers may create, change or grant a superuser role. Anonymous clients may run none of
these statements.

Source: Apache Cassandra 5.0, for the rules and the error messages.
"""

from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, Final, Literal

from anel.data.types.parse import parse_type
from anel.doors.cql.call import VOID, Call, ColumnSpec, Rows
from anel.doors.cql.catalog import Catalog
from anel.doors.cql.grammar import syntax
from anel.doors.cql.protocol.wire import I32
from anel.doors.cql.rights import check
from anel.doors.cql.statements.ddl.schema_plan import full_name
from anel.doors.cql.statements.lateness import check_not_late
from anel.doors.kit.role_changes import CheckedChange, CheckedRevoke
from anel.errors import (
    InvalidRequest,
    InvalidStatement,
    NotAuthorised,
    RequestFailed,
    RequestRefused,
)
from anel.security import changes
from anel.security.password import digest_of
from anel.security.permissions import (
    OWN_KEYSPACES,
    ROLES,
    Permission,
    applicable,
    covering,
    role_path,
    shown,
    table_path,
)
from anel.security.role import Role
from anel.security.roles import Changes, Principal, Roles


def _columns(table: str, *columns: str) -> tuple[ColumnSpec, ...]:
    pairs = [column.split(" ") for column in columns]
    return tuple(ColumnSpec("system_auth", table, name, parse_type(of)) for name, of in pairs)


_ROLES: Final = _columns(
    "roles",
    "role text",
    "super boolean",
    "login boolean",
    "options map<text,text>",
    "datacenters text",
)
_USERS: Final = _columns("users", "name text", "super boolean", "datacenters text")
_PERMISSIONS: Final = _columns(
    "permissions", "role text", "username text", "resource text", "permission text"
)


class RolePlan:
    """The plan of a statement about roles. Nothing is looked up before it runs.

    Args:
        keyspace: The default for unqualified table names.
    """

    __slots__ = ("_catalog", "_keyspace", "_statement", "result_columns")

    markers: tuple[ColumnSpec, ...] = ()
    partition_key_markers: tuple[int, ...] = ()
    keyspace = "system_auth"

    def __init__(
        self, statement: syntax.OfRoles, catalog: Catalog, keyspace: str | None
    ) -> None:
        self._statement = statement
        self._catalog = catalog
        self._keyspace = keyspace
        self.result_columns: tuple[ColumnSpec, ...] | None = None
        if isinstance(statement, syntax.ListPermissions):
            self.result_columns = _PERMISSIONS
        elif isinstance(statement, syntax.ListRoles):
            self.result_columns = _USERS if statement.is_users else _ROLES

    def execute(self, call: Call) -> None:
        """Authorize and run the statement.

        Raises:
            NotAuthorised: The client may not do this.
            RequestRefused: The statement is invalid.
        """
        if call.principal.is_anonymous:
            raise NotAuthorised(
                "You have to be logged in and not anonymous to perform this request"
            )
        statement, roles = self._statement, self._catalog.backend.logins.roles
        if not isinstance(statement, syntax.ListRoles | syntax.ListPermissions):
            check_not_late(self._catalog, call)
        match statement:
            case syntax.CreateRole():
                self._create(statement, call, roles)
            case syntax.AlterRole():
                self._alter(statement, call, roles)
            case syntax.DropRole():
                self._drop(statement, call, roles)
            case syntax.GrantRole():
                _check_role(call.principal, Permission.AUTHORIZE, statement.role)
                _check_superuser(call.principal, roles, statement.role, "grant or revoke")
                do = changes.leave if statement.is_revoked else changes.join
                make = partial(do, roles, statement.grantee, statement.role)
                verb = "revoke" if statement.is_revoked else "grant"
                change = CheckedChange(roles, statement.grantee, make)
                _change(call, roles, f"{verb} {statement.role}, {statement.grantee}", change)
            case syntax.Grant():
                self._grant(statement, call, roles)
            case syntax.ListRoles():
                _list_roles(statement, call, roles)
            case syntax.ListPermissions():
                self._list_permissions(statement, call, roles)

    def _create(self, statement: syntax.CreateRole, call: Call, roles: Roles) -> None:
        name, options, principal = statement.name, statement.options, call.principal
        _check_role(principal, Permission.CREATE, "")
        if options.superuser and not principal.is_superuser:
            raise NotAuthorised("Only superusers can create a role with superuser status")

        def with_password(passwords: tuple[str, ...]) -> None:
            role = Role(name, bool(options.superuser), bool(options.login), passwords)
            make = partial(changes.create, roles, role, creator=principal.name)
            needless = statement.if_not_exists and (lambda: roles.get(name) is not None)
            _change(
                call, roles, f"create role {name}", CheckedChange(roles, name, make), needless
            )

        self._hash(options.password, call, with_password)

    def _alter(self, statement: syntax.AlterRole, call: Call, roles: Roles) -> None:
        name, options, principal = statement.name, statement.options, call.principal
        if options == syntax.RoleOptions():
            raise InvalidRequest("ALTER [ROLE|USER] can't be empty")
        _check_alter(principal, roles, name, options)
        fields: dict[str, Any] = {}
        if options.superuser is not None:
            fields["is_superuser"] = options.superuser
        if options.login is not None:
            fields["can_login"] = options.login

        def with_password(passwords: tuple[str, ...]) -> None:
            if passwords:
                fields["passwords"] = passwords
            make = partial(changes.alter, roles, name, **fields)
            needless = statement.if_exists and (lambda: roles.get(name) is None)
            _change(
                call, roles, f"alter role {name}", CheckedChange(roles, name, make), needless
            )

        self._hash(options.password, call, with_password)

    def _drop(self, statement: syntax.DropRole, call: Call, roles: Roles) -> None:
        name = statement.name
        _check_role(call.principal, Permission.DROP, name)
        _check_superuser(call.principal, roles, name, "drop")
        if name == call.principal.name:
            raise InvalidRequest("Cannot DROP primary role for current login")
        needless = statement.if_exists and (lambda: roles.get(name) is None)
        change = CheckedChange(roles, name, partial(changes.drop, roles, name))
        _change(call, roles, f"drop role {name}", change, needless)

    def _grant(self, statement: syntax.Grant, call: Call, roles: Roles) -> None:
        resource = self._path(statement.resource)
        there_are = applicable(resource)
        wanted = [each for each in there_are if each in (statement.permissions or there_are)]
        if not wanted:
            kind = {"data": "Data", "roles": "Role"}.get(resource.partition("/")[0], "")
            raise InvalidStatement(
                f"Resource type {kind}Resource does not support any of the requested permissions"
            )
        needed = [Permission.AUTHORIZE, *wanted]
        check(call.principal, tuple((each, resource) for each in needed))
        name = statement.grantee
        change: CheckedChange
        if statement.is_revoked:
            verb, change = "revoke", CheckedRevoke(roles, name, wanted, resource)
        else:
            grant = partial(changes.grant, roles, name, wanted, resource)
            verb, change = "grant", CheckedChange(roles, name, grant)

        def make() -> Changes:
            changed = change.make()
            self._check_exists(resource, roles)
            return changed

        summary = f"{verb} {', '.join(wanted)} on {shown(resource)}, {name}"
        roles.change(summary, make, partial(_changed, call, change), by=call.actor)

    def _list_permissions(
        self, statement: syntax.ListPermissions, call: Call, roles: Roles
    ) -> None:
        of, wanted = statement.of, statement.permissions or tuple(Permission)
        if of is not None and roles.get(of) is None:
            raise InvalidRequest(f"{shown(role_path(of))} doesn't exist")
        if not _may_see(call.principal, roles, of):
            whose = "everyone" if of is None else of
            raise NotAuthorised(f"You are not authorized to view {whose}'s permissions")
        paths = None
        if statement.resource is not None:
            resource = self._path(statement.resource)
            self._check_exists(resource, roles)
            paths = covering(resource)
        listed = _shown_roles(roles, of, is_recursive=statement.is_recursive)
        if any(role.redis for role in listed):
            call.warnings.append(
                "Redis rules also apply, and may allow more or less than this; see `anel role list`"
            )
        _answer(
            call,
            _PERMISSIONS,
            [
                (role.name, role.name, shown(path), permission)
                for role in listed
                for path, held in role.permissions.items()
                if paths is None or path in paths
                for permission in wanted
                if permission in held
            ],
        )

    def _path(self, resource: str | syntax.TableName) -> str:
        if isinstance(resource, str):
            return resource
        return table_path(*full_name(resource, self._keyspace))

    def _check_exists(self, resource: str, roles: Roles) -> None:
        root, _, rest = resource.partition("/")
        keyspace, _, table = rest.partition("/")
        if root == "roles":
            is_there = not rest or roles.get(rest) is not None
        elif root == "data" and table not in {"", "*"}:
            is_there = self._has_table(keyspace, table)
        else:
            known = self._catalog.backend.schema.keyspace(keyspace)
            is_there = not rest or known is not None or keyspace in OWN_KEYSPACES
        if not is_there:
            raise InvalidRequest(f"Resource {shown(resource)} doesn't exist")

    def _has_table(self, keyspace: str, table: str) -> bool:
        try:
            shape = self._catalog.shape(keyspace, table)
        except InvalidRequest:
            return False
        return not shape.table.base  # A view has the permissions of its table.

    def _hash(
        self, password: str | None, call: Call, done: Callable[[tuple[str, ...]], None]
    ) -> None:
        if password is None:
            done(())
            return

        def stored(made: str | RequestFailed) -> None:
            if isinstance(made, RequestFailed):
                call.done(made)
            else:
                done((made,))

        self._catalog.backend.logins.store(digest_of(password), stored)


def _check_role(principal: Principal, permission: Permission, name: str) -> None:
    """Require a permission on a role, or on all roles if `name` is empty."""
    if not principal.may(permission, role_path(name) if name else ROLES):
        raise NotAuthorised(
            f"User {principal.name} does not have sufficient privileges to perform the "
            "requested operation"
        )


def _check_superuser(principal: Principal, roles: Roles, name: str, verb: str) -> None:
    """Raise `NotAuthorised` if a non-superuser would manage a superuser role.

    This prevents privilege escalation.
    """
    if not principal.is_superuser and any(role.is_superuser for role in roles.of(name)):
        raise NotAuthorised(f"Only superusers can {verb} a role with superuser status")


def _check_alter(
    principal: Principal, roles: Roles, name: str, options: syntax.RoleOptions
) -> None:
    if options.superuser is not None:
        if any(role.name == name for role in roles.of(principal.name)):
            raise NotAuthorised(
                "You aren't allowed to alter your own superuser status or that of a role "
                "granted to you"
            )
        if not principal.is_superuser:
            raise NotAuthorised("Only superusers are allowed to alter superuser status")
    if principal.is_superuser:
        return
    if name != principal.name:
        _check_role(principal, Permission.ALTER, name)
        _check_superuser(principal, roles, name, "alter")
    elif options.login is not None:
        raise NotAuthorised("You aren't allowed to alter LOGIN")


def _change(
    call: Call,
    roles: Roles,
    summary: str,
    change: CheckedChange,
    needless: Callable[[], bool] | Literal[False] = False,
) -> None:
    """Commit a change of roles and respond to the client.

    `needless` returns whether IF [NOT] EXISTS makes the change a no-op.
    """

    def make() -> Changes:
        return {} if needless and needless() else change.make()

    roles.change(summary, make, partial(_changed, call, change), by=call.actor)


def _changed(
    call: Call, change: CheckedChange, outcome: RequestRefused | RequestFailed | None
) -> None:
    if outcome is None:
        call.warnings += change.warnings()
    call.done(VOID if outcome is None else outcome)


def _list_roles(statement: syntax.ListRoles, call: Call, roles: Roles) -> None:
    of, principal = statement.of, call.principal
    if of is not None and roles.get(of) is None:
        raise InvalidRequest(f"{shown(role_path(of))} doesn't exist")
    if of is not None and not _may_see(principal, roles, of):
        raise NotAuthorised(f"You are not authorized to view roles granted to {of} ")
    if of is None and not _may_see(principal, roles, None):
        of = principal.name
    listed = _shown_roles(roles, of, is_recursive=statement.is_recursive)
    if not statement.is_users:
        none: dict[str, str] = {}
        _answer(
            call, _ROLES, [(e.name, e.is_superuser, e.can_login, none, "ALL") for e in listed]
        )
        return
    users = [role for role in listed if role.can_login]
    supers = [any(each.is_superuser for each in roles.of(user.name)) for user in users]
    rows_of_users = [
        (user.name, is_super, "ALL") for user, is_super in zip(users, supers, strict=True)
    ]
    _answer(call, _USERS, rows_of_users)


def _may_see(principal: Principal, roles: Roles, of: str | None) -> bool:
    return principal.may(Permission.DESCRIBE, ROLES) or any(
        role.name == of for role in roles.of(principal.name)
    )


def _shown_roles(roles: Roles, of: str | None, *, is_recursive: bool) -> list[Role]:
    """List all roles, or role `of` and the roles that it is a member of, sorted by name."""
    if of is None:
        return list(roles)
    found = roles.of(of)
    if not is_recursive:
        found = [role for role in found if role.name in {of, *found[0].member_of}]
    return sorted(found, key=lambda role: role.name)


def _answer(
    call: Call, columns: tuple[ColumnSpec, ...], rows: Iterable[tuple[Any, ...]]
) -> None:
    content, count = [], 0
    for row in rows:
        count += 1
        for column, value in zip(columns, row, strict=True):
            written = column.type.from_json(value)
            content.append(I32.pack(len(written)) + written)
    call.done(Rows(columns, count, b"".join(content)))
