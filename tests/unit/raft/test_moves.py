"""Schedules of one range that moves, each with a bug that it catches.

The test wishes in the ring's place, since no promise rests on what is wished. A schedule gives
what is wrong after it. It is played twice: as the code is, then with the bug.
"""

from collections.abc import Callable, Iterator, Sequence
from typing import Any

from msgspec.structs import replace

from anel.data.mutation import TABLE_SIZE
from anel.env import NodeId
from anel.internode.messages import MessageType, body_of, request_of
from anel.raft.groups import Groups
from anel.raft.log import GroupLog
from anel.raft.member import Member
from anel.raft.ranges.handover import OpenRequest
from anel.raft.ranges.ownership import Group, RangeOwnership, Span, group_of
from anel.raft.ranges.placement import DesiredPlacement
from anel.raft.replication import Replicator
from anel.raft.snapshot import LastPage, SnapshotSender
from anel.repair.anti_entropy import AntiEntropy
from anel.simulation.checkers.sequential import Add
from anel.storage.summary import LEAF_SHIFT
from tests.kit.groups import WAIT_MS, GroupRing
from tests.kit.schedules import Patch, Plant, Schedule, Schedules, each_bug, each_schedule

OF_GROUPS = [kind for kind in MessageType if kind.name.startswith("GROUP_")]


class MovingTown(GroupRing):
    """A ring in which the key's leaf moves to where it is wished, and nothing is repaired."""

    def __init__(self, patch: Patch, *, nodes: int = 5, copies: int = 3) -> None:
        patch.setattr(AntiEntropy, "start", lambda _: None)
        patch.setattr("anel.raft.ranges.handover.TIMEOUT_MS", 200)
        super().__init__(nodes=nodes, copies=copies)
        self.leaf = int.from_bytes(self.prefix[TABLE_SIZE:][:2], "big") >> LEAF_SHIFT
        self.wished: Group | None = None
        patch.setattr(DesiredPlacement, "misplaced", lambda _, member: self._elsewhere(member))

    def _elsewhere(self, member: Member) -> tuple[Group, tuple[Span, ...]] | None:
        if self.wished is None or self.wished == member.group or not self._owns(member):
            return None
        return self.wished, ((self.leaf, self.leaf),)

    def _owns(self, member: Member) -> bool:
        return any(first <= self.leaf <= last for first, last, _ in member.log.ownership.owned)

    def wish(self, *indexes: int) -> Group:
        """Wish the leaf in the group of some nodes."""
        self.wished = group_of([self.ids[index] for index in indexes], [0] * len(indexes))
        return self.wished

    def has(self, index: int, group: Group) -> bool:
        """Return whether a node knows that a group has the leaf."""
        member = self.groups(index).members.get(group.id)
        return member is not None and self._owns(member)

    def has_rows(self, index: int) -> bool:
        """Return whether a node has any rows of the leaf."""
        store = self.ring.machines[self.indexes[index]].store
        return bool(store.summary(self.prefix[:TABLE_SIZE]).leaf(self.leaf))

    def until(self, holds: Callable[[], object]) -> None:
        """Run the simulation until a condition holds; fail if it never does."""
        assert self.world.run(WAIT_MS, lambda: bool(holds()))


def is_take(message: bytes) -> bool:
    """Return whether a message tells a group to open what was sealed."""
    return message[0] == MessageType.GROUP_OPEN and bool(body_of(message, OpenRequest).sealed)


# ------------------------------------------------------------------ who learns


def leader_keeps_only_a_learner(patch: Patch) -> list[str]:
    """A node that has got the rows is cut off with the leader; the two other members go on."""
    town = MovingTown(patch)
    town.add(0)
    town.loses = lambda _, __, message: message[0] == MessageType.GROUP_OPEN
    town.wish(0, 3, 4)
    town.until(lambda: town.has_rows(3))
    town.world.run(100)
    town.cut_off(0, 3)
    town.ask(0, Add(1))
    town.world.run(20)
    town.wished = None
    town.elect(1)
    town.add(1)
    return town.complaints()


