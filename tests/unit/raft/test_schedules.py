"""Schedules that a network and disks seldom play by themselves, each with a bug that it catches.

A schedule gives what is wrong after it. It is played twice: as the code is, then with the bug.
Source: Ongaro and Ousterhout (2014), figure 8; Ongaro (2014), section 6.4.
"""

from collections.abc import Callable, Iterator
from typing import Any

import pytest

from anel.env import NodeId
from anel.internode.messages import MessageType, request_of
from anel.limits import GROUP_LOG_MS
from anel.programs.program import Moment
from anel.raft import evaluation, snapshot
from anel.raft.client import RaftClient
from anel.raft.follower import Follower
from anel.raft.leader import Leader
from anel.raft.log import GroupLog
from anel.raft.member import Member
from anel.raft.messages import APPEND, ENTRY, RESPONSE, SNAPSHOT, Reply
from anel.raft.progress import Progress
from anel.raft.read_index import ReadIndex
from anel.raft.replication import Replicator
from anel.raft.retries import ResultCache
from anel.raft.snapshot import LOG, LastPage, SnapshotMeta, SnapshotSender, snapshot_end
from anel.raft.write_batch import WriteBatch
from anel.simulation.checkers import linearizability
from anel.simulation.checkers.sequential import Add, CompareAndSet, Get
from anel.simulation.ring import SimulatedRing
from anel.simulation.workloads.conditional_clients import (
    ConditionalClients,
    Result,
    Workload,
    partition_of,
)
from anel.simulation.world import MS, World
from tests.kit.groups import GroupRing, Least, read_at_leaders_only
from tests.kit.schedules import Patch, Plant, Schedule, Schedules, each_bug, each_schedule
from tests.simulation.scenarios.bugs.of_raft import (
    a_heartbeat_of_an_old_term_comes_late,
    acked_before_the_sync,
    followers_echo_old_heartbeats,
    sequences_restart_in_each_term,
)


def entry_in(town: GroupRing, message: bytes) -> bytes:
    """Return the entry that a leader of the key's group sends; b"" in any other message."""
    is_append = message[0] == MessageType.GROUP_APPEND and request_of(message) == town.group.id
    return message[APPEND.size :] if is_append else b""


# ------------------------------------------------------------------ votes


def voter_dies_after_its_vote(_: Patch) -> list[str]:
    """The third node votes for the second one, loses all that is not synced, and is asked again."""
    town = GroupRing()
    town.add(0)
    votes: list[bytes] = []

    def loses(source: int, peer: int, message: bytes) -> bool:
        if message[0] == MessageType.GROUP_VOTE_REPLY and (source, peer) == (2, 1):
            votes.append(message)
        return {source, peer} == {0, 1} or (source, peer) == (2, 0)

    town.loses = loses
    town.campaign(1)
    assert town.world.run(100, lambda: bool(votes))
    town.stop(2, unsynced_stays=False)
    assert town.world.run(100, lambda: 1 in town.leaders())
    town.start(2)
    town.loses = lambda source, peer, _: {source, peer} == {0, 1}
    town.world.run(5)
    town.campaign(0)  # For the term in which the second one leads.
    town.world.run(40)
    town.ask(0, Add(1))
    town.ask(1, Add(1))
    town.world.run(100)
    town.heal()
    town.get(2)
    return town.complaints()


def votes_are_not_synced(patch: Patch) -> None:
    real = WriteBatch.when_synced

    def when_synced(
        journal: WriteBatch, callback: Callable[[], None], *, forced: bool = False
    ) -> None:
        if forced:
            callback()
        else:
            real(journal, callback)

    patch.setattr(WriteBatch, "when_synced", when_synced)


def votes_are_given_twice(patch: Patch) -> None:
    patch.setattr(GroupLog, "may_vote_for", lambda *_: True)


# ------------------------------------------------------------------ what is chosen


