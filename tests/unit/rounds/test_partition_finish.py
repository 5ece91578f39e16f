"""A partition is finished when what was chosen in it is in the stores of a quorum."""

import pytest

from anel.data.schema.schema import Table
from anel.errors import ReadTimeout, Unavailable
from anel.internode.messages import MessageType
from anel.paxos.ballot import NO_BALLOT
from tests.unit.coordinator.cluster import SERIAL_TABLE, TABLE, Cluster, value_of
from tests.unit.paxos.toy import SUFFIX, cluster, finish_pending, prefix, run

BOTH = pytest.mark.parametrize("table", [SERIAL_TABLE, TABLE])


def holders(made: Cluster, value: bytes, table: Table = SERIAL_TABLE) -> list[int]:
    key = prefix(made, table=table) + SUFFIX
    return [n.number for n in made.nodes if value_of(n.store.get(key) or b"") == value]


def _deaf(*_: object, **__: object) -> None:
    """Take nothing."""


def accepted_by_two(made: Cluster, table: Table = SERIAL_TABLE) -> tuple[int, int, int]:
    """Leave a chosen value that no store has but the dead proposer's."""
    first, second, third = made.replicas(b"cart", 3)
    for number in (second, third):
        made.nodes[number].mute(MessageType.PAXOS_COMMIT)
        made.nodes[number].mute(MessageType.MUTATE)
    run(made, first, b"set 7", table=table)
    made.run()
    made.dead.append(first)
    made.cut(first, second)
    made.cut(first, third)
    for number in (second, third):
        made.nodes[number].hear(MessageType.PAXOS_COMMIT)
        made.nodes[number].hear(MessageType.MUTATE)
    return first, second, third


@BOTH
def test_what_is_only_accepted_by_a_quorum_comes_into_its_stores(table: Table) -> None:
    made = cluster()
    first, second, third = accepted_by_two(made, table)
    assert set(holders(made, b"7", table)) <= {first}
    ended = finish_pending(made, second, table=table)
    made.advance(100)
    assert ended == [None]
    assert {second, third} <= set(holders(made, b"7", table))


def test_a_finished_partition_costs_one_question() -> None:
    made = cluster()
    run(made, 0, b"set 7")
    made.run()
    made.sent.clear()
    ended = finish_pending(made, 0)
    made.run()
    assert ended == [None]
    assert [each[2][0] for each in made.sent if each[2][0] < 128] == [
        MessageType.PAXOS_READ
    ] * 2


def test_a_partition_never_written_to_is_finished() -> None:
    made = cluster()
    ended = finish_pending(made, 1)
    made.run()
    assert ended == [None]


def test_acceptors_that_differ_are_finished_by_the_proposer() -> None:
    made = cluster()
    first, second, third = made.replicas(b"cart", 3)
    run(made, first, b"set 6")
    made.run()
    made.nodes[third].mute(MessageType.PAXOS_ACCEPT)
    made.nodes[third].mute(MessageType.PAXOS_COMMIT)
    made.nodes[second].mute(MessageType.PAXOS_COMMIT)
    run(made, first, b"set 7")
    made.run()
    made.dead.append(first)
    made.cut(first, second)
    made.cut(first, third)
    made.nodes[third].hear(MessageType.PAXOS_ACCEPT)
    made.nodes[third].hear(MessageType.PAXOS_COMMIT)
    made.nodes[second].hear(MessageType.PAXOS_COMMIT)
    ended = finish_pending(made, third)
    made.advance(500)
    assert ended == [None]
    assert {second, third} <= set(holders(made, b"7"))


def test_what_one_acceptor_accepted_alone_is_finished_when_all_are_heard() -> None:
    made = cluster()
    first, second, third = made.replicas(b"cart", 3)
    run(made, first, b"set 6")
    made.run()
    acceptor = made.nodes[first].acceptor
    accept = acceptor.accept
    acceptor.accept = _deaf  # type: ignore[method-assign]
    made.nodes[second].mute(MessageType.PAXOS_ACCEPT)
    made.hold(third, first)
    run(made, first, b"set 7")  # Only the third accepts it, and nobody hears of that.
    made.advance(10_000)
    acceptor.accept = accept  # type: ignore[method-assign]
    made.nodes[second].hear(MessageType.PAXOS_ACCEPT)
    made.release(third, first)
    made.run()
    alone = made.nodes[third].acceptor.state(prefix(made))
    assert alone.accepted != NO_BALLOT
    ended = finish_pending(made, second, whole=True)
    made.advance(3_000)
    assert ended == [None]
    states = [node.acceptor.state(prefix(made)) for node in made.nodes]
    assert [state.accepted for state in states] == [NO_BALLOT] * 3
    assert len({state.committed for state in states}) == 1
    assert len(holders(made, b"7")) == 3


def test_without_a_quorum_it_says_so() -> None:
    made = cluster()
    first, second, third = made.replicas(b"cart", 3)
    made.hold(first, second)
    made.hold(first, third)
    ended = finish_pending(made, first)
    made.advance(60_000)
    assert isinstance(ended[0], ReadTimeout)
    made.dead = [second, third]
    made.cut(first, second)
    made.cut(first, third)
    ended = finish_pending(made, first)
    made.advance(10_000)
    assert isinstance(ended[0], (ReadTimeout, Unavailable))
