"""Conditional requests on plain tables, beside ordinary writes of the same rows."""

from collections.abc import Callable, Mapping

from anel.data import row
from anel.data.consistency import ConsistencyLevel
from anel.data.replication import by_datacenter
from anel.env import NodeId
from anel.errors import AnelError, OutcomeUnknown, ReadTimeout, Unavailable
from anel.internode.messages import REPLY, MessageType
from anel.limits import CLOCK_DRIFT_MS_MAX
from anel.paxos.ballot import NO_BALLOT, time_of
from anel.programs.program import Language, Moment, Outcome
from tests.unit.coordinator.cluster import SERIAL_TABLE, START_US, TABLE, Cluster, value_of
from tests.unit.paxos import toy
from tests.unit.paxos.toy import SUFFIX, cluster, prefix

Send = Callable[[NodeId, bytes], bool]

PLACEMENT = by_datacenter({"here": 3, "there": 3})
FUTURE_US = START_US + 3_600_000_000
ALL, ANY, QUORUM = ConsistencyLevel.ALL, ConsistencyLevel.ANY, ConsistencyLevel.QUORUM


def run(
    made: Cluster, number: int, payload: bytes, commit_level: ConsistencyLevel = QUORUM
) -> list[bytes | AnelError]:
    return toy.run(made, number, payload, table=TABLE, commit_level=commit_level)


def stored(made: Cluster, number: int) -> bytes | None:
    return made.nodes[number].has(suffix=SUFFIX)


def plant(made: Cluster, number: int, value: bytes, timestamp: int = START_US) -> None:
    made.nodes[number].plant(value, timestamp, suffix=SUFFIX)


def lose_replies(made: Cluster, number: int, kind: MessageType) -> Send:
    """Lose a node's answers of one type; give what sends them again."""
    env = made.nodes[number].env
    send = env.send
    env.send = lambda peer, message: (  # type: ignore[method-assign]
        message[0] == kind | REPLY or send(peer, message)
    )
    return send


def two_datacenters() -> Cluster:
    """Make six nodes: even ones here, odd ones there, three copies in each."""
    places = [("there" if number % 2 else "here", "rack") for number in range(6)]
    return toy.cluster(6, PLACEMENT, places=places)


def test_a_change_is_at_its_commit_level_when_it_is_answered() -> None:
    made = cluster()
    first, second, third = made.replicas(b"cart", 3)
    made.nodes[third].mute(MessageType.MUTATE)
    made.nodes[third].mute(MessageType.PAXOS_COMMIT)
    answers = run(made, first, b"set 7")
    made.run()
    assert answers == [b"7"]
    assert (stored(made, first), stored(made, second)) == (b"7", b"7")


def test_ordinary_writes_are_seen_by_the_next_program() -> None:
    made = cluster()
    first, second, _ = made.replicas(b"cart", 3)
    run(made, first, b"set 7")
    made.run()
    made.nodes[second].put(b"20", suffix=SUFFIX)
    made.run()
    answers = run(made, first, b"incr")
    made.run()
    assert answers == [b"21"]


def test_the_next_change_costs_no_prepare() -> None:
    made = cluster()
    first = made.replicas(b"cart", 3)[0]
    run(made, first, b"incr")
    made.run()
    made.sent.clear()
    answers = run(made, first, b"incr")
    made.run()
    assert answers == [b"2"]
    assert made.count(MessageType.PAXOS_PREPARE) == 0
    assert made.count(MessageType.PAXOS_READ) == 2


def test_changes_are_stamped_above_what_was_read_and_ballots_are_not() -> None:
    made = cluster()
    first = made.replicas(b"cart", 3)[0]
    for number in range(3):
        plant(made, number, b"8", FUTURE_US)
    for value in (b"9", b"10"):
        answers = run(made, first, b"incr")
        made.run()
        assert answers == [value]
    stamp = row.stamp_of(made.nodes[first].store.get(made.prefix(b"cart") + SUFFIX) or b"")
    assert stamp > FUTURE_US
    state = made.nodes[first].acceptor.state(prefix(made, table=TABLE))
    assert time_of(state.committed) < FUTURE_US


