"""A proposer's batches count once, whatever becomes of their rounds."""

from collections.abc import Mapping

import pytest

from anel.data import row
from anel.data.mutation import ROW, one_row
from anel.errors import AnelError, InvalidRequest, OutcomeUnknown, Overloaded
from anel.internode.messages import MessageType, Status
from anel.limits import PAXOS_BATCH_MAX
from anel.paxos.ballot import time_of
from anel.programs.program import Moment, Outcome
from tests.unit.coordinator.cluster import START_US, Cluster, value_of
from tests.unit.paxos.toy import SUFFIX, cluster, evaluate, prefix, run


def proposer_of(made: Cluster) -> int:
    return made.replicas(b"cart", 3)[0]


def stored(made: Cluster, number: int) -> bytes | None:
    return value_of(made.nodes[number].store.get(prefix(made) + SUFFIX) or b"")


def test_the_second_write_costs_one_round_trip() -> None:
    made = cluster()
    first = proposer_of(made)
    run(made, first, b"incr")
    made.run()
    made.sent.clear()
    answers = run(made, first, b"incr")
    made.run()
    assert answers == [b"2"]
    assert made.count(MessageType.PAXOS_PREPARE) == 0
    assert made.count(MessageType.PAXOS_ACCEPT) == 2


def test_programs_that_wait_share_a_round_and_see_each_other() -> None:
    made = cluster()
    first = proposer_of(made)
    answers = [run(made, first, b"incr") for _ in range(1 + PAXOS_BATCH_MAX)]
    made.run()
    assert answers == [[b"%d" % (n + 1)] for n in range(1 + PAXOS_BATCH_MAX)]
    assert made.nodes[first].proposers.counters.accepts == 2  # The first went alone.


def test_what_was_chosen_is_in_every_store() -> None:
    made = cluster()
    run(made, proposer_of(made), b"set 7")
    made.run()
    assert [stored(made, number) for number in range(3)] == [b"7"] * 3


def test_an_answer_waits_for_the_disks_of_a_quorum() -> None:
    made = cluster()
    first, *others = made.replicas(b"cart", 3)
    for number in others:
        made.nodes[number].disk.pause()
    answers = run(made, first, b"incr")
    made.run()
    assert answers == []
    made.nodes[others[0]].disk.resume()
    made.run()
    made.nodes[others[0]].disk.resume()
    made.run()
    assert answers == [b"1"]


def test_what_a_dead_proposer_left_accepted_is_finished_by_the_next() -> None:
    made = cluster()
    first, second, third = made.replicas(b"cart", 3)
    made.hold(second, first)  # Their answers never reach it.
    made.hold(third, first)
    unknown = run(made, first, b"set 5")
    made.run()
    made.release(second, first)
    made.release(third, first)
    made.run()
    assert unknown == [b"5"]
    for node in made.nodes:
        node.mute(MessageType.PAXOS_COMMIT)
    run(made, first, b"set 6")
    made.run()
    made.dead.append(first)
    made.cut(first, second)
    made.cut(first, third)
    answers = run(made, second, b"incr")
    made.advance(50)
    assert answers == [b"7"]
    assert made.nodes[second].proposers.counters.finished_others == 1


def test_an_accept_whose_answers_were_lost_is_not_counted_twice() -> None:
    made = cluster()
    first, second, third = made.replicas(b"cart", 3)
    run(made, first, b"incr")
    made.run()
    made.hold(second, first)
    made.hold(third, first)
    answers = run(made, first, b"incr")
    made.advance(300)  # The round is late; both have accepted.
    made.wire.clear()
    made.release(second, first)
    made.release(third, first)
    made.advance(1_000)
    assert answers == [b"2"]
    assert made.nodes[first].proposers.counters.found_again == 1
    assert [stored(made, number) for number in range(3)] == [b"2"] * 3


def test_a_write_that_no_quorum_answers_is_unknown_or_was_not_done() -> None:
    made = cluster()
    first, *others = made.replicas(b"cart", 3)
    run(made, first, b"incr")
    made.run()
    for number in others:
        made.hold(first, number)
    sent = run(made, first, b"incr")
    made.advance(4_000)
    never = run(made, first, b"incr")
    made.advance(4_000)
    assert isinstance(sent[0], OutcomeUnknown)
    assert isinstance(never[0], Overloaded)


def test_a_condition_is_not_judged_from_memory() -> None:
    made = cluster()
    first, second, third = made.replicas(b"cart", 3)
    run(made, first, b"set 1")
    made.run()
    made.hold(first, second)
    made.hold(first, third)
    stale = run(made, first, b"cas 9 2")  # Would be `no` from what it remembers.
    made.run()
    assert stale == []


def test_ballots_rise_above_what_is_stored() -> None:
    made = cluster()
    first = proposer_of(made)
    ahead = START_US + 3_600_000_000
    old = row.encode([row.cell(b"value", b"8", ahead)])
    for node in made.nodes:
        node.store.apply(one_row(ahead, prefix(made), SUFFIX, old))
    answers = run(made, first, b"incr")
    made.run()
    assert answers == [b"9"]
    assert time_of(made.nodes[first].acceptor.state(prefix(made)).committed) > ahead


