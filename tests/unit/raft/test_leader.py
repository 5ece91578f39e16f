"""Under test: anel.raft.leader and what it asks of the others, one behaviour a test."""

from itertools import pairwise

import pytest
from msgspec.structs import replace

from anel.coordinator.fence import Stage, TruncateStep
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import PARTITION_DELETION, Deletion, encode_deletion
from anel.doors.resp.layout import prefix_of_tag, suffix_of
from anel.doors.resp.programs.payload import one_command
from anel.errors import AnelError
from anel.internode.messages import MessageType, body_of, request_of
from anel.limits import GROUP_ENTRY_PROGRAMS_MAX, GROUP_LOG_MS, LEAVES
from anel.programs.program import Language, Program
from anel.raft.election import ELECTION_TIMEOUT_MS
from anel.raft.leader import Leader
from anel.raft.messages import APPEND, ENTRY, HEARTBEAT, HEARTBEAT_PART
from anel.raft.ranges.ownership import Forget, Open, RangeOwnership
from anel.simulation.checkers.sequential import Add, Get
from anel.simulation.ring import table_of
from anel.simulation.workloads.conditional_clients import Result
from tests.kit.groups import GroupRing, read_at_leaders_only


def is_truncation(message: bytes) -> bool:
    if message[0] != MessageType.TRUNCATE:
        return False
    return body_of(message, TruncateStep).stage == Stage.TRUNCATE


def test_a_write_that_overtakes_a_truncation_is_not_truncated() -> None:
    """A node removes all rows when it hears of a truncation, perhaps after the next writes."""
    town = GroupRing()
    town.add(0)
    town.delays = lambda _, __, message: is_truncation(message)
    table = table_of(town.node(0))
    ended: list[AnelError | None] = []
    town.node(0).coordinator.truncate(table, ended.append)
    assert town.world.run(1_000, lambda: table_of(town.node(0)).truncated_at > 0)
    assert town.add(0).answer == 1
    town.world.run(200)  # The others hear that it was chosen.
    town.deliver()
    assert town.world.run(1_000, lambda: bool(ended))
    assert ended == [None]
    town.stop(0)
    assert town.get(1).answer == 1


def test_many_programs_that_change_nothing_are_answered_at_once() -> None:
    town = GroupRing()
    town.add(0)
    node = town.node(0)
    tag = town.partition.tag
    table = table_of(node)
    payload = one_command([b"set", tag, b"x", b"nx"], protocol=2, is_read=False)
    prefix = prefix_of_tag(table.id, tag)
    program = Program(Language.RESP, prefix, (suffix_of(tag),), payload, writes=True)
    answers: list[bytes | AnelError] = []
    levels = ConsistencyLevel.SERIAL, ConsistencyLevel.QUORUM
    count = GROUP_ENTRY_PROGRAMS_MAX + 10
    for machine in town.ring.machines:
        machine.sync_ms = 100
    town.ask(0, Add(1))  # While it is under way the others gather.
    town.world.run(5)
    for index in range(count):
        town.node(index % 3).programs.run(table, program, *levels, answers.append)
    assert town.world.run(200, lambda: len(answers) == count), len(answers)


def test_programs_that_wait_for_a_truncation_cost_a_timer_together() -> None:
    town = GroupRing()
    town.add(0)
    node = town.node(0)
    table = table_of(node)
    fence = TruncateStep(node.ring.epoch, table.id, b"fence", Stage.FENCE)
    node.replica.fences.take(fence, lambda _: None)
    timers = []
    real = node.env.set_timer

    def set_timer(delay_ms: int, callback: object) -> object:
        timers.append(delay_ms)
        return real(delay_ms, callback)  # type: ignore[arg-type]

    node.env.set_timer = set_timer  # type: ignore[method-assign,assignment]
    requests = [town.ask(index % 3, Add(1)) for index in range(60)]
    town.world.run(200)
    assert len(timers) < 200
    fence = TruncateStep(node.ring.epoch, table.id, b"fence", Stage.RELEASE)
    node.replica.fences.take(fence, lambda _: None)
    assert town.world.run(500, lambda: all(each.answer for each in requests))


def test_an_entry_that_does_not_add_up_is_not_taken() -> None:
    town = GroupRing()
    town.add(0)
    town.world.run(200)
    follower = town.member(1)
    last, term = follower.log.last, follower.log.term
    entry = ENTRY.pack(term, follower.log.last_stamp + 1) + b"\1" * 30
    head = APPEND.pack(MessageType.GROUP_APPEND, town.group.id, term, last, term, last + 1)
    town.node(1).receive(town.group.members[0], head + entry)
    assert follower.log.last == last


