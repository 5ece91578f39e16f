"""Clients want all that a partition is for, and what they do last says what is there."""

from random import Random

import pytest

from anel.simulation.ring import SimulatedRing
from anel.simulation.workloads.conditional_actions import Together, may_write
from anel.simulation.workloads.conditional_clients import (
    ConditionalClients,
    Workload,
    partition_of,
)
from anel.simulation.workloads.conditional_wishes import (
    action_of,
    looking,
    transaction_of,
    writing,
)
from anel.simulation.world import World

WANTED = {
    Workload.COUNT: {"Add", "Get"},
    Workload.NUMBER: {"Add", "Get", "Put", "CompareAndSet"},
    Workload.DHT: {"PutIfAbsent", "PutIfPresent", "GetAndDelete", "Get"},
    Workload.REGISTER: {"CompareAndSet", "Put", "Get"},
}


@pytest.mark.parametrize("workload", WANTED)
def test_every_call_is_wanted_now_and_then(workload: Workload) -> None:
    clients = ConditionalClients(SimulatedRing(World(1), 1))
    partition = partition_of(0, workload)
    random = Random(1)
    drawn = [action_of(random, clients, partition) for _ in range(100)]
    assert {type(action).__name__ for action in drawn} == WANTED[workload]


def test_a_transaction_says_what_was_there() -> None:
    clients = ConditionalClients(SimulatedRing(World(1), 1))
    for seed in range(20):
        change = transaction_of(Random(seed), clients)
        assert [step.word for step in change.steps[:2]] == [b"get", b"get"]


@pytest.mark.parametrize("workload", Workload)
def test_the_last_requests_look_and_write(workload: Workload) -> None:
    clients = ConditionalClients(SimulatedRing(World(1), 1))
    partition = partition_of(0, workload)
    assert not may_write(looking(partition))
    assert may_write(writing(clients, partition))
    assert isinstance(looking(partition), Together) is (workload is Workload.GROUP)
