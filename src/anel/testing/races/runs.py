"""The kinds of run of a test: to find its entries, to list its calls, and to overlap two of them.

A run that overlaps goes as far as the earlier of the two calls, makes both, and ends there. The
later call is taken from the run that has listed it.
"""

import asyncio
import os
import random
import signal
import sys
import threading
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Callable, Collection, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from contextvars import Context, copy_context
from dataclasses import dataclass, field
from functools import partial
from types import CodeType, FrameType, FunctionType
from typing import Any, NamedTuple
from unittest.mock import patch

import pytest

from anel.testing.clock import monotonic
from anel.testing.explore import diversion
from anel.testing.explore.origins import Line, Sources
from anel.testing.local_node import LocalNode
from anel.testing.races import copies
from anel.testing.races.calls import entries_of_request
from anel.testing.races.copies import Copier, Scene
from anel.testing.races.hooks import Caller, caller, set_to, stack
from anel.testing.races.requests import Request
from anel.testing.races.stored import Fact, Stores
from anel.testing.races.turns import Side, Turns, locks_across_loops
from anel.testing.races.values import Plain, Result, plain, raised, returned

_ENDED = "the run ends once its two calls have been made"
_UNITTEST_FIXTURES = ("_callSetUp", "_callTearDown", "_callCleanup")
_DATA = (str, bytes, int, float, list, tuple, dict)


@dataclass(eq=False)
class Call(Caller):
    """A call that the test has made.

    Attributes:
        name: Its function's name, and its number among the calls with that name: `reveal:2`.
        line: The test's line that has made it.
        given: Its arguments as plain values; an object among them is known by its identity.
        is_alone: The test has made no other call meanwhile.
        needs_process: It has set a signal's handler or has forked, which no thread should do.
    """

    name: str
    function: FunctionType
    arguments: tuple[Any, ...]
    named: dict[str, Any]
    line: Line | None
    given: Plain
    scene: Scene = field(init=False)
    requests: list[Request] = field(default_factory=list)
    is_alone: bool = True
    needs_process: bool = False
    has_async: bool = False
    has_raised: bool = False
    has_ended: bool = False
    seconds: float = 0

    def is_own(self, sources: Sources) -> bool:
        """Return whether the function is the application's, and not a library's."""
        module = self.function.__globals__.get("__name__", "")
        return sources.role(self.function.__code__.co_filename, module) == "application"

    def may_send(self, request: Request, *, is_async: bool) -> bool:
        if not self.has_ended:
            self.requests.append(request)
            self.has_async |= is_async
        return True


class Pair(NamedTuple):
    """Two calls in the test's order. For a call and its twin, they are the same."""

    earlier: Call
    later: Call

    @property
    def is_twin(self) -> bool:
        return self.earlier is self.later


class Schedule(NamedTuple):
    """How to run a pair.

    Attributes:
        first: Which of its calls starts.
        point: After how many of that call's requests the other one runs; None for all.
        is_alone: The other one does not run at all.
    """

    first: int
    point: int | None = None
    is_alone: bool = False


class Outcome(NamedTuple):
    """What two calls have done.

    Attributes:
        events: Their requests, and their numbers as they end.
        is_random: They have drawn from the module `random`.
    """

    schedule: Schedule
    results: dict[int, Result]
    events: list[Request | int]
    facts: list[Fact]
    is_random: bool

    def requests(self, call: int) -> list[Request]:
        return [
            each for each in self.events if isinstance(each, Request) and each.caller == call
        ]


class Run:
    """A run of a test in which the application is left alone."""

    def __init__(self, sources: Sources) -> None:
        self._sources = sources

    def in_test(self) -> AbstractContextManager[object]:
        """Return a context manager for the time between the test's setup and its teardown."""
        return nullcontext()

    def on_request(self, request: Request, node: LocalNode | None) -> None:
        """Note a request of the test, its fixtures or the application."""

    def enter(self, function: FunctionType, /, *arguments: Any, **named: Any) -> Any:
        """Take the call of an entry."""
        return function(*arguments, **named)


class Discovery(Run):
    """Finds the entries. If the application writes nothing, there is nothing to overlap.

    Attributes:
        names: The names in its requests. One that a later run uses too is not random.
    """

    def __init__(self, sources: Sources) -> None:
        super().__init__(sources)
        self.entries: set[CodeType] = set()
        self.names: set[str] = set()
        self.has_writes = False
        self._thread = threading.get_ident()
        self._is_in_test = False

    def in_test(self) -> AbstractContextManager[object]:
        return patch.object(self, "_is_in_test", True)

    def on_request(self, request: Request, node: LocalNode | None) -> None:
        self.names.update(request.names())
        if self._is_in_test and (found := set(entries_of_request(self._sources, self._thread))):
            self.entries |= found
            self.has_writes |= request.is_write and node is not None


