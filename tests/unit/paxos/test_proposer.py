"""A proposer's batches count once, whatever becomes of their rounds."""

from collections.abc import Mapping

import pytest

from anel.data import row
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import ROW, one_row
from anel.errors import AnelError, InvalidRequest, OutcomeUnknown, Overloaded
from anel.internode.messages import MessageType
from anel.limits import CLOCK_DRIFT_MS_MAX, PROGRAM_ROWS_MAX, PROGRAM_RUNNING_MAX
from anel.paxos.ballot import time_of
from anel.programs import partition_rows
from anel.programs.program import Language, Moment, Outcome, Program
from tests.unit.coordinator.cluster import SERIAL_TABLE, START_US, Cluster, value_of
from tests.unit.paxos.toy import SUFFIX, cluster, evaluate, lease, prefix, run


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
    answers = [run(made, first, b"incr") for _ in range(PROGRAM_RUNNING_MAX)]
    made.run()
    assert answers == [[b"%d" % (n + 1)] for n in range(PROGRAM_RUNNING_MAX)]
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


def test_what_others_timed_is_judged_with_the_greatest_skew() -> None:
    made = cluster()
    first, second, third = made.replicas(b"cart", 3)
    skews: list[int] = []

    def noting(payload: bytes, rows: dict[bytes, bytes], moment: Moment) -> Outcome:
        skews.append(moment.skew_ms)
        return evaluate(payload, rows, moment)

    for node in made.nodes:
        node.programs.register_evaluator(Language.RESP, noting)  # type: ignore[arg-type]
    run(made, first, b"incr")
    made.run()
    run(made, first, b"incr")
    made.run()
    made.dead.append(first)
    made.cut(first, second)
    made.cut(first, third)
    run(made, second, b"incr")
    made.advance(50)
    run(made, second, b"incr")
    made.advance(50)
    assert skews == [0, 0, CLOCK_DRIFT_MS_MAX, 0]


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


def test_what_has_expired_by_some_clocks_only_is_waited_for() -> None:
    """Readers may see it gone; its holder, by the clock that timed it, may still have it."""
    made = cluster()
    first, second, third = made.replicas(b"cart", 3)
    for node in made.nodes:
        node.programs.register_evaluator(Language.RESP, lease)
    ends_ms = made.nodes[first].env.wall_us() // 1000 + 100
    held = run(made, first, b"%d" % ends_ms)
    made.run()
    made.dead.append(first)
    made.cut(first, second)
    made.cut(first, third)
    early = run(made, second, b"0")
    made.advance(100)
    late = run(made, second, b"%d" % (ends_ms + 10_000))
    made.advance(CLOCK_DRIFT_MS_MAX - 10)
    assert (held, early, late) == ([b"yes"], [b"no"], [])
    made.advance(50)
    assert late == [b"yes"]


def ask(made: Cluster, payload: bytes, *names: bytes) -> list[bytes | AnelError]:
    """Have a program of `fill_or_measure` run on rows; the list gets the answer."""
    suffixes = tuple(ROW + name for name in names)
    program = Program(Language.RESP, prefix(made), suffixes, payload, payload != b"measure")
    answers: list[bytes | AnelError] = []
    made.nodes[proposer_of(made)].programs.run(
        SERIAL_TABLE, program, ConsistencyLevel.SERIAL, ConsistencyLevel.QUORUM, answers.append
    )
    return answers


def fill_or_measure(payload: bytes, rows: Mapping[bytes, bytes], moment: Moment) -> Outcome:
    """Tell how many thousand bytes the rows had, and perhaps write 30 into each."""
    answer = b"%d" % (sum(map(len, rows.values())) // 1_000)
    if payload == b"measure":
        return Outcome(answer)
    written = row.encode([row.cell(b"value", bytes(30_000), moment.timestamp)])
    return Outcome(answer, tuple((suffix, written) for suffix in rows))


@pytest.fixture
def large(monkeypatch: pytest.MonkeyPatch) -> Cluster:
    """Make a cluster with three large rows, of which a program may read one."""
    made = cluster()
    for node in made.nodes:
        node.programs.register_evaluator(Language.RESP, fill_or_measure)
    for name in (b"a", b"b", b"c"):
        ask(made, b"fill", name)
        made.run()
    monkeypatch.setattr(partition_rows, "PROGRAM_ROWS_BYTES_MAX", 50_000)
    return made


@pytest.mark.parametrize("payload", [b"measure", b"fill"])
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


def test_a_round_takes_no_more_rows_than_one_program_may_name() -> None:
    made = cluster()
    others = range(1, PROGRAM_ROWS_MAX)
    answers = [
        ask(made, b"cas 1 2", b"n", *(b"%d-%d" % (asked, at) for at in others))
        for asked in range(20)
    ]
    made.run()
    assert answers == [[b"no"]] * 20