def test_what_a_condition_was_judged_by_is_at_the_commit_level_before_the_answer() -> None:
    made = cluster()
    first, second, third = made.replicas(b"cart", 3)
    plant(made, second, b"5")  # Of a write that failed.
    made.cut(first, third)
    answers = run(made, first, b"cas 9 1")
    made.run()
    assert answers == [b"no"]
    assert stored(made, first) == b"5"


def test_a_condition_is_not_answered_while_what_it_read_is_at_too_few() -> None:
    made = cluster()
    first, second, third = made.replicas(b"cart", 3)
    plant(made, second, b"5")
    made.nodes[third].mute(MessageType.MUTATE)
    made.nodes[third].mute(MessageType.PAXOS_PREPARE)
    answers = run(made, first, b"cas 9 1", ALL)
    made.run()
    assert answers == []
    made.advance(5_000)
    assert isinstance(answers[0], ReadTimeout)


def test_reads_bring_what_they_show_to_a_quorum() -> None:
    made = cluster()
    first, second, third = made.replicas(b"cart", 3)
    plant(made, second, b"5")
    made.cut(second, third)
    made.cut(first, third)
    answers = run(made, second, b"get")
    made.run()
    assert answers == [b"5"]
    assert stored(made, first) == b"5"


def test_reads_of_rows_that_agree_are_answered_where_they_are_asked() -> None:
    made = cluster()
    first, second, _ = made.replicas(b"cart", 3)
    run(made, first, b"set 7")
    made.run()
    answers = run(made, second, b"get")
    made.run()
    assert answers == [b"7"]
    assert made.nodes[second].proposers.counters.reads_through_proposer == 0


def test_replicas_that_are_away_get_hints() -> None:
    made = cluster()
    first, _, third = made.replicas(b"cart", 3)
    made.dead.append(third)
    made.cut(first, third)
    answers = run(made, first, b"set 7")
    made.run()
    assert answers == [b"7"]
    assert made.nodes[first].hints.targets == [third]


def test_what_is_chosen_and_not_at_its_commit_level_in_time_is_unknown() -> None:
    made = cluster()
    first, second, _ = made.replicas(b"cart", 3)
    made.nodes[second].mute(MessageType.MUTATE)
    answers = run(made, first, b"set 7", ALL)
    made.advance(5_000)
    assert isinstance(answers[0], OutcomeUnknown)
    assert stored(made, second) == b"7"  # The commit told it, and nobody counted that.


def test_a_commit_level_that_too_few_replicas_can_reach_is_unavailable_at_once() -> None:
    made = cluster()
    first, _, third = made.replicas(b"cart", 3)
    made.dead.append(third)
    refused = run(made, first, b"set 7", ALL)
    assert isinstance(refused[0], Unavailable)
    answers = run(made, first, b"set 7", ANY)
    made.run()
    assert answers == [b"7"]


def test_what_a_dead_proposer_left_accepted_is_finished_by_the_next() -> None:
    made = cluster()
    first, second, third = made.replicas(b"cart", 3)
    for node in made.nodes:
        node.mute(MessageType.PAXOS_COMMIT)
        node.mute(MessageType.MUTATE)
    lost = run(made, first, b"set 6")
    made.run()
    assert lost == []
    made.dead.append(first)
    made.cut(first, second)
    made.cut(first, third)
    for node in made.nodes:
        node.hear(MessageType.PAXOS_COMMIT)
        node.hear(MessageType.MUTATE)
    answers = run(made, second, b"incr")
    made.advance(50)
    assert answers == [b"7"]
    assert (stored(made, second), stored(made, third)) == (b"7", b"7")


def test_an_accept_whose_answers_were_lost_counts_once_and_is_at_its_commit_level() -> None:
    made = cluster()
    first, second, third = made.replicas(b"cart", 3)
    run(made, first, b"incr")
    made.run()
    sends = [lose_replies(made, number, MessageType.PAXOS_ACCEPT) for number in (second, third)]
    answers = run(made, first, b"incr")
    made.advance(900)  # Both have accepted.
    for number, send in zip((second, third), sends, strict=True):
        made.nodes[number].env.send = send  # type: ignore[method-assign, assignment]
    made.advance(1_000)
    assert answers == [b"2"]
    assert made.nodes[first].proposers.counters.found_again == 1
    assert [stored(made, number) for number in range(3)] == [b"2"] * 3


