"""What search and insert cost on a network before, while and after it finds its topology.

An object belongs to the node at the position of its key. To insert it or to find it is to reach
that node: greedily, and at random out of dead ends (`overlay.greedy`). Beside it what a network
without structure pays: to insert, nothing, for any node will do; to find, a random walk.
"""

from dataclasses import dataclass
from random import Random

from anel.lab.experiment import Bench, Cell, Curve
from anel.lab.experiments.overlay.cycle_player import Player
from anel.lab.overlay.greedy import Ways, nobody, route
from anel.lab.overlay.shapes import Position

HOPS_PER_NODE_MAX = 20  # A walk meets a given node after about as many hops as there are nodes.


@dataclass(frozen=True, slots=True)
class Cost:
    """What routes on one state of a network cost.

    Attributes:
        correct: The share of its links that are there.
        greedy: The share of routes that arrive by greedy steps alone.
        arrived: That arrive with random steps out of dead ends.
        hops: Their mean.
        walked: The mean number of hops that were random.
    """

    correct: float
    greedy: float
    arrived: float
    hops: float
    walked: float


def cost_now(player: Player, random: Random, routes: int) -> Cost:
    """Measure routes between random nodes on what a player has now."""
    members, kept, views = player.members, player.kept, player.views
    greedy = arrived = hops = walked = 0

    def others(here: Position) -> list[Position]:
        return list(views[here].entries) or kept[here].positions()

    def neighbours(here: Position) -> list[Position]:
        return kept[here].neighbours()

    alone = Ways(player.shape, neighbours, nobody, len(members))
    walking = Ways(player.shape, neighbours, others, HOPS_PER_NODE_MAX * len(members))
    for _ in range(routes):
        source, target = random.sample(members, 2)
        greedy += route(alone, source, target, random).has_arrived
        found = route(walking, source, target, random)
        if found.has_arrived:
            arrived += 1
            hops += found.hops
            walked += found.walked
    share = max(arrived, 1)
    return Cost(
        1 - player.missing(), greedy / routes, arrived / routes, hops / share, walked / share
    )


def walk_cost(player: Player, random: Random, walks: int) -> float:
    """Count the mean hops of a walk at random until it meets one given node."""
    views, total = player.views, 0
    hops_max = HOPS_PER_NODE_MAX * len(player.members)
    for _ in range(walks):
        here, target = random.sample(player.members, 2)
        hops = 0
        while here != target and hops < hops_max:
            here = random.choice(list(views[here].entries))
            hops += 1
        total += hops
    return total / walks


def report_costs(bench: Bench, player: Player, name: str, routes: int) -> None:
    """Play a network to its end, and report what routes cost at each cycle."""
    random = bench.random("routes")
    found = [cost_now(player, random, routes)]
    while player.wrong and player.cycles < 60:
        bench.report.progress(player.cycles, 20, "routes on the half-formed network")
        player.cycle()
        found.append(cost_now(player, random, routes))
    walk = walk_cost(player, random, max(routes // 4, 20))
    rows: list[tuple[Cell, ...]] = [
        (
            cycle,
            round(100 * cost.correct, 1),
            round(100 * cost.greedy, 1),
            round(100 * cost.arrived, 1),
            round(cost.hops, 1),
            round(cost.walked, 1),
        )
        for cycle, cost in enumerate(found)
    ]
    columns = (
        "cycle", "links there, %", "greedy alone arrives, %", "with walks arrives, %",
        "hops to insert or find", "of them random",
    )  # fmt: skip
    title = f"{player.shape.name}: before, while, after"
    bench.report.table(title, columns, tuple(rows))
    last = found[-1].hops
    beside: tuple[tuple[Cell, ...], ...] = (
        ("without structure: to insert anywhere, and find by a walk", 0, round(walk, 1)),
        ("before the first cycle", round(found[0].hops, 1), round(found[0].hops, 1)),
        ("half-way", *(2 * (round(found[len(found) // 2].hops, 1),))),
        ("with the topology", round(last, 1), round(last, 1)),
    )
    bench.report.table(
        "The best of both worlds?", ("network", "insert, hops", "find, hops"), beside
    )
    xs = tuple(float(cycle) for cycle in range(len(found)))
    bench.report.plot(
        name,
        f"{player.shape.name}: the cost of reaching a position",
        "cycle",
        "share, %, and hops",
        (
            Curve("links there, %", xs, tuple(100 * each.correct for each in found)),
            Curve("greedy alone arrives, %", xs, tuple(100 * each.greedy for each in found)),
            Curve("with walks arrives, %", xs, tuple(100 * each.arrived for each in found)),
            Curve("hops with walks", xs, tuple(each.hops for each in found)),
        ),
        log_y=True,
    )
