"""A voter of the ring's log that has lost its disk votes only once new voters name it again."""

from anel.internode.messages import MessageType, Status
from anel.metadata.log import RingLog
from anel.metadata.log_program import LogOutcome
from anel.metadata.log_store import LogStore
from tests.kit.links import of_kind
from tests.kit.ring import WAIT_MS
from tests.simulation.acceptor_storm import FORKED, WatchedLog, with_lost_disks
from tests.simulation.scenarios.bugs.bug import Bug


def append_at_the_new_disk(log):
    """Wait until the second node has a log again and can ask the third; then try to append."""
    machine = log.ring.machines[1]

    def is_back():
        node = machine.node
        return node.log.position is not None and node.membership.is_alive(log.ids[2])

    assert log.world.run(WAIT_MS, is_back)
    log.decides(1)


def the_node_that_two_quorums_share_loses_its_disk_between_them(_):
    log = WatchedLog()
    log.cut_off(2)
    assert log.decides(0)
    log.ring.crash(0)
    log.ring.lose_disk(1)
    log.heal()
    append_at_the_new_disk(log)
    return log.settle()


def an_empty_disk_votes_at_once(patch):
    real = RingLog.refusal

    def refusal(*arguments):
        status = real(*arguments)
        return Status.OK if status is Status.RECOVERING else status

    patch.setattr(RingLog, "refusal", refusal)


def a_disk_is_refilled_while_a_chosen_entry_is_in_no_other_nodes_rows(_):
    """The first node has accepted the entry, and the third has not heard of it."""
    log = WatchedLog(duel=True)
    log.world.run(1_500)
    commits = of_kind(MessageType.PAXOS_COMMIT)
    accepts = of_kind(MessageType.PAXOS_ACCEPT, to=2)
    log.loses = lambda *message: commits(*message) or accepts(*message)
    call = log.append(1)
    assert log.world.run(WAIT_MS, lambda: bool(call.ended))
    assert call.verdict == LogOutcome.DONE
    log.ring.lose_disk(1)
    log.cut_off(0)  # It cannot finish the entry for now.
    append_at_the_new_disk(log)
    log.heal()
    store = log.ring.machines[1].store
    assert log.world.run(WAIT_MS, lambda: log.complaints() or not store.recovering)
    if complaints := log.settle():
        return complaints
    log.ring.crash(0)
    assert log.decides(1)
    return log.complaints()


def a_new_disk_passes_for_the_lost_one(patch):
    real = LogStore.load
    patch.setattr(LogStore, "load", lambda store, _: real(store, b""))


BUGS = (
    Bug(
        an_empty_disk_votes_at_once,
        the_node_that_two_quorums_share_loses_its_disk_between_them,
        FORKED,
        with_lost_disks,
    ),
    Bug(
        a_new_disk_passes_for_the_lost_one,
        a_disk_is_refilled_while_a_chosen_entry_is_in_no_other_nodes_rows,
        FORKED,
        with_lost_disks,
    ),
)