def test_expiry_is_judged_with_the_greatest_skew() -> None:
    made = cluster()
    skews: list[int] = []

    def noting(payload: bytes, rows: Mapping[bytes, bytes], moment: Moment) -> Outcome:
        skews.append(moment.skew_ms)
        return toy.evaluate(payload, rows, moment)

    for node in made.nodes:
        node.programs.register_evaluator(Language.RESP, noting)
    for _ in range(2):
        run(made, 0, b"incr")
        made.run()
    assert skews == [0, CLOCK_DRIFT_MS_MAX]  # Of a row that is not there nothing is judged.


def test_a_truncation_while_rows_are_read_begins_the_batch_anew() -> None:
    made = cluster()
    first, second, third = made.replicas(b"cart", 3)
    plant(made, second, b"5")
    made.hold(second, first)
    made.hold(third, first)
    answers = run(made, first, b"cas 9 1")
    made.run()
    for node in made.nodes:
        node.schema.truncated(TABLE.id, made.nodes[0].clock.now())
        node.store.truncate(TABLE.id)
    made.release(second, first)
    made.release(third, first)
    made.advance(100)
    assert answers == [b"no"]
    assert made.nodes[first].proposers.counters.retries == 1
    assert [stored(made, number) for number in range(3)] == [None] * 3


def test_local_rounds_need_only_the_local_datacenter() -> None:
    made = two_datacenters()
    here = [n for n in made.replicas(b"cart", PLACEMENT) if n % 2 == 0]
    there = [n for n in made.replicas(b"cart", PLACEMENT) if n % 2]
    made.dead = [here[2], *there]
    for number in there:
        for other in here:
            made.cut(number, other)
    local = ConsistencyLevel.LOCAL_QUORUM
    whole = toy.run(made, here[0], b"set 1", table=TABLE, commit_level=local)
    made.advance(50)
    assert isinstance(whole[0], Unavailable)
    answers = toy.run(
        made,
        here[0],
        b"set 7",
        table=TABLE,
        level=ConsistencyLevel.LOCAL_SERIAL,
        commit_level=local,
    )
    made.advance(50)
    assert answers == [b"7"]
    assert set(there) <= set(made.nodes[here[0]].hints.targets)


def test_replicas_elsewhere_get_what_local_rounds_chose() -> None:
    made = two_datacenters()
    replicas = made.replicas(b"cart", PLACEMENT)
    answers = toy.run(
        made,
        replicas[0],
        b"set 7",
        table=TABLE,
        level=ConsistencyLevel.LOCAL_SERIAL,
        commit_level=ConsistencyLevel.LOCAL_QUORUM,
    )
    made.run()
    assert answers == [b"7"]
    key = prefix(made, table=TABLE) + SUFFIX
    values = [value_of(made.nodes[number].store.get(key) or b"") for number in replicas]
    assert values == [b"7"] * 6
    voters = [made.nodes[n].acceptor.state(key[: -len(SUFFIX)]).committed for n in replicas]
    assert sum(ballot != NO_BALLOT for ballot in voters) == 3


def test_rounds_of_a_serial_table_are_of_all_datacenters_whatever_is_asked() -> None:
    """Else each datacenter would have a truth of its own, and count by itself."""
    made = two_datacenters()
    replicas = made.replicas(b"cart", PLACEMENT)
    here = next(number for number in replicas if number % 2 == 0)
    there = next(number for number in replicas if number % 2)
    for number in (here, there, here, there):
        toy.run(
            made,
            number,
            b"incr",
            table=SERIAL_TABLE,
            level=ConsistencyLevel.LOCAL_SERIAL,
            commit_level=ConsistencyLevel.LOCAL_QUORUM,
        )
        made.run()
    answers = toy.run(made, here, b"get", level=ConsistencyLevel.LOCAL_SERIAL)
    made.run()
    assert answers == [b"4"]
