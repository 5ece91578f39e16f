"""States shrink once all replicas have what was chosen, and not before."""

import pytest

from anel.internode.messages import MessageType, Status
from anel.paxos.acceptor import Acceptor
from anel.paxos.acceptor_state import is_pruned, pack_state
from anel.paxos.ballot import NO_BALLOT, ballot_at
from anel.paxos.messages import Accept, AcceptReply, Ask
from anel.paxos.state_store import STATE
from anel.paxos.unpruned import CALM_MS, LATER_MS
from anel.paxos.value import Change, pack_value
from tests.unit.coordinator.cluster import START_US, Cluster, Node, node_id
from tests.unit.paxos.toy import cluster, prefix, run

A_YEAR_US = 365 * 86_400 * 1_000_000
TIME_ENOUGH_MS = 2 * CALM_MS + 1_000


def states(node: Node) -> dict[bytes, bytes]:
    return {
        name[len(STATE) :]: value for name, value in node.store.metas(STATE, STATE, 1 << 30)
    }


def unpruned(made: Cluster) -> int:
    return sum(not is_pruned(state) for node in made.nodes for state in states(node).values())


def written(keys: int = 1, *, without_commit_at: int | None = None) -> Cluster:
    """Write partitions through the rounds; perhaps one node misses all commits."""
    made = cluster()
    if without_commit_at is not None:
        made.dead = [without_commit_at]  # Nor does it propose.
        made.nodes[without_commit_at].mute(MessageType.PAXOS_COMMIT)
        made.nodes[without_commit_at].mute(MessageType.PAXOS_ACCEPT)
    for k in range(keys):
        asked = k % 3 if k % 3 not in made.dead else (k + 1) % 3
        answers = run(made, asked, b"set %d" % k, key=b"key%d" % k)
        made.run()
        assert answers == [b"%d" % k]
    made.run()
    if without_commit_at is not None:
        made.dead = []
        made.nodes[without_commit_at].hear(MessageType.PAXOS_COMMIT)
        made.nodes[without_commit_at].hear(MessageType.PAXOS_ACCEPT)
    for node in made.nodes:
        node.pruning.start()
    return made


