"""chord-churn: nodes join and leave all the time; do look-ups still find their owners?

About 1,000 simulated Chord nodes keep r = 20 successors each. Messages take 50 ms on average,
and time out after 500 ms. Every 15 to 45 s a node stabilises and looks up one finger. Nodes
join and leave at equal rates, as Poisson processes. In the first runs, nodes announce that they
leave (as in the paper's table III), and in the others they crash. After 300 s of churn, random
members look up a hundred random keys a second. These look-ups repair no tables, so they only
measure. A look-up fails if, at the moment it ends, the node that it names is not the first
member at or after the key. The paper counts failures in 10,000 look-ups, and the interval shown
for it is that of such a count.

Three rules differ from the paper's. First, a joining node copies its successor's whole list,
and a node becomes a successor only after it has answered (Zave's corrections). Second, joins
and deaths are acted on as soon as they are known, and a newcomer looks up all its fingers at
once. Third, the owner itself confirms a look-up, whereas the paper trusts its predecessor. The
last runs remove the second and third change, one at a time.

Source: Stoica et al. (IEEE/ACM ToN 2003), section V.E, table III.
"""

from dataclasses import dataclass
from math import sqrt

from anel.lab.chord.core import Settings
from anel.lab.experiment import Bench, Curve, Estimate, Experiment, estimate
from anel.lab.experiments.chord.chord_weather import ChurningRing, Tally

ANSWER = """
With the corrections hardly any look-up fails, whether nodes leave or crash. The node that is
asked as the owner is the first to know of a nearer predecessor, and a look-up that finds the
owner dead asks again for the next one. Churn then costs only time: one time-out for each dead
finger on the way.
"""

PAPER = "Chord (ToN 2003), table III"
PUBLISHED = {  # By joins and leaves per second: path length, timeouts, failures per 10,000.
    0.05: (3.90, 0.05, 0), 0.10: (3.83, 0.11, 0), 0.15: (3.84, 0.16, 2),
    0.20: (3.81, 0.23, 5), 0.25: (3.83, 0.30, 6), 0.30: (3.91, 0.34, 8),
    0.35: (3.94, 0.42, 16), 0.40: (4.06, 0.46, 15),
}  # fmt: skip
ABRUPT = (0.05, 0.10, 0.20, 0.40)
VARIANTS = {
    "the owner": Settings(),
    "the predecessor": Settings(asks_owner=False),
    "the predecessor, with delayed repairs": Settings(
        asks_owner=False, rectifies_at_once=False, fills_fingers=False
    ),
}


@dataclass(frozen=True, slots=True)
class Size:
    """The parameters of the churn experiment, for a full run or a quick one.

    Attributes:
        rates: The churn rates with graceful leaves.
        abrupt: The churn rates with crashes.
        variants: The protocol variants to run with crashes, at the highest rate.
        seeds: The number of runs per rate with graceful leaves.
        abrupt_seeds: The number of runs per rate with crashes, and per variant.
        warm_s: How long churn runs before lookups begin.
        measured_s: How long lookups run.
    """

    rates: tuple[float, ...] = tuple(PUBLISHED)
    abrupt: tuple[float, ...] = ABRUPT
    variants: tuple[str, ...] = tuple(VARIANTS)
    seeds: int = 10
    abrupt_seeds: int = 3
    warm_s: int = 300
    measured_s: int = 102  # Over 10,000 lookups per seed, so 100,000 per rate.


QUICK = Size(
    rates=(0.40,),
    abrupt=(0.40,),
    variants=(),
    seeds=1,
    abrupt_seeds=1,
    warm_s=40,
    measured_s=15,
)


@dataclass(frozen=True, slots=True)
class Measured:
    """The lookup statistics at one churn rate: means and 95 % intervals over all seeds.

    Attributes:
        hops: The path length.
        timeouts: Timeouts per lookup.
        failures: Failures per 10,000 lookups.
        lookups: The total number of lookups.
    """

    hops: Estimate
    timeouts: Estimate
    failures: Estimate
    lookups: int


def run(bench: Bench) -> None:
    size = QUICK if bench.quick else Size()
    graceful = _measure_all(bench, size, size.rates, is_graceful=True)
    for rate, measured in graceful.items():
        _compare(bench, rate, measured)
    _tabulate(bench, "Nodes announce that they leave (table III)", graceful)
    abrupt = _measure_all(bench, size, size.abrupt, is_graceful=False)
    _tabulate(bench, "Nodes crash instead of leaving", abrupt)
    _plot(bench, graceful, abrupt)
    if size.variants:
        _variants(bench, size)


