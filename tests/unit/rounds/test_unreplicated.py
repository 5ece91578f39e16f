"""Under test: anel.rounds.unreplicated: one copy needs no rounds, and is as safe."""

import pytest

from anel.data import row
from anel.data.mutation import one_row
from anel.data.schema.schema import Table
from anel.errors import Unavailable
from anel.internode.messages import MessageType, Origin, Status
from anel.limits import CLOCK_DRIFT_MS_MAX
from anel.paxos.ballot import ballot_at
from anel.paxos.messages import Ask, pack_ask, unpack_report
from anel.programs.program import Language
from tests.unit.coordinator.cluster import SERIAL_TABLE, TABLE, Cluster, Node, node_id
from tests.unit.paxos.toy import SUFFIX, cluster, lease, prefix, run


def alone(nodes: int = 1) -> Cluster:
    """Make a ring whose partitions have one copy each."""
    made = cluster(nodes, 1)
    for node in made.nodes:
        node.acceptor.pending.load()
    made.run()
    return made


def holder(made: Cluster) -> tuple[Node, int]:
    """Give who holds the key, and the number of another node."""
    (number,) = made.replicas(b"cart", 1)
    return made.nodes[number], (number + 1) % len(made.nodes)


def five_at(timestamp: int) -> bytes:
    """Write a row as an overwrite does."""
    return row.encode([row.cell(b"value", b"5", timestamp)])


def test_programs_run_one_after_another_without_a_round() -> None:
    made = alone()
    answers = [
        run(made, 0, word) for word in (b"incr", b"incr", b"cas 1 9", b"cas 2 9", b"get")
    ]
    made.run()
    assert answers == [[b"1"], [b"2"], [b"no"], [b"9"], [b"9"]]
    counters = made.nodes[0].proposers.counters
    assert (counters.prepares, counters.accepts, counters.applied) == (0, 0, 3)
    assert made.nodes[0].acceptor.held == 0


def test_nobody_hears_of_a_change_before_it_is_on_disk() -> None:
    made = alone()
    made.nodes[0].disk.pause()
    answers = run(made, 0, b"incr"), run(made, 0, b"get"), run(made, 0, b"cas 7 8")
    made.run()
    assert answers == ([], [], [])
    made.nodes[0].disk.resume()
    made.run()
    assert answers == ([b"1"], [b"1"], [b"no"])


def test_other_nodes_ask_the_one_that_holds_it_even_if_it_was_silent() -> None:
    made = alone(3)
    node, other = holder(made)
    made.nodes[other].proposers.note_silent(node.id)
    answers = run(made, other, b"incr"), run(made, other, b"get")
    made.run()
    assert answers[0] == [b"1"]
    made.dead = [node.id[0] - 1]
    assert isinstance(run(made, other, b"incr")[0], Unavailable)


def test_no_other_node_may_propose() -> None:
    made = alone(3)
    node, other = holder(made)
    ballot = ballot_at(made.now_ns, node_id(other))
    ask = Ask(made.nodes[other].ring.epoch, ballot, prefix(made), [SUFFIX])
    node.acceptor.on_prepare(node_id(other), pack_ask(MessageType.PAXOS_PREPARE, 1, ask))
    (answer,) = [message for _, to, message in made.sent if to == other][-1:]
    assert unpack_report(answer).status is Status.RECOVERING


def test_what_was_accepted_and_not_seen_chosen_is_finished_by_a_round_first() -> None:
    made = alone()
    node = made.nodes[0]
    node.acceptor.pending.note(prefix(made), is_finished=False)
    assert node.programs.single_copy.read(SERIAL_TABLE, prefix(made), SUFFIX) is None
    answers = run(made, 0, b"incr")
    made.run()
    assert answers == [b"1"]
    assert node.proposers.counters.accepts == 1
    answers = run(made, 0, b"incr")  # The round is over: what its proposer knew is forgotten.
    made.run()
    assert answers == [b"2"]
    assert node.proposers.counters.accepts == 1


def test_a_row_is_read_and_overwritten_without_a_program() -> None:
    made = alone()
    single_copy = made.nodes[0].programs.single_copy
    outcomes: list[bool] = []
    assert single_copy.read(SERIAL_TABLE, prefix(made), SUFFIX) == b""
    assert single_copy.overwrite(SERIAL_TABLE, prefix(made), SUFFIX, five_at, outcomes.append)
    made.run()
    assert outcomes == [True]
    answers = run(made, 0, b"incr")
    made.run()
    assert answers == [b"6"]


@pytest.mark.parametrize("table", [TABLE, SERIAL_TABLE])
def test_a_change_is_stamped_above_what_lies_ahead_of_the_clock(table: Table) -> None:
    made = alone()
    node = made.nodes[0]
    ahead = node.clock.now() + 10**9
    where = prefix(made, table=table)
    future = one_row(1, where, SUFFIX, row.encode([row.cell(b"value", b"7", ahead)]))
    node.replica.mutate(node.ring.epoch, Origin.CLIENT_STAMPED, future, lambda *_: None)
    made.run()
    outcomes: list[bool] = []
    node.programs.single_copy.overwrite(table, where, SUFFIX, five_at, outcomes.append)
    answers = run(made, 0, b"incr", table=table)
    made.run()
    assert outcomes == [False]  # A program has to do it.
    assert answers == [b"8"]


def test_what_has_expired_by_some_clocks_only_is_waited_for() -> None:
    made = alone()
    made.nodes[0].programs.register_evaluator(Language.RESP, lease)
    ends_ms = made.nodes[0].env.wall_us() // 1000 + 100
    run(made, 0, b"%d" % ends_ms, table=TABLE)  # Others write there, by clocks of their own.
    made.advance(110)
    answers = run(made, 0, b"%d" % (ends_ms + 10_000), table=TABLE)
    made.advance(CLOCK_DRIFT_MS_MAX - 20)
    assert answers == []
    made.advance(20)
    assert answers == [b"yes"]