def test_scans_wait_until_a_majority_can_read_what_was_chosen() -> None:
    """A disk that cannot keep up takes rows later than the node knows them."""
    town = GroupRing()
    town.add(0)
    town.world.run(200)
    town.stop(2)
    store = town.ring.machines[town.indexes[1]].store
    store.is_slow = True
    town.add(0)
    beats = []

    def loses(_: int, __: int, message: bytes) -> bool:
        beats.append(message[0] == MessageType.GROUP_HEARTBEAT)
        return False

    town.loses = loses
    table = table_of(town.node(0))
    prefix = prefix_of_tag(table.id, town.partition.tag)
    finished: list[AnelError | None] = []
    town.node(0).programs.finish_pending(
        table, prefix, ConsistencyLevel.SERIAL, finished.append
    )
    town.world.run(240)
    assert not finished
    assert sum(beats) < 50
    store.is_slow = False
    assert town.world.run(200, lambda: finished == [None])
    assert town.ask(0, Get())


def test_what_a_scan_waited_for_outlives_a_crash_of_all() -> None:
    town = GroupRing()
    town.add(0)
    table = table_of(town.node(0))
    prefix = prefix_of_tag(table.id, town.partition.tag)
    finished: list[AnelError | None] = []
    town.node(0).programs.finish_pending(
        table, prefix, ConsistencyLevel.SERIAL, finished.append
    )
    assert town.world.run(200, lambda: finished == [None])
    stores = [machine.store for machine in town.ring.machines]
    key = prefix + suffix_of(town.partition.tag)
    assert sum(bool(store.durable(key)) for store in stores) >= 2
    town.node(0).programs.finish_pending(
        table, prefix, ConsistencyLevel.SERIAL, finished.append
    )
    assert town.world.run(40, lambda: finished == [None, None])  # There is nothing new.


def test_a_read_is_asked_elsewhere_when_its_range_leaves() -> None:
    """Its rows may be gone by the time that a majority is heard."""
    town = GroupRing()
    town.add(0)
    town.loses = lambda _, __, message: message[0] == MessageType.GROUP_HEARTBEAT_REPLY
    request = town.ask(0, Get())
    town.world.run(5)
    member = town.member(0)
    assert member.lead is not None
    member.lead.propose(Forget(member.log.ownership.spans))
    assert town.world.run(200, lambda: not member.log.ownership.spans)
    table = table_of(town.node(0))
    town.ring.machines[town.indexes[0]].store.remove(table.id, 0, LEAVES - 1)
    town.heal()
    town.world.run(200)
    assert request.result is Result.NOTHING, request


def test_a_deletion_that_rounds_may_have_chosen_reaches_the_rows() -> None:
    town = GroupRing()
    town.add(0)
    key = prefix_of_tag(table_of(town.node(0)).id, town.partition.tag) + PARTITION_DELETION
    deletion = encode_deletion(Deletion(town.node(0).clock.now(), 1))
    step = Open(town.group.id, 1, (), ((key, deletion),))
    for index in range(3):
        town.groups(index).stage(step)
    lead = town.member(0).lead
    assert lead is not None
    lead.propose(step)
    town.world.run(200)
    assert [machine.store.get(key) for machine in town.ring.machines] == [deletion] * 3


def left_alone() -> GroupRing:
    """Return a town whose first node decides alone, as the loss of the others was accepted."""
    town = GroupRing()
    town.add(0)
    town.stop(1)
    town.stop(2)
    ring = town.node(0).ring
    over = tuple((node, 0) for node in sorted(town.group.members[1:]))
    ring.adopt(replace(ring.view, epoch=ring.view.epoch + 1, accepted_losses=over))
    town.add(0)
    return town


def test_nobody_follows_a_member_that_was_given_up() -> None:
    town = left_alone()
    message = HEARTBEAT.pack(MessageType.GROUP_HEARTBEAT, 0)
    message += HEARTBEAT_PART.pack(town.group.id, town.member(0).log.term + 5, 0, 1)
    town.node(0).receive(town.group.members[1], message)
    assert town.leaders() == [0]


def test_scans_wait_while_fewer_decide_than_are_read() -> None:
    """The others lost their disks, and that was accepted: a quorum of them knows nothing new."""
    town = left_alone()
    town.add(0)
    table = table_of(town.node(0))
    prefix = prefix_of_tag(table.id, town.partition.tag)
    finished: list[AnelError | None] = []
    town.node(0).programs.finish_pending(
        table, prefix, ConsistencyLevel.SERIAL, finished.append
    )
    town.world.run(1_000)
    assert finished == []


