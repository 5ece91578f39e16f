"""torus: from a random graph to the chapter's N x N grid without edges.

Each node of an N x N grid without edges knows four random others. In each cycle it asks its
neighbours who theirs are and keeps the nearest, d = dx + dy. First the protocol to the letter,
in two readings (a link is one way, or either end may close it); then one repair after the
other; then the mended protocol on many seeds, with perfect peer sampling (one random node a
cycle, out of nowhere) and with Cyclon, whose shuffles are counted among the messages, without
and with one message in five lost. *Exact* means: every node's neighbours are those at its right
and left, above and below, and nobody else.

Large networks are played cycle by cycle, a question and its answer at once; the machines
themselves, with their timers and real messages, run in the imagined world beside it, and alone
where grids have holes or nodes come and go. There *right* means what the rule would choose from
everybody alive: the four nearest, and the nearest in each direction.

Could one have the best of both worlds? A key's owner is the node at its position; the table
follows the cost of reaching it, from the random graph to the finished torus, beside that of a
network which stores anywhere and searches by walking at random.
"""

from anel.lab.experiment import Bench, Experiment
from anel.lab.experiments.overlay.convergence import (
    Setting,
    converge_all,
    growth,
    machines_beside_player,
)
from anel.lab.experiments.overlay.cycle_player import Player
from anel.lab.experiments.overlay.half_formed import report_costs
from anel.lab.experiments.overlay.holes_and_churn import report_churn, report_holes
from anel.lab.experiments.overlay.mending import report_examples, report_mended, report_printed
from anel.lab.over_tcp import organise
from anel.lab.overlay.organiser import Manner
from anel.lab.overlay.shapes import Shape, Torus

PERFECT = Manner(sampling=None)
CYCLON = Manner()


def ways(shape: Shape, seeds: int) -> list[Setting]:
    """List how each topology is tried: sampling that is perfect, real, and real with loss."""
    protocol = "asking, per direction"
    return [
        Setting(shape, protocol, PERFECT, 0.0, seeds),
        Setting(shape, protocol, CYCLON, 0.0, max(1, seeds // 10)),
        Setting(shape, protocol, CYCLON, 0.2, seeds),
    ]


def run(bench: Bench) -> None:
    """Show where the printed protocol stalls, what mends it, and that then it arrives."""
    if bench.real:
        organise(bench, Torus(4, 2))
        return
    quick = bench.quick
    report_printed(bench)
    report_examples(bench)
    report_mended(bench)
    sizes = ((Torus(32, 2), 1),) if quick else ((Torus(32, 2), 100), (Torus(100, 2), 10))
    converge_all(bench, [each for size in sizes for each in ways(*size)])
    shapes = [Torus(side, 2) for side in ((8, 16) if quick else (8, 16, 32, 64))]
    seeds = 2 if quick else 3
    curves = (
        growth(bench, "perfect sampling", shapes, PERFECT, loss=0.0, seeds=seeds),
        growth(bench, "Cyclon, 20 % lost", shapes, CYCLON, loss=0.2, seeds=seeds),
    )
    title = "Cycles to the exact torus"
    bench.report.plot("torus-growth", title, "nodes", "cycles", curves, log_x=True)
    machines_beside_player(bench, Torus(8 if quick else 16, 2), CYCLON, loss=0.2, seeds=seeds)
    shape = Torus(16 if quick else 32, 2)
    player = Player(shape, list(shape.positions()), CYCLON, bench.random("costs"))
    report_costs(bench, player, "torus", 40 if quick else 200)
    small = Torus(6 if quick else 12, 2)
    shares = (0.5,) if quick else (0.9, 0.75, 0.5, 0.25)
    report_holes(bench, small, shares, 1 if quick else 3)
    report_churn(bench, small, (1,) if quick else (1, 4), 10 if quick else 40)


EXPERIMENT = Experiment(
    name="torus",
    question="Does a random graph turn into an N x N torus if each node keeps its nearest?",
    source="chapter: from unstructured to structured",
    run=run,
    can_be_real=True,
    about=__doc__,
    answer=(
        "As printed it stalls, in every run and for ever: who asks stays unknown to those it "
        "asks, the nearest crowd on one side, and a ring may be wound twice. Three repairs "
        "make it arrive always: who asks is heard of, each direction has a neighbour of its "
        "own, and a random peer turns up now and then. The last is what makes it certain: a "
        "rule that keeps the best it was ever offered never gets worse, and every node is "
        "offered to every other sooner or later. That it takes some ten cycles and not "
        "thousands is the merit of the asking.\n\n"
        "The best of both worlds, then, in this sense: a node is in after one message and of "
        "use at once, for routes arrive from the first cycle, by walking where they must; "
        "and after a logarithmic number of cycles nobody walks any more. What remains of the "
        "chapter's table is the insert: it costs as much as the search, where a network "
        "without structure inserts for nothing and pays at each search.\n\n"
        "On a side of two, right and left are the same node: the torus is a hypercube."
    ),
)