def figure_8(_: Patch) -> list[str]:
    """An entry of an old term reaches a majority, and another leader's takes its place."""
    town = GroupRing()
    town.add(0)
    town.loses = lambda _, __, message: bool(entry_in(town, message))
    town.ask(2, Add(1))
    town.world.run(20)
    old = town.member(0).log
    assert old.last > town.member(2).log.last
    town.stop(0)
    town.elect(1)
    town.world.run(20)
    town.stop(1)
    town.start(0)

    def loses(_: int, __: int, message: bytes) -> bool:
        entry = entry_in(town, message)
        return bool(entry) and ENTRY.unpack_from(entry)[0] != old.last_term

    town.loses = loses
    town.elect(0)
    town.world.run(150)
    assert town.member(2).log.last == old.last
    town.stop(0)
    town.heal()
    town.start(1)
    town.elect(1)
    town.add(1)
    town.get(2)
    return town.complaints()


def entries_of_old_terms_count(patch: Patch) -> None:
    def update(replicator: Replicator, progress: Progress, index: int) -> None:
        progress.match_index = max(progress.match_index, index)
        replicator.member.commit(replicator.tracker.quorum(lambda each: each.match_index))

    patch.setattr(Replicator, "_update_match_index", update)


def leader_writes_alone(_: Patch) -> list[str]:
    """A leader that is cut off takes a write, while the others choose another leader."""
    town = GroupRing()
    town.add(0)
    town.cut_off(0)
    town.ask(0, Add(1))
    town.world.run(20)
    town.elect(1)
    town.add(1)
    town.heal()
    town.get(2)
    return town.complaints()


def writes_are_answered_early(patch: Patch) -> None:
    real = Replicator.append

    def append(replicator: Replicator, *given: Any) -> None:
        real(replicator, *given)
        replicator.member.commit(replicator.member.log.last)

    patch.setattr(Replicator, "append", append)


def deposed_leader_has_a_tail(_: Patch) -> list[str]:
    """It comes back with an entry that nobody else got, is sent what comes after, and leads."""
    town = GroupRing()
    town.add(0)
    town.cut_off(0)
    town.ask(0, Add(10))
    town.world.run(20)
    town.stop(0)
    town.loses = lambda source, peer, message: (
        (source, peer) == (1, 0) and message[0] == MessageType.GROUP_APPEND
    )
    town.elect(1)
    town.get(1)
    town.start(0)
    town.elect(2)  # Its first entry comes right after the place of that one.
    assert town.world.run(3_000, lambda: town.leaders() == [0])
    town.get(0)
    town.stop(0)
    town.get(1)
    return town.complaints()


def logs_are_not_matched(patch: Patch) -> None:
    real = Follower.on_append

    def on_append(follower: Follower, peer: NodeId, message: bytes) -> None:
        kind, group, term, before, before_term, committed = APPEND.unpack_from(message)
        log = follower.member.log
        if log.applied <= before <= log.last:
            before_term = log.term_at(before)
        head = APPEND.pack(kind, group, term, before, before_term, committed)
        real(follower, peer, head + message[APPEND.size :])

    patch.setattr(Follower, "on_append", on_append)


def old_append_comes_late(_: Patch) -> list[str]:
    """A leader's entry comes when the one who gets it has voted for another."""
    town = GroupRing()
    town.add(0)

    def loses(source: int, peer: int, message: bytes) -> bool:
        tells = message[0] == MessageType.GROUP_HEARTBEAT_REPLY and (source, peer) == (2, 0)
        return tells or {source, peer} == {0, 1}

    town.loses = loses
    town.delays = lambda source, __, message: source == 0 and bool(entry_in(town, message))
    town.ask(0, Add(1))
    town.world.run(20)
    town.elect(1)
    town.deliver()
    town.world.run(20)
    town.heal()
    town.add(1)
    town.get(2)
    return town.complaints()


def old_terms_are_obeyed(patch: Patch) -> None:
    real = Follower.follow

    def follow(follower: Follower, leader: NodeId, term: int, **quiet: bool) -> bool:
        real(follower, leader, term, **quiet)
        return True

    patch.setattr(Follower, "follow", follow)