def test_after_calm_every_state_has_shrunk_to_what_must_stay() -> None:
    made = written(100)
    assert unpruned(made) == 300
    assert [node.acceptor.states.unpruned for node in made.nodes] == [100] * 3
    made.advance(CALM_MS // 2)
    assert unpruned(made) == 300
    made.advance(TIME_ENOUGH_MS)
    assert unpruned(made) == 0
    for node in made.nodes:
        assert node.acceptor.pruned == node.acceptor.held == 100
        assert len(node.acceptor.unpruned) == node.acceptor.states.unpruned == 0
        assert {len(value) for value in states(node).values()} == {26}


def test_a_pruned_partition_goes_on_where_it_was() -> None:
    made = written(5)
    made.advance(TIME_ENOUGH_MS)
    answers = run(made, 1, b"cas 3 9", key=b"key3")
    made.advance(100)
    assert answers == [b"9"]
    made.advance(TIME_ENOUGH_MS)
    assert unpruned(made) == 0


@pytest.mark.parametrize("position", [0, 1, 2])
def test_a_replica_that_missed_the_value_is_sent_it_first(position: int) -> None:
    made = cluster()
    behind = made.replicas(b"key0", 3)[position]
    made = written(1, without_commit_at=behind)
    node = made.nodes[behind]
    before = node.acceptor.state(prefix(made, b"key0"))
    assert before.committed == NO_BALLOT
    made.advance(4 * LATER_MS)
    assert node.acceptor.state(prefix(made, b"key0")).committed != NO_BALLOT
    assert unpruned(made) == 0


def test_while_a_replica_is_away_nothing_is_pruned() -> None:
    made = written(3)
    made.dead = [2]
    made.nodes[2].pruning.stop()
    made.advance(3 * LATER_MS)
    assert unpruned(made) == 9
    assert made.count(MessageType.PAXOS_TOPS) == 0
    made.dead = []
    made.nodes[2].pruning.start()
    made.advance(3 * LATER_MS)
    assert unpruned(made) == 0


def lagging(made: Cluster) -> int:
    return sum(len(node.pruning.lagging) for node in made.nodes)


def test_what_an_absent_replica_lacks_is_counted_by_one_node_until_it_has_it() -> None:
    made = written(30, without_commit_at=2)
    made.dead = [2]
    made.nodes[2].pruning.stop()
    made.advance(CALM_MS + 1_000)
    assert lagging(made) == 30
    targets = [node.pruning.lagging.targets() for node in made.nodes]
    assert {node for target in targets for node in target} == {made.nodes[2].id}
    made.dead = []
    made.nodes[2].pruning.start()
    made.advance(4 * LATER_MS)
    assert (lagging(made), unpruned(made)) == (0, 0)
    assert sum(node.pruning.lagging.healed for node in made.nodes) == 30


def test_many_that_an_absent_replica_lacks_are_counted_soon() -> None:
    made = written(1_000)
    made.dead = [2]
    made.advance(CALM_MS + 1_500)
    assert lagging(made) == 1_000


def test_a_partition_that_is_always_written_to_is_counted_once_too() -> None:
    made = written(1)
    made.dead = [made.replicas(b"key0", 3)[2]]
    for _ in range(4):
        run(made, made.replicas(b"key0", 3)[0], b"incr", key=b"key0")
        made.advance(CALM_MS // 2)
    assert lagging(made) == 1


def test_while_all_are_there_nothing_lags_under_load_either() -> None:
    made = written(20)
    for k in range(60):
        run(made, k % 3, b"incr", key=b"key%d" % (k % 20))
        made.advance(CALM_MS // 20)
        assert lagging(made) == 0


def test_a_commit_that_a_living_replica_missed_lags_until_it_is_sent() -> None:
    made = written(9, without_commit_at=cluster().replicas(b"key0", 3)[2])
    found = []
    for _ in range(40):
        made.advance(LATER_MS // 10)
        found.append(lagging(made))
    assert (max(found), found[-1]) == (9, 0)


def test_a_replica_that_does_not_answer_keeps_all_from_pruning() -> None:
    made = written(1)
    silent = made.nodes[made.replicas(b"key0", 3)[2]]
    silent.pruning.stop()
    silent.mute(MessageType.PAXOS_TOPS)
    made.advance(3 * LATER_MS)
    assert unpruned(made) == 3
    silent.hear(MessageType.PAXOS_TOPS)
    silent.mute(MessageType.PAXOS_PRUNE)
    made.advance(3 * LATER_MS)
    assert unpruned(made) == 2  # It, and who asked: tried again.
    silent.hear(MessageType.PAXOS_PRUNE)
    made.advance(3 * LATER_MS)
    assert unpruned(made) == 0


def test_what_a_replica_accepted_above_the_commit_is_finished_first() -> None:
    made = written(1)
    partition = prefix(made, b"key0")
    other = made.nodes[made.replicas(b"key0", 3)[2]]
    state = other.acceptor.state(partition)
    ballot = ballot_at(START_US + 1_500_000, node_id(7))
    accept = Accept(
        1, ballot, pack_value([Change(ballot, [])]), state.committed, None, ballot, partition
    )
    other.acceptor.accept(accept, lambda _: None)
    made.advance(TIME_ENOUGH_MS)
    assert sum(node.proposers.counters.finished for node in made.nodes) >= 1
    made.advance(TIME_ENOUGH_MS)
    assert unpruned(made) == 0
    for node in made.nodes:
        assert node.acceptor.state(partition).committed > state.committed


def accepted_too_late() -> list[Status]:
    """A proposer stalls after its promises; others write, all is pruned; then it goes on."""
    made = written(1)
    partition = prefix(made, b"key0")
    state = made.nodes[0].acceptor.state(partition)
    stalled = ballot_at(START_US + 1_500_000, node_id(7))
    for node in made.nodes[:2]:
        node.acceptor.prepare(Ask(1, stalled, partition), lambda _: None)
    made.advance(1_000)
    answers = run(made, 1, b"incr", key=b"key0")
    made.advance(TIME_ENOUGH_MS)
    assert (answers, unpruned(made)) == ([b"1"], 0)
    verdicts: list[AcceptReply] = []
    value = pack_value([Change(stalled, [])])
    accept = Accept(1, stalled, value, state.committed, None, stalled, partition)
    for node in made.nodes:
        node.acceptor.accept(accept, verdicts.append)
    return [verdict.status for verdict in verdicts]


def test_what_stalled_before_the_pruning_is_refused_after_it() -> None:
    assert accepted_too_late() == [Status.OUTBID] * 3


def test_pruning_without_a_floor_is_caught(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Acceptor, "_raise_floor", lambda *_: None)
    assert Status.OK in accepted_too_late()


def test_a_promise_alone_leaves_nothing() -> None:
    made = cluster()
    partition = prefix(made, b"new")
    for node in made.nodes:
        ballot = ballot_at(START_US + 1_000_000, node_id(7))
        node.acceptor.prepare(Ask(1, ballot, partition), lambda _: None)
        node.pruning.start()
    made.advance(3 * LATER_MS)
    for node in made.nodes:
        assert states(node) == {}
        assert node.acceptor.floor == ballot_at(START_US + 1_000_000, node_id(7))
        assert node.acceptor.held == 0


def test_a_promise_far_in_the_future_never_becomes_the_floor_of_others() -> None:
    made = written(1)
    partition = prefix(made, b"key0")
    for node in made.nodes:
        ballot = ballot_at(START_US + A_YEAR_US, node_id(7))
        node.acceptor.prepare(Ask(1, ballot, partition), lambda _: None)
    made.advance(6 * LATER_MS)
    assert unpruned(made) == 3
    assert all(node.acceptor.floor == NO_BALLOT for node in made.nodes)


def test_the_states_of_a_table_that_was_dropped_go() -> None:
    made = written(5)
    made.advance(1_000)
    for node in made.nodes:
        del node.schema.tables[prefix(made)[:16]]
        node.pruning.walk.schema_changed()
    made.advance(1_000)
    assert [states(node) for node in made.nodes] == [{}, {}, {}]
    assert [node.acceptor.held for node in made.nodes] == [0, 0, 0]
    assert [node.acceptor.states.unpruned for node in made.nodes] == [0, 0, 0]


def test_the_states_of_a_table_that_was_emptied_go_and_mean_nothing_before() -> None:
    made = written(5)
    made.advance(1_000)
    answered = run(made, 0, b"set 7", key=b"key1")
    made.run()
    at = made.nodes[0].clock.now() + 1_000_000
    for node in made.nodes:
        node.schema.truncated(prefix(made)[:16], at)
        node.store.truncate(prefix(made)[:16])
    assert answered == [b"7"]
    assert pack_state(made.nodes[0].acceptor.state(prefix(made, b"key1"))) is None
    made.advance(2_000)
    again = run(made, 0, b"incr", key=b"key1")
    made.run()
    assert again == [b"1"]  # One node had swept its states, or none: it makes no difference.
    made.nodes[0].pruning.walk.schema_changed()
    made.advance(1_000)
    assert list(states(made.nodes[0])) == [prefix(made, b"key1")]
    assert len(states(made.nodes[1])) == 5
    more = run(made, 2, b"incr", key=b"key2")
    made.run()
    assert more == [b"1"]


def test_a_restarted_node_finds_by_walking_what_it_had_to_prune() -> None:
    made = written(5)
    for node in made.nodes:
        node.pruning.stop()
        node.use(node.store.reopen(sync=node.disk.sync))
        assert node.acceptor.held == 0
        node.pruning.start()
    made.advance(TIME_ENOUGH_MS)
    assert unpruned(made) == 0
    assert [node.acceptor.held for node in made.nodes] == [5, 5, 5]


def test_a_restarted_node_counts_by_walking_what_waits_to_be_pruned() -> None:
    made = written(5)
    node = made.nodes[0]
    node.pruning.stop()
    node.use(node.store.reopen(sync=node.disk.sync))
    node.pruning.start()
    made.advance(CALM_MS // 2)
    assert (node.acceptor.held, node.acceptor.states.unpruned) == (5, 5)


def test_what_did_not_fit_into_memory_is_found_by_walking() -> None:
    made = written(0)
    for node in made.nodes:
        node.acceptor.unpruned.count_max = 4
    for k in range(20):
        run(made, 0, b"set 1", key=b"key%d" % k)
        made.run()
    made.advance(20 * CALM_MS)
    assert unpruned(made) == 0
