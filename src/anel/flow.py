"""Flows of several steps as `async def`, driven by callbacks in either world.

A flow awaits a `Signal`; whoever fires the signal resumes the flow through `env.post`, never
from inside its own stack. There is no event loop here: the runtime and the simulation drive the
same flow the same way. Hot paths do not use flows: a read or a write is a callback object.
"""

from collections.abc import Callable, Coroutine, Generator, Sequence
from functools import partial
from typing import Any, Generic, Protocol, TypeVar

from anel.env import Callback, Env

T = TypeVar("T")


class Scheduler(Protocol):
    """The part of an `Env`, or of a door's backend, that runs a flow."""

    def post(self, callback: Callback) -> None: ...


class Signal(Generic[T]):
    """Something a flow waits for: fired once, with a value."""

    __slots__ = ("_fired", "_resume", "_value")

    def __init__(self) -> None:
        self._fired = False
        self._value: T | None = None
        self._resume: Callable[[], None] | None = None

    def fire(self, value: T) -> None:
        """Give the value; a second firing (a late reply after a timeout) is ignored."""
        if self._fired:
            return
        self._fired = True
        self._value = value
        if self._resume is not None:
            self._resume()

    def __await__(self) -> Generator["Signal[T]", None, T]:
        """Wait for the value."""
        if not self._fired:
            yield self
        return self._value  # type: ignore[return-value]  # Fired, so it is a T.

    def when_fired(self, resume: Callable[[], None]) -> None:
        """Call back at the firing (at once if it has happened)."""
        if self._fired:
            resume()
        else:
            self._resume = resume


class Flow:
    """One running flow. `close` ends it at its present step, running its `finally` blocks.

    What a flow raises reaches the world, which ends the node: it catches what it can live with.

    Args:
        env: Runs its steps.
        begin: Gives the steps, once the first one is due: a world may end before.
        when_done: Called after the last one.
    """

    def __init__(
        self,
        env: Scheduler,
        begin: Callable[[], Coroutine[Signal[Any], None, None]],
        when_done: Callable[[], None] | None = None,
    ) -> None:
        self._env = env
        self._begin = begin
        self._steps: Coroutine[Signal[Any], None, None] | None = None
        self._when_done = when_done
        self.done = False
        env.post(self._step)

    def close(self) -> None:
        """Stop the flow (shutdown, crash in simulation)."""
        if not self.done:
            self.done = True
            if self._steps is not None:
                self._steps.close()

    def _step(self) -> None:
        if self.done:
            return
        if self._steps is None:
            self._steps = self._begin()
        try:
            signal = self._steps.send(None)
        except StopIteration:
            self.done = True
            if self._when_done is not None:
                self._when_done()
        else:
            signal.when_fired(lambda: self._env.post(self._step))


def pause(env: Env, delay_ms: int) -> Signal[None]:
    """Return a signal that fires after a delay."""
    signal: Signal[None] = Signal()
    env.set_timer(delay_ms, lambda: signal.fire(None))
    return signal


def drained(steps: Generator[None, None, T]) -> T:
    """Run work that stops wherever a slice may end, without stopping; give what it returns."""
    while True:
        try:
            next(steps)
        except StopIteration as end:
            found: T = end.value
            return found


async def gather(
    env: Scheduler, flows: Sequence[Callable[[], Coroutine[Signal[Any], None, T]]]
) -> list[T]:
    """Run flows concurrently and return their results in order; they end with whoever waits."""
    ends: list[Signal[T]] = [Signal() for _ in flows]

    async def run(index: int) -> None:
        ends[index].fire(await flows[index]())

    running = [Flow(env, partial(run, index)) for index in range(len(flows))]
    try:
        return [await end for end in ends]
    finally:
        for each in running:
            each.close()


async def side_by_side(
    env: Env, count: int, flow: Callable[[], Coroutine[Signal[Any], None, None]]
) -> None:
    """Run so many flows of one kind until all have ended; they end with whoever waits."""
    await gather(env, [flow] * count)
