"""Self-organisation as the labs play it: stalls, repairs, machines, churn, costs."""

from random import Random

import pytest

from anel.lab.experiment import Bench, Findings
from anel.lab.experiments.overlay.convergence import Setting, converge, machines_beside_player
from anel.lab.experiments.overlay.cycle_player import Conditions, Player
from anel.lab.experiments.overlay.half_formed import cost_now, walk_cost
from anel.lab.experiments.overlay.holes_and_churn import HOLES, report_churn, report_holes
from anel.lab.experiments.overlay.mending import report_examples
from anel.lab.experiments.overlay.organising import Network
from anel.lab.experiments.overlay.stalls import (
    TwoWay,
    one_way,
    smallest_crowded,
    smallest_unheard,
    smallest_wound,
    two_ways,
)  # fmt: skip
from anel.lab.overlay.organiser import Manner, as_printed
from anel.lab.overlay.peer_sampling import SamplingSize
from anel.lab.overlay.selection import Closest, PerDirection
from anel.lab.overlay.shapes import Torus, ring
from anel.simulation.world import Weather

TORUS = Torus(8, 2)
LOSSY = Weather(drop=0.2, delay_ms_max=50)


def bench() -> tuple[Bench, Findings]:
    findings = Findings()
    return Bench(findings, seed=1, quick=True, name="test"), findings


@pytest.mark.parametrize("seed", range(5))
def test_as_printed_every_run_stalls_for_ever_in_both_readings(seed: int) -> None:
    for play in (one_way, two_ways):
        ended = play(TORUS, Random(seed))
        assert ended.is_proved
        assert not ended.is_exact
        assert 0.1 < ended.missing < 0.7


@pytest.mark.parametrize("seed", range(5))
def test_a_stall_stays_one(seed: int) -> None:
    members = list(TORUS.positions())
    player = Player(TORUS, members, as_printed(), Random(seed))
    player.play(100, quiet_max=20)
    before = player.state()
    for _ in range(5):
        player.cycle()
    assert player.state() == before
    assert len(player.wrong) > 0


def test_the_smallest_stalls_are_stalls_and_one_node_less_is_none() -> None:
    for play in (smallest_unheard, smallest_crowded, smallest_wound):
        words, ended = play()
        assert "three" in words or "five" in words or "seven" in words
        assert ended.is_proved
        assert not ended.is_exact
    found, findings = bench()
    report_examples(found)
    assert len(findings.items) == 3


def test_a_ring_of_five_wound_twice_unwinds_and_one_of_seven_does_not() -> None:
    for size, is_exact in ((5, True), (7, False)):
        line = ring(size)
        player = Player(
            line,
            list(range(size)),
            Manner(PerDirection, sampling=None),
            Random(1),
            conditions=Conditions(links=1),
        )
        player.begin_from({at: [(at + 2) % size, (at - 2) % size] for at in range(size)})
        assert player.play(50) == is_exact


def test_connections_that_both_ends_may_close_can_leave_a_node_alone() -> None:
    line = ring(8)
    links = {0: [7, 4], 1: [7, 4], 2: [0, 3], 3: [5, 4], 4: [3, 2], 5: [3, 2], 6: [4, 1],
             7: [4, 1]}  # fmt: skip
    network = TwoWay(line, links)
    ended = network.play()
    assert ended.is_proved
    assert not ended.is_exact
    assert [at for at, mine in network.connected.items() if not mine] == [5, 6]


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("loss", [0.0, 0.2])
def test_mended_every_run_becomes_exact(seed: int, loss: float) -> None:
    members = list(TORUS.positions())
    player = Player(TORUS, members, Manner(), Random(seed), conditions=Conditions(loss=loss))
    assert player.missing() > 0.5
    assert player.play(40)
    assert player.missing() == 0
    assert player.messages > 0
    for member in members:
        assert tuple(sorted(player.kept[member].neighbours())) == TORUS.neighbours(member)


def test_the_limit_on_cycles_ends_a_run_that_gains_nothing() -> None:
    members = list(TORUS.positions())
    player = Player(TORUS, members, as_printed(), Random(1))
    assert not player.play(1_000, quiet_max=10)
    assert player.cycles < 50


@pytest.mark.parametrize("weather", [Weather(), LOSSY], ids=["calm", "lossy"])
def test_machines_reach_the_torus_by_messages(weather: Weather) -> None:
    network = Network(TORUS, list(TORUS.positions()), Manner(), seed=3, weather=weather)
    assert len(network.wrong()) > 32
    periods = network.periods_until_exact(40)
    assert periods is not None
    assert periods <= 20
    made, dropped = network.connections()
    assert made > dropped > 0


def test_machines_that_follow_the_printed_protocol_stall() -> None:
    network = Network(TORUS, list(TORUS.positions()), as_printed(), seed=3, weather=Weather())
    network.run(40)
    before = [organiser.neighbours() for organiser, _ in network.living.values()]
    network.run(5)
    assert before == [organiser.neighbours() for organiser, _ in network.living.values()]
    assert len(network.wrong()) > 32


def test_a_run_of_machines_replays_exactly() -> None:
    digests = []
    for seed in (1, 1, 2):
        network = Network(ring(40), range(40), Manner(), seed=seed, weather=LOSSY)
        network.run(5)
        network.leave(7)
        network.run(2)
        network.join(7)
        network.run(2)
        digests.append(network.world.digest)
    assert digests[0] == digests[1] != digests[2]


@pytest.mark.parametrize("is_told", [True, False])
def test_the_dead_are_forgotten_and_newcomers_found(is_told: bool) -> None:
    members = list(TORUS.positions())[:40]
    network = Network(TORUS, members, HOLES, seed=5, weather=LOSSY, deaths_are_told=is_told)
    assert network.periods_until_exact(60) is not None
    for gone in members[:5]:
        network.leave(gone)
    for new in list(TORUS.positions())[-3:]:
        network.join(new)
    assert network.wrong() != []
    assert network.periods_until_exact(60) is not None


def test_machines_and_the_player_of_cycles_agree() -> None:
    found, findings = bench()
    machines_beside_player(found, TORUS, Manner(), loss=0.2, seeds=4)
    (table,) = findings.items
    assert not isinstance(table, str)
    setting = Setting(TORUS, "", Manner(), 0.2, 4)
    played = converge(found, setting)
    assert played.exact == 4
    assert max(played.cycles) <= 15


def test_routes_get_shorter_while_the_topology_forms() -> None:
    random = Random(1)
    members = list(TORUS.positions())
    player = Player(TORUS, members, Manner(sampling=SamplingSize()), random)
    before = cost_now(player, random, 30)
    assert player.play(40)
    after = cost_now(player, random, 30)
    assert after.greedy == after.arrived == after.correct == 1
    assert after.walked == 0
    assert before.greedy < 0.5
    assert after.hops < before.hops
    assert walk_cost(player, random, 20) > 3 * after.hops


def test_holes_and_churn_are_reported() -> None:
    found, findings = bench()
    report_holes(found, Torus(5, 2), [0.6], 1)
    report_churn(found, Torus(5, 2), [1], 4)
    assert len(findings.items) == 3
    assert len(findings.plots) == 1


def test_the_nearest_rule_with_sampling_alone_is_slow_but_never_worse() -> None:
    members = list(TORUS.positions())
    manner = Manner(Closest, sampling=SamplingSize())
    player = Player(TORUS, members, manner, Random(2))
    shares = [player.missing()]
    for _ in range(10):
        player.cycle()
        shares.append(player.missing())
    assert shares[-1] < shares[0]
