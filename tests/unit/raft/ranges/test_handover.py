"""Under test: ranges pass from group to group while clients go on (`anel.raft.ranges.handover`).

Each schedule ends well, and is shown to notice the bugs that it is for.
"""

from collections.abc import Callable, Iterable, Iterator

import pytest

from anel.data.replication import simple
from anel.data.schema.schema import REDIS
from anel.env import NodeId
from anel.internode.messages import MessageType, body_of, pack_control, request_of
from anel.limits import LEAVES
from anel.raft.dispatch import Dispatcher
from anel.raft.groups import Groups
from anel.raft.leader import Leader
from anel.raft.member import Member
from anel.raft.messages import ENTRY, SNAPSHOT, GroupInfo, pack_step
from anel.raft.ranges.handover import TIMEOUT_MS, OpenRequest
from anel.raft.ranges.ownership import Drop, Group, Open, RangeOwnership, Seal, Span, group_of
from anel.raft.snapshot import STAGED, SnapshotSender
from anel.simulation.checkers.sequential import Add
from anel.simulation.ring import Machine, table_of
from anel.simulation.workloads.conditional_clients import (
    Partition,
    Request,
    Result,
    Workload,
    partition_of,
)
from anel.simulation.world import SimEnv
from anel.storage.memory import MemoryStore
from tests.kit.groups import GroupRing
from tests.kit.schedules import Patch, Plant, Schedule, Schedules, each_bug, each_schedule

pytestmark = pytest.mark.sim

KEYS = 8


