"""`anel lab swim`: how soon a silent member is suspected, and what watching costs each node.

Anel's membership protocol (`anel.membership`) runs alone on a simulated network, with 10 to
1,000 members in a steady state. At a random instant, a member stops answering probes. Each
sample is the period, counted from 1, in which another member first probes it. One member in ten
is silent at a time. Silent members go on probing, so each is watched as if it were the only
one.

The paper counts in the same way. In each period every member probes one other, so all miss the
silent one with probability 1/e, and the first detection takes e/(e-1) periods on average at any
size. With few members it takes a little less, and the round-robin order of section 4.3 shortens
it further, so the figure is checked only for 100 members or more. The wait for the answer adds
0.9 s with Anel's settings. If a process dies instead, its connections break and the others
probe it at once.

*Messages a period and node* are probes and their answers. Anel also gossips once a period, with
digests of at most 64 members, so the bytes grow up to that size and are constant beyond it.
"""

from bisect import insort
from collections.abc import Callable
from functools import partial
from math import ceil, e
from random import Random

from anel.env import NodeId
from anel.lab.experiment import Bench, Curve, Estimate, Experiment
from anel.lab.experiment import estimate as estimated
from anel.lab.experiments.dynamo.swim_ring import PlainSwim, SwimNode, SwimRing, WithoutGossip
from anel.membership.membership import Membership
from anel.membership.timing import Timing
from anel.simulation.bare import bare_id
from anel.simulation.world import MS, Weather, uncollected

SOURCE = "SWIM, DSN 2002"
PERIODS = e / (e - 1)
VICTIMS_PART = 10  # One member in this many is silent at a time, and at least one.
LOSSY_MEMBERS = 17
LARGE = 100  # From this size on, the paper's limit for large n is accurate enough to check.


def run(bench: Bench) -> None:
    """Measure failure detection time and traffic by ring size, then with message loss."""
    sizes = (10, 100) if bench.quick else (10, 30, 100, 300, 1000)
    samples = 1500 if bench.quick else 3000
    rows = []
    found: dict[int, Estimate] = {}
    loads: dict[int, Estimate] = {}
    for size in sizes:
        with uncollected():
            watch = _Watch(size, bench)
            load, gossip, size_bytes = watch.load(5 if bench.quick else 10)
            first = _Silences(size, bench).take(samples)
            spread = watch.spread(2 if bench.quick else 5)
        found[size], loads[size] = estimated(first), load
        rows.append(
            (
                size,
                found[size].mean,
                found[size].half_width,
                expected_periods(size),
                load.mean,
                gossip,
                size_bytes,
                *spread,
            )
        )
    bench.report.table(
        "By size of the ring (a period is a second)",
        (
            "members",
            "first detection, periods",
            "±",
            "expected for n",
            "messages a period and node",
            "gossip besides",
            "bytes a period and node",
            "half know of a death after, periods",
            "all after",
        ),
        tuple(rows),
    )
    _promise(bench, found, loads)
    _plot(bench, found, loads)
    _loss(bench)


def expected_periods(count: int) -> float:
    """Return SWIM's expected number of periods to first detection with random probing."""
    others = count - 1
    return 1 / (1 - (1 - 1 / others) ** others)


