"""One run of `anel chaos --exec`: injects faults into the user's programs, and checks them."""

import asyncio
import time
from collections.abc import Sequence
from typing import Any

from anel.chaos.prober import Probe, Prober, summary
from anel.chaos.storm import Hit, Say, Storm
from anel.chaos.strikes import PROGRAM_KINDS, Kind, Strike, draw_strikes
from anel.errors import AnelError
from anel.testing.programs.program import Program
from anel.testing.programs.running import Place, Services

WARM_S = 1.0  # Before the first fault, so that a program that exits by itself is noticed.
LOAD_S = 10.0
SETTLE_S = 1.0
JUDGE_S = 120.0
LOOK_S = 0.2
LINES_SHOWN = 20


class BrokenPrograms:
    """The copies of all services and the nodes of their ring, as targets of faults."""

    def __init__(self, services: Services, places: Sequence[Place]) -> None:
        self._services = services
        self._places = places

    @property
    def names(self) -> Sequence[str]:
        """The name of the program or node in each place."""
        return [place.name for place in self._places]

    def strike(self, strike: Strike) -> None:
        """Begin a fault."""
        for place in self._struck(strike):
            if strike.kind is Kind.PAUSE:
                place.pause()
            elif strike.kind is Kind.DELAY:
                place.slow(strike.size)
            elif strike.kind is Kind.CUT:
                place.cut()
            else:
                place.kill()

    def mend(self, strike: Strike) -> None:
        """End a fault; return once the affected places accept requests."""
        places = self._struck(strike)
        for place in places:
            place.heal()
        self._services.wait_ready(places)

    def _struck(self, strike: Strike) -> list[Place]:
        return [self._places[number] for number in strike.nodes]


class ProgramsRun:
    """One run of `anel chaos --exec`, with its state and results.

    Attributes:
        probes: The requests made on behalf of users.
        died: The programs that exited without an injected fault, and how.
        complaints: One message for each violated guarantee.
    """

    def __init__(self, services: Services, seed: int, lasts_s: float, say: Say) -> None:
        self._services = services
        self._seed = seed
        self._lasts_s = lasts_s
        self._say = say
        groups = [place.service for place in services.places]
        strikes = draw_strikes(seed, groups, int(lasts_s * 1000), PROGRAM_KINDS)
        self.storm = Storm(BrokenPrograms(services, services.places), strikes, lasts_s, say)
        self.probes: list[Probe] = []
        self.died: list[str] = []
        self.complaints: list[str] = []

    @property
    def is_good(self) -> bool:
        """Whether no guarantee was violated."""
        return not self.complaints

    async def play(self) -> None:
        """Inject faults while the programs are in use, end the faults, and check the result.

        Raises:
            NotReady: A program exited before the first fault.
        """
        judge, known = self._services.plan.judge, self._services.judge_variables()
        load = self._services.program("load", judge.load, known) if judge.load else None
        try:
            if load is not None:
                load.start()
                await self._until_said(load)
            await asyncio.sleep(WARM_S)
            self._services.wait_ready(self._services.places)
            prober = Prober(self._services.port(judge.service), judge.get, tries=judge.tries)
            async with asyncio.TaskGroup() as group:
                group.create_task(self.storm.blow())
                group.create_task(self._supervise())
                if judge.get:
                    group.create_task(prober.work(self._lasts_s))
            self.probes = prober.probes
            self._say("mending")
            try:
                await asyncio.to_thread(self._services.heal)
            except AnelError as error:
                self.complaints.append(error.text)
                return
            await asyncio.sleep(SETTLE_S)
            if load is not None and (ended := load.ended()):
                said = "\n".join(load.last_lines(LINES_SHOWN))
                self.complaints.append(f"load {ended}:\n{said}")
        finally:
            if load is not None:
                await asyncio.to_thread(load.stop)
        if judge.run:
            self._say("judging")
            await asyncio.to_thread(self._judge, known)

    async def _until_said(self, load: Program) -> None:
        """Wait for a program's first line of output, because it takes time to load."""
        until = time.monotonic() + LOAD_S
        while not load.last_lines(1) and time.monotonic() < until:
            await asyncio.sleep(LOOK_S)

    async def _supervise(self) -> None:
        """Restart programs that exit by themselves, as a production supervisor would."""
        until = time.monotonic() + self._lasts_s
        while time.monotonic() < until:
            for place in self._services.places:
                if ended := place.ended():
                    place.start()
                    self.died.append(f"{place.name} {ended}")
            await asyncio.sleep(LOOK_S)

    def _judge(self, known: dict[str, str]) -> None:
        judge = self._services.program("judge", self._services.plan.judge.run, known)
        judge.start()
        code = judge.wait(JUDGE_S)
        judge.kill()
        if code != 0:
            what = (
                f"not finished after {JUDGE_S:.0f} s" if code is None else f"exit code {code}"
            )
            said = "\n".join(judge.last_lines(LINES_SHOWN))
            self.complaints.append(f"the judge: {what}\n{said}")

    def facts(self) -> dict[str, Any]:
        """Return the run's JSON report."""
        return {
            "seed": self._seed,
            "seconds": self._lasts_s,
            "strikes": [self._hurt(hit) for hit in sorted(self.storm.hits, key=_began)],
            "missed": self.storm.missed,
            "died": self.died,
            "users": summary(self.probes) if self.probes else None,
            "complaints": self.complaints,
            "good": self.is_good,
        }

    def _hurt(self, hit: Hit) -> dict[str, Any]:
        """Describe a fault, and how many probes failed while it lasted."""
        meanwhile = [p for p in self.probes if p.ended >= hit.began and p.began <= hit.ended]
        return {
            "what": hit.text,
            "failed": sum(bool(probe.error) for probe in meanwhile),
            "of": len(meanwhile),
        }


def _began(hit: Hit) -> float:
    return hit.began
