"""`anel sim`: simulates a ring from a seed, and prints the verdict and how to reproduce it.

Standard output depends only on the arguments, byte for byte. It shows the run's configuration,
outcome and digest, the command that repeats it and, with --shrink or --steps, a transcript.
Progress and elapsed real time go to standard error.
"""

import logging
import sys
import time
from collections.abc import Sequence
from dataclasses import dataclass, field, replace

import click

from anel.cli.failures import EXIT_FAILED, EXIT_USAGE
from anel.config import Routing
from anel.data.consistency import ConsistencyLevel
from anel.simulation.script import (
    Fault,
    Kind,
    Script,
    draw_script,
    with_buckets,
    with_changes,
    with_clock_steps,
    with_purges,
)
from anel.simulation.shrinking import PLAYS_MAX, shrink, with_steps
from anel.simulation.storm import Verdict
from anel.simulation.storms.conditional_script import draw_conditional_script
from anel.simulation.storms.conditional_storm import ConditionalVerdict
from anel.simulation.storms.service_storm import ServiceVerdict
from anel.simulation.storms.services import SERVICES
from anel.simulation.storms.swarm_script import draw_swarm_script
from anel.simulation.storms.swarm_storm import storm_of
from anel.simulation.transcript import transcript
from anel.simulation.workloads.conditional_clients import COLLECTIONS

SAY_EVERY_S = 0.5  # On a terminal, where each line overwrites the previous one.
SAY_SELDOM_S = 10.0


@dataclass(slots=True)
class SimOptions:
    """The options of `anel sim`. Those that are None are chosen by the seed."""

    seed: int = 0
    nodes: int | None = None
    minutes: float | None = None
    faults: tuple[Fault, ...] | None = None
    level: ConsistencyLevel | None = None
    cql: bool = False
    conditional: bool = False
    collections: bool = False
    changes: bool = False
    routing: Routing = "one-hop"
    purges: bool = False
    clock_steps: bool = False
    buckets: bool = False
    dynamodb: bool = False
    queues: bool = False
    kafka: bool = False
    consumers: bool = False
    objects: bool = False
    redis: bool = False
    swarm: bool = False
    shrink: bool = False
    plays: int = PLAYS_MAX
    steps: tuple[int, ...] | None = None

    @property
    def services(self) -> list[str]:
        return [name for name in SERVICES if getattr(self, name)]

    def command(self, steps: Sequence[int] | None) -> str:
        """Return the command that repeats this run, limited to `steps` if they are given."""
        words = ["anel sim", f"--seed {self.seed}"]
        if self.nodes is not None:
            words.append(f"--nodes {self.nodes}")
        if self.minutes is not None:
            words.append(f"--minutes {str(self.minutes).removesuffix('.0')}")
        if self.faults is not None:
            words.append(f"--faults {faults_text(self.faults)}")
        if self.level is not None:
            words.append(f"--level {self.level.name}")
        flags = (
            "cql",
            "conditional",
            "collections",
            "buckets",
            *SERVICES,
            "swarm",
            "changes",
            "purges",
        )
        words += [f"--{flag}" for flag in flags if getattr(self, flag)]
        if self.clock_steps:
            words.append("--clock-steps")
        if self.routing != "one-hop":
            words.append(f"--routing {self.routing}")
        if steps is not None:
            words.append(f"--steps {','.join(map(str, steps))}")
        return " ".join(words)

    def script(self) -> Script:
        """Generate the script from the seed and the options."""
        script = replace(self._drawn(), routing=self.routing)
        if self.buckets:
            script = with_buckets(script)
        elif self.purges:
            script = with_purges(script)
        if self.clock_steps:
            script = with_clock_steps(script)
        return with_changes(script) if self.changes else script

    def _drawn(self) -> Script:
        duration_ms = None if self.minutes is None else round(self.minutes * 60_000)
        if self.swarm:
            return draw_swarm_script(
                self.seed, nodes=self.nodes, duration_ms=duration_ms, faults=self.faults
            )
        if self.services:
            return SERVICES[self.services[0]].plain.draw_script(
                self.seed, nodes=self.nodes, duration_ms=duration_ms, faults=self.faults
            )
        if self.conditional:
            return draw_conditional_script(
                self.seed,
                nodes=self.nodes,
                duration_ms=duration_ms,
                faults=self.faults,
                workloads=tuple(COLLECTIONS) if self.collections else None,
                cql=self.cql,
            )
        return draw_script(
            self.seed,
            cql=self.cql,
            nodes=self.nodes,
            duration_ms=duration_ms,
            faults=self.faults,
            level=self.level,
        )


def parse_faults(text: str) -> tuple[Fault, ...]:
    """Parse the value of --faults: storm, calm, or a comma-separated list of kinds.

    Raises:
        ValueError: A kind of fault is unknown.
    """
    if text == "storm":
        return tuple(Fault)
    if text == "calm":
        return ()
    wanted = text.split(",")
    for word in wanted:
        if word not in list(Fault):
            raise ValueError(
                f"unknown fault {word!r}: use storm, calm, or a list of {', '.join(Fault)}"
            )
    return tuple(fault for fault in Fault if fault in wanted)


def faults_text(faults: tuple[Fault, ...]) -> str:
    """Format faults as a value for --faults."""
    return {tuple(Fault): "storm", (): "calm"}.get(faults, ",".join(faults))