class _Silences:
    """Measures how many periods pass before a member that falls silent is first probed.

    A silent member answers no probes but keeps probing, so many can be silent at once without
    affecting each other. Once it is probed it answers again, so that it is never suspected, and
    another member is silenced. Gossip plays no part in this and is turned off.
    """

    def __init__(self, size: int, bench: Bench) -> None:
        self.size = size
        self.report = bench.report
        self.random: Random = bench.random("victims", size)
        self.ring = SwimRing(
            size, bench.random("ring", size).getrandbits(32), make=WithoutGossip
        )
        self.samples: list[float] = []
        self._began: dict[NodeId, int] = {}
        for node in self.ring.nodes:
            node.detector.when_probed = self._probed

    def take(self, wanted: int) -> list[float]:
        """Collect at least `wanted` samples."""
        ring = self.ring
        ring.run(2 * ring.timing.period_ms)
        for _ in range(max(1, self.size // VICTIMS_PART)):
            self._silence_one()
        while len(self.samples) < wanted:
            self.report.progress(len(self.samples), wanted, f"{self.size} members, silences")
            ring.run(ring.timing.period_ms)
        return self.samples

    def _probed(self, target: NodeId) -> None:
        began_ns = self._began.get(target)
        world = self.ring.world
        if began_ns is None or world.now_ns < began_ns:
            return
        del self._began[target]
        period_ns = self.ring.timing.period_ms * MS
        self.samples.append(float(max(1, ceil((world.now_ns - began_ns) / period_ns))))
        world.schedule(0, partial(self._wake, target))

    def _wake(self, target: NodeId) -> None:
        self.ring.silence(target, is_silent=False)
        self._silence_one()

    def _silence_one(self) -> None:
        victim = bare_id(self.random.randrange(self.size))
        if victim in self._began:
            victim = next(
                n.env.node_id for n in self.ring.nodes if n.env.node_id not in self._began
            )
        wait_ns = self.random.randrange(self.ring.timing.period_ms) * MS
        self._began[victim] = self.ring.world.now_ns + wait_ns
        self.ring.world.schedule(wait_ns, partial(self.ring.silence, victim, is_silent=True))


class _Watch:
    """Measures a ring's idle traffic, and how fast the news of a death spreads."""

    def __init__(self, size: int, bench: Bench) -> None:
        self.size = size
        self.report = bench.report
        self.random: Random = bench.random("deaths", size)
        self.ring = SwimRing(size, bench.random("ring", size).getrandbits(32))
        self.period_ms = self.ring.timing.period_ms
        self.ring.run(2 * self.period_ms)

    def load(self, periods: int) -> tuple[Estimate, float, float]:
        """Measure the idle ring's traffic over `periods` periods.

        Return the probe messages, gossip messages and bytes, each per node and period.
        """
        samples = []
        before = self.ring.sent()
        gossips = size_bytes = 0
        for done in range(periods):
            self.report.progress(done, periods, f"{self.size} members at rest")
            self.ring.run(self.period_ms)
            now = self.ring.sent()
            samples.append((now[0] - before[0]) / self.size)
            gossips += now[1] - before[1]
            size_bytes += now[2] - before[2]
            before = now
        per_node = periods * self.size
        return estimated(samples), gossips / per_node, size_bytes / per_node

    def spread(self, deaths: int) -> tuple[float, float]:
        """Kill members one at a time, and measure how fast the news spreads.

        Return the mean number of periods from the first detection until half of the members
        know, and until all know.
        """
        halves, alls = [], []
        for number in self.random.sample(range(self.size), min(deaths, self.size // 3)):
            heard = self._die(number)
            halves.append((heard[len(heard) // 2] - heard[0]) / (self.period_ms * MS))
            alls.append((heard[-1] - heard[0]) / (self.period_ms * MS))
        return sum(halves) / len(halves), sum(alls) / len(alls)

    def _die(self, number: int) -> list[int]:
        world = self.ring.world
        victim = bare_id(number)
        heard: list[int] = []

        def down(node: NodeId) -> None:
            if node == victim:
                insort(heard, world.now_ns)

        living = [
            node for node in self.ring.nodes if node.env.is_alive and node.number != number
        ]
        for node in living:
            node.membership.when_down.append(down)
        _stand_still(self.ring.nodes[number], world.now_ns + 10**6 * MS)
        world.run(60_000, until=lambda: len(heard) == len(living))
        assert len(heard) == len(living), "a death was not heard by all within a minute"
        self.ring.nodes[number].env.is_alive = False
        for node in living:
            node.membership.when_down.remove(down)
        return heard


def _stand_still(node: SwimNode, until_ns: int) -> None:
    node.env.stall(until_ns - node.env.now_ns())


def _promise(bench: Bench, found: dict[int, Estimate], loads: dict[int, Estimate]) -> None:
    for size, ours in found.items():
        bound = 0.05 * PERIODS + (ours.half_width if bench.quick else 0)
        bench.report.compare(
            f"{size} members: periods until somebody probes the silent one",
            "e/(e-1) = 1.582 for large n",
            ours,
            f"{SOURCE}, section 3.1",
            holds=abs(ours.mean - PERIODS) <= bound if size >= LARGE else None,
            is_detail=True,
        )
    means = [load.mean for load in loads.values()]
    least, most = min(loads), max(loads)
    bench.report.compare(
        f"messages a period and node, {least} to {most} members: ratio of highest to lowest",
        "flat (2.0 a period whatever n, answers included)",
        Estimate(max(means) / min(means)),
        SOURCE,
        holds=max(means) / min(means) < 1.05,
    )
    bench.report.compare(
        f"messages a period and node, {most} members",
        "2.0",
        loads[most],
        SOURCE,
        holds=abs(loads[most].mean - 2) < 0.1,
    )


def _plot(bench: Bench, found: dict[int, Estimate], loads: dict[int, Estimate]) -> None:
    xs = tuple(float(size) for size in found)
    bench.report.plot(
        "swim-by-size",
        "SWIM in Anel's membership: flat in the size of the ring",
        "members",
        "",
        (
            Curve.of("first detection, periods", xs, found.values()),
            Curve("e/(e-1)", xs, (PERIODS,) * len(xs)),
            Curve.of("messages a period and node", xs, loads.values()),
        ),
        log_x=True,
    )


def _loss(bench: Bench) -> None:
    """Count how often live members are declared dead when 10 % of messages are lost."""
    minutes = 2 if bench.quick else 10
    fixed = Timing(suspect_ms_min=3000, suspect_ms_max=3000)
    bare = Timing(suspect_ms_min=1, suspect_ms_max=1, helpers=0)
    ways: tuple[tuple[str, Callable[[], SwimRing]], ...] = (
        (
            "no suspicion, no helpers",
            lambda: SwimRing(LOSSY_MEMBERS, bench.seed, bare, PlainSwim),
        ),
        ("SWIM with suspicion", lambda: SwimRing(LOSSY_MEMBERS, bench.seed, fixed, PlainSwim)),
        ("as Anel runs it", lambda: SwimRing(LOSSY_MEMBERS, bench.seed, Timing(), Membership)),
    )
    rows = []
    for name, make in ways:
        ring = make()
        ring.world.weather = Weather(drop=0.1)
        dead: dict[NodeId, None] = {}
        for node in ring.nodes:
            node.membership.when_down.append(lambda node, dead=dead: dead.update({node: None}))  # type: ignore[misc]
        for minute in range(minutes):
            bench.report.progress(minute, minutes, f"a tenth lost, {name}")
            ring.run(60_000)
        rows.append(
            (
                name,
                LOSSY_MEMBERS - len(dead),
                sum(node.membership.suspicions for node in ring.nodes),
                sum(node.membership.deaths for node in ring.nodes),
            )
        )
    bench.report.table(
        f"{LOSSY_MEMBERS} members, a tenth of all messages lost, {minutes} minutes",
        ("", "never called dead", "suspicions", "false deaths"),
        tuple(rows),
    )
    bench.report.compare(
        f"of {LOSSY_MEMBERS} members at 10 % loss, as Anel runs it: never called dead",
        "basic 2, with suspicion 12 (another duration)",
        Estimate(rows[-1][1]),
        f"{SOURCE}, section 5",
        holds=rows[-1][1] == LOSSY_MEMBERS,
    )


EXPERIMENT = Experiment(
    "swim",
    "How soon does a ring notice that a member is gone, and what does watching cost each node?",
    "SWIM, DSN 2002; the chapter, Churn",
    run,
    about=__doc__,
    answer="""
The chapter says that "each node must watch those that stand in its table". With SWIM it need
not watch them all. Neither the time to the first suspicion nor the load of a node depends on
the size of the ring. Only the time until *all* nodes know grows, with the logarithm of the
size.

The run with lost messages shows what the chapter warns of, "should the suspicion be undue". If a
tenth of all messages is lost, living members are declared dead, unless they are first suspected,
may refute the suspicion, and are also probed through other members.
""",
)
