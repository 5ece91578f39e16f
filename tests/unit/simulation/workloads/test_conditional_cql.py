"""Conditional statements of simulated CQL clients ask and answer as the checker has it."""

from random import Random

import pytest

from anel.doors.cql.call import VOID
from anel.errors import RemoteProtocolError
from anel.simulation.checkers.sequential import (
    UNKNOWN,
    Action,
    Add,
    CompareAndSet,
    Get,
    GetAndDelete,
    Put,
)
from anel.simulation.ring import SimulatedRing
from anel.simulation.workloads.conditional_clients import (
    ConditionalClients,
    Result,
    Workload,
    partition_of,
)
from anel.simulation.workloads.conditional_cql import action_of, read_outcome, statement_of
from anel.simulation.world import World


def test_actions_are_statements() -> None:
    assert statement_of(CompareAndSet(None, 5), "plain", b"k").endswith("5) IF NOT EXISTS")
    assert statement_of(CompareAndSet(5, 6), "plain", b"k").endswith("WHERE p = 'k' IF v = 5")
    assert statement_of(CompareAndSet(5, None), "plain", b"k").startswith("DELETE")
    assert statement_of(Add(2), "counts", b"k").startswith(
        "UPDATE conditions.counts SET v = v + 2"
    )
    with pytest.raises(AssertionError):
        statement_of(GetAndDelete(), "plain", b"k")


def test_a_counter_does_not_tell_its_sum() -> None:
    assert read_outcome(Add(1), VOID, b"k") is UNKNOWN
    assert read_outcome(Put(1), VOID, b"k") is None
    with pytest.raises(RemoteProtocolError):
        read_outcome(CompareAndSet(None, 1), VOID, b"k")


@pytest.mark.parametrize("table", ["plain", "serial", "counts"])
def test_every_statement_is_wanted_now_and_then(table: str) -> None:
    random = Random(1)
    drawn = {type(action_of(random, table, 5, lambda: 6)) for _ in range(200)}
    assert (
        drawn
        == {
            "plain": {CompareAndSet, Get},
            "serial": {CompareAndSet, Put, Get},
            "counts": {Add, Get},
        }[table]
    )


def test_a_ring_answers_them() -> None:
    ring = SimulatedRing(World(1), 3)
    ring.start_all()
    clients = ConditionalClients(ring)
    assert clients.cql.create(20_000) == []
    asked: list[tuple[Workload, Action, object]] = [
        (Workload.PLAIN, Get(), None),
        (Workload.PLAIN, CompareAndSet(4, 5), False),
        (Workload.PLAIN, CompareAndSet(None, 5), True),
        (Workload.PLAIN, CompareAndSet(5, 6), True),
        (Workload.PLAIN, Get(), 6),
        (Workload.SERIAL, Put(7), None),
        (Workload.SERIAL, CompareAndSet(7, None), True),
        (Workload.SERIAL, Get(), None),
        (Workload.COUNTER, Add(1), UNKNOWN),
        (Workload.COUNTER, Get(), 1),
    ]
    for workload, action, answer in asked:
        request = clients.ask(ring.machines[1], partition_of(0, workload), action)
        assert ring.world.run(2_000, lambda: request.result is not Result.NOTHING)  # noqa: B023
        assert (request.result, request.answer) == (Result.ANSWER, answer), action
