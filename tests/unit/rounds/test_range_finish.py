"""Pages of serial tables at a quorum show what was answered before they were asked for."""

import pytest

from anel.coordinator.coordinator import end_of
from anel.coordinator.merged_page import MergedPage, PageQuery
from anel.data.consistency import ConsistencyLevel
from anel.errors import ReadTimeout, Unavailable
from anel.internode.messages import MessageType
from anel.limits import READ_TIMEOUT_MS
from anel.rounds.range_finish import answer_of
from tests.unit.coordinator.cluster import SERIAL_TABLE, Cluster, value_of
from tests.unit.paxos.toy import cluster, prefix, run

ALL, ONE, QUORUM = ConsistencyLevel.ALL, ConsistencyLevel.ONE, ConsistencyLevel.QUORUM


def page(
    made: Cluster, number: int, level: ConsistencyLevel = QUORUM, *, backward: bool = False
) -> list[object]:
    """Read the serial table; the list gets the values, or the failure."""
    found: list[object] = []

    def done(read: object) -> None:
        if isinstance(read, MergedPage):
            found.append([value_of(value) for _, value in read.rows])
        else:
            found.append(read)

    table = SERIAL_TABLE
    made.nodes[number].coordinator.read_page(
        PageQuery(table, table.id, end_of(table.id), level, backward=backward), done
    )
    return found


def answered_and_not_committed(made: Cluster) -> tuple[int, int, int]:
    """Answer a write that only the proposer has in its rows; lose its commits."""
    first, second, third = made.replicas(b"cart", 3)
    for number in (second, third):
        made.nodes[number].mute(MessageType.PAXOS_COMMIT)
    made.nodes[third].mute(MessageType.PAXOS_ACCEPT)
    assert run(made, first, b"set 7") == []
    made.run()
    for number in (second, third):
        made.nodes[number].hear(MessageType.PAXOS_COMMIT)
    made.nodes[third].hear(MessageType.PAXOS_ACCEPT)
    return first, second, third


@pytest.mark.parametrize("way", ["forward", "backward"])
def test_what_is_answered_and_not_committed_is_in_the_next_page(way: str) -> None:
    made = cluster()
    first, _, third = answered_and_not_committed(made)
    made.dead.append(first)
    for number in range(3):
        if number != first:
            made.cut(first, number)
    found = page(made, third, backward=way == "backward")
    made.advance(1_000)
    assert found == [[b"7"]]


def test_without_finishing_it_would_be_missed() -> None:
    made = cluster()
    first, _, third = answered_and_not_committed(made)
    made.dead.append(first)
    made.cut(first, third)
    made.nodes[third].coordinator.services.before_page = lambda *_: False
    found = page(made, third)
    made.run()
    assert found == [[]]


def test_a_page_of_a_table_without_pending_rounds_costs_one_more_question() -> None:
    made = cluster()
    run(made, 0, b"set 7")
    made.run()
    made.sent.clear()
    found = page(made, 0)
    made.run()
    assert found == [[b"7"]]
    assert made.count(MessageType.PAXOS_PENDING) == 2
    assert made.count(MessageType.PAXOS_READ) == 0


def test_pages_at_one_are_promised_nothing() -> None:
    made = cluster()
    found = page(made, 0, ONE)
    made.run()
    assert found == [[]]
    assert made.count(MessageType.PAXOS_PENDING) == 0


def test_only_replicas_that_answered_are_read() -> None:
    made = cluster()
    first, second, third = answered_and_not_committed(made)
    made.hold(second, third)
    found = page(made, third)
    made.advance(100)
    made.release(second, third)
    made.advance(1_000)
    assert found == [[b"7"]]
    assert made.count(MessageType.READ_PAGE, target=second) == 0
    assert made.count(MessageType.READ_PAGE, target=first) == 1


def test_without_a_quorum_there_is_no_page() -> None:
    made = cluster()
    first, second, third = made.replicas(b"cart", 3)
    made.hold(first, second)
    made.hold(first, third)
    found = page(made, first)
    made.advance(3_000)
    assert isinstance(found[0], ReadTimeout)
    made.dead = [third]
    made.release(first, second)
    found = page(made, first, ALL)
    made.advance(3_000)
    assert isinstance(found[0], Unavailable)


def test_nodes_that_have_not_looked_at_their_states_yet_are_not_relied_on() -> None:
    made = cluster()
    for number in (0, 1):
        made.nodes[number].acceptor.pending.is_whole = False
    found = page(made, 2)
    made.advance(READ_TIMEOUT_MS + 1)
    assert isinstance(found[0], ReadTimeout)
    assert (found[0].required, found[0].received) == (2, 0)
    assert made.nodes[2].coordinator.in_flight == 0
    found = page(made, 2)
    made.advance(1_000)
    assert found == []
    made.nodes[0].acceptor.pending.is_whole = True
    made.advance(100)
    assert found == [[]]


@pytest.mark.parametrize("first", [(0,), (1, 2)])
def test_a_page_asked_for_while_the_ring_changes_comes_once_all_know(
    first: tuple[int, ...],
) -> None:
    made = cluster()
    run(made, 0, b"set 7")
    made.run()
    for number in first:
        made.nodes[number].ring.move_to(2)
    found = page(made, 0)
    made.advance(100)
    assert found == []
    for node in made.nodes:
        node.ring.move_to(2)
    made.advance(100)
    assert found == [[b"7"]]


def test_many_partitions_are_finished_in_turns() -> None:
    made = cluster()
    first = made.replicas(b"cart", 3)[0]
    for node in made.nodes:
        node.mute(MessageType.PAXOS_COMMIT)
    keys = [b"cart%03d" % number for number in range(300)]
    for key in keys:
        run(made, first, b"set 7", key=key)
    made.advance(100)
    for node in made.nodes:
        node.hear(MessageType.PAXOS_COMMIT)
    other = (first + 1) % 3
    assert len(made.nodes[other].acceptor.pending) == 300
    found = page(made, other)
    made.advance(2_000)
    assert found == [[b"7"] * 300]
    assert len(made.nodes[other].acceptor.pending) == 0


def test_an_answer_tells_so_many() -> None:
    names = [prefix(cluster(), b"%d" % number) for number in range(3)]
    assert answer_of(names, 2).prefixes == names[:2]
    assert answer_of(names, 2).more
    assert not answer_of(names, 3).more


def test_a_page_at_all_also_reads_a_replica_that_was_late_to_name_its_rounds() -> None:
    made = cluster()
    run(made, 0, b"set 7")
    made.run()
    made.nodes[2].mute(MessageType.PAXOS_PENDING)
    found = page(made, 0, ALL)
    made.advance(1_000)
    assert found == [[b"7"]]
