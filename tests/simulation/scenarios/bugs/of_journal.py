"""The journal: its entries count only once they are durable, and come back only where they belong.

Source: CORRECTNESS 5, 6 and 16.
"""

from anel.internode.messages import MessageType
from anel.raft.log import GroupLog
from anel.simulation.checkers.sequential import Add
from anel.simulation.workloads.conditional_clients import Result
from anel.storage import memory
from anel.storage.commit import GroupCommit
from anel.storage.journal import records
from anel.storage.journal.writer import Journal
from anel.storage.records import RecordStore
from tests.kit.groups import WAIT_MS, GroupRing
from tests.kit.links import nothing
from tests.simulation.scenarios.bugs.bug import Bug
from tests.simulation.scenarios.bugs.of_raft import (
    HEARTBEAT,
    REPLIES_MS,
    forgotten,
    lose_power_everywhere,
)
from tests.simulation.storms.journal_storm import journal_storm


def with_open_journals():
    """Return a ring whose next entry goes to the journal of every member."""
    town = GroupRing()
    town.add(0)
    town.world.run(100)
    return town


def journal_of(town, index):
    return town.node(index).store.journal


def the_power_fails_before_any_journal_has_synced_a_write(_):
    town = with_open_journals()
    for index in range(3):
        town.ring.hang_disk(index)
    write = town.ask(0, Add(1))
    town.world.run(REPLIES_MS)
    journals = [journal_of(town, index) for index in range(3)]
    assert all(each.number > each.disk.synced for each in journals)
    lose_power_everywhere(town)
    return forgotten(write, town.get(0))


def journals_acknowledge_before_their_sync(patch):
    real = Journal.append

    def append(journal, name, value, done):
        is_taken = real(journal, name, value, None)
        if is_taken and done is not None:
            done()
        return is_taken

    patch.setattr(Journal, "append", append)


def hang_database(patch, town, index):
    patch.setattr(town.node(index).store.commit, "_begin", lambda _: None)


def the_power_fails_after_the_databases_have_hung_for_long(patch):
    """Writes go on until the journals are full, as they do if nothing else waits for a sync."""
    patch.setattr(GroupCommit, "is_sync_due", False)
    town = with_open_journals()
    for index in range(3):
        hang_database(patch, town, index)
    acknowledged = town.add(0)
    for _ in range(500):
        write = town.ask(0, Add(1))
        if not town.world.run(REPLIES_MS, lambda write=write: write.result is Result.ANSWER):
            break
        acknowledged = write
    lose_power_everywhere(town)
    return forgotten(acknowledged, town.get(0))


def halves_are_reused_before_the_database_has_synced(patch):
    def on_stored(journal):
        real(journal)
        journal._on_synced()

    real = Journal.on_stored
    patch.setattr(Journal, "on_stored", on_stored)


def a_member_restarts_after_its_journaled_entry_was_replaced(_):
    """It then leads, before it has applied the entry that took the place."""
    town = with_open_journals()
    town.loses = lambda source, _, __: source == 0
    town.ask(2, Add(10))
    assert town.world.run(WAIT_MS, lambda: town.member(0).log.last > town.member(1).log.last)
    town.world.run(REPLIES_MS)
    town.stop(2)  # With it goes the client, who would ask again.
    town.start(2)
    town.loses = lambda source, peer, message: (
        (peer == 0 and message[0] in (HEARTBEAT, MessageType.GROUP_TIMEOUT_NOW))
        or (source == 0 and town.member(0).lead is not None)
    )
    for leader in (1, 2):
        town.elect(leader)
        town.world.run(REPLIES_MS)
    assert town.member(0).log.end == town.member(2).log.end
    town.stop(0, unsynced_stays=False)
    town.loses = nothing
    town.start(0)
    assert town.world.run(WAIT_MS, lambda: town.leaders() == [0])
    town.get(0)
    town.stop(0)
    town.get(1)
    return town.complaints()


def stale_records_are_replayed(patch):
    def replay(data, position):
        (number,) = records.NUMBER.unpack(position)
        while records._find(data, number, 0):
            number -= 1
        return records.replay(data, records.NUMBER.pack(number))

    patch.setattr(memory, "replay", replay)


def a_member_that_missed_a_journaled_write_is_the_first_to_campaign(_):
    town = with_open_journals()
    town.loses = lambda _, peer, message: peer == 2 or message[0] == HEARTBEAT
    write = town.add(0)
    town.stop(0)
    assert journal_of(town, 1).unstored
    town.heal()
    town.campaign(2)
    assert town.world.run(WAIT_MS, town.leaders)
    return forgotten(write, town.get(2))


def votes_overlook_journaled_entries(patch):
    real, ends = GroupLog.append, {}

    def append(log, *given):
        real(log, *given)
        ends[log] = log.end

    def acknowledged(log):
        return max(min(ends.get(log, log.end), log.end), log.forgotten)

    patch.setattr(GroupLog, "append", append)
    patch.setattr(GroupLog, "acknowledged", property(acknowledged))


def the_power_fails_behind_an_entry_that_waits_for_the_database(patch):
    """One follower is away. The other's journal is quick, while its database's sync hangs."""
    town = with_open_journals()
    hang_database(patch, town, 1)
    with patch.context() as too_large:
        too_large.setattr(RecordStore, "put_journaled", lambda *_: False)
        town.add(0)
    town.stop(2)
    write = town.ask(0, Add(1))
    town.world.run(REPLIES_MS)
    town.stop(0)
    town.stop(1, unsynced_stays=False)
    town.start(1)
    log = town.member(1).log
    if len(log._ages) != log.last - log.compacted:
        return ["a log has a gap"]
    town.start(2)
    return forgotten(write, town.get(1))


def journaled_entries_pass_earlier_ones(patch):
    patch.setattr(GroupLog, "_change", lambda log, name, value: log._batch.put(name, value))


BUGS = (
    Bug(
        journals_acknowledge_before_their_sync,
        the_power_fails_before_any_journal_has_synced_a_write,
        "the count 2 was acknowledged",
        journal_storm,
    ),
    Bug(
        halves_are_reused_before_the_database_has_synced,
        the_power_fails_after_the_databases_have_hung_for_long,
        "was acknowledged",
        journal_storm,
    ),
    Bug(
        stale_records_are_replayed,
        a_member_restarts_after_its_journaled_entry_was_replaced,
        "no order",
        journal_storm,
    ),
    Bug(
        votes_overlook_journaled_entries,
        a_member_that_missed_a_journaled_write_is_the_first_to_campaign,
        "the count 2 was acknowledged, and then 1 was read",
        journal_storm,
    ),
    Bug(
        journaled_entries_pass_earlier_ones,
        the_power_fails_behind_an_entry_that_waits_for_the_database,
        "a log has a gap",
        journal_storm,
    ),
)
