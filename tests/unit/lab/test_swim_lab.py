"""swim: what is sampled and counted, on small rings of the product's membership."""

import pytest

from anel.lab.experiment import Bench, Findings
from anel.lab.experiments.dynamo import swim
from anel.lab.experiments.dynamo.swim_ring import PlainSwim, SwimRing
from anel.membership.membership import Membership
from anel.membership.timing import Timing
from anel.ring import ring_view
from anel.simulation.bare import bare_id
from anel.simulation.world import MS

FIXED = Timing(suspect_ms_min=1500, suspect_ms_max=1500)


def bench() -> Bench:
    return Bench(Findings(), quick=True, name="swim")


def test_a_ring_at_rest_sends_two_probes_and_answers_a_period_and_suspects_nobody() -> None:
    ring = SwimRing(8, 1)
    ring.run(1000)
    before = ring.sent()
    ring.run(10_000)
    detectors, gossips, size = (now - was for now, was in zip(ring.sent(), before, strict=True))
    assert detectors == 2 * 8 * 10
    assert gossips == 8 * 10
    assert size > 0
    assert sum(node.membership.suspicions for node in ring.nodes) == 0


def test_every_member_knows_every_other_from_the_start() -> None:
    ring = SwimRing(5, 1)
    for node in ring.nodes:
        for endpoint in node.membership.endpoints():
            assert endpoint.generation == 1
            assert endpoint.states


def test_a_ring_may_be_larger_than_one_of_whole_nodes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ring_view, "NODES_MAX", 3)
    assert len(SwimRing(4, 1).nodes) == 4


def test_silences_are_ended_before_anybody_suspects() -> None:
    silences = swim._Silences(6, bench())
    samples = silences.take(40)
    assert len(samples) >= 40
    assert min(samples) >= 1
    assert 1.1 < sum(samples) / len(samples) < 2.2
    assert sum(node.membership.suspicions for node in silences.ring.nodes) == 0


def test_the_expectation_tends_to_e_by_e_minus_1() -> None:
    assert swim.expected_periods(2) == 1
    assert swim.expected_periods(10) == pytest.approx(1.530, abs=0.001)
    assert swim.expected_periods(10_000) == pytest.approx(swim.PERIODS, abs=0.001)


def test_a_death_is_heard_by_all() -> None:
    watch = swim._Watch(6, bench())
    half, everyone = watch.spread(2)
    assert 0 <= half <= everyone < 10


@pytest.mark.parametrize(("make", "survives"), [(Membership, True), (PlainSwim, False)])
def test_only_lifeguard_lets_a_node_doubt_itself(
    make: type[Membership], *, survives: bool
) -> None:
    ring = SwimRing(8, 3, FIXED, make)
    ring.run(2000)
    ring.hold(2, ring.world.now_ns + 3000 * MS)
    ring.run(2900)
    held = ring.nodes[2]
    assert (held.detector.health.score > 0) == survives
    assert held.membership.suspicions > 0


def test_what_is_held_is_delivered_afterwards_and_the_held_one_refutes() -> None:
    ring = SwimRing(6, 4)
    ring.run(2000)
    ring.hold(1, ring.world.now_ns + 2500 * MS)
    ring.run(15_000)
    assert all(node.membership.is_alive(bare_id(1)) for node in ring.nodes)
