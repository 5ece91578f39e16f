"""Under test: anel.raft, in schedules that a network and a disk seldom play by themselves."""

import pytest

from anel.data.row import stamp_of
from anel.env import Callback
from anel.internode.messages import MessageType
from anel.limits import GROUP_LOG_MS
from anel.raft.follower import Follower
from anel.raft.leader import Leader
from anel.raft.log import GroupLog
from anel.raft.messages import items_in
from anel.raft.read_index import ReadIndex
from anel.simulation.checkers.sequential import Add, Get
from anel.simulation.ring import table_of
from anel.simulation.workloads.conditional_clients import Result
from tests.kit.groups import GroupRing, read_at_leaders_only


def test_what_one_node_is_told_the_others_answer() -> None:
    town = GroupRing()
    assert [town.add(index % 3).answer for index in range(6)] == [1, 2, 3, 4, 5, 6]
    assert [town.get(index).answer for index in range(3)] == [6, 6, 6]
    assert town.complaints() == []


def cut_off_leader_is_read() -> list[str]:
    town = GroupRing()
    town.add(0)
    town.cut_off(0)
    town.ask(0, Get())
    town.world.run(1)
    assert town.world.run(2_000, lambda: 1 in town.leaders() or 2 in town.leaders())
    town.add(1)
    town.world.run(1)
    for _ in range(3):  # Each read wakes the leader, which then looks at the earlier ones.
        town.ask(0, Get())
        town.world.run(30)
    town.heal()
    town.get(2)
    return town.complaints()


def test_a_leader_that_is_cut_off_answers_no_read(monkeypatch: pytest.MonkeyPatch) -> None:
    assert cut_off_leader_is_read() == []
    read_at_leaders_only(monkeypatch)
    assert cut_off_leader_is_read() == []


def test_reads_answered_without_a_question_are_caught(monkeypatch: pytest.MonkeyPatch) -> None:
    def ask_for_reads(reads: ReadIndex) -> None:
        reads._answer(reads.drain())

    read_at_leaders_only(monkeypatch)
    monkeypatch.setattr(ReadIndex, "confirm_queued", ask_for_reads)
    monkeypatch.setattr(Leader, "heartbeat", lambda *_: None)  # It never finds out by itself.
    assert cut_off_leader_is_read() != []


def never_chosen() -> list[str]:
    """Let a leader write an entry that nobody else gets, and die; return what is wrong then."""
    town = GroupRing()
    town.add(0)
    town.cut_off(0)
    lost = town.ask(0, Add(1))
    town.world.run(20)
    assert town.member(0).log.last > town.member(1).log.last
    town.stop(0)
    assert town.world.run(2_000, lambda: len(town.leaders()) == 1)
    town.heal()
    assert town.add(1).answer == 2
    town.start(0)
    town.world.run(3_000)
    last = town.member(1).log.last
    assert lost.result is Result.NOTHING
    entries = [town.member(index).log.entry(last) for index in range(3)]
    return [*town.complaints(), *(["logs differ"] if len({*entries}) > 1 else [])]


def test_an_entry_that_was_never_chosen_goes() -> None:
    assert never_chosen() == []


def test_entries_taken_behind_others_are_caught(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Follower, "_append", _take_behind_any)
    with pytest.raises(AssertionError):  # Of the log itself, at the latest.
        assert never_chosen() == []


def _take_behind_any(follower: Follower, index: int, entry: bytes) -> bool:
    log = follower.member.log
    if index > log.last:
        log.append(entry)
    return True


def away_for_long() -> list[str]:
    """Let a node miss more than the log keeps, while rows are written; then only it knows."""
    town = GroupRing()
    town.add(0)
    town.stop(2)
    for _ in range(5):
        town.add(1)
    town.world.run(GROUP_LOG_MS + 1_000)
    town.add(1)
    town.start(2)
    for _ in range(20):
        town.ask(1, Add(1))
        town.world.run(20)
    town.world.run(2_000)
    town.stop(0)
    town.world.run(20)
    assert town.add(2).answer == 28
    return town.complaints()


def test_a_node_that_was_away_for_long_gets_the_rows() -> None:
    assert away_for_long() == []


def test_a_node_that_goes_while_it_gets_the_rows_gets_them_later() -> None:
    town = GroupRing()
    town.stop(2)
    town.add(0)
    town.world.run(GROUP_LOG_MS + 1_000)
    town.add(0)  # The log is cut.
    town.loses = lambda _, __, message: message[0] == MessageType.GROUP_SNAPSHOT
    town.start(2)
    town.world.run(200)
    town.cut_off(2)
    town.world.run(GROUP_LOG_MS + 1_000)
    town.heal()
    town.world.run(3_000)
    assert town.member(2).log.applied == town.member(0).log.last


def test_a_leader_of_a_short_log_is_never_chosen() -> None:
    town = GroupRing()
    town.loses = lambda source, peer, _: 2 in (source, peer)
    for _ in range(3):
        town.add(0)
    town.heal()
    town.stop(0)
    town.member(2).heard_ns = 0  # It asks first.
    assert town.world.run(3_000, lambda: bool(town.leaders()))
    assert town.add(2).answer == 4
    assert town.complaints() == []