def _measure_all(
    bench: Bench, size: Size, rates: tuple[float, ...], *, is_graceful: bool
) -> dict[float, Measured]:
    what = "graceful" if is_graceful else "abrupt"
    seeds = size.seeds if is_graceful else size.abrupt_seeds
    found = {}
    for done, rate in enumerate(rates):
        tallies = []
        for seed in range(seeds):
            bench.report.progress(
                done * seeds + seed, len(rates) * seeds, f"{what}, {rate:g} a second"
            )
            chance = bench.random(what, f"{rate}", seed).getrandbits(32)
            ring = ChurningRing(chance, rate, is_graceful=is_graceful, settings=Settings())
            tallies.append(ring.run(size.warm_s, size.measured_s))
        found[rate] = _sum(tallies)
    return found


def _sum(tallies: list[Tally]) -> Measured:
    failures = estimate([1e4 * each.failed / each.lookups for each in tallies])
    lookups = sum(each.lookups for each in tallies)
    # Failures are too rare for the variance between seeds to be reliable, so the interval is at
    # least that of a Poisson count.
    spread = 1.96 * sqrt(sum(each.failed for each in tallies)) * 1e4 / lookups
    return Measured(
        estimate([each.hops / each.lookups for each in tallies]),
        estimate([each.timeouts / each.lookups for each in tallies]),
        Estimate(failures.mean, max(failures.half_width, spread)),
        lookups,
    )


def greatest_of_count(count: int) -> float:
    """Return the upper end of the 95 % interval of a Poisson count (Wilson and Hilferty)."""
    more = count + 1
    return more * (1 - 1 / (9 * more) + 1.96 / (3 * sqrt(more))) ** 3


def _compare(bench: Bench, rate: float, measured: Measured) -> None:
    path, timeouts, failures = PUBLISHED[rate]
    for what, published, ours, most in (
        ("failed look-ups of 10,000", failures, measured.failures, greatest_of_count(failures)),
        ("path length", path, measured.hops, path),
        ("time-outs a look-up", timeouts, measured.timeouts, timeouts),
    ):
        bench.report.compare(
            f"{what}, {rate:.2f} joins and leaves a second",
            f"{published:g}",
            ours,
            PAPER,
            holds=ours.mean - ours.half_width <= most,
            is_detail=True,
        )


def _tabulate(bench: Bench, title: str, found: dict[float, Measured]) -> None:
    rows = []
    for rate, measured in found.items():
        path, timeouts, failures = PUBLISHED[rate]
        rows.append(
            (rate, path, measured.hops.mean, timeouts, measured.timeouts.mean, failures,
             measured.failures.mean, measured.failures.half_width, measured.lookups)
        )  # fmt: skip
    bench.report.table(
        title,
        ("joins and leaves a second", "path, paper", "path", "time-outs, paper",
         "time-outs", "failed of 10,000, paper", "failed of 10,000", "+- (95 %)",
         "look-ups"),
        tuple(rows),
    )  # fmt: skip


def _variants(bench: Bench, size: Size) -> None:
    rate = max(size.rates)
    rows = []
    for done, name in enumerate(size.variants):
        tallies = []
        for seed in range(size.abrupt_seeds):
            bench.report.progress(
                done * size.abrupt_seeds + seed, len(size.variants) * size.abrupt_seeds, name
            )
            chance = bench.random("variant", seed).getrandbits(32)
            ring = ChurningRing(chance, rate, is_graceful=False, settings=VARIANTS[name])
            tallies.append(ring.run(size.warm_s, size.measured_s))
        measured = _sum(tallies)
        rows.append(
            (name, measured.failures.mean, measured.failures.half_width,
             measured.hops.mean, measured.timeouts.mean, measured.lookups)
        )  # fmt: skip
    bench.report.table(
        f"What each correction is worth: {rate:g} joins and deaths a second",
        ("owner confirmed by", "failed of 10,000", "+- (95 %)", "path", "time-outs",
         "look-ups"),
        tuple(rows),
    )  # fmt: skip


def _plot(bench: Bench, graceful: dict[float, Measured], abrupt: dict[float, Measured]) -> None:
    curves = [Curve("paper", tuple(PUBLISHED), tuple(each[1] for each in PUBLISHED.values()))]
    for name, found in (("leaves are told", graceful), ("nodes die", abrupt)):
        curves.append(Curve.of(name, tuple(found), [each.timeouts for each in found.values()]))
    bench.report.plot(
        "chord-churn",
        "Time-outs of a look-up under churn",
        "joins a second, and as many leaves",
        "time-outs a look-up",
        tuple(curves),
    )


EXPERIMENT = Experiment(
    "chord-churn",
    "When nodes keep joining and leaving, do look-ups still find their owners?",
    "Chord (ToN 2003), table III; chapter, Churn",
    run,
    about=__doc__,
    answer=ANSWER,
)
