"""A node that lost its store gets back the states of tables that all others have."""

from functools import partial
from random import Random

import pytest

from anel.data import row
from anel.env import NodeId
from anel.flow import Flow
from anel.internode.messages import MessageType, Status
from anel.limits import CLOCK_DRIFT_MS_MAX, PAXOS_STATES_AT_ONCE
from anel.paxos.acceptor import Acceptor
from anel.paxos.acceptor_refill import FAR_US, AcceptorRefill, merged
from anel.paxos.acceptor_state import AcceptorState
from anel.paxos.ballot import NO_BALLOT, Ballot, ballot_at, time_of
from anel.paxos.messages import Accept, AcceptReply, Ask, Report
from anel.paxos.state_store import STATE
from anel.paxos.value import Change, pack_value
from anel.ring.next_members import removed
from anel.ring.ring_view import ring_view
from anel.ring.token_map import TokenMap
from anel.storage.memory import MemoryStore
from tests.unit.coordinator.cluster import SERIAL_TABLE, START_US, Cluster, Node, node_id
from tests.unit.paxos import toy
from tests.unit.paxos.toy import SUFFIX, cluster, restart

prefix = partial(toy.prefix, table=SERIAL_TABLE.id)
run = partial(toy.run, table=SERIAL_TABLE.id)
ME, YOU = NodeId(b"m" * 16), NodeId(b"y" * 16)
FIRST, SECOND, THIRD = (ballot_at(k * 1_000, ME) for k in (1, 2, 3))
YOURS = ballot_at(2_500, YOU)
FAR_AWAY = 1 << 60
LATE_US = START_US + 1_400_000  # Within the drift of clocks at the damage.


def damage(made: Cluster, number: int) -> Node:
    """Restart a node with an empty store in place of a damaged one."""
    node = made.nodes[number]
    store = MemoryStore(node.env.now_ns, sync=node.disk.sync)
    store.found_corrupt = True
    store.damage = "a test broke it"
    restart(node, store.crash(Random(1), sync=node.disk.sync))
    return node


def copy(node: Node) -> list[str]:
    """Begin to copy states to a node; the list gets what is missing."""
    missing: list[str] = []

    async def copying() -> None:
        missing.append(await node.acceptor_refill.copy())

    Flow(node.env, copying)
    return missing


def refill(made: Cluster, node: Node) -> None:
    """Take the steps of `anel.repair.refill` that concern the acceptor."""
    if node.acceptor_refill.is_needed:
        missing = copy(node)
        made.advance(2 * CLOCK_DRIFT_MS_MAX)
        assert missing == [""]
    node.acceptor_refill.finish()
    node.store.recovered()


def accept(node: Node, partition: bytes, ballot: Ballot, number: int = 1) -> Status:
    """Ask a node to accept a value, and return its answer."""
    record = row.encode([row.cell(b"value", b"%d" % number, time_of(ballot))])
    value = pack_value([Change(ballot, [(SUFFIX, record)])])
    verdicts: list[AcceptReply] = []
    message = Accept(ballot, value, NO_BALLOT, None, ballot, partition)
    node.acceptor.accept(message, verdicts.append)
    return verdicts[0].status


def promise(node: Node, partition: bytes, ballot: Ballot) -> Status:
    reports: list[Report] = []
    node.acceptor.prepare(Ask(ballot, partition), reports.append)
    return reports[0].status


def held(node: Node) -> int:
    return len(node.store.metas(STATE, STATE, 1 << 30))


def test_what_any_other_has_comes_back() -> None:
    made = cluster()
    for k in range(5):
        run(made, 0, b"set %d" % k, key=b"key%d" % k)
        made.run()
    node = damage(made, 1)
    assert node.acceptor.has_lost
    refill(made, node)
    assert not node.acceptor.has_lost
    for k in range(5):
        partition = prefix(made, b"key%d" % k)
        state = node.acceptor.state(partition)
        theirs = made.nodes[0].acceptor.state(partition)
        assert (state.committed, state.ledger) == (theirs.committed, theirs.ledger)
        assert node.store.get(partition + SUFFIX) == made.nodes[0].store.get(partition + SUFFIX)
    made.dead = [made.replicas(b"key1", 3)[2]]
    answers = run(made, 1, b"incr", key=b"key1")
    made.advance(500)
    assert answers == [b"2"]


def test_an_accepted_value_that_only_one_other_has_is_kept() -> None:
    made = cluster()
    ballot = ballot_at(LATE_US, ME)
    assert accept(made.nodes[0], prefix(made), ballot) is Status.OK
    assert (
        accept(made.nodes[1], prefix(made), ballot) is Status.OK
    )  # Chosen, with the lost one.
    node = damage(made, 1)
    refill(made, node)
    assert node.acceptor.state(prefix(made)).accepted == ballot


