"""A status keeps no name of a keyspace, table or object on which its reader has no permission."""

import json

from anel.doors.http.hidden_names import visible_status
from anel.security.permissions import table_path
from anel.security.role import Role
from anel.security.roles import ANYONE, Roles

STATUS = {
    "keyspaces": [
        {"name": "redis", "tables": ["data"]},
        {"name": "shop", "tables": ["menu", "secret_table"]},
        {"name": "secret_space", "tables": ["menu"]},
    ],
    "health": {"state": "at risk", "effect": "all keys of the keyspaces shop, secret_space"},
    "healing": {"forecast": {"losses": [{"keyspace": "secret_space", "cause": "no_room"}]}},
    "problems": ["node 1 has lost parts. They belong to the object secret/a.png"],
    "warnings": [
        "node 1 keeps failing to sweep: queue secret is odd",
        "see shop.secret_table.",
    ],
    "jobs": [{"last_error": "queue secret is odd"}],
    "parts": {"needed_by": ["secret/a.png"]},
    "restores": [{"what": "bucket secret", "writing": "secret"}],
}


def test_a_role_sees_its_own_names_and_the_built_in_keyspaces() -> None:
    roles = Roles()
    roles.take({"app": Role("app").granted(table_path("shop", "menu"), "MODIFY")})
    seen = visible_status(roles.principal("app"), STATUS)
    assert "secret" not in json.dumps(seen)
    assert seen["keyspaces"] == [
        {"name": "redis", "tables": []},
        {"name": "shop", "tables": ["menu"]},
    ]
    assert seen["health"]["effect"] == "all keys of the keyspaces shop, (hidden)"
    assert visible_status(ANYONE, STATUS) == STATUS