# ------------------------------------------------------------------ reads


def answer_to_an_older_question(_: Patch) -> list[str]:
    """A leader asks whether it still leads; when it hears so, it does no longer."""
    town = GroupRing()
    town.add(0)
    town.delays = lambda _, peer, message: (
        peer == 0 and message[0] == MessageType.GROUP_HEARTBEAT_REPLY
    )
    town.ask(0, Get())
    town.world.run(10)
    town.loses = lambda source, peer, _: source == 0 or peer == 0
    town.elect(1)
    town.add(1)
    town.ask(0, Get())
    town.world.run(1)
    town.loses = lambda source, _, __: source == 0
    town.deliver()
    town.world.run(20)
    town.heal()
    town.get(2)
    return town.complaints()


def reads_join_the_present_question(patch: Patch) -> None:
    read_at_leaders_only(patch)
    real = ReadIndex.confirm_queued

    def go(reads: ReadIndex) -> None:
        if reads.in_flight:
            reads.in_flight += reads.queued
            reads.queued = []
        real(reads)

    patch.setattr(ReadIndex, "confirm_queued", go)


def leader_sleeps(_: Patch) -> list[str]:
    """It stands still while another one takes over, and wakes with a read waiting."""
    town = GroupRing()
    town.add(0)
    town.world.run(100)
    town.cut_off(0)
    env = town.ring.machines[town.indexes[0]].env
    assert env is not None
    env.stall(200 * MS)
    town.elect(1)
    town.add(1)
    env.post(lambda: town.ask(0, Get()))
    town.world.run(300)
    town.heal()
    town.get(2)
    return town.complaints()


def reads_are_from_memory(patch: Patch) -> None:
    patch.setattr(ReadIndex, "confirm_queued", lambda it: it._answer(it.drain()))
    patch.setattr(ReadIndex, "confirm", lambda it, _, done: done(it._point()))


def new_leader_is_read_at_once(_: Patch) -> list[str]:
    """The second node has an entry, and has not heard that it was chosen; now it leads."""
    town = GroupRing()
    town.add(0)
    told: list[bytes] = []

    def loses(source: int, _: int, message: bytes) -> bool:
        if message[0] == MessageType.GROUP_HEARTBEAT and source == 0:
            told.append(message)  # They say what was chosen.
            return True
        return False

    town.world.run(100)
    town.loses = loses
    town.add(0)
    town.cut_off(0)
    for machine in town.ring.machines:
        machine.sync_ms = 5.0
    town.campaign(1)
    assert town.world.run(100, lambda: 1 in town.leaders())
    town.get(1)
    return town.complaints()


def leaders_serve_before_their_first_entry(patch: Patch) -> None:
    patch.setattr(Leader, "is_ready", True)


def only_copy_is_read_early(_: Patch) -> list[str]:
    """A key with one copy is read while what was written is not yet synced."""
    world = World(7)
    ring = SimulatedRing(world, 1)
    ring.start_all()
    world.run(1_000)
    clients, partition = ConditionalClients(ring), partition_of(0, Workload.COUNT)
    machine = ring.machines[0]
    request = clients.ask(machine, partition, Get())  # Now its clock may be used for a while.
    assert world.run(2_000, lambda: request.result is Result.ANSWER)
    machine.random, machine.sync_ms = Least(0), 1_000.0
    clients.ask(machine, partition, Add(1))
    world.run(1)
    clients.ask(machine, partition, Get())
    world.run(1)
    ring.crash(0)
    machine.sync_ms = 0.0
    ring.start(0)
    world.run(2_000)
    request = clients.ask(machine, partition, Get())
    assert world.run(2_000, lambda: request.result is Result.ANSWER)
    return linearizability.check(clients.operations(partition)).complaints


# ------------------------------------------------------------------ programs sent again


