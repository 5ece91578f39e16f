"""Under test: when a permission depends on the role that has created a thing."""

from anel.security.creators import depends_on_id, identify, required_creator
from anel.security.permissions import Permission
from anel.security.role import Role
from anel.security.roles import Roles

OWN, FOREIGN = "data/shop/cart", "data/bank/accounts"


def roles_with(*permissions, role_id="first"):
    roles = Roles()
    roles.take({"app": Role("app", permissions={"data/shop": permissions}, id=role_id)})
    return roles


def test_a_creator_may_alter_and_drop_only_what_it_may_create():
    app = roles_with("CREATE").principal("app")
    assert required_creator(app, Permission.DROP, OWN) == "first"
    assert required_creator(app, Permission.ALTER, OWN) == "first"
    assert required_creator(app, Permission.DROP, FOREIGN) == ""


def test_a_creator_may_neither_read_nor_authorize():
    app = roles_with("CREATE").principal("app")
    assert required_creator(app, Permission.SELECT, OWN) == ""
    assert required_creator(app, Permission.AUTHORIZE, OWN) == ""


def test_a_role_whose_grants_suffice_does_not_depend_on_its_id():
    assert depends_on_id(roles_with("CREATE"), "app")
    assert not depends_on_id(roles_with("ALTER", "CREATE", "DROP"), "app")


def test_a_role_keeps_its_first_id():
    unnamed, named = roles_with("CREATE", role_id=""), roles_with("CREATE")
    assert identify(unnamed.principal("app"), "second")["app"].id == "second"
    assert identify(named.principal("app"), "second")["app"].id == "first"
