"""Under test: roles are the same on every node, through cuts, crashes and newcomers."""

import logging
from collections.abc import Iterator
from functools import partial

import pytest

from anel.errors import AnelError, ChangeUnknown, InvalidRequest, LogUnavailable
from anel.limits import LOG_SLOTS
from anel.metadata import roles as role_agreement
from anel.security.role import Credential, Role
from tests.kit.ring import WholeRing


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


class RoleRing(WholeRing):
    """A ring of three whose roles change."""

    def __init__(self, seed: int = 3, count: int = 3) -> None:
        super().__init__(count, seed=seed, rows=0, settle_ms=5_000)

    def start_making(self, number: int, role: Role) -> list[AnelError | None]:
        """Make a role at a node, unless it is there."""
        roles = self.node(number).roles

        def make() -> dict[str, Role | None]:
            if roles.get(role.name) is not None:
                raise InvalidRequest(f"{role.name} already exists")
            return {role.name: role}

        return self.begin(lambda done: roles.change(f"create role {role.name}", make, done))

    def make(self, number: int, role: Role) -> AnelError | None:
        outcomes = self.start_making(number, role)
        assert self.world.run(20_000, lambda: bool(outcomes))
        return outcomes[0]

    def roles(self) -> list[list[Role]]:
        return [list(machine.node.roles) for machine in self.ring.machines if machine.node]


def test_a_role_made_at_one_node_is_on_all_within_two_seconds() -> None:
    town = RoleRing()
    ana = Role("ana", can_login=True).granted("data", "SELECT")
    assert town.make(1, ana) is None
    town.world.run(2_000)
    assert town.roles() == [[ana]] * 3


def test_roles_survive_a_crash_of_all_and_reach_who_missed_them() -> None:
    town = RoleRing()
    town.ring.crash(2)
    town.make(0, Role("ana"))
    town.ring.crash_all()
    town.ring.start_all()
    assert list(town.node(0).roles) == [Role("ana")]  # Before anybody answered.
    town.world.run(20_000)
    assert town.roles() == [[Role("ana")]] * 3


def test_who_joins_learns_of_all_roles_before_anybody_logs_in_there() -> None:
    town = WholeRing(3, rows=0)
    roles = town.node(0).roles
    town.ask(lambda done: roles.change("create role ana", lambda: {"ana": Role("ana")}, done))
    town.ring.add()
    town.becomes(0, 1, 2, 3)
    node = town.ring.machines[3].node
    assert node is not None
    assert list(node.roles) == [Role("ana")]


@pytest.mark.parametrize("seed", range(8))
def test_of_two_changes_that_race_a_cut_one_holds_everywhere(seed: int) -> None:
    town = RoleRing(seed)
    ids = [machine.settings.node for machine in town.ring.machines]
    one = town.start_making(0, Role("ana", redis="0"))
    other = town.start_making(2, Role("ana", redis="2"))
    town.world.run(seed * 2)
    for peer in ids[1:]:
        town.world.cut(ids[0], peer)
        town.world.cut(peer, ids[0])
    assert town.world.run(30_000, lambda: bool(one and other))
    town.world.heal()
    town.world.run(30_000)
    first, *others = town.roles()
    assert others == [first] * 2
    assert len(first) == 1
    # Who was told of success finds its own role; who was refused, the other one.
    for outcome, made in ((one[0], "0"), (other[0], "2")):
        if outcome is None:
            assert first[0].redis == made
        elif not isinstance(outcome, ChangeUnknown):
            assert isinstance(outcome, InvalidRequest | LogUnavailable)
            assert first[0].redis != made


def test_roles_have_a_bound_and_can_still_be_dropped_at_it(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(role_agreement, "ROLES_BYTES_MAX", 100)
    town = RoleRing(count=1)
    assert town.make(0, Role("ana", redis="x" * 60)) is None
    assert isinstance(town.make(0, Role("bob", redis="x" * 60)), InvalidRequest)
    outcomes: list[AnelError | None] = []
    town.node(0).roles.change("drop role ana", lambda: {"ana": None}, outcomes.append)
    assert town.world.run(5_000, lambda: bool(outcomes))
    assert outcomes == [None]
    assert town.roles() == [[]]


@pytest.mark.parametrize("missed", [0, LOG_SLOTS + 1], ids=["entries", "snapshot"])
def test_a_node_that_missed_a_drop_gives_no_session_the_next_role_of_that_name(missed) -> None:
    town = RoleRing()
    late, roles = town.node(2), town.node(0).roles

    def change(**changes: Role | None) -> None:
        town.ask(lambda done: roles.change("a change", lambda: changes, done))

    change(ana=Role("ana", passwords=("old",)), bob=Role("bob", passwords=("old", "new")))
    town.world.run(2_000)
    ana, bob = (
        late.roles.principal(name, Credential("password", "old")) for name in ("ana", "bob")
    )
    for number in (0, 1):
        town.world.cut(late.settings.node, town.node(number).settings.node)
        town.world.cut(town.node(number).settings.node, late.settings.node)
    town.world.run(30_000)
    change(ana=None, bob=Role("bob", passwords=("new",)))
    change(ana=Role("ana", is_superuser=True, passwords=("other",)))
    for number in range(missed):
        change(busy=Role("busy", redis=f"~{number}"))
    town.world.heal()
    assert town.world.run(60_000, lambda: list(late.roles) == list(roles))
    assert not ana.is_superuser
    assert ana.role is None
    assert bob.role == roles.get("bob")


def test_sessions_outlast_new_passwords_while_the_logs_slots_are_reused() -> None:
    town = RoleRing()
    town.make(0, Role("ana", passwords=("old",)))
    town.world.run(2_000)
    books = [town.node(number).roles for number in range(3)]
    sessions = [book.principal("ana", Credential("password", "old")) for book in books]
    for number in range(LOG_SLOTS + 1):
        changes = {"ana": Role("ana", passwords=(str(number),))}
        town.ask(partial(books[number % 3].change, "a new password", changes.copy))
    town.world.run(2_000)
    assert [session.role for session in sessions] == [changes["ana"]] * 3
