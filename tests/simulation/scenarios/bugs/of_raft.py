"""Raft groups: what is acknowledged stays, and what is read is current.

Source: Ongaro (2014), sections 3.6.1, 3.8 and 6.4; CORRECTNESS 15.
"""

from functools import partial

from anel.internode.messages import REPLY, MessageType, request_of
from anel.raft.election import Election
from anel.raft.evaluation import AppliedRows
from anel.raft.follower import Follower
from anel.raft.messages import VOTE
from anel.raft.write_batch import WriteBatch
from anel.simulation.checkers.sequential import Add, CompareAndSet, Get
from anel.simulation.script import Fault
from anel.simulation.storms.conditional_script import draw_conditional_script
from anel.simulation.storms.conditional_storm import any_scripted
from anel.simulation.workloads.conditional_clients import Result, Workload, partition_of
from anel.storage.records import RecordStore
from tests.kit.groups import WAIT_MS, GroupRing
from tests.kit.links import nothing, of_kind
from tests.simulation.scenarios.bugs.bug import Bug

HEARTBEAT, HEARTBEAT_REPLY = MessageType.GROUP_HEARTBEAT, MessageType.GROUP_HEARTBEAT_REPLY
REPLIES_MS = 20  # Enough for several round trips, and too short for a timeout.


def forgotten(write, read):
    """Complain if a read lacks an increment that was acknowledged before it began."""
    if write.result is Result.ANSWER and (read.answer or 0) < write.answer:
        return [f"the count {write.answer} was acknowledged, and then {read.answer} was read"]
    return []


def lose_power_everywhere(town):
    for index in range(3):
        town.stop(index, unsynced_stays=False)
    for index in range(3):
        town.ring.mend_disk(index)
    town.ring.start_all()
    assert town.world.run(WAIT_MS, town.leaders)


def the_power_fails_before_any_member_has_synced_a_write(patch):
    patch.setattr(RecordStore, "put_journaled", lambda *_: False)  # As for a large entry.
    town = GroupRing()
    town.add(0)
    logs, before = [town.member(index).log for index in range(3)], town.member(0).log.last
    for index in range(3):
        town.ring.hang_disk(index)
    write = town.ask(0, Add(1))
    assert town.world.run(WAIT_MS, lambda: all(log.last > before for log in logs))
    town.world.run(REPLIES_MS)
    lose_power_everywhere(town)
    return forgotten(write, town.get(0))


def acked_before_the_sync(patch):
    patch.setattr(WriteBatch, "when_synced", lambda batch, then, **_: batch.env.post(then))


def a_member_that_missed_a_write_is_the_first_to_campaign(_):
    town = GroupRing()
    town.add(0)
    town.world.run(100)  # Until a follower on standby has it too.
    # Without heartbeats, the second node has the entry and does not learn that it is committed.
    town.loses = lambda _, peer, message: peer == 2 or message[0] == HEARTBEAT
    write = town.add(0)
    town.stop(0)
    voter, candidate = town.member(1).log, town.member(2).log
    assert candidate.last < voter.last
    town.heal()
    town.campaign(2)
    assert town.world.run(WAIT_MS, lambda: voter.term == candidate.term)
    assert not town.leaders()
    assert town.world.run(WAIT_MS, town.leaders)
    return forgotten(write, town.get(2))


def short_logs_lead(patch):
    real = Election.on_vote

    def on_vote(election, peer, message):
        kind, group, term, _, _, pre_vote = VOTE.unpack_from(message)
        real(election, peer, VOTE.pack(kind, group, term, 1 << 60, 1 << 60, pre_vote))

    patch.setattr(Election, "on_vote", on_vote)