def late_no(_: Patch) -> list[str]:
    """A condition does not hold, then it does; the first answer comes after the second try."""
    town = GroupRing()
    town.add(0)
    answers: list[int] = []

    def delays(_: int, peer: int, message: bytes) -> bool:
        if message[0] == MessageType.GROUP_RESPONSE and peer == 2:
            answers.append(RESPONSE.unpack_from(message)[3])
            return True
        return False

    town.delays = delays
    town.ask(2, CompareAndSet(5, 9))
    assert town.world.run(100, lambda: answers == [Reply.DONE])
    assert town.run(0, b"set", town.partition.tag, b"5") == b"+OK\r\n"
    assert town.world.run(1_900, lambda: Reply.LOGGED in answers), answers
    town.deliver()
    town.world.run(100)
    told = [request.answer for request in town.clients.requests]
    return [] if told[-1] is True else [f"it was told {told[-1]}, and wrote"]


def any_answer_is_believed(patch: Patch) -> None:
    real = RaftClient.on_reply

    def take(
        asks: RaftClient, peer: NodeId, stamp: int, attempt: int, reply: int, rest: bytes
    ) -> None:
        real(asks, peer, stamp, attempt, Reply.LOGGED if reply == Reply.DONE else reply, rest)

    patch.setattr(RaftClient, "on_reply", take)


def answer_is_forgotten(patch: Patch) -> list[str]:
    """A program is sent again when the log has no more what it was answered."""
    patch.setattr("anel.raft.log.GROUP_LOG_MS", 100)
    patch.setattr("anel.raft.log._RESULT_MS", 100)
    town = GroupRing()
    town.add(0)
    town.loses = lambda _, peer, message: message[0] == MessageType.GROUP_RESPONSE and peer == 2
    town.ask(2, Add(1))
    town.world.run(220)
    town.heal()
    town.world.run(3_000)
    town.get(0)
    return town.complaints()


def forgotten_programs_are_run(patch: Patch) -> None:
    patch.setattr(ResultCache, "forgotten", property(lambda _: 0, lambda *_: None))


def next_leader_has_a_slow_clock(_: Patch) -> list[str]:
    town = GroupRing()
    town.ring.skew(town.indexes[0], 400_000)
    town.add(0)
    town.stop(0)
    town.elect(1)
    town.add(1)
    town.get(2)
    return town.complaints()


def stamps_are_the_clock_alone(patch: Patch) -> None:
    def moment(_: int, now_ms: int, skew_ms: int) -> Moment:
        return Moment(now_ms * 1_000, now_ms, skew_ms)

    patch.setattr(evaluation, "Moment", moment)


# ------------------------------------------------------------------ snapshots


def away_for_long() -> GroupRing:
    """Return a town whose third node lacks what the others' logs have no more."""
    town = GroupRing()
    town.stop(2)
    for _ in range(3):
        town.add(0)
    town.world.run(GROUP_LOG_MS + 1_000)
    town.add(0)
    return town


def late_last_page(_: Patch) -> list[str]:
    """The last page of a snapshot comes again when the log has long gone on.

    The snapshot has no rows: a late page that is not the first of its copy is refused anyway.
    """
    town = GroupRing()
    town.stop(2)
    town.elect(0)
    town.world.run(GROUP_LOG_MS + 1_000)
    pages: list[bytes] = []

    def delays(_: int, peer: int, message: bytes) -> bool:
        is_last = (
            message[0] == MessageType.GROUP_SNAPSHOT and SNAPSHOT.unpack_from(message)[5] == LOG
        )
        if is_last and peer == 2 and request_of(message) == town.group.id:
            pages.append(message)
            return len(pages) == 1
        return False

    town.delays = delays
    town.start(2)
    log = town.member(0).log
    assert town.world.run(5_000, lambda: len(pages) > 1 and town.member(2).log.last == log.last)
    town.stop(1)
    town.loses = lambda _, __, message: message[0] == MessageType.GROUP_HEARTBEAT
    for _ in range(3):  # Of the last one the third node does not hear that it was chosen.
        town.add(0)
    town.deliver()
    town.world.run(20)
    town.stop(0)
    town.heal()
    town.start(1)
    town.world.run(1_000)
    town.get(1)
    return town.complaints()


