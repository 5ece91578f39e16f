"""The script, setup and verdict that all storms over a door's API share.

Clients come in bursts, so that they contend, and most faults strike within a burst. A subclass
supplies the clients and the checker; `anel.simulation.storms.services` lists them all.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from random import Random
from typing import ClassVar

from anel.data.consistency import ConsistencyLevel
from anel.programs.transactions.coordinator import TransactionCounters
from anel.ring.ring_view import RingView
from anel.simulation.ring import SYNC_MS_MAX, SimulatedRing, view_of
from anel.simulation.script import TROUBLE, WHOLE, Fault, Kind, Script, Step, draw_step
from anel.simulation.scripted import DDL_MS_MAX, Scripted
from anel.simulation.storm import Verdict, draw_options
from anel.simulation.world import Weather

DURATION_MS = 6_000
BURST_EVERY_MS = 1_200
BURST_MAX = 10  # The most clients in one burst.
TROUBLE_EVERY_MS = (1_000, 1_500, 3_000)


@dataclass(frozen=True, slots=True)
class ServiceScript(Script):
    """The plan of a storm over a service.

    Attributes:
        service: Its name in `anel.simulation.storms.services`.
        subject: What `options.keys` counts, in words.
    """

    service: str = ""
    subject: str = ""

    def __str__(self) -> str:
        options = self.options
        sites = "one site" if self.sites == 1 else f"{self.sites} sites"
        parts = [
            f"{options.nodes} nodes at {sites}, replication {options.replication}",
            f"{self.duration_ms / 1000:g} s, {self.clients_per_s:g} clients/s in bursts",
            f"{options.keys} {self.subject}",
            f"faults: {', '.join(self.faults) or 'none'}",
            f"clocks off by {options.skew_ms} ms",
        ]
        return "; ".join(
            parts + ["nodes come and go"] * self.changes + ["purges"] * self.purges
        )


@dataclass(slots=True)
class ServiceVerdict(Verdict):
    """A verdict with counters of the requests' outcomes."""

    counts: dict[str, int] = field(default_factory=dict)


class ServiceStorm(Scripted):
    """The base class of storms over a service. The arguments are those of `Scripted`.

    A subclass sets the class attributes, and overrides `_begin` to create what its clients use,
    `_client` to start one of them, `_is_at_rest`, `judge_history`, `counts` and `events`.

    Attributes:
        service, subject: See `ServiceScript`.
        key_counts: The values that `options.keys` is drawn from.
    """

    service: ClassVar[str]
    subject: ClassVar[str]
    key_counts: ClassVar[tuple[int, ...]]

    @classmethod
    def draw_script(
        cls,
        seed: int,
        *,
        nodes: int | None = None,
        duration_ms: int | None = None,
        faults: tuple[Fault, ...] | None = None,
    ) -> ServiceScript:
        """Draw a run from its seed; arguments that are given override the random choices."""
        random, drawn = Random(seed ^ 0xD1A40), draw_options(seed)
        if faults is None:
            faults = tuple(fault for fault in Fault if random.random() < 0.6) or tuple(Fault)
        nodes, duration_ms = nodes or drawn.nodes, duration_ms or DURATION_MS
        # A request may need dozens of messages, and few would end if a tenth were always lost.
        weather = drawn.weather
        weather = replace(weather, drop=weather.drop / 10, late=weather.late / 10)
        options = replace(
            drawn,
            nodes=nodes,
            replication=min(random.choice((1, 3, 3, 3, 3)), nodes),
            keys=random.choice(cls.key_counts),
            operations=0,
            level=ConsistencyLevel.QUORUM,
            skew_ms=drawn.skew_ms if Fault.CLOCKS in faults else 0,
            shared=False,
            weather=weather if Fault.NETWORK in faults else Weather(),
            sync_ms=SYNC_MS_MAX,
            anti_entropy=True,
        )
        sites = random.choice((1,) * 7 + (2,)) if Fault.NETWORK in faults else 1
        spread_ms = random.choice((5, 50, 300))
        clients = [
            burst_ms + random.random() * spread_ms
            for burst_ms in range(0, duration_ms, BURST_EVERY_MS)
            for _ in range(random.randint(2, BURST_MAX))
        ]
        steps = [Step(round(at_ms, 3), Kind.CLIENT, n) for n, at_ms in enumerate(clients)]
        kinds = [kind for fault in faults for kind in TROUBLE[fault]]
        if options.replication < 3:  # No other replica could refill a damaged disk.
            kinds = [WHOLE.get(kind, kind) for kind in kinds]
        for number in range(duration_ms // random.choice(TROUBLE_EVERY_MS) if kinds else 0):
            at_ms = round(random.choice(clients) + random.random() * 60, 3)
            when = at_ms, (1 << 32) + number
            steps.append(draw_step(random, when, random.choice(kinds), nodes))
        return ServiceScript(
            seed,
            options,
            faults,
            duration_ms,
            round(len(clients) * 1000 / duration_ms, 1),
            min(sites, nodes),
            first_copy=False,
            cql=False,
            steps=tuple(sorted(steps, key=lambda step: (step.at_ms, step.number))),
            service=cls.service,
            subject=cls.subject,
        )

    def events(self) -> Iterator[tuple[int, str]]:
        """Describe each request for the transcript, with the nanosecond at which it began."""
        raise NotImplementedError

    def _ring_view(self) -> RingView:
        # One token for each node: idle groups would be most of a storm's cost.
        return view_of(self.world, self.options.nodes, 1, locations=self._locations())

    def _begin(self) -> None:
        self.world.run(DDL_MS_MAX, self._knows_all_peers)

    def _knows_all_peers(self) -> bool:
        """Return whether each node has the gossip that the others sent after their start."""
        ids = [machine.settings.node for machine in self.ring.machines]
        return all(
            (endpoint := machine.node.membership.endpoint(each))
            and "release" in endpoint.states
            for machine in self.ring.machines
            if machine.node is not None
            for each in ids
            if each != machine.settings.node
        )

    def _judge(self, healed_ms: float) -> Verdict:
        return self._counted(super()._judge(healed_ms))

    def _broken_off(self, error: Exception) -> Verdict:
        return self._counted(super()._broken_off(error))

    def _counted(self, verdict: Verdict) -> ServiceVerdict:
        counts = self.counts()
        return ServiceVerdict(
            verdict.seed,
            verdict.options,
            verdict.complaints,
            verdict.digest,
            acknowledged=counts.pop("writes"),
            reads=counts.pop("reads"),
            refused=counts["refused"],
            healed_ms=verdict.healed_ms,
            counts=counts,
        )


def transaction_counters(ring: SimulatedRing) -> list[TransactionCounters]:
    """Return a list that collects the counters of every node that starts from now on."""
    counters: list[TransactionCounters] = []
    ring.preparations.append(lambda node: counters.append(node.transactions.counters))
    return counters