class _Diverting(Run, ABC):
    """A run that takes the test's own calls of entries, and lets all others pass."""

    def __init__(self, sources: Sources) -> None:
        super().__init__(sources)
        self._counts = Counter[str]()

    def enter(self, function: FunctionType, /, *arguments: Any, **named: Any) -> Any:
        frames, is_async = stack(sys._getframe(1)), diversion.is_async(function.__code__)
        if caller.get() is not None or not self._is_from_test(frames, is_async=is_async):
            return function(*arguments, **named)
        name = function.__code__.co_name.strip("<>")
        self._counts[name] += 1
        tests = [frame for frame in frames if self._sources.role_of(frame) == "test"]
        line = None
        if tests:
            line = self._sources.line(tests[-1].f_code.co_filename, tests[-1].f_lineno)
        frozen, frozen_named = Copier().copied((arguments, named))
        given: Plain = [
            plain(each, self._sources) if isinstance(each, _DATA) else id(each)
            for each in (*frozen, *frozen_named.values())
        ]
        call = Call(f"{name}:{self._counts[name]}", function, frozen, frozen_named, line, given)
        scene = partial(_scene, tests, arguments, self._sources)
        return self._take(call, scene, partial(function, *arguments, **named))

    @abstractmethod
    def _take(self, call: Call, scene: Callable[[], Scene], run: Callable[[], Any]) -> Any:
        """Return what the entry returns; for a coroutine function, an awaitable."""

    def _is_from_test(self, frames: list[FrameType], *, is_async: bool) -> bool:
        if any(frame.f_code.co_name in _UNITTEST_FIXTURES for frame in frames):
            return False
        for frame in reversed(frames):
            if is_async and frame.f_code.co_qualname == "Handle._run":  # It is a task's root.
                return True
            if (role := self._sources.role_of(frame)) != "runtime":
                return role == "test"
        return False


class Survey(_Diverting):
    """Lists the test's calls with their requests.

    Attributes:
        written: The services in which the calls have written to a ring of this process.
    """

    def __init__(self, sources: Sources) -> None:
        super().__init__(sources)
        self.calls: list[Call] = []
        self.written: set[str] = set()

    def on_request(self, request: Request, node: LocalNode | None) -> None:
        if node is not None and request.is_write and caller.get() is not None:
            self.written.add(request.service)

    def _take(self, call: Call, scene: Callable[[], Scene], run: Callable[[], Any]) -> Any:
        call.scene = scene()
        return _within(self._noting(call), call, run)

    @contextmanager
    def in_test(self) -> Iterator[None]:
        def noted(function: Callable[..., Any], *arguments: Any) -> Any:
            if isinstance(call := caller.get(), Call):
                call.needs_process = True
            return function(*arguments)

        with ExitStack() as patches:
            for module, name in ((signal, "signal"), (os, "fork")):
                if function := getattr(module, name, None):
                    patches.enter_context(patch.object(module, name, partial(noted, function)))
            yield

    @contextmanager
    def _noting(self, call: Call) -> Iterator[None]:
        for other in self.calls:
            if not other.has_ended:
                call.is_alone = other.is_alone = False
        self.calls.append(call)
        started_s, call.has_raised = monotonic(), True
        try:
            with set_to(caller, call):
                yield
            call.has_raised = False
        finally:
            call.has_ended, call.seconds = True, monotonic() - started_s


