"""Writes that a node with a hung disk passes on keep the promises of all plain writes (CORRECTNESS 9).

`ANEL_STORM_SEEDS=0-199 pytest tests/simulation/test_hung_disk_storms.py` plays more seeds.
"""

from random import Random

import pytest

from anel.coordinator.coordinator import Coordinator
from anel.data.consistency import ConsistencyLevel
from anel.internode.messages import MessageType
from tests.kit.ring import QUORUM, WAIT_MS
from tests.simulation.scenarios.bugs.plain_ring import PlainRing
from tests.simulation.seeds import seeds

pytestmark = pytest.mark.sim

KEYS = (b"a", b"b")
MINUTE_US = 60_000_000


def storm(seed):
    """Write through a hung node, and cut its power or a peer's; it restarts with its clock set back.

    Some passed writes arrive only after their client has given up and written again.
    """
    random = Random(f"hung disk {seed}")
    ring = PlainRing()
    sick, *healthy = random.sample(range(3), 3)
    for index in range(3):
        ring.ring.skew(index, random.randrange(200_000))
    ring.ring.hang_disk(sick)

    def load(count):
        for _ in range(count):
            machine = ring.ring.machines[random.choice((sick, sick, *healthy))]
            send = random.choice((ring.clients.write, ring.clients.write, ring.clients.read))
            if machine.serves:
                send(machine, random.choice(KEYS), QUORUM)
            ring.world.run(random.choice((0.3, 5, 100, 500)))

    load(40)
    history = ring.clients.history
    wrong = ["a request failed beside one hung disk"] * bool(
        history.timeouts or any(write.refused for write in history.writes)
    )
    ring.delays = lambda _, __, message: (
        message[0] == MessageType.PASS_WRITE and random.random() < 0.3
    )
    load(30)
    ring.delays = lambda *_: False
    ring.deliver()
    load(random.randrange(5))
    victims = random.choice(([sick], [sick], healthy[:1], [sick, healthy[0]]))
    ring.lose_power(*victims)
    ring.ring.mend_disk(sick)
    for index in victims:
        ring.cut_off(index)  # Any message would tell it of the later time.
        ring.ring.skew(index, -MINUTE_US)
        ring.start(index)
        ring.begin_write(b"other", ConsistencyLevel.ONE, through=index)
        ring.ring.skew(index, 0)
    ring.heal()
    assert ring.world.run(
        WAIT_MS, lambda: not any(ring.node(n).membership.dead for n in range(3))
    )
    load(15)
    ring.world.run(5_000)
    for key in KEYS:
        ring.get(key, through=sick)
    return wrong + ring.complaints() + ring.ring.complaints


@pytest.mark.parametrize("seed", seeds(4))
def test_passed_writes_succeed_and_are_neither_lost_nor_hide_later_ones(seed):
    assert storm(seed) == []


def test_a_node_that_writes_without_its_ceiling_is_caught(monkeypatch):
    monkeypatch.setattr(Coordinator, "_when_covered", lambda _self, begin, _give_up: begin())
    assert any("gave out" in line for seed in range(12) for line in storm(seed))