def test_a_killed_leader_is_replaced_before_its_silence_says_so() -> None:
    town = GroupRing()
    town.add(0)
    town.stop(0)
    assert town.world.run(ELECTION_TIMEOUT_MS - 50, lambda: bool(town.leaders()))


def test_a_leader_that_one_node_lost_sight_of_goes_on() -> None:
    town = GroupRing()
    town.add(0)
    term = town.member(0).log.term
    town.node(1).link_down(town.group.members[0])
    town.world.run(1_000)
    assert (town.leaders(), town.member(0).log.term) == ([0], term)


def test_a_node_that_stood_still_reads_what_it_was_sent_before_it_stands() -> None:
    town = GroupRing()
    town.add(0)
    asked: list[bytes] = []

    def loses(source: int, _: int, message: bytes) -> bool:
        is_vote = message[0] == MessageType.GROUP_VOTE
        if is_vote and source == 1 and request_of(message) == town.group.id:
            asked.append(message)
        return False

    town.loses = loses
    for _ in range(10):
        env = town.ring.machines[town.indexes[1]].env
        assert env is not None
        env.stall(400_000_000)
        town.world.run(600)
    assert not asked


def test_a_leader_that_often_stands_still_is_not_deposed_each_time() -> None:
    town = GroupRing()
    town.add(0)
    term = town.member(0).log.term
    env = town.ring.machines[town.indexes[0]].env
    assert env is not None
    for pause_ms in (240, 400, 400):
        env.stall(pause_ms * 1_000_000)
        town.world.run(pause_ms + 100)
    assert (town.leaders(), town.member(0).log.term) == ([0], term)


@pytest.mark.parametrize("seed", range(5, 10))
def test_votes_from_the_other_side_of_the_world_are_waited_for(seed: int) -> None:
    town = GroupRing(seed)
    town.add(0)
    members = town.group.members
    town.world.place({members[1]: 0, members[2]: 1}, ((0.0, 200.0), (200.0, 0.0)))
    town.stop(0)
    assert town.world.run(5_000, lambda: bool(town.leaders()))


def test_a_follower_that_starts_anew_applies_what_was_chosen() -> None:
    """Though nothing new is written, and the leader knows that it has all entries."""
    town = GroupRing()
    town.add(0)
    assert town.world.run(100, lambda: town.member(1).log.last == town.member(0).log.last)
    town.stop(1)
    town.start(1)
    town.world.run(1_000)
    assert town.member(1).log.applied == town.member(0).log.last


def test_a_new_leader_goes_on_with_a_node_that_went_away_while_it_got_rows() -> None:
    town = GroupRing()
    town.add(0)
    town.world.run(200)
    town.stop(2)
    town.elect(0)  # In this term it has heard nothing of the other's log.
    town.add(0)
    town.world.run(GROUP_LOG_MS + 1_000)
    town.loses = lambda _, __, message: message[0] == MessageType.GROUP_SNAPSHOT
    town.start(2)
    town.world.run(500)
    town.stop(2)
    town.world.run(GROUP_LOG_MS + 1_000)
    town.heal()
    town.start(2)
    town.world.run(2_000)
    assert town.member(2).log.applied == town.member(0).log.last


def test_who_stood_for_election_knows_nothing_of_the_next_leaders_log() -> None:
    """Though it may be the one that led before: others' entries may have come in between."""
    town = GroupRing()
    town.add(0)
    town.world.run(200)
    follower = town.member(1)
    assert follower.matched == follower.log.last
    town.cut_off(1)
    town.ask(0, Add(1))
    town.campaign(1)
    assert follower.leader is None


