"""Under test: what a role may do, through grants on wider resources and roles it belongs to."""

import pytest
from msgspec.structs import replace

from anel.errors import InvalidRequest
from anel.security.permissions import Permission, covering, role_path, table_path
from anel.security.role import KEY_PREFIX, Credential, Role
from anel.security.roles import ANYONE, Roles

SELECT, MODIFY = Permission.SELECT, Permission.MODIFY


def roles_of(*roles: Role) -> Roles:
    made = Roles()
    made.take({role.name: role for role in roles})
    return made


@pytest.mark.parametrize(
    ("resource", "wider"),
    [
        ("data/shop/cart", ["data/shop/cart", "data/shop/*", "data/shop", "data"]),
        ("data/shop/*", ["data/shop/*", "data/shop", "data"]),
        ("data/shop", ["data/shop", "data"]),
        ("data", ["data"]),
        ("data/system/ring_log", ["data/system/ring_log", "data/system/*", "data/system"]),
        ("roles/a/b", ["roles/a/b", "roles"]),
    ],
)
def test_a_grant_holds_below_its_resource(resource: str, wider: list[str]) -> None:
    assert list(covering(resource)) == wider


def test_permissions_come_from_the_role_and_from_all_that_it_is_a_member_of() -> None:
    roles = roles_of(
        Role("ana", member_of=("clerk",)).granted("data/shop/cart", SELECT),
        Role("clerk", member_of=("reader",)).granted("data/shop", MODIFY),
        Role("reader", member_of=("clerk",)).granted("data", SELECT),  # A cycle ends.
    )
    ana = roles.principal("ana")
    assert ana.may(MODIFY, table_path("shop", "cart"))
    assert ana.may(SELECT, table_path("bank", "account"))
    assert not ana.may(MODIFY, table_path("bank", "account"))
    assert not ana.may(SELECT, table_path("system", "ring_log"))
    assert not ana.may(Permission.DROP, role_path("clerk"))


def test_a_member_of_a_superuser_may_do_everything() -> None:
    roles = roles_of(Role("root", is_superuser=True), Role("ana", member_of=("root",)))
    assert roles.principal("ana").is_superuser
    assert roles.principal("ana").may(Permission.DROP, "data")


def test_a_change_reaches_a_session_that_is_open() -> None:
    roles = roles_of(Role("ana"))
    ana = roles.principal("ana")
    assert not ana.may(SELECT, "data/shop")
    roles.take({"ana": Role("ana").granted("data", SELECT)})
    assert ana.may(SELECT, "data/shop")
    roles.take({"ana": None})
    assert not ana.may(SELECT, "data/shop")


@pytest.mark.parametrize(
    "later", [Role("ana", is_superuser=True), Role("ana").granted("data", SELECT)]
)
def test_a_session_of_a_dropped_role_gets_nothing_from_a_later_one_of_its_name(
    later: Role,
) -> None:
    roles = roles_of(Role("ana"))
    former = roles.principal("ana")
    roles.take({"ana": None})
    roles.take({"ana": later})
    assert not former.may(SELECT, "data/shop")
    assert roles.principal("ana").may(SELECT, "data/shop")


def test_a_refused_change_changes_nothing() -> None:
    roles = roles_of(Role("ana"))

    def refuse() -> dict[str, Role | None]:
        raise InvalidRequest("no")

    outcomes: list[object] = []
    roles.change("drop ana", refuse, outcomes.append)
    assert isinstance(outcomes[0], InvalidRequest)
    roles.change("drop ana", lambda: {"ana": None}, outcomes.append)
    assert outcomes[1] is None
    assert list(roles) == []


def test_who_need_not_log_in_may_do_everything_but_is_no_superuser() -> None:
    assert ANYONE.may(Permission.DROP, "data")
    assert not ANYONE.is_superuser


def test_grants_and_revokes_keep_one_order() -> None:
    role = Role("ana").granted("data/b", SELECT).granted("data/a", SELECT, MODIFY)
    assert list(role.permissions.items()) == [
        ("data/a", ("MODIFY", "SELECT")),
        ("data/b", ("SELECT",)),
    ]
    assert role.revoked("data/b", SELECT).revoked("data/a", SELECT).permissions == {
        "data/a": ("MODIFY",)
    }


ANA = Role("ana", member_of=("clerk",), secrets={KEY_PREFIX + "key": b""})
CLERK = Role("clerk", is_superuser=True, redis="+get ~*").granted("data/shop", SELECT)


@pytest.mark.parametrize(
    ("changes", "is_loss"),
    [
        ({"ana": None}, True),
        ({"ana": replace(ANA, member_of=())}, True),
        ({"ana": replace(ANA, secrets={})}, True),
        ({"ana": replace(ANA, redis="-@all")}, True),
        ({"clerk": replace(CLERK, is_superuser=False)}, True),
        ({"clerk": replace(CLERK, redis="+get ~a")}, True),
        ({"clerk": CLERK.revoked("data/shop", SELECT)}, True),
        ({"clerk": CLERK.granted("data/shop", MODIFY)}, False),
        ({"ana": replace(ANA, passwords=("another",))}, False),
        ({"bob": Role("bob")}, False),
    ],
)
def test_rights_shrink_exactly_if_a_change_may_take_access_away(changes, is_loss) -> None:
    roles = roles_of(ANA, CLERK)
    ana = roles.principal("ana", Credential("key", "key"))
    before = ana.rights()
    roles.take(changes)
    assert (before <= ana.rights()) is not is_loss
