"""Runs simulated clients as flows that outlive the nodes, and draws their retries."""

from collections.abc import Callable, Coroutine
from functools import partial
from random import Random
from typing import Any, NamedTuple

from anel.env import Callback
from anel.flow import Flow, Signal
from anel.simulation.ring import SimulatedRing
from anel.simulation.world import MS

TIMEOUT_MS = 20_000  # Longer than any request takes.
TRIES_MAX = 6
TIMEOUTS_MS = (30, 400, 3_000, 3_000, 3_000, 6_000)  # After a short one, tries overlap.
LATE = 0.05  # The share of tries that take up to LATE_MS_MAX to reach their node.
LATE_MS_MAX = 2_000
_BACKOFF_MS = 100  # Doubled after each try.


class Try(NamedTuple):
    """The route and timing of one try of a call.

    Attributes:
        through: The node's index; None for any node that serves.
        timeout_ms: How long the client waits for the response.
        delay_ms: How long the request takes to reach the node.
    """

    through: int | None = None
    timeout_ms: float = TIMEOUT_MS
    delay_ms: float = 0.0


def draw_tries(random: Random) -> list[Try]:
    return [
        Try(
            timeout_ms=random.choice(TIMEOUTS_MS),
            delay_ms=random.random() * LATE_MS_MAX if random.random() < LATE else 0.0,
        )
        for _ in range(TRIES_MAX)
    ]


class ClientFlows:
    """Runs the clients of one ring; a subclass sends their requests."""

    def __init__(self, ring: SimulatedRing) -> None:
        self._ring = ring
        self._world = ring.world
        self._flows: list[Flow] = []

    @property
    def is_idle(self) -> bool:
        """Whether all clients have ended."""
        return all(flow.done for flow in self._flows)

    def post(self, callback: Callback) -> None:
        """Run a step of a client, which outlives all nodes."""
        self._world.schedule(0, callback)

    def start(self, client: Callable[[], Coroutine[Signal[Any], None, object]]) -> None:
        """Start a client's flow."""

        async def run() -> None:
            await client()

        self._flows.append(Flow(self, run))

    def wait[T](self, client: Callable[[], Coroutine[Signal[Any], None, T]]) -> T:
        """Run the simulation until a client's flow ends, and return its result."""
        results: list[T] = []

        async def run() -> None:
            results.append(await client())

        self.start(run)
        while not results:  # Every try has a timeout.
            self._world.run(TIMEOUT_MS, lambda: bool(results))
        return results[0]

    async def sleep(self, delay_ms: float) -> None:
        resumed: Signal[None] = Signal()
        self._world.schedule(int(delay_ms * MS), partial(resumed.fire, None))
        await resumed

    async def _route(
        self, random: Random, number: int, attempt: Try, through: list[int]
    ) -> int:
        """Choose the node for a try, append its index to `through`, and return the index.

        `number` counts the tries from 1. Every try after the first waits for a backoff.
        """
        if number > 1:
            await self.sleep(random.random() * (_BACKOFF_MS << number - 2))
        index = attempt.through
        if index is None:
            living = [machine.index for machine in self._ring.living()]
            others = [each for each in living if each not in through[-1:]]
            index = random.choice(others or living or [0])
        through.append(index)
        return index
