"""Conditional writes go on while all their acceptors are exchanged for others."""

import pytest

from anel.paxos.acceptor_move import AcceptorMove
from anel.repair.exchange import Exchange
from anel.simulation.checkers.sequential import Add
from anel.simulation.workloads.conditional_clients import (
    ConditionalClients,
    Result,
    Workload,
    partition_of,
)
from tests.kit.ring import WholeRing


def count(town: WholeRing, asked: ConditionalClients, times: int) -> list[object]:
    """Count up through nodes in turn; give the sums."""
    partition = partition_of(0, Workload.COUNT)
    sums: list[object] = []
    for number in range(times):
        living = town.ring.living()
        request = asked.ask(living[number % len(living)], partition, Add(1))
        assert town.world.run(10_000, lambda: request.result is not Result.NOTHING)  # noqa: B023
        sums.append(request.answer if request.result is Result.ANSWER else request.result)
        town.world.run(100)
    return sums


def exchanged(*, is_idle: bool) -> list[object]:
    """Exchange every acceptor, and count before, after and perhaps meanwhile."""
    town = WholeRing(3, rows=5, agreement="rounds")
    asked = ConditionalClients(town.ring)
    sums = count(town, asked, 10)
    for _ in range(3):
        town.ring.add()
    sums += [] if is_idle else count(town, asked, 20)
    town.becomes(0, 1, 2, 3, 4, 5)
    town.leave(0, 1, 2)
    sums += [] if is_idle else count(town, asked, 20)
    town.becomes(3, 4, 5)
    return sums + count(town, asked, 5)


@pytest.mark.parametrize(("is_idle", "times"), [(True, 15), (False, 55)])
def test_a_counter_counts_on_while_every_acceptor_is_exchanged(
    times: int, *, is_idle: bool
) -> None:
    assert exchanged(is_idle=is_idle) == list(range(1, times + 1))


def test_new_acceptors_that_know_nothing_are_caught(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(AcceptorMove, "take_over", lambda *_: None)
    monkeypatch.setattr(Exchange, "_pull", _nothing)
    monkeypatch.setattr(Exchange, "_push", _nothing)
    assert exchanged(is_idle=True) != list(range(1, 16))


async def _nothing(*_: object) -> None:
    return
