"""Programs run at their proposer; those that change nothing, where they are asked."""

from anel.errors import (
    InvalidRequest,
    OutcomeUnknown,
    Overloaded,
    ReadTimeout,
    Unavailable,
)
from anel.internode.messages import MessageType
from tests.unit.coordinator.cluster import Cluster
from tests.unit.paxos.toy import SUFFIX, cluster, prefix, run


def ends(made: Cluster, key: bytes = b"cart") -> tuple[int, int]:
    """Number the proposer of a key and another node."""
    replicas = made.replicas(key, 3)
    return replicas[0], replicas[1]


def test_programs_of_all_nodes_run_at_one_proposer() -> None:
    made = cluster()
    for number in (0, 1, 2):
        answers = run(made, number, b"incr")
        made.run()
        assert answers == [b"%d" % (number + 1)]
    assert sum(node.proposers.counters.forwarded for node in made.nodes) == 2
    assert sum(node.proposers.counters.prepares for node in made.nodes) == 1


def test_a_read_is_evaluated_where_it_is_asked() -> None:
    made = cluster()
    proposer, other = ends(made)
    run(made, proposer, b"set 7")
    made.run()
    answers = run(made, other, b"get")
    made.run()
    assert answers == [b"7"]
    assert made.nodes[other].proposers.counters.forwarded == 0


def test_a_read_sees_what_is_accepted_and_not_yet_committed() -> None:
    made = cluster()
    proposer, other = ends(made)
    for node in made.nodes:
        node.mute(MessageType.PAXOS_COMMIT)
    run(made, proposer, b"set 7")
    made.run()
    answers = run(made, other, b"get")
    made.run()
    assert answers == [b"7"]


def test_a_read_that_meets_a_round_half_done_goes_through_the_proposer() -> None:
    made = cluster()
    proposer, other = ends(made)
    third = made.replicas(b"cart", 3)[2]
    made.nodes[third].mute(MessageType.PAXOS_ACCEPT)
    made.nodes[other].disk.pause()
    lost = run(made, proposer, b"set 7")
    made.run()  # Accepted by the proposer alone, as far as anyone knows.
    answers = run(made, third, b"get")
    made.advance(50)
    made.nodes[other].disk.resume()
    made.nodes[third].hear(MessageType.PAXOS_ACCEPT)
    made.advance(3_000)
    assert answers == [b"7"]
    assert lost == [b"7"]


def test_a_read_cut_off_from_its_quorum_is_refused_before_its_client_gives_up() -> None:
    for part in (Cluster.cut, Cluster.hold):
        made = cluster()
        proposer, other = ends(made)
        third = made.replicas(b"cart", 3)[2]
        part(made, third, proposer)
        part(made, third, other)
        answers = run(made, third, b"get")
        made.advance(4_600)
        assert isinstance(answers[0], ReadTimeout)


def test_a_read_does_not_wait_for_a_silent_proposer() -> None:
    made = cluster()
    proposer, other = ends(made)
    third = made.replicas(b"cart", 3)[2]
    made.nodes[third].mute(MessageType.PAXOS_ACCEPT)
    made.nodes[third].mute(MessageType.PAXOS_COMMIT)
    run(made, proposer, b"set 7")
    made.run()  # The third has not heard of it, and now the proposer falls silent.
    made.hold(proposer, third)
    made.hold(proposer, other)
    answers = run(made, third, b"get")
    made.advance(1_500)
    assert answers == [b"7"]


def test_too_few_living_acceptors_are_unavailable_at_once() -> None:
    made = cluster()
    proposer, other = ends(made)
    made.dead = [other, made.replicas(b"cart", 3)[2]]
    assert isinstance(run(made, proposer, b"incr")[0], Unavailable)


def test_a_program_lost_with_its_link_has_an_unknown_outcome() -> None:
    made = cluster()
    proposer, other = ends(made)
    made.hold(other, proposer)
    answers = run(made, other, b"incr")
    made.cut(proposer, other)
    assert isinstance(answers[0], OutcomeUnknown)


def test_the_next_acceptor_takes_over_from_a_silent_proposer() -> None:
    made = cluster()
    proposer, other = ends(made)
    run(made, proposer, b"incr")
    made.run()
    made.hold(other, proposer)
    made.hold(made.replicas(b"cart", 3)[2], proposer)
    first = run(made, other, b"incr")
    made.advance(300)
    second = run(made, other, b"incr")
    made.advance(100)
    assert (first, second) == ([], [b"2"])
    made.advance(3_000)
    assert isinstance(first[0], OutcomeUnknown)


def test_a_proposer_refuses_a_write_that_arrives_after_its_timeout() -> None:
    made = cluster()
    proposer, other = ends(made)
    made.hold(other, proposer)
    answers = run(made, other, b"incr")
    made.advance(2_100)
    assert isinstance(answers[0], OutcomeUnknown)
    made.release(other, proposer)
    made.run()
    read = run(made, other, b"get")
    made.run()
    assert read == [b"0"]


def test_a_proposer_that_does_not_know_the_voters_yet_is_passed_over() -> None:
    made = cluster()
    proposer, other = ends(made)
    made.nodes[proposer].proposers.context.scope_of = lambda _: None
    answers = run(made, other, b"incr")
    made.advance(500)
    assert answers == [b"1"]


def test_the_proposers_of_forgotten_voters_are_dropped() -> None:
    made = cluster()
    first, _ = ends(made)
    run(made, first, b"incr")
    made.run()
    proposers, former = made.nodes[first].proposers, prefix(made)
    scope = proposers.context.scope_of(former)
    proposers.context.scope_of = lambda partition: None if partition == former else scope
    assert isinstance(run(made, first, b"incr")[0], Overloaded)
    run(made, first, b"incr", key=b"next")
    assert list(proposers._proposers) == [prefix(made, b"next")]


def test_a_program_that_cannot_be_sent_goes_to_the_next_acceptor() -> None:
    made = cluster()
    proposer, other = ends(made)
    made.cut(proposer, other)
    answers = run(made, other, b"incr")
    made.run()
    assert answers == [b"1"]


def test_requests_out_of_bounds_are_refused() -> None:
    made = cluster()
    assert isinstance(run(made, 0, b"incr", suffixes=(SUFFIX,) * 5_000)[0], InvalidRequest)
    made.nodes[0].coordinator.services.permits.limit = 0
    assert isinstance(run(made, 0, b"incr")[0], Overloaded)


def test_a_proposer_that_ends_in_order_leaves_no_outcome_unknown() -> None:
    made = cluster()
    proposer, other = ends(made)
    leaving = made.nodes[proposer].proposers
    for node in made.nodes:
        node.disk.pause()
    begun = run(made, other, b"incr")
    made.run()
    was_idle = leaving.is_idle
    leaving.leave()
    late = run(made, other, b"incr")
    made.run()
    for node in made.nodes:
        node.disk.resume()
    made.advance(100)
    assert (was_idle, leaving.is_idle) == (False, True)
    made.nodes[proposer].mute(MessageType.PAXOS_RUN)  # It is gone now.
    made.advance(1_000)
    assert begun == [b"1"]
    assert late == [b"2"]
