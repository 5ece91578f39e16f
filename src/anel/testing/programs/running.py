"""The programs of a plan, running: found at one address each, and broken one by one."""

import shutil
import tempfile
import time
from collections.abc import Iterable, Sequence
from pathlib import Path
from types import TracebackType
from typing import Protocol, Self

from anel.errors import NotReady
from anel.testing.free_ports import FreePorts
from anel.testing.loop_thread import LoopThread
from anel.testing.programs.plan import RING, Plan, Service, arguments, environment, variables
from anel.testing.programs.program import Program, Watcher, is_answering
from anel.testing.programs.proxy import HOST, Front, Route
from anel.testing.programs.ring import Ring

READY_S = 60.0  # Far above what is needed: machines that test are slow and shared.
LOOK_S = 0.05
LINES_SHOWN = 20


class Place(Protocol):
    """Something that runs and can be broken: a copy of a service, or a node of the ring.

    Attributes:
        name: `orders`, or `orders.0` where there are several.
        service: What it is a copy of.
    """

    name: str
    service: str

    def start(self) -> None:
        """Start it, unless it runs."""

    def kill(self) -> None:
        """End it as `kill -9` does."""

    def pause(self) -> None:
        """Stop it where it is; its connections stay open and silent."""

    def slow(self, ms: int) -> None:
        """Let what it sends and receives arrive later."""

    def cut(self) -> None:
        """Let nothing reach it or leave it."""

    def heal(self) -> None:
        """End what it suffers, and start it if it does not run."""

    def is_ready(self) -> bool:
        """Return whether it takes requests."""

    def ended(self) -> str | None:
        """Say, once, how it ended if that was not done from here."""

    def last_lines(self, count: int) -> list[str]:
        """Return the end of its output."""


class Copy:
    """One process of a service, with its way through the service's proxy."""

    def __init__(
        self, service: str, health: str, program: Program, route: Route, thread: LoopThread
    ) -> None:
        self.name = program.name
        self.service = service
        self.route = route
        self.program = program
        self.start = program.start
        self.kill = program.kill
        self.pause = program.pause
        self.ended = program.ended
        self.last_lines = program.last_lines
        self._health = health
        self._thread = thread

    def slow(self, ms: int) -> None:
        """Let all bytes arrive later."""
        self.route.delay_s = ms / 1000

    def cut(self) -> None:
        """Reset all connections, and refuse others."""
        self._thread.call(self.route.cut)

    def heal(self) -> None:
        """End what it suffers, and start it if it does not run."""
        self.route.heal()
        self.program.resume()
        self.program.start()

    def is_ready(self) -> bool:
        """Return whether the copy takes requests."""
        return is_answering(self.route.port, self._health)