def a_heartbeat_of_an_old_term_comes_late(_):
    """A follower answers it in the present term, which the same node leads again."""
    town = GroupRing()
    town.add(0)
    for _ in range(40):  # The first term's sequence numbers grow past those of the next.
        town.get(0)
    town.delays = of_kind(HEARTBEAT, source=0, to=2)
    town.get(0)
    assert town.delayed
    town.delays = nothing
    town.elect(0)
    town.add(0)
    town.deliver()
    town.delays = of_kind(HEARTBEAT_REPLY, source=2, to=0)
    assert town.world.run(WAIT_MS, lambda: bool(town.delayed))
    town.cut_off(0)
    town.elect(1)
    write = town.add(1)
    assert 0 in town.leaders()
    read = town.ask(0, Get())
    town.world.run(1)  # The read asks for a heartbeat, and waits.
    town.loses = lambda source, peer, message: (
        source == 0 or (peer == 0 and message[0] != HEARTBEAT_REPLY)
    )
    town.deliver()
    town.world.run(REPLIES_MS)
    town.heal()
    assert town.world.run(WAIT_MS, lambda: read.result is Result.ANSWER)
    return forgotten(write, read)


def followers_echo_old_heartbeats(patch):
    real = Follower.on_heartbeat

    def on_heartbeat(follower, peer, term, committed, sequence, **quiet):
        group, own_term, _, matched, applied = real(
            follower, peer, term, committed, sequence, **quiet
        )
        return group, own_term, sequence, matched, applied

    patch.setattr(Follower, "on_heartbeat", on_heartbeat)


def sequences_restart_in_each_term(patch):
    patch.setattr("anel.raft.heartbeat.first_sequence", lambda _: 0)


def old_heartbeats_confirm_reads(patch):
    followers_echo_old_heartbeats(patch)
    sequences_restart_in_each_term(patch)


def a_row_is_inserted_while_the_quorum_read_of_another_insert_is_under_way(_):
    """Both say IF NOT EXISTS, on a plain table."""
    town = GroupRing()
    assert town.clients.cql.create(WAIT_MS) == []
    ask = partial(town.clients.ask, town.ring.machines[0], partition_of(1, Workload.PLAIN))
    read = ask(Get())
    assert town.world.run(WAIT_MS, lambda: read.result is Result.ANSWER)

    def answers_the_first_read(_, __, message):
        is_row = message[0] == MessageType.READ_ROW | REPLY
        held = [request_of(each) for *_, each in town.delayed]
        return is_row and (not held or request_of(message) in held)

    town.delays = answers_the_first_read
    slow = ask(CompareAndSet(None, 1))
    assert town.world.run(WAIT_MS, lambda: bool(town.delayed))
    quick = ask(CompareAndSet(None, 2))
    assert town.world.run(WAIT_MS, lambda: quick.answer is True)
    assert slow.result is Result.NOTHING
    town.deliver()
    assert town.world.run(WAIT_MS, lambda: slow.result is Result.ANSWER)
    return ["both inserts were applied"] if slow.answer else []


def stale_rows_are_read(patch):
    """Programs on plain tables see what a quorum has, and not what was chosen meanwhile."""
    patch.setattr(AppliedRows, "_merged", lambda *_: b"")


def storm(seed, **options):
    return any_scripted(draw_conditional_script(seed, **options)).run().complaints


small_storm = partial(
    storm, nodes=3, duration_ms=3_000, faults=(Fault.CRASHES, Fault.NETWORK, Fault.SLOWNESS)
)

BUGS = (
    Bug(
        acked_before_the_sync,
        the_power_fails_before_any_member_has_synced_a_write,
        "the count 2 was acknowledged",
        small_storm,
    ),
    Bug(
        short_logs_lead,
        a_member_that_missed_a_write_is_the_first_to_campaign,
        "the count 2 was acknowledged, and then 1 was read",
        small_storm,
    ),
    Bug(
        old_heartbeats_confirm_reads,
        a_heartbeat_of_an_old_term_comes_late,
        "the count 3 was acknowledged, and then 2 was read",
        storm,
    ),
    Bug(
        stale_rows_are_read,
        a_row_is_inserted_while_the_quorum_read_of_another_insert_is_under_way,
        "both inserts were applied",
        partial(small_storm, workloads=(Workload.PLAIN,)),
    ),
)
