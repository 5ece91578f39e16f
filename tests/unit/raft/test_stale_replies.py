"""A reply counts only for the term, campaign, incarnation or transfer that it belongs to."""

from anel.internode.messages import MessageType, request_of
from anel.limits import GROUP_LOG_MS
from anel.raft.messages import SNAPSHOT, SNAPSHOT_REPLY, VOTE_REPLY
from anel.raft.ranges.ownership import Open
from anel.raft.snapshot import TABLE, SnapshotSender, handover_end
from anel.simulation.checkers.sequential import Add
from tests.kit.groups import GroupRing


def test_the_rejection_of_an_old_terms_entry_starts_no_snapshot():
    town = GroupRing()
    town.add(0)
    town.delays = lambda source, peer, message: (
        (source, peer) == (0, 2) and message[0] == MessageType.GROUP_APPEND
    )
    town.ask(0, Add(1))
    town.world.run(10)
    town.delays = lambda *_: False
    town.elect(0)
    town.world.run(GROUP_LOG_MS + 1_000)
    assert town.member(0).log.compacted
    town.deliver()
    town.world.run(200)
    assert town.groups(0).counters.copies == 0
    town.stop(1)
    town.add(0)


def test_a_late_pre_vote_deposes_no_leader_that_was_heard_since():
    town = GroupRing()
    town.delays = lambda _, __, message: message[0] == MessageType.GROUP_VOTE_REPLY
    town.loses = lambda source, _, __: source == 0
    term = town.member(0).log.term
    town.world.run(600)
    town.heal()
    town.world.run(200)
    town.deliver()
    town.world.run(200)
    assert town.member(0).log.term == term


def test_the_vote_of_a_member_whose_loss_was_accepted_does_not_count():
    """Of seven members three are left, and all three must agree."""
    town = GroupRing(nodes=7, copies=7)
    town.cut_off(1)
    town.campaign(1)
    town.world.run(30)
    member = town.member(1)
    election, term = town.groups(1).roles[town.group.id].election, member.log.term
    vote = VOTE_REPLY.pack(MessageType.GROUP_VOTE_REPLY, town.group.id, term, 0, 1, term)
    election.on_vote_reply(town.ids[3], vote)
    member.host.accepted_losses.update(dict.fromkeys(town.ids[3:], 0))
    member.update_quorum()
    election.on_vote_reply(town.ids[2], vote)
    assert member.lead is None
    election.on_vote_reply(town.ids[0], vote)
    assert member.lead is not None


def senders_to(town, index, count):
    """Start some transfers of the leader's rows, and pass the replies to all of them."""
    member = town.member(0)
    spans = member.log.ownership.spans
    ends = [handover_end(Open(town.group.id, seal, spans)) for seal in range(1, count + 1)]
    senders = [SnapshotSender(member, town.ids[index], spans, lambda e=e: e) for e in ends]

    def on_snapshot_reply(_, message):
        for sender in senders:
            sender.on_snapshot_reply(message)

    member.lead.on_snapshot_reply = on_snapshot_reply
    return senders


def test_a_snapshot_and_a_handover_of_one_group_do_not_cancel_each_other():
    town = GroupRing()
    town.add(0)
    senders = senders_to(town, 2, 2)
    assert town.world.run(1_000, lambda: all(each.is_done for each in senders))


def test_replies_to_another_transfer_do_not_keep_a_transfer_alive():
    town = GroupRing()
    town.add(0)
    town.cut_off(2)
    (sender,) = senders_to(town, 2, 1)
    heard_ns = sender.heard_ns
    town.world.run(100)
    kind, term = MessageType.GROUP_SNAPSHOT_REPLY, town.member(0).log.term
    sender.on_snapshot_reply(SNAPSHOT_REPLY.pack(kind, town.group.id, term, 12345, 1))
    assert sender.heard_ns == heard_ns


def test_a_transfer_survives_a_late_copy_of_its_first_page():
    town = GroupRing()
    town.add(0)
    pages = []

    def repeat_the_first_page(_, __, message):
        if message[0] == MessageType.GROUP_SNAPSHOT:
            pages.append(message)
            if len(pages) == 3:
                town.groups(2).dispatcher.on_snapshot(town.ids[0], pages[0])
        return False

    town.loses = repeat_the_first_page
    (sender,) = senders_to(town, 2, 1)
    assert town.world.run(1_000, lambda: sender.is_done)
    assert len(pages) > 2


def test_the_first_hashes_of_a_transfer_describe_only_synced_rows():
    """After a restart a repeated first page begins a transfer, whose sender may have the old reply."""
    town = GroupRing()
    town.add(0)
    town.world.run(200)
    machine = town.ring.machines[town.indexes[2]]
    machine.sync_ms = 300.0
    town.add(0)
    town.world.run(60)
    assert not machine.store.is_synced
    kinds, was_synced = [], []

    def watch(_, __, message):
        if message[0] == MessageType.GROUP_SNAPSHOT and request_of(message) == town.group.id:
            kinds.append(SNAPSHOT.unpack_from(message)[5])
        elif message[0] == MessageType.GROUP_SNAPSHOT_REPLY:
            was_synced.append(machine.store.is_synced)
        return False

    town.loses = watch
    senders_to(town, 2, 1)
    assert town.world.run(2_000, lambda: bool(was_synced))
    assert (kinds[0], was_synced[0]) == (TABLE, True)
