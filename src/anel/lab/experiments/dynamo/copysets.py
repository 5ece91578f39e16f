"""Few sets of replicas or many: what a chain of tokens gains and pays against vnodes.

A *copyset* is a set of nodes that holds all copies of some row, so that rows are lost exactly when
all nodes of one copyset are. A node's *scatter width* is the number of others that share a copyset
with it. Each copyset is also one Raft group.

Rings with three copies grow node by node with the product's own allocation, once with 16 vnodes a
node and once as a chain. At some sizes the copysets are counted, and one more node joins.
What moves is given in *nodes' worth*: 1 is what an average node holds. The chance that
three failed nodes lose rows is the share of all triples that are copysets.

Source: Cidon et al., "Copysets: Reducing the Frequency of Data Loss in Cloud Storage" (USENIX ATC
2013).
"""

from collections.abc import Iterator
from math import comb
from typing import NamedTuple

from anel.data.replication import simple
from anel.env import NodeId
from anel.lab.experiment import Bench, Curve, Estimate, Experiment
from anel.ring.layout import moved_share, next_chain
from anel.ring.next_members import Newcomer, joined
from anel.ring.ring_view import Change, RingView, in_order
from anel.ring.token_map import TokenMap

SOURCE = "Cidon et al., USENIX ATC 2013"
COPIES = 3
SIZES = (6, 12, 24, 48, 96)
QUICK_SIZES = (6, 12, 24)
LAYOUTS = ("vnodes", "chain")


class Figures(NamedTuple):
    """The copyset statistics of one ring, in the order of the report's columns."""

    nodes: int
    copysets: int
    scatter_width: float
    loss_percent: float
    lost_percent: float
    fullest: float
    join_moves: float


def run(bench: Bench) -> None:
    """Grow one ring with vnodes and one with a chain, and compare them at equal sizes."""
    report, sizes = bench.report, QUICK_SIZES if bench.quick else SIZES
    found = {layout: list(_grow(layout == "chain", sizes)) for layout in LAYOUTS}
    report.table(
        "Three copies",
        (
            "layout",
            "nodes",
            "copysets",
            "scatter width",
            "3 failures lose rows, %",
            "rows lost then, %",
            "fullest node",
            "a join moves",
        ),
        tuple((layout, *figures) for layout in LAYOUTS for figures in found[layout]),
    )
    vnodes, chain = (found[layout][-1] for layout in LAYOUTS)
    at = f"at {chain.nodes} nodes"
    for what, published, ours, holds in (
        ("copysets of a chain", "", chain.copysets, chain.copysets == chain.nodes),
        (
            "how much more often vnodes lose rows",
            "more copysets, more often",
            vnodes.loss_percent / chain.loss_percent,
            vnodes.loss_percent > 5 * chain.loss_percent,
        ),
        (
            "how many times more rows a chain loses at once",
            "the same factor: the mean loss is equal",
            chain.lost_percent / vnodes.lost_percent,
            chain.lost_percent > 5 * vnodes.lost_percent,
        ),
        (
            "how much more a join moves in a chain",
            "",
            chain.join_moves / vnodes.join_moves,
            None,
        ),
    ):
        report.compare(f"{what}, {at}", published, Estimate(ours), SOURCE, holds)
    report.plot(
        "copysets",
        "The chance that three failed nodes lose rows",
        "nodes",
        "%",
        tuple(
            Curve(layout, sizes, tuple(each.loss_percent for each in found[layout]))
            for layout in LAYOUTS
        ),
        log_x=True,
        log_y=True,
    )


def _grow(is_chain: bool, sizes: tuple[int, ...]) -> Iterator[Figures]:
    view = RingView(b"", 0, (), is_chain=is_chain)
    for nodes in range(max(sizes) + 1):
        newcomer = Newcomer(NodeId(b"%016d" % nodes), ("lab", nodes))
        members = joined(view.members, newcomer, is_chain=is_chain)
        if is_chain:
            members = next_chain(view, members, ())
        joining = view.begun(Change("", in_order(members), is_chain=is_chain))
        if nodes in sizes:
            yield _figures(view, moved_share(joining, simple(COPIES)) * (nodes + 1))
        view = joining.ended()


def _figures(view: RingView, join_moves: float) -> Figures:
    nodes, token_map = len(view.members), TokenMap(view)
    copysets = dict.fromkeys(frozenset(part.replicas) for part in token_map.ranges(COPIES))
    widths = [
        len(frozenset().union(*(each for each in copysets if node in each))) - 1
        for node in token_map.nodes
    ]
    return Figures(
        nodes,
        len(copysets),
        sum(widths) / nodes,
        100 * len(copysets) / comb(nodes, COPIES),
        100 / len(copysets),
        max(token_map.share(node, COPIES) for node in token_map.nodes) * nodes / COPIES,
        join_moves,
    )


EXPERIMENT = Experiment(
    "copysets",
    "Should a node share its rows with few other nodes, or with many?",
    SOURCE,
    run,
    about=__doc__,
    answer="""
Both layouts lose the same number of rows on average. A chain loses rows far more rarely, and then
more of them, which Cidon et al. argue is the better choice: most of the cost of a loss does not
depend on its size. A chain also has few Raft groups on each node, so their logs fill with batches.

Vnodes have the greater scatter width, so more nodes share the work when one has died, and a join
moves only the rows that the newcomer takes. In a chain its neighbours must make room too.

Rings of `anel node` are chains, and those of `anel up` have vnodes
([how to choose](../../howto/grow-a-ring.md#token-layouts)).
""",
)