def learners_count(patch: Patch) -> None:
    real = Replicator.append

    def append(leader: Replicator, *entry) -> None:
        real(leader, *entry)
        member = leader.member
        if member.lead and any(
            copy.is_nearly_done for copy in member.lead.handover.senders.values()
        ):
            member.commit(member.log.last)  # With the learner they are two of three.

    patch.setattr(Replicator, "append", append)


def only_copy_is_learned_twice(patch: Patch) -> list[str]:
    """Its learner is not needed after all; it writes on without a log; the node learns again."""
    town = MovingTown(patch, nodes=3, copies=1)
    town.add(0)
    town.loses = lambda _, __, message: message[0] == MessageType.GROUP_OPEN
    town.wish(1, 2)
    town.until(lambda: town.has_rows(1) and town.has_rows(2))
    town.wished = None
    town.world.run(100)
    last = town.member(0).log.last
    town.add(0)
    assert town.member(0).log.last == last
    town.heal()
    to = town.wish(1, 2)
    town.until(lambda: town.has(1, to))
    town.get(1)
    return town.complaints()


def what_was_learned_is_not_sent_again(patch: Patch) -> None:
    real = SnapshotSender._rows

    def rows(
        copy: SnapshotSender, table: bytes, leaves: Sequence[int], there: dict[int, int]
    ) -> Iterator[LastPage | None]:
        return real(copy, table, [leaf for leaf in leaves if not there.get(leaf)], there)

    patch.setattr(SnapshotSender, "_rows", rows)


# ------------------------------------------------------------------ between seal and drop


def snapshot_between_seal_and_opening(patch: Patch) -> list[str]:
    """A member of both groups learns of the seal from a snapshot; later it leads the new one."""
    patch.setattr("anel.raft.log.GROUP_LOG_MS", 200)
    town = MovingTown(patch, nodes=3)
    town.stop(2)
    town.add(0)
    town.loses = lambda _, __, message: is_take(message)
    to = town.wish(1, 0, 2)
    log = town.member(0).log
    town.until(lambda: log.ownership.leaving and log.compacted == log.last)
    town.start(2)
    town.until(lambda: town.member(2).log.ownership.leaving)
    town.heal()
    town.until(lambda: town.has(2, to))
    town.stop(1)
    town.group = to  # In which it is to be elected.
    town.elect(2)
    town.get(2)
    return town.complaints()


def snapshots_lack_sealed_ranges(patch: Patch) -> None:
    def copy(
        member: Member, node: NodeId, _: object, end: Callable[[], LastPage]
    ) -> SnapshotSender:
        return SnapshotSender(
            member, node, [run[:2] for run in member.log.ownership.owned], end
        )

    patch.setattr("anel.raft.replication.SnapshotSender", copy)


def take_comes_again(patch: Patch) -> list[str]:
    """The range has moved on, and who is told to take it never heard of the first drop."""
    town = MovingTown(patch)
    town.add(0)
    takes: list[bytes] = []

    def loses(_: int, peer: int, message: bytes) -> bool:
        if peer == 1 and is_take(message):
            takes.append(message)
        is_append = message[0] == MessageType.GROUP_APPEND
        is_old = is_append and request_of(message) == town.group.id
        return is_old and peer == 1 and town.member(1).log.ownership.leaving is not None

    town.loses = loses
    first = town.wish(1, 0, 3)
    town.until(lambda: town.has(1, first))
    second = town.wish(4, 2, 3)
    town.until(lambda: town.has(4, second))
    town.wished = None
    town.world.run(200)
    town.node(1).receive(town.ids[0], takes[0])
    town.world.run(200)
    for index in (4, 1, 4, 1):
        town.add(index)
    return town.complaints()


def seals_are_opened_again(patch: Patch) -> None:
    real = RangeOwnership.after

    def after(holding: RangeOwnership, *told: Any) -> RangeOwnership:
        then = real(holding, *told)
        return then if then.owned else replace(then, last_opened={})

    patch.setattr(RangeOwnership, "after", after)


