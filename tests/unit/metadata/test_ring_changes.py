"""Under test: anel.metadata.ring_changes: what is asked for during a change joins it."""

import pytest

from anel.data.replication import simple
from anel.errors import AnelError, NotReady
from anel.flow import pause
from anel.metadata.ring_changes import DEAD_RECEIVER_TIMEOUT_NS
from anel.repair.range_transfer import RangeTransfer
from anel.ring.ring_view import RingView
from tests.kit.ring import WholeRing, hold_up_changes

pytestmark = pytest.mark.sim

DEAD_MS = (
    DEAD_RECEIVER_TIMEOUT_NS // 1_000_000 + 10_000
)  # Longer than a newcomer that is dead is waited for.


class Held:
    """A ring of four that a fifth node is joining, for as long as `go_on` is not called."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.town = WholeRing(4)
        self._patch = monkeypatch
        hold_up_changes(monkeypatch)
        self.add()

    def view(self) -> RingView:
        return self.town.node(0).ring.view

    def add(self, replaces: int | None = None) -> int:
        index = self.town.ring.add(replaces=replaces)
        node = self.town.ring.machines[index].settings.node
        assert self.town.world.run(20_000, lambda: self.view().concerns(node))
        assert self.view().change is not None
        return index

    def go_on(self) -> None:
        self._patch.undo()

    def ends_as(self, *indexes: int) -> None:
        self.go_on()
        self.town.becomes(*indexes)
        assert self.town.has_all()
        changes = self.town.node(0).ring_changes
        assert (changes.begun, changes.ended, changes.given_up) == (1, 1, 0)


def test_one_more_joins_while_another_does(monkeypatch: pytest.MonkeyPatch) -> None:
    held = Held(monkeypatch)
    held.add()
    held.ends_as(0, 1, 2, 3, 4, 5)


def test_a_member_that_dies_is_replaced_while_another_joins(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    held = Held(monkeypatch)
    held.town.ring.crash(3)
    held.add(replaces=3)
    held.ends_as(0, 1, 2, 4, 5)


def test_a_member_leaves_and_copies_move_while_another_joins(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    held = Held(monkeypatch)
    town = held.town
    leaver = town.ring.machines[2].settings.node
    for _ in range(2):  # Asked again it is the same.
        town.ask(lambda done: town.node(1).change_requests.leave(leaver, done))
        epoch = held.view().epoch
    town.ask(lambda done: town.node(1).schema.alter_keyspace("redis", 2, done=done))
    assert town.world.run(10_000, lambda: held.view().epoch == epoch + 1)
    held.ends_as(0, 1, 3, 4)
    assert town.replication(0, "redis") == simple(2)


def test_nobody_puts_off_that_a_dead_member_is_replaced(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    town = WholeRing(5)
    leaver = town.ring.machines[2].settings.node
    town.ring.crash(4)
    hold_up_changes(monkeypatch)
    town.ring.add(replaces=4)
    assert town.world.run(20_000, lambda: town.node(0).ring.view.change is not None)
    newcomer = town.ring.add()
    answers: list[AnelError | None] = []
    town.node(1).change_requests.leave(leaver, answers.append)
    town.world.run(5_000)
    assert isinstance(answers[0], NotReady)
    assert not town.node(0).ring.view.concerns(town.ring.machines[newcomer].settings.node)
    monkeypatch.undo()
    town.becomes(0, 1, 2, 3, 5, 6)
    assert town.has_all()
    assert town.node(0).ring_changes.ended == 2


def test_a_newcomer_that_dies_sends_no_other_away(monkeypatch: pytest.MonkeyPatch) -> None:
    held = Held(monkeypatch)
    held.town.ring.crash(held.add())
    held.town.world.run(DEAD_MS)
    held.ends_as(0, 1, 2, 3, 4)


def test_a_dead_member_whose_heir_dies_has_its_place_back(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    held = Held(monkeypatch)
    tokens = held.view().members[3].tokens
    held.town.ring.crash(3)
    held.town.ring.crash(held.add(replaces=3))
    held.town.world.run(DEAD_MS)
    held.ends_as(0, 1, 2, 3, 4)
    assert held.view().members[3].tokens == tokens
    assert caplog.text.count("which must receive rows and has been dead for 30 s") == 1
    held.town.ring.start(3)
    held.town.becomes(0, 1, 2, 3, 4)
    assert held.town.has_all()


def test_a_long_join_beside_a_dead_member_is_not_given_up(monkeypatch):
    town, merge_all = WholeRing(5), RangeTransfer._merge_all

    async def take_long(self, *arguments):
        if (
            self._env is town.ring.machines[5].env
            and town.world.now_ns < 2 * DEAD_RECEIVER_TIMEOUT_NS
        ):
            await pause(self._env, 5_000)
        return await merge_all(self, *arguments)

    monkeypatch.setattr(RangeTransfer, "_merge_all", take_long)
    town.ring.crash(1)
    town.world.run(10_000)
    joiner = town.ring.machines[town.ring.add()]
    view = lambda: town.node(0).ring.view  # noqa: E731
    assert town.world.run(DEAD_MS, lambda: view().change is not None)
    assert not town.world.run(DEAD_MS, lambda: view().change is None)
    assert town.world.run(20 * DEAD_MS, lambda: view().change is None)
    assert view().member(joiner.settings.node).tokens