def test_a_program_sent_again_is_run_once(monkeypatch: pytest.MonkeyPatch) -> None:
    def lost_answer() -> list[str]:
        town = GroupRing()
        lost = []

        def loses(source: int, peer: int, message: bytes) -> bool:
            if message[0] == MessageType.GROUP_RESPONSE and not lost:
                lost.append(message)
                return True
            return False

        town.loses = loses
        assert town.add(1).answer == 1 or lost
        town.get(2)
        return town.complaints()

    assert lost_answer() == []
    monkeypatch.setattr("anel.raft.retries.ResultCache.get", lambda *_: None)
    assert lost_answer() != []


def test_a_log_is_what_it_was_after_a_crash() -> None:
    town = GroupRing()
    for _ in range(5):
        town.add(0)
    before = town.member(1).log
    town.world.run(100)
    town.stop(1)
    town.start(1)
    town.world.run(100)
    after = town.member(1).log
    assert isinstance(after, GroupLog)
    assert (after.last, after.term) == (before.last, before.term)


def test_a_follower_that_lacks_entries_is_not_flooded_with_them() -> None:
    town = GroupRing()
    town.loses = lambda source, peer, _: 2 in (source, peer)
    for _ in range(30):
        town.add(0)
    sent = []

    def loses(source: int, peer: int, message: bytes) -> bool:
        if peer == 2 and message[0] == MessageType.GROUP_APPEND:
            sent.append(message)
            return len(sent) % 10 == 1  # The follower refuses what comes after a gap.
        return False

    town.loses = loses
    town.world.run(3_000)
    assert town.member(2).log.last == town.member(0).log.last
    assert len(sent) < 1_000  # The world mixes up their order; each gap costs a few.


def test_a_follower_that_lost_its_rows_with_the_power_applies_the_log_again() -> None:
    town = GroupRing()
    town.world.run(100)
    assert town.member(2).log.applied == town.member(0).log.last
    town.stop(2, unsynced_stays=False)
    town.start(2)
    assert town.member(2).log.applied == 0
    town.world.run(500)
    assert town.member(2).log.applied == town.member(0).log.last


def test_nobody_asks_for_votes_before_its_own_is_on_disk(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    town = GroupRing()
    asked: list[bytes] = []
    unsynced: list[Callback] = []

    def note(source: int, _: int, message: bytes) -> bool:
        if source == 1 and message[0] == MessageType.GROUP_VOTE:
            asked.append(message)
        return False

    def when_synced(callback: Callback, **_: bool) -> None:
        unsynced.append(callback)

    town.loses = note
    monkeypatch.setattr(town.groups(1).batch, "when_synced", when_synced)
    town.campaign(1)
    town.world.run(1)
    assert asked == []
    unsynced[0]()
    assert len(asked) == 2


def test_a_lost_disk_votes_no_more_and_a_new_one_takes_its_place() -> None:
    town = GroupRing()
    town.add(0)
    town.ring.lose_disk(town.indexes[0])
    assert town.world.run(3_000, lambda: len(town.leaders()) == 1)
    assert [town.add(index).answer for index in (1, 2, 0)] == [2, 3, 4]
    assert town.group.id not in town.groups(0).members
    assert town.world.run(10_000, lambda: town.groups(0).led > 0)
    town.ring.crash(town.indexes[0])
    town.ring.start(town.indexes[0])
    town.world.run(2_000)
    assert all(town.groups(index).is_in_place() for index in range(3))
    town.stop(1)  # What it has now counts.
    assert town.add(2).answer == 5
    assert town.complaints() == []


def test_what_another_leader_made_expire_is_gone_only_by_every_clock() -> None:
    """Else a lock would be given away before its holder's time is over."""
    town = GroupRing()
    set_ns = town.world.now_ns
    town.run(0, b"set", town.partition.tag, b"1", b"px", b"1000")
    town.stop(0)
    assert town.world.run(2_000, lambda: len(town.leaders()) == 1)
    leader = town.leaders()[0]
    town.ring.skew(town.indexes[leader], 400_000)
    answer = b""
    while answer != b"+OK\r\n":
        answer = town.run(leader, b"set", town.partition.tag, b"2", b"nx")
        town.world.run(10)
    assert town.world.now_ns > set_ns + 1_000_000_000


def test_what_was_deleted_leaves_every_disk() -> None:
    town = GroupRing()
    tag = town.partition.tag
    town.run(0, b"set", tag, b"1")
    assert town.run(1, b"del", tag) == b":1\r\n"
    table = table_of(town.node(0))
    assert town.node(0).store.summary(table.id).rows == 1
    for index in range(3):
        town.node(index).purging.interval_s = 1
        town.node(index).purging.settle_us = 0
    stores = [machine.store for machine in town.ring.machines]
    assert town.world.run(60_000, lambda: not any(s.summary(table.id).rows for s in stores))
    assert town.run(2, b"set", tag, b"2", b"nx") == b"+OK\r\n"


def test_a_log_is_as_old_as_the_oldest_row_in_it() -> None:
    """Else a purge up to that row could end while the log may still bring it."""
    town = GroupRing()
    town.add(0)
    town.world.run(GROUP_LOG_MS + 1_000)
    log = town.member(0).log
    assert log.oldest == 1 << 63
    for _ in range(5):
        town.ask(0, Add(1))
    town.world.run(100)
    items = items_in(log.entry(log.compacted + 1))
    assert len(items) > 1
    assert log.oldest <= min(stamp_of(value) for *_, records in items for _, value in records)