@dataclass(slots=True)
class Progress:
    """Prints a run's progress to standard error, at a limited rate."""

    is_terminal: bool = field(default_factory=sys.stderr.isatty)
    began_s: float = field(default_factory=time.monotonic)
    said_s: float = field(default_factory=time.monotonic)

    def say(self, text: str) -> None:
        """Print the progress, unless it was printed very recently."""
        now_s = time.monotonic()
        if now_s - self.said_s >= (SAY_EVERY_S if self.is_terminal else SAY_SELDOM_S):
            self.said_s = now_s
            self._write(f"{text}, {now_s - self.began_s:.0f} s")

    def end(self, text: str) -> None:
        """Print the final line."""
        self._write(text)
        if self.is_terminal:
            click.echo(err=True)

    def _write(self, text: str) -> None:
        if self.is_terminal:
            click.echo(f"\r{text:78}", nl=False, err=True)
        else:
            click.echo(text, err=True)


def _conflict(options: SimOptions) -> str:
    """Return why these options cannot be combined, or "" if they can."""
    shaped = replace(options, seed=0, nodes=None, minutes=None, faults=None)
    if options.swarm and shaped.command(None) != SimOptions(swarm=True).command(None):
        return (
            "--swarm draws its clients and features from the seed: "
            "only --nodes, --minutes and --faults can be chosen"
        )
    if options.conditional and options.level is not None:
        return "--conditional always uses SERIAL: omit --level"
    if options.collections and (options.cql or not options.conditional):
        return "--collections needs --conditional, without --cql"
    if options.buckets and (options.cql or options.conditional or options.level is not None):
        return "--buckets cannot be combined with --cql, --conditional or --level"
    has_other_clients = options.cql or options.conditional or options.buckets
    if options.services and (
        has_other_clients or len(options.services) > 1 or options.level is not None
    ):
        return f"--{options.services[0]} cannot be combined with another kind of clients or --level"
    return ""


def sim(options: SimOptions) -> int:
    """Run the simulation and return the exit code, which is 0 only if all guarantees held."""
    logging.disable(logging.CRITICAL)  # Nodes crash on purpose, so their logs are noise.
    if conflict := _conflict(options):
        click.echo(conflict, err=True)
        return EXIT_USAGE
    script = options.script()
    click.echo(f"seed {script.seed}: {script}")
    chosen = script
    if options.steps is not None:
        if max(options.steps) >= len(script.steps):
            click.echo(f"there are only {len(script.steps)} steps", err=True)
            return EXIT_USAGE
        chosen = with_steps(script, options.steps)
    clients = sum(step.kind is Kind.CLIENT for step in chosen.steps)
    click.echo(f"steps: {clients} by clients, {len(chosen.steps) - clients} faults")
    verdict, told = play(chosen)
    if options.steps is not None:
        click.echo(told)
    tell(verdict, options.command(options.steps))
    if verdict.complaints and options.shrink and options.steps is None:
        shrink_and_tell(script, verdict, options)
    return EXIT_FAILED if verdict.complaints else 0


def play(script: Script) -> tuple[Verdict, str]:
    """Run a script and return its verdict and transcript."""
    progress = Progress()
    run = storm_of(script, progress=lambda part: progress.say(f"{part:4.0%} of the storm"))
    verdict = run.run()
    took_s = time.monotonic() - progress.began_s
    simulated_s = run.world.now_ns / 1e9
    progress.end(
        f"{simulated_s:.0f} s simulated in {took_s:.1f} s: {run.world.events} events, "
        f"{simulated_s / took_s:.0f} simulated seconds a second"
    )
    return verdict, transcript(run, verdict)


def tell(verdict: Verdict, command: str) -> None:
    """Print a run's outcome and the command that repeats it."""
    click.echo(
        f"{'BAD' if verdict.complaints else 'good'}: digest {verdict.digest:08x}, "
        f"{verdict.acknowledged} writes acknowledged, {verdict.reads} reads, "
        f"{verdict.refused} refused, healed in {verdict.healed_ms:.0f} ms"
    )
    if isinstance(verdict, ConditionalVerdict | ServiceVerdict):
        told = (f"{number} {name}" for name, number in verdict.counts.items())
        click.echo(f"requests: {', '.join(told)}")
    for complaint in verdict.complaints:
        click.echo(f"  {complaint}")
    click.echo(f"again: {command}")


def shrink_and_tell(script: Script, verdict: Verdict, options: SimOptions) -> None:
    """Shrink a failing run to fewer steps and print its transcript."""
    progress = Progress()
    shrunk = shrink(
        script,
        verdict,
        lambda fewer: storm_of(fewer).run(),
        plays_max=options.plays,
        progress=lambda plays, left: progress.say(f"{plays} runs, {left} steps left"),
    )
    progress.end(f"shrunk in {time.monotonic() - progress.began_s:.0f} s")
    least = "none can be left out" if shrunk.is_least else "--plays allowed no more tries"
    click.echo(
        f"\nshrunk to {len(shrunk.steps)} of {len(script.steps)} steps in {shrunk.plays} "
        f"plays; {least}\n"
    )
    run = storm_of(with_steps(script, shrunk.steps))
    last = run.run()
    click.echo(transcript(run, last))
    tell(last, options.command(shrunk.steps))
