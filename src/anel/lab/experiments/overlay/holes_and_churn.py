"""Simulates grids with unoccupied positions (holes), and networks under churn.

The runs use real messages, some of which are lost. With holes, a node keeps the nearest nodes
and the nearest in each direction (`Both`). Its neighbours are correct if the rule would choose
them from all live nodes. A node that leaves either goes silent or breaks its connections. A new
node joins at a free position and knows one random node.
"""

from collections.abc import Sequence
from random import Random

from anel.lab.experiment import Bench, Cell, Curve, estimate
from anel.lab.experiments.overlay.organising import Network
from anel.lab.overlay.greedy import Ways, nobody, route
from anel.lab.overlay.organiser import Manner
from anel.lab.overlay.selection import Both
from anel.lab.overlay.shapes import Position, Shape
from anel.simulation.world import Weather

HOLES = Manner(rule=Both)
PERIODS_MAX = 200


def some(shape: Shape, share: float, random: Random) -> list[Position]:
    """Choose a random fraction `share` of a shape's positions to be occupied by nodes."""
    positions = shape.positions()
    return random.sample(positions, round(share * len(positions)))


def report_holes(bench: Bench, shape: Shape, shares: Sequence[float], seeds: int) -> None:
    """Report how long grids with holes take to converge, and whether routes arrive."""
    rows: list[tuple[Cell, ...]] = []
    for share in shares:
        for loss in (0.0, 0.2):
            periods, greedy, walks = [], [], []
            for seed in range(seeds):
                bench.report.progress(len(rows), 2 * len(shares), "grids with holes")
                random = bench.random("holes", round(100 * share), seed)
                network = Network(
                    shape,
                    some(shape, share, random),
                    HOLES,
                    seed=random.randrange(1 << 30),
                    weather=Weather(drop=loss, delay_ms_max=50),
                )
                found = network.periods_until_exact(PERIODS_MAX)
                if found is not None:
                    periods.append(found)
                    alone, hops = routes(network, random, 200)
                    greedy.append(100 * alone)
                    walks.append(hops)
            rows.append(
                (
                    f"{100 * share:.0f}",
                    f"{100 * loss:.0f}",
                    f"{len(periods)} of {seeds}",
                    round(estimate(periods).mean, 1) if periods else None,
                    round(estimate(greedy).mean, 1) if greedy else None,
                    round(estimate(walks).mean, 1) if walks else None,
                )
            )
    columns = (
        "positions taken, %", "lost, %", "exact", "periods", "greedy alone arrives, %",
        "hops with walks",
    )  # fmt: skip
    bench.report.table(f"{shape.name} with holes (machines)", columns, tuple(rows))


def routes(network: Network, random: Random, count: int) -> tuple[float, float]:
    """Route between live nodes.

    Returns:
        The fraction that arrives greedily, and the mean hops with random steps out of dead
        ends.
    """
    alive = list(network.living)
    arrived, hops, finished = 0, 0, 0

    def neighbours(here: Position) -> list[Position]:
        known = network.living[here][0].neighbours()
        return [each for each in known if each in network.living]

    def others(here: Position) -> list[Position]:
        known = network.living[here][0].sampled()
        return [each for each in known if each in network.living] or neighbours(here)

    limit = 20 * len(alive)
    alone = Ways(network.shape, neighbours, nobody, limit)
    walking = Ways(network.shape, neighbours, others, limit)
    for _ in range(count):
        source, target = random.sample(alive, 2)
        arrived += route(alone, source, target, random).has_arrived
        found = route(walking, source, target, random)
        finished += found.has_arrived
        hops += found.hops if found.has_arrived else 0
    return arrived / count, hops / max(finished, 1)


def report_churn(bench: Bench, shape: Shape, rates: Sequence[int], periods: int) -> None:
    """Report how correct the topology is under churn, and how soon it recovers.

    Args:
        shape: The target topology. Three quarters of its positions have a node.
        rates: The numbers of nodes that leave, and that join, per period.
        periods: How many periods the churn lasts. It starts once the network has converged.
    """
    rows, curves = [], []
    cases = [(rate, loss, told) for rate in rates for loss, told in _CASES]
    for number, (rate, loss, told) in enumerate(cases):
        bench.report.progress(number, len(cases), "nodes come and go")
        random = bench.random("churn", rate, round(100 * loss), int(told))
        network = Network(
            shape,
            some(shape, 0.75, random),
            HOLES,
            seed=random.randrange(1 << 30),
            weather=Weather(drop=loss, delay_ms_max=50),
            deaths_are_told=told,
        )
        cells, right = _churned(network, rate, periods, random)
        heard = "told" if told else "not told"
        rows.append((rate, round(100 * loss), heard, *cells))
        name = f"{rate} a period, {round(100 * loss)} % lost, deaths {heard}"
        curves.append(Curve(name, tuple(map(float, range(1, periods + 1))), tuple(right)))
    columns = (
        "leave and join a period", "lost, %", "deaths", "exact before, periods",
        "nodes right meanwhile, %", "greedy alone arrives, %", "hops with walks",
        "exact again, periods", "connections made/node", "dropped/node",
    )  # fmt: skip
    bench.report.table(
        f"{shape.name}, three quarters taken, nodes come and go",
        columns,
        tuple(rows),
        is_detail=True,
    )
    title = f"{shape.name}: nodes with exactly the right neighbours"
    bench.report.plot("torus-churn", title, "period", "%", tuple(curves))


def _churned(
    network: Network, rate: int, periods: int, random: Random
) -> tuple[tuple[Cell, ...], list[float]]:
    """Let a network converge, run churn on it, and let it recover.

    Return the cells of its table row, and the percentage of nodes with correct neighbours in
    each period of churn.
    """
    settled = network.periods_until_exact(PERIODS_MAX)
    right = []
    for _ in range(periods):
        _replace(network, rate, random)
        network.run()
        right.append(100 - 100 * len(network.wrong()) / len(network.living))
    alone, hops = routes(network, random, 200)
    after = network.periods_until_exact(PERIODS_MAX)
    steady = right[len(right) // 2 :]
    made, dropped = network.connections()
    cells = (
        settled,
        round(sum(steady) / len(steady), 1),
        round(100 * alone, 1),
        round(hops, 1),
        after,
        round(made / len(network.living)),
        round(dropped / len(network.living)),
    )
    return cells, right


_CASES = ((0.0, True), (0.0, False), (0.2, False))


def _replace(network: Network, count: int, random: Random) -> None:
    for _ in range(count):
        network.leave(random.choice(list(network.living)))
        free = [each for each in network.shape.positions() if each not in network.living]
        network.join(random.choice(free))
