"""Programs run at their proposer; those that change nothing, where they are asked."""

from anel.data.consistency import ConsistencyLevel
from anel.errors import (
    InvalidRequest,
    NotSupported,
    OutcomeUnknown,
    Overloaded,
    ReadTimeout,
    Unavailable,
)
from anel.internode.messages import MessageType
from anel.programs.program import Language, Program
from anel.programs.runner import ProgramRunner
from tests.unit.coordinator.cluster import Cluster, node_id
from tests.unit.paxos.toy import SUFFIX, cluster, evaluate, prefix, run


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


def test_too_few_living_replicas_are_unavailable_at_once() -> None:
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


def test_the_next_replica_takes_over_from_a_silent_proposer() -> None:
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


def test_a_proposer_that_answers_others_is_busy_and_not_silent() -> None:
    made = cluster()
    proposer, other = ends(made)
    late = prefix(made, b"cart")
    port = made.nodes[proposer].proposers
    propose = port.propose
    port.propose = lambda asked: (  # type: ignore[method-assign]
        None if asked.program.prefix == late else propose(asked)
    )
    run(made, other, b"incr")
    for _ in range(5):
        made.advance(50)
        run(made, other, b"incr", key=b"cars")
    assert not made.nodes[other].proposers.passes_over(node_id(proposer))
    for _ in range(15):
        made.advance(50)
        run(made, other, b"incr", key=b"cars")
    assert made.nodes[other].proposers.passes_over(node_id(proposer))


def test_a_program_that_cannot_be_sent_goes_to_the_next_replica() -> None:
    made = cluster()
    proposer, other = ends(made)
    made.cut(proposer, other)
    answers = run(made, other, b"incr")
    made.run()
    assert answers == [b"1"]


def test_requests_out_of_bounds_are_refused() -> None:
    made = cluster()
    programs: ProgramRunner = made.nodes[0].programs
    program = Program(Language.RESP, prefix(made), (SUFFIX,), b"incr", writes=True)
    serial, quorum = ConsistencyLevel.SERIAL, ConsistencyLevel.QUORUM
    answers: list[object] = []
    table = made.nodes[0].schema.tables[program.prefix[:16]]
    programs.run(table, program, quorum, quorum, answers.append)
    many = program._replace(suffixes=(SUFFIX,) * 5_000)
    programs.run(table, many, serial, quorum, answers.append)
    made.nodes[0].coordinator.services.permits.limit = 0
    programs.run(table, program, serial, quorum, answers.append)
    kinds = [type(answer) for answer in answers]
    assert kinds == [InvalidRequest, InvalidRequest, Overloaded]


def test_a_language_that_a_node_does_not_know_is_refused_at_once() -> None:
    made = cluster()
    proposer, other = ends(made)
    refused = run(made, other, b"incr", language=Language.CQL)
    assert isinstance(refused[0], NotSupported)
    assert "CQL" in str(refused[0])
    made.nodes[other].programs.register_evaluator(Language.CQL, evaluate)
    elsewhere = run(made, other, b"incr", language=Language.CQL)
    made.run()
    assert isinstance(elsewhere[0], NotSupported)
    made.nodes[proposer].programs.register_evaluator(Language.CQL, evaluate)
    answers = run(made, other, b"incr", language=Language.CQL)
    made.run()
    assert answers == [b"1"]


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