class ChangingTown(GroupRing):
    """A ring of three whose members change while keys are counted up.

    Attributes:
        drops: Tells whether a message is lost, by the machines' numbers and its bytes.
    """

    def __init__(self, seed: int = 7) -> None:
        super().__init__(seed)
        self.drops: Callable[[int, int, bytes], bool] = lambda *_: False
        self.world.transmit = self._pass_or_drop  # type: ignore[method-assign]
        self.partitions = [partition_of(index, Workload.COUNT) for index in range(KEYS)]
        self.requests: list[Request] = []

    def _pass_or_drop(self, source: SimEnv, peer: NodeId, message: bytes) -> None:
        if not self.drops(int(source.node_id) - 1, int(peer) - 1, message):
            self._transmit(source, peer, message)

    def load(self, ms: int) -> None:
        """Count up for a while, each time through another node."""
        for _ in range(ms // 10):
            number = len(self.requests)
            living = [machine for machine in self.ring.machines if machine.serves]
            machine = living[number % len(living)]
            partition = self.partitions[number % KEYS]
            self.requests.append(self.clients.ask(machine, partition, Add(1)))
            self.world.run(10)

    def settle(self) -> None:
        """Count up until all ranges are where the ring wishes them."""
        for _ in range(20):
            if self.is_in_place():
                return
            self.load(500)
        raise AssertionError("ranges are not where they are wished")

    def is_in_place(self) -> bool:
        """Return whether the ring is stable, and the groups have what they are to have."""
        present = [each for each in self.ring.present if each.node is not None]
        return all(_is_settled(each) for each in present)

    def groups_at(self, machine: int) -> Groups:
        """Return the groups of a machine's node."""
        node = self.ring.machines[machine].node
        assert node is not None
        return node.groups

    def wrong(self) -> list[str]:
        """Say which counts were lost or given twice, once all is calm."""
        self.load(400)
        self.world.run(5_000)
        return [each for partition in self.partitions for each in self._flaws(partition)]

    def _flaws(self, partition: Partition) -> Iterator[str]:
        answered = [
            each
            for each in self.requests
            if each.partition is partition and each.result is Result.ANSWER
        ]
        assert answered
        before = sorted(answered, key=lambda each: each.ended)
        greatest = at = 0
        for request in answered:  # In the order in which they began.
            assert isinstance(request.answer, int)
            while before[at].ended < request.began:
                greatest = max(greatest, before[at].answer)  # type: ignore[type-var]
                at += 1
            if request.answer <= greatest:
                yield f"it counted to {greatest}, and then to {request.answer}"
        if len({request.answer for request in answered}) < len(answered):
            yield "a count was given twice"


def _is_settled(machine: Machine) -> bool:
    node = machine.node
    assert node is not None
    return machine.serves and node.ring.view.change is None and node.groups.is_in_place()


def joined(town: ChangingTown) -> ChangingTown:
    """Let a fourth node join under load."""
    town.load(200)
    town.ring.add()
    town.load(500)
    town.settle()
    return town


# ---------------------------------------------------------------------- schedules


def a_node_joins(_: Patch) -> list[str]:
    town = joined(ChangingTown())
    answered = [request for request in town.requests if request.result.value == "answered"]
    assert len(answered) == len(town.requests)
    assert all(town.groups_at(index).led for index in range(4))
    return town.wrong()


def who_seals_serves_on(patch: Patch) -> None:
    real = RangeOwnership.after

    def after(holding: RangeOwnership, step: Seal | Open | Drop, stamp: int) -> RangeOwnership:
        sealed = real(holding, step, stamp)
        is_seal = isinstance(step, Seal)
        return (
            RangeOwnership(holding.owned, sealed.leaving, sealed.last_opened)
            if is_seal
            else sealed
        )

    patch.setattr(RangeOwnership, "after", after)


def the_ring_knows_nothing_of_groups(patch: Patch) -> list[str]:
    """The change ends at once, and former owners remove what they need not have."""
    patch.setattr(Groups, "is_in_place", lambda _: True)
    on_take, takes_nothing = Dispatcher.on_open, [True]
    patch.setattr(Dispatcher, "on_open", lambda it, *told: takes_nothing or on_take(it, *told))
    town = ChangingTown()
    town.load(200)
    town.ring.add()
    town.load(500)
    town.world.run(5_000)
    for machine in range(3):  # Each has all rows of the groups that it can come to lead.
        for part in town.groups_at(machine).roles.values():
            part.election.campaign()
        town.load(400)
    takes_nothing.clear()
    town.load(2_000)
    return town.wrong()


def rows_go_early(patch: Patch) -> None:
    patch.setattr(Groups, "claims", lambda *_: False)


def a_newcomer_gets_no_rows(_: Patch) -> list[str]:
    """The others go on without it, and it leads nobody before it has them."""
    town = ChangingTown()
    town.load(200)
    town.drops = lambda _, peer, message: peer == 3 and message[0] == MessageType.GROUP_SNAPSHOT
    town.ring.crash(2)
    town.ring.add()
    town.load(5_000)
    town.drops = lambda *_: False
    town.ring.start(2)
    town.settle()
    return town.wrong()


def openings_are_taken_without_rows(patch: Patch) -> None:
    patch.setattr(Groups, "has_rows", lambda *_: True)


def an_old_take_comes_late(_: Patch) -> list[str]:
    """A range has moved on when its former owner's message comes once more."""
    town = ChangingTown()
    takes: list[tuple[SimEnv, NodeId, bytes]] = []

    def drops(_: int, peer: int, message: bytes) -> bool:
        if message[0] == MessageType.GROUP_OPEN and body_of(message, OpenRequest).sealed:
            source = town.ring.machines[_].env
            assert source is not None
            takes.append((source, NodeId(b"%016d" % (peer + 1)), message))
        return False

    town.drops = drops
    joined(town)
    town.drops = lambda *_: False
    node = town.ring.machines[0].node
    assert node is not None
    node.change_requests.leave(town.ring.machines[3].settings.node, lambda _: None)
    town.load(500)
    town.settle()
    for _ in range(2):  # The first has a leader chosen.
        for source, peer, message in takes:
            if int(peer) < 4:
                town.world.transmit(source, peer, message)
        town.load(1_000)
    return town.wrong()


def wishes_change_at_any_moment(_: Patch) -> list[str]:
    """Somebody gives the change up again and again, each time at another moment of it."""
    town = ChangingTown()
    town.load(200)
    town.ring.add()
    for ms in (400, 700, 300, 1_100, 500):
        town.load(ms)
        node = town.ring.machines[0].node
        assert node is not None
        if node.ring.view.change is not None:
            node.ring_changes.give_up(lambda _: None)
        else:
            node.change_requests.place(REDIS, simple(2 + ms // 100 % 2), lambda _: None)
    town.settle()
    return town.wrong()


def a_disk_is_lost(_: Patch) -> list[str]:
    """Who was away and who lost its disk are a majority that knows nothing."""
    town = ChangingTown()
    town.load(200)
    town.ring.crash(2)
    town.load(1_000)
    town.drops = lambda source, peer, _: 1 in (source, peer)
    town.ring.lose_disk(0)
    town.ring.start(2)
    town.world.run(1_500)
    town.load(500)
    town.drops = lambda *_: False
    town.load(1_000)
    town.settle()
    return town.wrong()


def old_members_vote(patch: Patch) -> None:
    patch.setattr(Group, "has", lambda group, node, _: node in group.members)


def a_newcomer_dies_and_a_disk_is_lost(_: Patch) -> list[str]:
    """Two whole copies are left, and serve; once the third is back, another one may die."""
    town = ChangingTown()
    town.load(200)
    town.drops = lambda _, peer, message: peer == 3 and message[0] == MessageType.GROUP_SNAPSHOT
    town.ring.add()
    lead = next(each.lead for each in town.groups_at(0).members.values() if each.lead)
    assert isinstance(lead, Leader)
    assert town.world.run(5_000, lambda: bool(lead.handover.senders))
    town.ring.dismiss(3)
    town.ring.lose_disk(0)
    town.load(1_000)
    town.world.run(2_000)
    node = town.ring.machines[1].node
    assert node is not None
    assert node.ring.view.change is not None
    assert all(request.result is Result.ANSWER for request in town.requests)
    node.ring_changes.give_up(lambda _: None)
    town.settle()
    town.world.run(200)
    town.ring.crash(1)
    complaints = town.wrong()
    assert all(request.result is Result.ANSWER for request in town.requests)
    return complaints


SCHEDULES: Schedules = {
    a_node_joins: (who_seals_serves_on,),
    the_ring_knows_nothing_of_groups: (rows_go_early,),
    a_newcomer_gets_no_rows: (openings_are_taken_without_rows,),
    an_old_take_comes_late: (),
    wishes_change_at_any_moment: (),
    a_disk_is_lost: (old_members_vote,),
    a_newcomer_dies_and_a_disk_is_lost: (),
}


@each_schedule(SCHEDULES)
def test_a_schedule_ends_well(monkeypatch: Patch, schedule: Schedule) -> None:
    assert schedule(monkeypatch) == []


@each_bug(SCHEDULES)
def test_it_catches_a_planted_bug(monkeypatch: Patch, schedule: Schedule, plant: Plant) -> None:
    plant(monkeypatch)
    try:
        complaints = schedule(monkeypatch)
    except AssertionError as error:
        complaints = [str(error)]
    assert complaints


# ---------------------------------------------------------------------- what a group has

A, B = (group_of([NodeId(bytes(15) + bytes((number,)))], [0]) for number in (1, 2))


def test_ranges_pass_by_three_steps() -> None:
    first = RangeOwnership(((0, 9, 0),)).after(Seal(B, ((3, 5),)), 100)
    assert first.owned == ((0, 2, 0), (6, 9, 0))
    assert first.leaving is not None
    assert sorted(first.spans) == [(0, 2), (3, 5), (6, 9)]
    other = RangeOwnership().after(Open(A.id, 100, ((3, 5),)), 200)
    assert other == RangeOwnership(((3, 5, 200),), None, {A.id: 100})
    assert first.after(Drop(100), 300).leaving is None
    back = other.after(Open(A.id, 400, ((6, 9),)), 500)
    assert back.owned == ((3, 5, 200), (6, 9, 500))


def test_a_disk_of_another_life_is_another_member() -> None:
    node = A.members[0]
    assert group_of([node], [0]) == A
    assert group_of([node], [7]).id != A.id
    assert A.has(node, 0)
    assert not A.has(node, 7)


def test_ranges_of_an_entry_not_yet_applied_are_known() -> None:
    town = GroupRing()
    log = town.member(1).log
    entry = ENTRY.pack(log.term, log.last_stamp + 1) + pack_step(Open(A.id, 1, ((3, 5),)))
    log.append(entry)
    assert log.opening == [(3, 5)]
    log.truncate_from(log.last)
    assert log.opening == []


def test_rows_of_ranges_that_have_left_are_offered_to_nobody() -> None:
    """Their former owners may have removed them: who missed it all gets the rows as of now."""
    town = GroupRing()
    town.add(0)
    town.world.run(200)
    town.stop(2)
    own = town.member(0).log.ownership.spans
    leaf = next(i for i in range(LEAVES) if all(not a <= i <= b for a, b in own))
    opening = Open(A.id, 1, ((leaf, leaf),))
    for index in range(2):
        town.groups(index).receiver.stage(opening)
    lead, log = town.member(0).lead, town.member(0).log
    assert lead is not None
    lead.propose(opening)
    assert town.world.run(500, lambda: bool(log.ownership.last_opened))
    # The ring wishes it in another group: so it leaves.
    assert town.world.run(3_000, lambda: (leaf, leaf) not in log.ownership.spans)
    offered: list[bytes] = []

    def notes(_: int, __: int, message: bytes) -> bool:
        if message[0] == MessageType.GROUP_SNAPSHOT and request_of(message) == town.group.id:
            offered.append(message)
        return False

    town.loses = notes
    town.start(2)
    assert town.world.run(3_000, lambda: town.member(2).log.applied == log.last)
    assert STAGED not in [SNAPSHOT.unpack_from(message)[-1] for message in offered]
    assert offered


def test_a_node_is_in_no_group_before_it_knows_what_became_of_its_disk() -> None:
    """Else one that lost it would vote anew, as the member that it was."""
    town = ChangingTown()
    index = town.ring.add()
    assert town.world.run(20_000, town.is_in_place)
    town.ring.lose_disk(index)
    machine = town.ring.machines[index]
    node = machine.node
    assert node is not None
    assert not node.ring.is_formed
    other = town.ring.machines[0].settings.node
    group = group_of([machine.settings.node, other], [0, 0])
    take = OpenRequest(group, A.id, 0, ((0, 1),))
    node.receive(other, pack_control(MessageType.GROUP_OPEN, group.id, take))
    node.receive(other, pack_control(MessageType.GROUP_INFO, group.id, GroupInfo(group)))
    assert not node.groups.members
    assert town.world.run(20_000, lambda: node.ring.is_formed)
    assert node.groups.incarnation


def test_rows_that_come_when_the_ring_no_longer_wishes_it_are_removed() -> None:
    """Its former leader heard late that a range is not to come here after all."""
    town = ChangingTown()
    for number in range(40):
        town.clients.ask(town.ring.machines[0], partition_of(number, Workload.COUNT), Add(1))
        town.world.run(2)
    index = town.ring.add()
    assert town.world.run(20_000, town.is_in_place)
    machine = town.ring.machines[index]
    node = machine.node
    assert node is not None
    assert town.world.run(20_000, lambda: node.unowned_rows.is_clean)
    newcomer, table = node.settings.node, table_of(node).id

    def rows(store: MemoryStore, spans: Iterable[Span]) -> int:
        return sum(store.summary(table).span(*span) != 0 for span in spans)

    copied = []
    for giver in range(3):
        for member in town.groups_at(giver).members.values():
            spans = member.log.ownership.spans
            is_strange = newcomer not in member.group.members
            if isinstance(member.lead, Leader) and is_strange:
                copy = SnapshotSender(member, newcomer, spans, lambda: None)
                member.lead.handover.senders[newcomer] = copy
                copied += spans
    assert not rows(machine.store, copied)
    assert town.world.run(40, lambda: rows(machine.store, copied) > 0)
    assert town.world.run(20_000, lambda: not rows(machine.store, copied))


def test_rows_of_an_opening_that_never_comes_are_given_up(monkeypatch: Patch) -> None:
    """Another leader opened the range, and this one's clock was ahead: nothing tells it so."""
    town = GroupRing()
    town.groups(0).receiver.stage(Open(A.id, 1 << 60, ((3, 5),)))
    town.world.run(100)
    town.stop(0)
    town.start(0)
    incoming = town.groups(0).receiver
    assert incoming.spans() == [(3, 5)]
    monkeypatch.setattr("anel.raft.snapshot.STAGED_MS", 100)
    town.world.run(200)
    assert incoming.spans() == [(3, 5)]  # Its rows go once this is on disk.
    assert incoming.spans() == []


def disks_are_lost_in_turn(town: ChangingTown, *, may_move: bool = True) -> list[Member]:
    """Have two nodes lose their disks; return the third's parts in the groups of before."""
    old = list(town.groups_at(2).members.values())
    for machine in (0, 1):
        town.ring.lose_disk(machine)
        if may_move:
            town.load(1_000)
            town.settle()
    return old


@pytest.mark.parametrize("missed", ["the opening", "that the drop was chosen"])
def test_a_group_that_loses_its_majority_after_its_ranges_have_left_ends(missed: str) -> None:
    town = ChangingTown()
    town.load(200)
    groups = set(town.groups_at(2).members)
    kind = (
        MessageType.GROUP_OPEN_REPLY
        if missed == "the opening"
        else MessageType.GROUP_APPEND_REPLY
    )

    def drops(_: int, peer: int, message: bytes) -> bool:
        if message[0] != kind or request_of(message) not in groups:
            return False
        member = town.groups_at(peer).members.get(request_of(message))
        return member is not None and member.log.ownership.leaving is not None

    town.drops = drops
    old = disks_are_lost_in_turn(town)
    town.drops = lambda *_: False
    assert town.wrong() == []
    assert not any(member.is_needed or member.log.ownership.spans for member in old)
    node = town.ring.machines[2].node
    assert node is not None
    instant = node.clock.now()
    assert town.world.run(30_000, lambda: not node.groups.is_logged(instant))


def test_a_group_that_loses_its_majority_keeps_the_ranges_that_it_has() -> None:
    town = ChangingTown()
    town.load(200)
    old = disks_are_lost_in_turn(town, may_move=False)
    town.world.run(30_000)
    assert all(member.log.ownership.owned for member in old)


def test_a_newcomer_keeps_what_it_could_not_give_back_after_its_join_was_given_up() -> None:
    town = ChangingTown()
    town.load(200)
    town.drops = lambda _, __, message: message[0] == MessageType.RING_PROGRESS
    index = town.ring.add()
    newcomer = town.ring.machines[index].node
    assert newcomer is not None
    groups = newcomer.groups
    assert town.world.run(20_000, lambda: bool(groups.claimed_spans()) and groups.is_in_place())
    held = groups.claimed_spans()
    of_groups = [kind for kind in MessageType if kind.name.startswith("GROUP_")]
    town.drops = lambda _, __, message: message[0] in of_groups
    newcomer.ring_changes.give_up(lambda _: None)
    assert town.world.run(5_000, lambda: newcomer.ring.view.change is None)
    for count, machine in enumerate((0, 1), 1):
        town.ring.lose_disk(machine)
        town.world.run(5_000)
        assert len(newcomer.ring.view.incarnations or ()) == count
    assert groups.claimed_spans() == held


def test_nothing_is_sealed_for_a_leader_whose_disk_takes_no_rows() -> None:
    """It could not open the ranges, and nobody would serve them."""
    town = ChangingTown()
    town.partitions = [partition_of(index, Workload.COUNT) for index in range(40)]

    def are_all_served() -> bool:
        machine = town.ring.machines[0]
        asked = [town.clients.ask(machine, each, Add(1)) for each in town.partitions]
        return town.world.run(1_000, lambda: all(it.result is Result.ANSWER for it in asked))

    assert are_all_served()
    town.drops = lambda _, peer, message: peer == 3 and message[0] == MessageType.GROUP_SNAPSHOT
    store = town.ring.machines[town.ring.add()].store
    assert town.world.run(10_000, lambda: town.groups_at(3).led > 0)
    town.world.run(300)
    store.is_slow = True
    town.drops = lambda *_: False
    town.world.run(TIMEOUT_MS + 5_000)
    assert are_all_served()
    store.is_slow = False
    assert town.world.run(20_000, town.is_in_place)


@pytest.mark.parametrize("starts_anew", [False, True])
def test_a_node_leaves_though_its_groups_lose_their_majority(starts_anew: bool) -> None:
    town = joined(ChangingTown())
    town.world.run(1_000)
    groups = set(town.groups_at(3).members)

    def drops(_: int, peer: int, message: bytes) -> bool:
        if message[0] != MessageType.GROUP_OPEN_REPLY or request_of(message) not in groups:
            return False
        member = town.groups_at(peer).members.get(request_of(message))
        return member is not None and not member.log.ownership.owned

    town.drops = drops
    leaver, node = town.ring.machines[3].settings.node, town.ring.machines[2].node
    assert node is not None
    node.change_requests.leave(leaver, lambda _: None)
    town.load(500)
    town.settle()
    town.world.run(200)
    if starts_anew:
        town.ring.crash(3)
        town.ring.start(3)
    for machine in (0, 1):
        town.world.run(3_000)
        assert town.world.run(30_000, lambda: not town.ring.machines[0].store.recovering)
        town.ring.lose_disk(machine)
        town.load(1_000)
        town.settle()
    town.drops = lambda *_: False
    assert town.world.run(30_000, lambda: leaver not in node.ring.members)