def late_pages_clear_the_log(patch: Patch) -> None:
    real = snapshot._install

    def install(member: Member, peer: NodeId, term: int, end: SnapshotMeta) -> None:
        member.log.reset_after(end.index, end.term, end.stamp, end.ownership)
        member.committed = member.matched = end.index
        real(member, peer, term, end)

    patch.setattr(snapshot, "_install", install)


def written_while_copied(_: Patch) -> list[str]:
    """A row is written when its page is there and the last one is not; then who got them leads."""
    town = away_for_long()
    copied: list[bytes] = []

    def delays(_: int, peer: int, message: bytes) -> bool:
        if message[0] == MessageType.GROUP_SNAPSHOT and town.partition.tag in message:
            copied.append(message)
        return bool(copied) and peer == 0 and message[0] == MessageType.GROUP_SNAPSHOT_REPLY

    town.delays = delays
    town.start(2)
    assert town.world.run(2_000, lambda: bool(copied))
    town.add(1)
    town.deliver()
    log = town.member(0).log
    assert town.world.run(2_000, lambda: town.member(2).log.last == log.last)
    town.stop(0)
    town.elect(2)
    town.get(2)
    return town.complaints()


def snapshots_are_named_by_their_end(patch: Patch) -> None:
    class NamedByItsEnd(SnapshotSender):
        def __init__(self, member: Member, *args: Any) -> None:
            self.member = member
            super().__init__(member, *args)

        def _pages(self) -> Iterator[LastPage | None]:
            for page in super()._pages():
                is_last = page is not None and page[0] == LOG
                yield snapshot_end(self.member) if is_last else page

    patch.setattr("anel.raft.replication.SnapshotSender", NamedByItsEnd)


# ------------------------------------------------------------------ the tests

SCHEDULES: Schedules = {
    voter_dies_after_its_vote: (votes_are_not_synced, votes_are_given_twice),
    figure_8: (entries_of_old_terms_count,),
    leader_writes_alone: (writes_are_answered_early,),
    deposed_leader_has_a_tail: (logs_are_not_matched,),
    old_append_comes_late: (old_terms_are_obeyed,),
    answer_to_an_older_question: (reads_join_the_present_question,),
    leader_sleeps: (reads_are_from_memory,),
    new_leader_is_read_at_once: (leaders_serve_before_their_first_entry,),
    only_copy_is_read_early: (acked_before_the_sync,),
    late_no: (any_answer_is_believed,),
    answer_is_forgotten: (forgotten_programs_are_run,),
    next_leader_has_a_slow_clock: (stamps_are_the_clock_alone,),
    late_last_page: (late_pages_clear_the_log,),
    written_while_copied: (snapshots_are_named_by_their_end,),
}


@each_schedule(SCHEDULES)
def test_a_schedule_ends_well(monkeypatch: Patch, schedule: Schedule) -> None:
    assert schedule(monkeypatch) == []


@each_bug(SCHEDULES)
def test_it_catches_a_planted_bug(monkeypatch: Patch, schedule: Schedule, plant: Plant) -> None:
    plant(monkeypatch)
    try:
        complaints = schedule(monkeypatch)
    except AssertionError as error:  # Of the code itself: a chosen entry is gone.
        complaints = [str(error)]
    assert complaints


@pytest.mark.parametrize(
    "lost_guard", [followers_echo_old_heartbeats, sequences_restart_in_each_term]
)
def test_either_guard_against_late_heartbeats_keeps_reads_fresh(
    monkeypatch: Patch, lost_guard: Plant
) -> None:
    lost_guard(monkeypatch)
    assert a_heartbeat_of_an_old_term_comes_late(monkeypatch) == []
