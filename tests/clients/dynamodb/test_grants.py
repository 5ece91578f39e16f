"""A grant ends with its table, so that a later table of that name is not the role's to read."""

from contextlib import closing

import pytest

from anel.data.dynamodb_rows import stored_name
from anel.security.permissions import table_path
from anel.security.role import Role
from tests.kit import aws


@pytest.mark.parametrize("name", ["reports", "daily-reports"])
def test_neither_a_deleted_table_nor_a_new_one_has_grants(anel_aws, name):
    roles = anel_aws.ring.nodes[0].server.node.roles
    other = Role("ana").granted(table_path("dynamodb", "other"), "SELECT")
    granted = other.granted(table_path("dynamodb", stored_name(name)), "SELECT")

    def grant():
        anel_aws.ring.ask(
            0, lambda _, done: roles.change("grant", lambda: {"ana": granted}, done)
        )

    with closing(aws.connect(anel_aws.url)) as db:
        aws.create_table(db, name)
        grant()
        with aws.refused(code="ResourceInUseException"):
            aws.create_table(db, name)
        assert roles.get("ana") == granted
        db.delete_table(TableName=name)
        assert roles.get("ana") == other
        grant()  # As if the node had died between the two changes.
        aws.create_table(db, name)
        assert roles.get("ana") == other
