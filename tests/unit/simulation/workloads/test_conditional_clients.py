"""What clients of conditional writes were told becomes the history that is judged."""

from collections.abc import Callable

import pytest

from anel.data.consistency import ConsistencyLevel
from anel.errors import AnelError, OutcomeUnknown, Overloaded, ReadTimeout, WriteTimeout
from anel.programs.program import Program
from anel.simulation.checkers.sequential import (
    NEVER,
    UNKNOWN,
    Action,
    Add,
    CompareAndSet,
    Get,
    Put,
    PutIfAbsent,
)
from anel.simulation.ring import SimulatedRing
from anel.simulation.workloads.conditional_actions import QueuedCommand, Together
from anel.simulation.workloads.conditional_clients import (
    ConditionalClients,
    Request,
    Result,
    Workload,
    partition_of,
)
from anel.simulation.world import World

SERIAL = ConsistencyLevel.SERIAL
COUNTER = partition_of(0, Workload.COUNT)
CALLS = partition_of(1, Workload.DHT)
GROUP = partition_of(2, Workload.GROUP)


def ring_of(answer: bytes | AnelError | None) -> SimulatedRing:
    """Start a node whose conditional requests are answered so; None: never."""
    ring = SimulatedRing(World(1), 2, replication=2)
    ring.start_all()
    node = ring.machines[0].node
    assert node is not None

    def run(
        _table: object,
        _program: Program,
        _level: object,
        _commit: object,
        done: Callable[..., None],
    ) -> None:
        if answer is not None:
            done(answer)

    node.programs.run = run  # type: ignore[method-assign, assignment]
    return ring


def asked(
    answer: bytes | AnelError | None, action: Action
) -> tuple[ConditionalClients, Request]:
    ring = ring_of(answer)
    clients = ConditionalClients(ring)
    return clients, clients.ask(ring.machines[0], CALLS, action)


def test_an_answer_ends_the_operation() -> None:
    clients, request = asked(b"$1\r\nx\r\n", Get())
    assert (request.result, request.answer) == (Result.ANSWER, b"x")
    assert clients.operations(CALLS)[0].ended < NEVER
    assert clients.seen[CALLS.tag] == b"x"
    assert clients.operations(COUNTER) == []


@pytest.mark.parametrize("answer", [None, OutcomeUnknown(SERIAL, 2, 1)])
def test_what_may_have_happened_never_ends(answer: AnelError | None) -> None:
    clients, _ = asked(answer, Put(b"x"))
    operation = clients.operations(CALLS)[0]
    assert (operation.ended, operation.answer) == (NEVER, UNKNOWN)


def test_what_was_refused_is_left_out_of_the_history() -> None:
    clients, request = asked(Overloaded("too much"), Put(b"x"))
    assert request.result is Result.REFUSED
    assert clients.operations(CALLS) == []
    clients, request = asked(ReadTimeout(SERIAL, 2, 1), Get())
    assert request.result is Result.EMPTY
    assert clients.operations(CALLS) == []
    assert clients.count(Result.EMPTY) == clients.count(Result.EMPTY, writes=False) == 1


def test_an_error_that_no_conditional_write_gives_is_complained_of() -> None:
    clients, _ = asked(WriteTimeout(SERIAL, 2, 1), Put(b"x"))
    assert "WriteTimeout" in clients.complaints[0]


def test_a_second_answer_is_complained_of() -> None:
    ring = ring_of(None)
    node = ring.machines[0].node
    assert node is not None
    answers: list[Callable[[bytes], None]] = []
    node.programs.run = lambda *given: answers.append(given[-1])  # type: ignore[method-assign]
    clients = ConditionalClients(ring)
    clients.ask(ring.machines[0], COUNTER, Add(1))
    for _ in range(2):
        answers[0](b":1\r\n")
    assert "answered twice" in clients.complaints[0]


def run_for_good(
    action: Callable[[ConditionalClients, SimulatedRing], None],
) -> ConditionalClients:
    ring = SimulatedRing(World(1), 3)
    ring.start_all()
    clients = ConditionalClients(ring)
    action(clients, ring)
    assert ring.world.run(
        2_000,
        lambda: bool(clients.requests) and clients.requests[-1].result is not Result.NOTHING,
    )
    return clients


def test_watch_get_and_exec_are_one_compare_and_set() -> None:
    clients = run_for_good(lambda c, ring: c.watch_and(ring.machines[0], CALLS, Put(b"x")))
    request = clients.requests[-1]
    assert (request.action, request.answer) == (CompareAndSet(None, b"x"), True)


def test_a_watched_group_is_one_action() -> None:
    steps = (QueuedCommand(b"set", 1, b"4"), QueuedCommand(b"incr", 1))
    clients = run_for_good(
        lambda c, ring: c.watch_and(ring.machines[0], GROUP, Together(steps))
    )
    request = clients.requests[-1]
    assert request.action == Together(steps, ((0, None),))
    assert request.answer == (b"+OK\r\n", b":5\r\n")


def test_the_next_condition_is_drawn_from_what_was_seen() -> None:
    clients, _ = asked(b"$-1\r\n", PutIfAbsent(b"x"))
    assert clients.seen[CALLS.tag] == b"x"
    assert clients.new_value() != clients.new_value()
    assert clients.new_number() != clients.new_number()