def test_programs_that_change_nothing_are_answered_at_once_when_ranges_move(
    monkeypatch,
) -> None:
    read_at_leaders_only(monkeypatch)
    town = GroupRing()
    town.add(0)
    town.world.run(200)
    table, tag = table_of(town.node(0)), town.partition.tag
    payload = one_command([b"set", tag, b"x", b"nx"], protocol=2, is_read=False)
    prefix = prefix_of_tag(table.id, tag)
    program = Program(Language.RESP, prefix, (suffix_of(tag),), payload, writes=True)
    answers: list[bytes | AnelError] = []
    lead = town.member(0).lead
    assert isinstance(lead, Leader)
    town.ask(0, Get())  # While its question is under way the next one waits.
    town.world.run(0, lambda: bool(lead.reads.in_flight))
    levels = ConsistencyLevel.SERIAL, ConsistencyLevel.QUORUM
    town.node(0).programs.run(table, program, *levels, answers.append)
    assert town.world.run(5, lambda: bool(lead.reads.queued))
    lead.on_ownership_changed()
    assert town.world.run(ELECTION_TIMEOUT_MS // 2, lambda: bool(answers))


def test_rows_are_not_copied_on_once_some_of_their_ranges_were_dropped() -> None:
    """A new leader can apply the seal and the drop of the one before at once."""
    town = GroupRing()
    town.add(0)
    town.stop(2)
    town.world.run(GROUP_LOG_MS + 1_000)
    town.add(0)
    town.world.run(GROUP_LOG_MS + 1_000)
    town.loses = lambda _, __, message: message[0] == MessageType.GROUP_SNAPSHOT
    town.start(2)
    member = town.member(0)
    lead = member.lead
    assert isinstance(lead, Leader)
    assert town.world.run(1_000, lambda: bool(lead.replicator.snapshots))
    member.log.set_ownership(RangeOwnership(member.log.ownership.owned[1:]))
    lead.on_ownership_changed()
    assert not lead.replicator.snapshots


def test_the_second_copy_of_a_refused_program_is_not_run() -> None:
    town = GroupRing()
    town.add(0)
    asks: list[bytes] = []

    def keep(_: int, __: int, message: bytes) -> bool:
        if message[0] == MessageType.GROUP_REQUEST:
            asks.append(message)
        return message[0] == MessageType.GROUP_REQUEST

    town.loses = keep
    town.ask(2, Add(1))
    town.world.run(3_000)  # It reaches nobody, and is given up.
    town.heal()
    asker = town.group.members[2]
    town.groups(1).on_request(asker, asks[0])
    town.stop(0)
    town.elect(1)
    town.world.run(500)
    logged = town.groups(1).counters.logged
    town.groups(1).on_request(asker, asks[0])
    town.world.run(500)
    assert town.groups(1).counters.logged == logged


@pytest.mark.parametrize("words", [(b"lrange", b"0", b"-1"), (b"rpush", *[b"x"] * 1_000)])
def test_a_leader_beats_while_a_long_program_runs(words) -> None:
    town = GroupRing()
    town.run(0, b"rpush", town.partition.tag, *[b"x"] * 1_000)
    context = town.member(0).host
    env, store = context.env, context.store
    spent_ms, beats_ms = [0], [0]

    def slowed(read):
        def reading(*args):
            spent_ms[0] += 100
            return read(*args)

        return reading

    def note_beats(source, _, message):
        if source == 0 and message[0] == MessageType.GROUP_HEARTBEAT:
            beats_ms.append(spent_ms[0])
        return False

    now_ns = env.now_ns
    env.now_ns = lambda: now_ns() + spent_ms[0] * 1_000_000
    store.page, store.get_many = slowed(store.page), slowed(store.get_many)
    town.loses = note_beats
    town.clients.submit(
        town.ring.machines[town.indexes[0]],
        town.partition,
        one_command([words[0], town.partition.tag, *words[1:]], protocol=2, is_read=False),
        lambda _: None,
        writes=True,
    )
    assert town.world.run(50, lambda: spent_ms[0] > ELECTION_TIMEOUT_MS)
    silences = [later - one for one, later in pairwise([*beats_ms, spent_ms[0]])]
    assert max(silences) < ELECTION_TIMEOUT_MS


def test_reads_that_wait_for_a_first_entry_are_bounded(monkeypatch) -> None:
    monkeypatch.setattr("anel.raft.leader.GROUP_QUEUE_MAX", 8)
    town = GroupRing()
    town.loses = lambda _, __, message: message[0] == MessageType.GROUP_APPEND_REPLY
    town.elect(0)
    for _ in range(20):
        town.ask(1, Get())
        town.world.run(200)
    assert len(town.member(0).lead.reads.queued) == 8
    town.heal()
    town.get(1)


def test_barriers_that_wait_for_stalled_disks_are_bounded(monkeypatch) -> None:
    monkeypatch.setattr("anel.raft.read_index.GROUP_QUEUE_MAX", 8)
    town = GroupRing()
    town.add(0)
    town.loses = lambda _, __, message: message[0] == MessageType.GROUP_APPEND_REPLY
    table, finished = table_of(town.node(0)), []
    for _ in range(20):
        town.node(0).programs.finish_pending(
            table, town.prefix, ConsistencyLevel.SERIAL, finished.append
        )
        town.world.run(20)
    assert len(town.member(0).lead.reads._barriers) == 8
    town.get(0)
    town.heal()
    assert town.world.run(1_000, lambda: finished == [None] * 20)