class Services:
    """All programs of a services.toml; use it in a `with` block.

    What a call breaks is named as in the file: `orders` for every copy of it, `orders.0` for
    the first one.

    Attributes:
        plan: What the file asks for.
        places: All that runs and can be broken.
        programs: All that was started, the ring's `anel up` too.
        data: Folder with the programs' data and output.
        keeps_data: It stays when everything ends.
    """

    def __init__(self, plan: Plan, *, seed: int = 1) -> None:
        self.plan = plan
        self.places: list[Place] = []
        self.keeps_data = False
        self.data = Path(tempfile.mkdtemp(prefix="anel-services-"))
        self.thread = LoopThread("anel services")
        self.programs: list[Program] = []
        self._ports = FreePorts()
        self._watcher = Watcher()
        self._fronts: dict[str, Front] = {}
        self._variables = {**environment(), "SEED": str(seed)}
        for name, service in plan.services.items():
            routes = [Route(self._ports.take()) for _ in range(service.copies)]
            self._fronts[name] = front = Front(routes)
            self.thread.wait(front.open())
        self._ports.ready()
        self._ring: Ring | None = None
        if plan.ring is not None:
            self._ring = Ring(
                plan.ring.nodes,
                self.data / RING,
                lambda command: self._run(RING, command, self._variables),
            )
        for name, service in plan.services.items():
            self.places += self._copies(name, service)
        if self._ring is not None:
            self.places += self._ring.nodes

    def __enter__(self) -> Self:
        """Start everything.

        Raises:
            NotReady: A program ended, or takes no requests in time.
        """
        try:
            if self._ring is not None:
                self._ring.program.start()
                self.wait_ready(self._ring.nodes)
            for name in self._in_order():
                self.start(name)
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        """End everything."""
        self.close()

    def close(self) -> None:
        """End everything, and remove the data unless they are evidence."""
        for program in self.programs:
            program.terminate()  # All at once: each may take its time.
        for program in self.programs:
            program.stop()
        self._watcher.close()
        self._ports.close()
        for front in self._fronts.values():
            self.thread.wait(front.close())
        self.thread.close()
        if not self.keeps_data:
            shutil.rmtree(self.data, ignore_errors=True)

    def url(self, service: str) -> str:
        """Return where a service is found."""
        return f"http://{HOST}:{self.port(service)}"

    def port(self, service: str = "") -> int:
        """Return the port of a service's proxy; of the first service unless one is named."""
        return self._fronts[service or next(iter(self._fronts))].port

    def named(self, name: str) -> list[Place]:
        """Return the copies that a name means."""
        found = [place for place in self.places if name in (place.name, place.service)]
        if not found:
            names = ", ".join(place.name for place in self.places)
            raise KeyError(f"no service is called {name!r}; there are {names}")
        return found

    def kill(self, name: str) -> None:
        """End programs as `kill -9` does; `start` begins them again."""
        for place in self.named(name):
            place.kill()

    def start(self, name: str) -> None:
        """Start what was killed; return once it takes requests."""
        for place in self.named(name):
            place.start()
        self.wait_ready(self.named(name))

    def pause(self, name: str) -> None:
        """Stop programs where they are: connections stay open, nothing is answered."""
        for place in self.named(name):
            place.pause()

    def slow(self, name: str, *, ms: int) -> None:
        """Let all bytes to and from a service arrive later."""
        for place in self.named(name):
            place.slow(ms)

    def cut(self, name: str) -> None:
        """Reset a service's connections, and refuse others."""
        for place in self.named(name):
            place.cut()

    def heal(self, name: str = "") -> None:
        """End every fault, of all services unless one is named; start what does not run."""
        places = self.named(name) if name else self.places
        for place in places:
            place.heal()
        self.wait_ready(places)

    def wait_ready(self, places: Iterable[Place]) -> None:
        """Wait until copies take requests.

        Raises:
            NotReady: One ended, or takes too long.
        """
        until = time.monotonic() + READY_S
        for place in places:
            while not place.is_ready():
                ended = place.ended()
                if ended is None and time.monotonic() < until:
                    time.sleep(LOOK_S)
                    continue
                what = ended or f"takes no requests after {READY_S:.0f} s"
                said = "\n".join(f"  {line}" for line in place.last_lines(LINES_SHOWN))
                raise NotReady(f"{place.name} {what}; its last lines:\n{said or '  (none)'}")

    def judge_variables(self) -> dict[str, str]:
        """Return the variables of the judge's programs: they find every service."""
        everything = [*self.plan.services, *([RING] if self._ring else [])]
        own = self.data / "judge"
        own.mkdir(exist_ok=True)
        return {**self._variables, **self._addresses(everything), "DATA": str(own)}

    def program(self, name: str, text: str, known: dict[str, str]) -> Program:
        """Return a program that has not started; it ends with the others."""
        return self._run(name, arguments(text, known), known)

    def _run(self, name: str, command: Sequence[str], known: dict[str, str]) -> Program:
        program = Program(
            name,
            command,
            known,
            folder=self.plan.folder,
            log=self.data / f"{name}.log",
            watcher=self._watcher,
        )
        self.programs.append(program)
        return program

    def _copies(self, name: str, service: Service) -> Iterable[Copy]:
        for number, route in enumerate(self._fronts[name].routes):
            called = f"{name}.{number}" if service.copies > 1 else name
            own = self.data / called
            own.mkdir()
            known = {
                **self._variables,
                **self._addresses(service.needs),
                "PORT": str(route.port),
                "DATA": str(own),
            }
            program = self.program(called, service.run, known)
            yield Copy(name, service.health, program, route, self.thread)

    def _addresses(self, services: Iterable[str]) -> dict[str, str]:
        found: dict[str, str] = {}
        for name in services:
            found |= variables(name, self.port(name)) if name != RING else self._ring_at()
        return found

    def _ring_at(self) -> dict[str, str]:
        assert self._ring is not None, "a plan without a ring needs none"
        return dict(self._ring.variables)

    def _in_order(self) -> Sequence[str]:
        """List the services, what one needs before it; of a circle somebody is first."""
        order: dict[str, None] = {}
        met: dict[str, None] = {}

        def visit(name: str) -> None:
            if name not in met:
                met[name] = None
                for need in self.plan.services[name].needs:
                    if need != RING:
                        visit(need)
                order[name] = None

        for name in self.plan.services:
            visit(name)
        return list(order)
