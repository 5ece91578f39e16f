"""A ring whose nodes all stall again and again, as on an overloaded machine."""

from random import Random

import pytest

from anel.simulation.checkers.sequential import Add
from tests.kit.groups import GroupRing

STALL_MS_MAX = 900  # About 120 ms of work at a load average of 15 on two cores.


def count_up_among_stalls(seed: int, stretch: int) -> tuple[int, int, int]:
    """Return the elections, the deaths by the failure detector, and the failed requests."""
    ring, random = GroupRing(seed), Random(seed)
    nodes = [ring.node(index) for index in range(3)]
    ring.world.run(1_000)
    for node in nodes:
        node.stretch_timeouts(stretch)
    elections_before = sum(node.groups.counters.elections for node in nodes)
    requests = []
    for _ in range(40):
        requests.append(ring.ask(random.randrange(3), Add(1)))
        for node in random.sample(nodes, random.randint(1, 3)):
            node.env.stall(random.randrange(STALL_MS_MAX) * 1_000_000)
        ring.world.run(STALL_MS_MAX + random.randrange(200))
    ring.world.run(10_000)
    assert ring.complaints() == []
    return (
        sum(node.groups.counters.elections for node in nodes) - elections_before,
        sum(node.membership.deaths for node in nodes),
        sum(request.result.value != "answered" for request in requests),
    )


@pytest.mark.parametrize("seed", range(3))
def test_with_stretched_timeouts_nobody_is_deposed_and_nothing_is_refused(seed) -> None:
    assert count_up_among_stalls(seed, stretch=4) == (0, 0, 0)


def test_with_the_usual_timeouts_the_same_stalls_depose_leaders() -> None:
    elections, _, _ = count_up_among_stalls(0, stretch=1)
    assert elections > 5


def test_a_leader_that_is_cut_off_on_a_busy_machine_is_still_replaced() -> None:
    ring = GroupRing()
    for index in range(3):
        ring.node(index).stretch_timeouts(4)
    ring.add(1)
    ring.cut_off(0)
    ring.add(1)
    assert ring.complaints() == []