class Overlap(_Diverting):
    """Runs a pair of calls by a schedule.

    Attributes:
        outcome: None if the test has not reached the pair, or the calls have not ended.
        trouble: Why there is no outcome.
    """

    def __init__(
        self,
        sources: Sources,
        stores: Stores,
        services: Collection[str],
        pair: Pair,
        schedule: Schedule,
        timeout_s: float,
    ) -> None:
        super().__init__(sources)
        self.outcome: Outcome | None = None
        self.trouble = "the test did not get there again"
        self._stores = stores
        self._services = services
        self._pair = pair
        self._schedule = schedule
        self._timeout_s = timeout_s
        self._turns = Turns(schedule.first, schedule.point)

    def on_request(self, request: Request, node: LocalNode | None) -> None:
        if node is not None:
            self._stores.note(request, node)

    def _take(self, call: Call, scene: Callable[[], Scene], run: Callable[[], Any]) -> Any:
        if call.name != self._pair.earlier.name:
            return _within(set_to(caller, Caller()), call, run)
        call.scene = scene()

        async def overlap_async() -> None:
            await asyncio.to_thread(self._conduct, call, asyncio.get_running_loop())
            pytest.skip(_ENDED)

        if _is_async(call):
            return overlap_async()
        self._conduct(call, None)
        pytest.skip(_ENDED)

    def _conduct(self, reached: Call, loop: asyncio.AbstractEventLoop | None) -> None:
        pair, schedule, turns = self._pair, self._schedule, self._turns
        moved = None if pair.is_twin else (pair.earlier.scene, reached.scene)
        calls = [reached, reached if pair.is_twin else pair.later]
        copiers = [Copier(self._sources), Copier(self._sources, moved)]
        # A request that blocks its event loop is overtaken only from another, as by a second process.
        is_apart = not any(call.has_async for call in pair)
        with ExitStack() as setting:
            databases = setting.enter_context(copies.django_databases())
            starts = [
                _starter(call, copier, None if is_apart else loop, databases, self._sources)
                for call, copier in zip(calls, copiers, strict=True)
            ]
            setting.enter_context(locks_across_loops())
            if is_apart:
                setting.enter_context(
                    copies.own_loops([*copiers[0].clients, *copiers[1].clients])
                )
            order = [starts[schedule.first], starts[1 - schedule.first]]
            usual_s = max(call.seconds for call in pair)
            dice = random.getstate()
            has_ended = turns.conduct(order[: 2 - schedule.is_alone], usual_s, self._timeout_s)
        is_random = random.getstate() != dice
        if not has_ended:
            self.trouble = "they did not both end"
            return
        try:
            facts = self._stores.read(self._services)
        except Exception as error:  # noqa: BLE001 - The report tells of it.
            self.trouble = f"the stored data could not be read: {error!r}"
            return
        events = [each.number if isinstance(each, Side) else each for each in turns.events]
        facts += [
            Fact(*message)
            for each in events
            if isinstance(each, Request) and each.has_written
            for message in each.published
        ]
        results = {side.number: side.result for side in turns.sides if side.result}
        self.outcome = Outcome(schedule, results, events, facts, is_random)


def _is_async(call: Call) -> bool:
    return diversion.is_async(call.function.__code__)


def _within(block: AbstractContextManager[None], call: Call, run: Callable[[], Any]) -> Any:
    async def run_async() -> Any:
        with block:
            return await run()

    if _is_async(call):
        return run_async()
    with block:
        return run()


def _scene(tests: list[FrameType], arguments: tuple[Any, ...], sources: Sources) -> Scene:
    values = {f"argument {at}": each for at, each in enumerate(arguments)}
    for frame in tests:
        local = {k: v for k, v in frame.f_locals.items() if k.isidentifier()}
        attributes = getattr(local.pop("self", None), "__dict__", {})
        local |= {f"self.{k}": v for k, v in attributes.items() if k != "_outcome"}
        values |= {f"{frame.f_code.co_name} {name}": each for name, each in local.items()}
    return Scene(values, sources)


def _starter(
    call: Call,
    copier: Copier,
    loop: asyncio.AbstractEventLoop | None,
    databases: dict[str, Any],
    sources: Sources,
) -> Callable[[Side], None]:
    """Return a function that starts a copy of a call: in a task of `loop`, or in a thread."""
    arguments, named = copier.copied((call.arguments, call.named))
    # Within the test's application context, two requests to Flask would share `g`.
    context = Context() if any(map(copies.is_flask_client, copier.clients)) else copy_context()
    is_request = any(map(copies.is_test_client, arguments[:1])) and not call.is_own(sources)

    @contextmanager
    def ending(side: Side) -> Iterator[Callable[[object], None]]:
        caller.set(side)
        try:
            yield lambda value: side.end(returned(value, sources))
        except BaseException as error:  # noqa: BLE001 - It is the call's result.
            side.end(raised(error, is_request=is_request))

    async def run_async(side: Side) -> None:
        with ending(side) as end:
            end(await call.function(*arguments, **named))

    def run(side: Side) -> None:
        copies.adopt_django_databases(databases)
        if _is_async(call):
            asyncio.run(run_async(side))
        else:
            with ending(side) as end:
                end(call.function(*arguments, **named))

    def start(side: Side) -> None:
        if loop is not None and _is_async(call):
            context.run(asyncio.run_coroutine_threadsafe, run_async(side), loop)
        else:
            threading.Thread(None, context.run, "anel races", (run, side), daemon=True).start()

    return start