@pytest.mark.parametrize("faulty", [1, 3])
def test_a_promise_at_the_end_of_time_stops_no_node(faulty) -> None:
    made = cluster()
    for number in made.replicas(b"cart", 3)[:faulty]:
        made.nodes[number].acceptor.raise_guard(b"\xff" * 24)
    answers = run(made, proposer_of(made), b"incr")
    made.advance(60_000)
    (answer,) = answers
    assert answer == b"1" if faulty == 1 else isinstance(answer, AnelError)


def test_a_row_from_the_end_of_time_stops_no_node() -> None:
    made, last = cluster(), row.BIAS - 1
    for node in made.nodes:
        forged = row.encode([row.cell(b"value", b"8", last)])
        node.store.apply(one_row(last, prefix(made), SUFFIX, forged))
    answers = run(made, proposer_of(made), b"incr")
    made.advance(60_000)
    (answer,) = answers
    assert isinstance(answer, AnelError)
    assert stored(made, proposer_of(made)) == b"8"


def test_a_program_that_waited_too_long_for_its_turn_was_not_done() -> None:
    made = cluster()
    first, *others = made.replicas(b"cart", 3)
    for number in others:
        made.hold(first, number)
    begun = run(made, first, b"incr")
    made.advance(100)
    waiting = run(made, first, b"incr")
    made.advance(6_000)
    for number in others:
        made.release(first, number)
    made.run()
    assert isinstance(waiting[0], Overloaded)
    assert isinstance(begun[0], Overloaded)
    after = run(made, first, b"incr")
    made.advance(100)
    assert after == [b"1"]


def test_an_attempt_is_shut_out_when_the_next_one_writes_nothing() -> None:
    """Only the proposer has accepted the first attempt, and it does not hear of the second."""
    is_open = True

    def until_closed(payload: bytes, rows: Mapping[bytes, bytes], moment: Moment) -> Outcome:
        return evaluate(payload if is_open else b"get", rows, moment)

    made = cluster(evaluator=until_closed)
    first, second, third = made.replicas(b"cart", 3)
    run(made, first, b"set 1")
    made.run()
    for number in (second, third):
        made.hold(first, number)
    answers = run(made, first, b"set 2")
    made.wire.clear()
    for number in (second, third):
        made.release(first, number)
    is_open, made.nodes[first].refusal = False, Status.RECOVERING
    made.advance(1_500)
    assert answers == [b"1"]
    made.nodes[first].refusal, made.dead = Status.OK, [third]
    made.cut(first, third)
    read = run(made, first, b"get")
    made.advance(1_500)
    assert read == [b"1"]


def test_a_write_whose_voters_are_forgotten_meanwhile_has_an_unknown_outcome() -> None:
    made = cluster()
    first, *others = made.replicas(b"cart", 3)
    run(made, first, b"incr")
    made.run()
    for number in others:
        made.hold(number, first)
    answers = run(made, first, b"incr")
    made.nodes[first].proposers.context.scope_of = lambda _: None
    made.advance(1_500)
    assert isinstance(answers[0], OutcomeUnknown)


def ask(made: Cluster, payload: bytes, *names: bytes) -> list[bytes | AnelError]:
    """Run a program of `fill_or_measure` on rows; the list gets the answer."""
    return run(made, proposer_of(made), payload, suffixes=tuple(ROW + name for name in names))


def fill_or_measure(payload: bytes, rows: Mapping[bytes, bytes], moment: Moment) -> Outcome:
    """Return how many thousand bytes the rows had, and perhaps write 30 into each."""
    answer = b"%d" % (sum(map(len, rows.values())) // 1_000)
    if payload == b"get":
        return Outcome(answer)
    written = row.encode([row.cell(b"value", bytes(30_000), moment.timestamp)])
    return Outcome(answer, tuple((suffix, written) for suffix in rows))


@pytest.fixture
def large(monkeypatch: pytest.MonkeyPatch) -> Cluster:
    """Make a cluster with three large rows, of which a program may read one."""
    made = cluster(evaluator=fill_or_measure)
    for name in (b"a", b"b", b"c"):
        ask(made, b"fill", name)
        made.run()
    monkeypatch.setattr("anel.paxos.acceptor.PAXOS_ROWS_BYTES_MAX", 50_000)
    return made


@pytest.mark.parametrize("payload", [b"get", b"fill"])
def test_a_program_that_reads_too_much_is_refused_and_not_tried_again(
    large: Cluster, payload: bytes
) -> None:
    large.sent.clear()
    answers = ask(large, payload, b"a", b"b")
    large.run()
    assert isinstance(answers[0], InvalidRequest)
    assert len(large.sent) < 10


def test_programs_that_read_too_much_together_go_one_by_one(large: Cluster) -> None:
    answers = [ask(large, b"fill", name) for name in (b"a", b"b", b"c", b"a")]
    large.run()
    assert answers == [[b"30"]] * 4