def only_the_opener_knew(patch: Patch) -> list[str]:
    """It dies long after the drop; of the others one has the opening unapplied, one no rows."""
    patch.setattr("anel.raft.snapshot.STAGED_MS", 1_000)
    town = MovingTown(patch)
    town.add(0)
    to = town.wish(0, 3, 4)

    def loses(_: int, peer: int, message: bytes) -> bool:
        if peer == 3 and message[0] in OF_GROUPS:
            member = town.groups(3).members.get(to.id)
            return member is not None and bool(member.log.opening)
        return peer == 4 and message[0] == MessageType.GROUP_SNAPSHOT

    town.loses = loses
    town.until(lambda: town.has(0, to) and not town.member(0).log.ownership.leaving)
    town.world.run(3_000)  # Rows that no group needs are removed.
    assert not town.has(3, to)
    assert not town.has_rows(4)
    town.stop(0)
    town.heal()
    if not town.world.run(WAIT_MS, lambda: town.has(3, to)):
        return ["nobody serves the range"]
    town.get(3)
    return town.complaints()


def rows_come_from_the_old_group_only(patch: Patch) -> None:
    patch.setattr(Replicator, "_send_opening_rows", lambda *_: None)


def unapplied_openings_are_overlooked(patch: Patch) -> None:
    real = Groups.claims

    def claims(groups: Groups, *told: Any) -> bool:
        with patch.context() as meanwhile:
            meanwhile.setattr(GroupLog, "opening", [])
            return real(groups, *told)

    patch.setattr(Groups, "claims", claims)


# ------------------------------------------------------------------ the tests

SCHEDULES: Schedules = {
    leader_keeps_only_a_learner: (learners_count,),
    only_copy_is_learned_twice: (what_was_learned_is_not_sent_again,),
    snapshot_between_seal_and_opening: (snapshots_lack_sealed_ranges,),
    take_comes_again: (seals_are_opened_again,),
    only_the_opener_knew: (
        rows_come_from_the_old_group_only,
        unapplied_openings_are_overlooked,
    ),
}


@each_schedule(SCHEDULES)
def test_a_schedule_ends_well(monkeypatch: Patch, schedule: Schedule) -> None:
    assert schedule(monkeypatch) == []


@each_bug(SCHEDULES)
def test_it_catches_a_planted_bug(monkeypatch: Patch, schedule: Schedule, plant: Plant) -> None:
    plant(monkeypatch)
    assert schedule(monkeypatch)


def test_a_sealed_range_opens_once_the_loss_of_most_new_members_is_accepted(
    monkeypatch: Patch,
) -> None:
    town = MovingTown(monkeypatch)
    town.add(0)
    log, node = town.member(0).log, town.node(0)
    town.loses = lambda _, peer, __: peer > 2 and log.ownership.leaving is not None
    to = town.wish(0, 3, 4)
    town.until(lambda: log.ownership.leaving)
    for index in (3, 4):
        town.stop(index)
    town.until(lambda: not any(map(node.membership.is_alive, town.ids[3:])))
    node.change_requests.leave(town.ids[3], lambda _: None)
    town.until(lambda: node.ring.view.change)
    node.ring_changes.accept_loss(lambda _: None)
    town.until(lambda: len(node.ring.view.accepted_losses) == 2)
    town.until(lambda: town.has(0, to))
    town.add(0)
    assert town.complaints() == []


def test_nothing_is_sealed_on_the_word_of_an_earlier_target(monkeypatch: Patch) -> None:
    town = MovingTown(monkeypatch)
    town.add(0)
    town.delays = lambda _, __, message: message[0] == MessageType.GROUP_OPEN_REPLY
    town.wish(3, 1, 2)
    town.world.run(1_000)
    town.loses = lambda _, __, message: message[0] == MessageType.GROUP_OPEN
    town.wish(4, 1, 2)  # This group never hears of it, and has no leader.
    town.world.run(1_000)
    town.deliver()
    town.world.run(200)
    assert town.member(0).log.ownership.leaving is None
    town.add(0)