def test_what_it_accepted_cannot_be_chosen_by_an_acceptance_that_comes_too_late() -> None:
    made = cluster()
    ballot = ballot_at(LATE_US, ME)
    assert accept(made.nodes[1], prefix(made), ballot) is Status.OK
    node = damage(made, 1)  # It said so before; now nobody knows of it.
    refill(made, node)
    assert node.acceptor.state(prefix(made)).accepted == NO_BALLOT
    assert accept(made.nodes[2], prefix(made), ballot) is Status.OUTBID


def test_what_it_may_have_promised_is_not_promised_again() -> None:
    made = cluster()
    ballot = ballot_at(LATE_US, ME)
    promise(made.nodes[1], prefix(made), ballot)
    node = damage(made, 1)
    refill(made, node)
    earlier = ballot_at(LATE_US - 1_000, YOU)
    assert promise(node, prefix(made), earlier) is Status.OUTBID
    assert accept(node, prefix(made), earlier) is Status.OUTBID
    assert promise(node, prefix(made), ballot_at(START_US + 60_000_000, YOU)) is Status.OK


async def _nothing(*_: object) -> str:
    return ""


def test_without_the_guard_it_might_be_chosen_too_late(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(AcceptorRefill, "_guard", _nothing)
    made = cluster()
    ballot = ballot_at(LATE_US, ME)
    accept(made.nodes[1], prefix(made), ballot)
    refill(made, damage(made, 1))
    assert accept(made.nodes[2], prefix(made), ballot) is Status.OK


@pytest.mark.parametrize(
    "bug",
    [
        (AcceptorRefill, "_copy_from", _nothing),
        (Acceptor, "has_lost", property(lambda _: False, lambda *_: None)),
    ],
    ids=["nothing_is_copied", "a_refill_leaves_out_the_acceptors_state"],
)
def test_without_the_copies_a_chosen_value_would_be_gone(
    bug, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(*bug, raising=False)
    made = cluster()
    for number in (0, 1):
        accept(made.nodes[number], prefix(made), ballot_at(LATE_US, ME))
    node = damage(made, 1)
    refill(made, node)
    votes = [each.acceptor.state(prefix(made)).accepted for each in (node, made.nodes[2])]
    assert votes == [NO_BALLOT] * 2  # A quorum that has never heard of it.


def test_without_the_floor_it_would_promise_once_more(monkeypatch: pytest.MonkeyPatch) -> None:
    recover = Acceptor.recover
    monkeypatch.setattr(Acceptor, "recover", lambda self, _: recover(self, NO_BALLOT))
    made = cluster()
    promise(made.nodes[1], prefix(made), ballot_at(LATE_US, ME))
    node = damage(made, 1)
    refill(made, node)
    assert promise(node, prefix(made), ballot_at(LATE_US - 1_000, YOU)) is Status.OK


def test_it_waits_until_its_clock_has_passed_what_it_may_have_promised() -> None:
    made = cluster()
    node = damage(made, 1)
    missing = copy(node)
    made.advance(CLOCK_DRIFT_MS_MAX - 50)
    assert missing == []
    assert made.count(MessageType.PAXOS_GUARD) == 0
    made.advance(200)
    assert missing == [""]


def test_without_an_answer_of_each_other_node_it_says_whom_it_waits_for() -> None:
    made = cluster()
    run(made, 0, b"set 1")
    made.run()
    node = damage(made, 1)
    made.nodes[2].mute(MessageType.PAXOS_GUARD)
    missing = copy(node)
    made.advance(10_000)
    assert len(missing) == 1
    assert node_id(2)[:4].hex() in missing[0]
    assert "refuse old ballots" in missing[0]
    made.nodes[2].hear(MessageType.PAXOS_GUARD)
    made.nodes[2].store.recovering = True
    missing = copy(node)
    made.advance(10_000)
    assert "RECOVERING" in missing[0]
    made.nodes[2].store.recovering = False
    missing = copy(node)
    made.advance(10_000)
    assert missing == [""]
    assert made.count(MessageType.PAXOS_GUARD, 0) == 1  # What was done once stays done.


def test_more_states_than_fit_into_one_answer_all_come() -> None:
    made = cluster()
    count = 2 * PAXOS_STATES_AT_ONCE + 5
    for k in range(count):
        accept(made.nodes[2], prefix(made, b"key%d" % k), ballot_at(LATE_US, ME))
    node = damage(made, 1)
    refill(made, node)
    assert held(node) == node.acceptor_refill.copied == count


def test_states_that_moved_to_a_node_asked_before_are_copied_all_the_same() -> None:
    made = cluster(4)
    ballot = ballot_at(LATE_US, ME)
    keys = [bytes((k,)) for k in range(256)]
    key = next(key for key in keys if sorted(made.replicas(key, 3)) == [1, 2, 3])
    for number in (1, 3):  # Chosen: the last node knows, and the one that loses its disk.
        assert accept(made.nodes[number], prefix(made, key), ballot) is Status.OK
    node = damage(made, 1)
    made.nodes[3].mute(MessageType.PAXOS_STATES)
    missing = copy(node)
    made.advance(10_000)
    assert "to send its Paxos states" in missing[0]
    heir, giver = made.nodes[0], made.nodes[3]
    heir.acceptor.take_over(prefix(made, key), giver.acceptor.state(prefix(made, key)), None)
    after = TokenMap(ring_view(bytes(16), 3, removed(made.members, giver.id)))
    for each in made.nodes[:3]:
        each.ring.token_map, each.ring.epoch = after, 3
    missing = copy(node)
    made.advance(10_000)
    assert missing == [""]
    assert node.acceptor.state(prefix(made, key)).accepted == ballot


def test_partitions_of_others_are_not_copied() -> None:
    made = cluster(5)
    keys = [bytes((k,)) for k in range(0, 256, 8)]
    for key in keys:
        for number in made.replicas(key, 3):
            accept(made.nodes[number], prefix(made, key), ballot_at(LATE_US, ME))
    own = [key for key in keys if 1 in made.replicas(key, 3)]
    assert 0 < len(own) < len(keys)
    node = damage(made, 1)
    refill(made, node)
    assert held(node) == len(own)


def test_a_guard_outlasts_a_restart() -> None:
    made = cluster()
    node = made.nodes[2]
    refill(made, damage(made, 1))
    restart(node, node.store.reopen(sync=node.disk.sync))
    assert accept(node, prefix(made), ballot_at(LATE_US, ME)) is Status.OUTBID


def test_a_refill_that_a_crash_cuts_short_begins_anew() -> None:
    made = cluster()
    node = damage(made, 1)
    copy(node)
    made.advance(2 * CLOCK_DRIFT_MS_MAX)
    node.disk.pause()
    node.acceptor_refill.finish()
    node.store.recovered()
    assert node.acceptor.has_lost
    restart(node, node.store.crash(Random(1), sync=node.disk.sync))
    assert node.acceptor.has_lost == node.store.recovering


def test_the_loss_is_remembered_until_the_states_are_back_even_if_the_rows_are() -> None:
    node = damage(cluster(), 1)
    node.store.recovered()
    restart(node, node.store.reopen(sync=node.disk.sync))
    assert node.acceptor_refill.is_needed


def test_after_the_loss_was_accepted_it_votes_on_what_is_new() -> None:
    made = cluster()
    node = damage(made, 1)
    node.acceptor_refill.accept_loss()
    node.store.recovered()
    assert promise(node, prefix(made), ballot_at(LATE_US, ME)) is Status.OUTBID
    assert promise(node, prefix(made), ballot_at(START_US + 60_000_000, YOU)) is Status.OK


def test_states_are_put_together_from_the_greatest_of_each() -> None:
    value, other = (pack_value([Change(ballot, [])]) for ballot in (FIRST, YOURS))
    mine = AcceptorState(None, SECOND, value, FIRST, value, {ME: FIRST})
    theirs = AcceptorState(YOURS, YOURS, other, FIRST, None, {YOU: YOURS})
    both = AcceptorState(YOURS, YOURS, other, FIRST, value, {ME: FIRST, YOU: YOURS})
    assert merged(mine, theirs, FIRST, FAR_AWAY) == both
    later = AcceptorState(THIRD, NO_BALLOT, None, THIRD, other, {YOU: YOURS})
    assert merged(both, later, THIRD, FAR_AWAY) == AcceptorState(
        YOURS, NO_BALLOT, None, THIRD, other, {ME: FIRST, YOU: YOURS}
    )


def test_a_ballot_far_above_the_clocks_is_passed_by_a_margin() -> None:
    far = ballot_at(FAR_AWAY, YOU)
    after = merged(AcceptorState(), AcceptorState(far), THIRD, 4_000)
    assert after.promised is not None
    assert time_of(after.promised) >= time_of(far) + FAR_US
