"""joining: whom a newcomer without structure is linked to, and what graph that gives.

Every newcomer enters at a random node, and finds its neighbours in one of three ways. In the
chapter's protocol, it is linked to the neighbours of that node and to no others. With
discovery, it asks neighbours for their neighbours until it knows enough nodes, and picks 4.
With Cyclon, it knows only its entry node, and all nodes keep exchanging the 4 links that each
holds, which costs each node two messages a period. A link counts at both of its ends.
"""

from collections import Counter
from collections.abc import Collection, Hashable, Iterator, Mapping
from statistics import fmean
from typing import Any

from anel.lab.experiment import Bench, Cell, Curve, Experiment, estimate
from anel.lab.experiments.overlay.cycle_player import shuffle
from anel.lab.experiments.overlay.searching import grow, hops_from
from anel.lab.overlay.peer_sampling import SampleView, SamplingSize
from anel.lab.overlay.unstructured import LINKS_WANTED, Joining

CYCLON = SamplingSize(view=LINKS_WANTED, shuffle=LINKS_WANTED - 1)
NEWCOMERS_A_CYCLE = 10
SETTLED_CYCLES = 20
CYCLON_NAME = "shuffled for ever: Cyclon"


def run(bench: Bench) -> None:
    """Grow overlays with each way of joining, and measure their nodes' degrees."""
    size, networks = (300, 1) if bench.quick else (1_000, 5)
    shapes: dict[str, list[tuple[float, ...]]] = {}
    degrees: dict[str, list[int]] = {}
    for turn in range(networks):
        for name, links, messages in _grown(bench.again(turn), size):
            shapes.setdefault(name, []).append((*_shape_of(links), messages))
            degrees.setdefault(name, []).extend(map(len, links.values()))
    most = {name: [float(shape[3]) for shape in found] for name, found in shapes.items()}
    rows: list[tuple[Cell, ...]] = []
    for name, found in shapes.items():
        means = [fmean(each) for each in zip(*found, strict=True)]
        sent = None if name == CYCLON_NAME else means[-1]
        rows.append((name, *means[:4], estimate(most[name]).half_width, *means[4:-1], sent))
    columns = (
        "neighbours are",
        "mean degree",
        "median",
        "99 %",
        "most",
        "+- most",
        "reached %",
        "hops to the farthest",
        "messages a join",
    )
    title = f"{size} nodes; means, networks: {networks}"
    bench.report.table(title, columns, tuple(rows))
    pairs = zip(most[Joining.ENTRY.value], most[Joining.DISCOVERY.value], strict=True)
    times = estimate([entry / discovery for entry, discovery in pairs])
    bench.report.compare(
        "highest degree with the chapter's protocol, as a multiple of that with discovery",
        "more than 3: as printed nothing bounds it",
        times,
        "chapter: unstructured networks",
        holds=times.mean - times.half_width > 3,
    )
    bench.report.plot(
        "joining",
        "Degrees of unstructured overlays",
        "links",
        "nodes with at least so many, %",
        tuple(_beyond(name, found) for name, found in degrees.items()),
        log_x=True,
        log_y=True,
    )


def _grown(
    bench: Bench, size: int
) -> Iterator[tuple[str, Mapping[Any, Collection[Any]], float]]:
    """Yield a network of each kind: its name, its links, and the messages per join."""
    for joining in Joining:
        grown = grow(bench, size, joining, what=f"nodes join by {joining.value}")
        links = {node.name: node.links for node in grown.nodes}
        yield joining.value, links, sum(node.sent for node in grown.nodes) / size
    yield CYCLON_NAME, _shuffled(bench, size), 0.0


def _shape_of[K: Hashable](
    links: Mapping[K, Collection[K]],
) -> tuple[float, int, int, int, float, int]:
    """Return statistics of a graph, for one row of the table.

    They are the mean, median, 99th percentile and maximum degree, the percentage of nodes
    reachable from the first node, and the hops to the farthest of those.
    """
    degrees, size = sorted(map(len, links.values())), len(links)
    hops = hops_from(links, next(iter(links)))
    return (
        sum(degrees) / size,
        degrees[size // 2],
        degrees[size * 99 // 100],
        degrees[-1],
        100 * len(hops) / size,
        max(hops.values()),
    )


def _beyond(name: str, degrees: Collection[int]) -> Curve:
    """Return the percentage of nodes that have at least each degree."""
    counts, left, shares = Counter(degrees), len(degrees), {}
    for degree in sorted(counts):
        shares[float(degree)] = 100 * left / len(degrees)
        left -= counts[degree]
    return Curve(name, tuple(shares), tuple(shares.values()))


def _shuffled(bench: Bench, size: int) -> dict[int, dict[int, None]]:
    """Grow a network with Cyclon, each new node knowing one other, and return its links."""
    random = bench.random("shuffled", size)
    views: dict[int, SampleView] = {0: SampleView(0, CYCLON)}
    settled = cycle = 0
    while settled < SETTLED_CYCLES:
        cycle += 1
        settled += len(views) == size
        for newcomer in range(len(views), min(size, len(views) + NEWCOMERS_A_CYCLE)):
            view = SampleView(newcomer, CYCLON)
            view.merge([(random.randrange(newcomer), cycle)], [])
            views[newcomer] = view
        order = list(views)
        random.shuffle(order)
        for node in order:
            shuffle(views, node, cycle, random=random)
    links: dict[int, dict[int, None]] = {node: {} for node in views}
    for node, view in views.items():
        for other in view.entries:
            links[node][other] = links[other][node] = None
    return links


EXPERIMENT = Experiment(
    name="joining",
    question="What graph grows when a newcomer is linked only to its entry's neighbours?",
    source="chapter: unstructured networks",
    run=run,
    about=__doc__,
    answer="""
The chapter's protocol does not bound the number of links. A newcomer copies all the neighbours
of its entry node, so the graph becomes complete bipartite: each node is linked to every node of
the other half and to none of its own. Any two nodes are close, but no large network could keep
such tables. Discovery gives every newcomer a few links at any size, and a join takes fewer
messages, although the oldest nodes still gather many links. Only Cyclon spreads the links
evenly, and it never stops sending messages to do so.
""",
)
