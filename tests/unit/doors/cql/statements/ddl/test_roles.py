"""Under test: what statements about roles do and refuse, in the words of Cassandra 5.0.9."""

import json
from typing import Any

import pytest

from anel.data.consistency import ConsistencyLevel
from anel.doors.cql.call import VOID, Call, Outcome, Rows
from anel.doors.cql.door import CqlDoor
from anel.doors.cql.grammar.parser import parse
from anel.doors.cql.statements.planner import plan
from anel.errors import AnelError
from anel.security.password import digest_of, opens
from anel.security.role import Role
from anel.security.roles import Principal
from tests.kit.logins import logins
from tests.unit.doors.cql.fake_node import FakeNode


class Asked(Call):
    """A call of somebody."""

    __slots__ = ("_principal",)

    def __init__(self, principal: Principal, outcomes: list[Outcome]) -> None:
        super().__init__((), ConsistencyLevel.ONE, outcomes.append)
        self._principal = principal

    @property
    def principal(self) -> Principal:
        return self._principal


class Town:
    """A node with a superuser `root`, a user `ana` and a role `clerk` that she has."""

    def __init__(self) -> None:
        node = FakeNode()
        node.logins = logins(
            Role("root", is_superuser=True, can_login=True),
            Role("ana", can_login=True, member_of=("clerk",)),
            Role("clerk").granted("data/shop", "SELECT"),
        )
        node.schema.create_keyspace("shop", 1, done=lambda _: None)
        self.roles = node.logins.roles
        self.door = CqlDoor(node)

    def run(self, name: str, text: str) -> Outcome:
        outcomes: list[Outcome] = []
        try:
            made = plan(parse(text)[0], self.door, None)
            made.execute(Asked(self.roles.principal(name), outcomes))
        except AnelError as refusal:
            return refusal
        return outcomes[0]

    def rows(self, name: str, text: str) -> list[tuple[Any, ...]]:
        found = self.run(name, text)
        assert isinstance(found, Rows), found
        at, values = 0, []
        for _ in range(found.rows_count * len(found.columns)):
            size = int.from_bytes(found.content[at : at + 4], "big")
            values.append(found.content[at + 4 : at + 4 + size])
            at += 4 + size
        width = len(found.columns)
        return [
            tuple(
                json.loads(column.type.to_json(value))
                for column, value in zip(found.columns, values[start:], strict=False)
            )
            for start in range(0, len(values), width)
        ]


@pytest.fixture
def town() -> Town:
    return Town()


def test_a_role_is_made_changed_and_dropped(town: Town) -> None:
    text = "CREATE ROLE bob WITH PASSWORD = 'b' AND LOGIN = true"
    assert town.run("root", text) == VOID
    bob, root = town.roles.get("bob"), town.roles.get("root")
    assert bob is not None
    assert root is not None
    assert bob.can_login
    assert opens(digest_of("b"), bob.passwords[0])
    assert root.permissions == {"roles/bob": ("ALTER", "AUTHORIZE", "DROP")}
    assert town.run("root", "CREATE ROLE IF NOT EXISTS bob") == VOID
    assert town.roles.get("bob") == bob
    assert town.run("bob", "ALTER ROLE bob WITH PASSWORD = 'c'") == VOID
    changed = town.roles.get("bob")
    assert changed is not None
    assert opens(digest_of("c"), changed.passwords[0])
    assert town.run("root", "DROP ROLE bob") == VOID
    assert town.run("root", "DROP ROLE IF EXISTS bob") == VOID
    assert town.roles.get("bob") is None


def test_lists_show_what_one_may_see(town: Town) -> None:
    mine = [("ana", False, True, {}, "ALL"), ("clerk", False, False, {}, "ALL")]
    assert town.rows("ana", "LIST ROLES") == mine
    assert town.rows("root", "LIST ROLES OF ana") == mine
    assert len(town.rows("root", "LIST ROLES")) == 3
    assert town.rows("root", "LIST USERS") == [("ana", False, "ALL"), ("root", True, "ALL")]
    held = [("clerk", "clerk", "<keyspace shop>", "SELECT")]
    assert town.rows("ana", "LIST ALL PERMISSIONS OF ana") == held
    assert town.rows("root", "LIST SELECT ON ALL TABLES IN KEYSPACE shop") == held
    assert town.rows("root", "LIST MODIFY ON KEYSPACE shop") == []


@pytest.mark.parametrize(
    ("name", "text", "message"),
    [
        ("root", "CREATE ROLE ana", "ana already exists"),
        ("root", "ALTER ROLE bob WITH LOGIN = true", "Role bob doesn't exist"),
        ("root", "ALTER ROLE ana", "ALTER [ROLE|USER] can't be empty"),
        ("root", "DROP ROLE bob", "bob doesn't exist"),
        ("root", "DROP ROLE root", "Cannot DROP primary role for current login"),
        ("root", "GRANT clerk TO ana", "ana is a member of clerk"),
        ("root", "REVOKE clerk FROM root", "root is not a member of clerk"),
        ("root", "LIST ROLES OF bob", "<role bob> doesn't exist"),
        ("root", "GRANT SELECT ON KEYSPACE x TO ana", "Resource <keyspace x> doesn't exist"),
        ("root", "GRANT SELECT ON shop.x TO ana", "Resource <table shop.x> doesn't exist"),
        ("root", "GRANT SELECT ON KEYSPACE shop TO bob", "Role bob doesn't exist"),
        (
            "root",
            "GRANT SELECT ON ALL ROLES TO ana",
            "Resource type RoleResource does not support any of the requested permissions",
        ),
        (
            "root",
            "ALTER ROLE root WITH SUPERUSER = false",
            "You aren't allowed to alter your own superuser status or that of a role granted to "
            "you",
        ),
        (
            "ana",
            "CREATE ROLE bob",
            "User ana does not have sufficient privileges to perform the requested operation",
        ),
        (
            "ana",
            "ALTER ROLE clerk WITH PASSWORD = 'x'",
            "User ana does not have sufficient privileges to perform the requested operation",
        ),
        ("ana", "ALTER ROLE ana WITH LOGIN = true", "You aren't allowed to alter LOGIN"),
        (
            "ana",
            "GRANT SELECT ON KEYSPACE shop TO ana",
            "User ana has no AUTHORIZE permission on <keyspace shop> or any of its parents",
        ),
        (
            "ana",
            "LIST ROLES OF root",
            "You are not authorized to view roles granted to root ",
        ),
        (
            "ana",
            "LIST ALL PERMISSIONS",
            "You are not authorized to view everyone's permissions",
        ),
        (
            "ana",
            "LIST ALL PERMISSIONS OF root",
            "You are not authorized to view root's permissions",
        ),
    ],
)
def test_refusals(town: Town, name: str, text: str, message: str) -> None:
    refused = town.run(name, text)
    assert isinstance(refused, AnelError)
    assert refused.text == message


def test_only_who_has_a_permission_may_pass_it_on(town: Town) -> None:
    assert town.run("root", "GRANT AUTHORIZE ON KEYSPACE shop TO ana") == VOID
    assert town.run("ana", "GRANT SELECT ON KEYSPACE shop TO ana") == VOID
    refused = town.run("ana", "GRANT MODIFY ON KEYSPACE shop TO ana")
    assert isinstance(refused, AnelError)
    assert "has no MODIFY permission" in refused.text
    assert town.run("root", "REVOKE ALL ON KEYSPACE shop FROM ana") == VOID
    ana = town.roles.get("ana")
    assert ana is not None
    assert ana.permissions == {}
