"""Watches how the test's calls end, and repeats one that has failed, as its user would.

Two functions are watched for each request: the one that the test calls, and the outermost one of the
application. They differ when a framework stands between them, which may turn an exception into 500.

Tracing cannot catch an exception, and competes with coverage and debuggers. Rewriting the test's
source would have to redo pytest's rewriting, and would see nothing inside a framework.
"""

import inspect
import io
import sys
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from types import CodeType, FrameType, FunctionType
from typing import Any

from anel.testing.explore import exceptions, results
from anel.testing.explore.diversion import diverted, is_async
from anel.testing.explore.faults import UNAPPLIED_KINDS
from anel.testing.explore.origins import Sources
from anel.testing.explore.trial import Request, Trial

_TOO_MANY_REQUESTS = 429
_CONTAINERS_MAX = 10_000  # A call with larger arguments is not repeated.


def codes_in(trial: Trial) -> set[CodeType]:
    """Return the functions to watch in further runs of a test."""
    origins = (each.origin for each in trial.requests if each.allowed)
    return {code for origin in origins if origin for code in origin.watched}


@contextmanager
def watched(
    functions: Iterable[FunctionType], trial: Trial, sources: Sources
) -> Iterator[None]:
    """Within this block, note in the trial's requests what their callers learn of their faults."""

    def run(function: FunctionType, /, *arguments: Any, **named: Any) -> Any:
        __tracebackhide__ = True
        call = _Call(function, [arguments, named], sys._getframe(), trial, sources)
        while True:
            try:
                result = function(*arguments, **named)
            except Exception as error:
                if not call.is_repeated_after(error=error):
                    raise
            else:
                if not call.is_repeated_after(result):
                    return result

    async def run_async(function: FunctionType, /, *arguments: Any, **named: Any) -> Any:
        __tracebackhide__ = True
        call = _Call(function, [arguments, named], sys._getframe(), trial, sources)
        while True:
            try:
                result = await function(*arguments, **named)
            except Exception as error:
                if not call.is_repeated_after(error=error):
                    raise
            else:
                if not call.is_repeated_after(result):
                    return result

    with ExitStack() as diversions:
        for each in functions if trial.plan else ():
            diversions.enter_context(
                diverted(each, run_async if is_async(each.__code__) else run)
            )
        yield


class _Call:
    """One call of a watched function. Each repeat follows a fault of the plan, so they are few."""

    def __init__(
        self,
        function: FunctionType,
        arguments: object,
        frame: FrameType,
        trial: Trial,
        sources: Sources,
    ) -> None:
        self._code = function.__code__
        module = function.__globals__.get("__name__", "")
        self._is_library = sources.role(self._code.co_filename, module) == "library"
        self._trial = trial
        self._sources = sources
        self._start = len(trial.requests)
        self._is_from_test = sources.is_called_by_test(frame)
        self._restorers = _restorers(arguments) if self._is_from_test else None

    def is_repeated_after(self, result: object = None, error: Exception | None = None) -> bool:
        """Note what the caller learns, and return whether the function is to be called again."""
        trial = self._trial
        requests = [
            each
            for each in trial.requests[self._start :]
            if each.origin and self._code in each.origin.watched
        ]
        self._start = len(trial.requests)
        struck = [each for each in requests if each.effect and not trial.repetition(each)]
        for each in struck:
            if each.effect and each.effect.signs:
                self._note_error(each, result, error)
            elif each.is_cut_short and results.has_cursor(result, each.cursor, self._sources):
                each.has_returned_cursor = True
        if self._restorers is None or trial.slip or not struck:
            return False
        if not (struck[-1].surfaced_as and _is_worth_repeating(struck[-1], requests)):
            return False
        # The test has only waited in a library while a task has failed, as in Celery's worker.
        has_returned = error is None and results.status_of(result) is None
        origin = struck[-1].origin
        if has_returned and self._is_library and origin and origin.is_apart:
            return False
        # A worker's messages come again later, as if it had died.
        if trial.is_from_worker(struck[-1]):
            return False
        with suppress(ValueError):  # The call has closed a file that it was given.
            for restore in self._restorers:
                restore()
            struck[-1].failed_call = requests
            return True
        return False

    def _note_error(self, request: Request, result: object, error: Exception | None) -> None:
        trial, sources = self._trial, self._sources
        if error is None:
            if (status := results.status_of(result)) is not None:
                is_error = status >= 500 or status == _TOO_MANY_REQUESTS
                request.surfaced_as = f"the status {status}" if is_error else ""
        elif exceptions.is_crash_of_handler(error, sources):
            trial.slip = error
        elif exceptions.is_injected(error, trial, sources) or exceptions.is_deliberate(
            error, sources
        ):
            request.surfaced_as = type(error).__name__
        elif exceptions.is_slip(error, sources):
            trial.slip = error


def _is_worth_repeating(struck: Request, requests: list[Request]) -> bool:
    """Return whether a second try should lead to the result of a call without faults.

    It need not if the first may have done all its work, or holds something that only comes
    back later, such as a lock that expires or a consumer's records.
    """
    assert struck.effect is not None
    at = requests.index(struck)
    before, later_targets = requests[:at], {each.target for each in requests[at + 1 :]}
    return (
        struck.effect.kind in UNAPPLIED_KINDS
        and (struck.is_write or not any(each.is_write for each in before))
        and not any(each.is_lease and each.target not in later_targets for each in before)
    )


def _restorers(arguments: object) -> list[Callable[[], object]] | None:
    """Return what puts a call's containers and files back as they are, or None if nothing can."""
    restorers: list[Callable[[], object]] = []
    waiting, seen = [arguments], set[int]()
    while waiting:
        value = waiting.pop()
        if id(value) in seen:
            continue
        if isinstance(value, dict | list | set | tuple):
            seen.add(id(value))
            waiting += value.values() if isinstance(value, dict) else value
            if type(value) in (dict, list, set):
                restorers.append(partial(_refill, value, type(value)(value)))
        elif isinstance(value, io.IOBase) and not value.closed and value.seekable():
            restorers.append(partial(value.seek, value.tell()))
        elif _is_used_up(value) or len(seen) > _CONTAINERS_MAX:
            return None
    return restorers


def _is_used_up(value: object) -> bool:
    is_iterator = isinstance(value, Iterator) and type(value).__module__ != "unittest.mock"
    return is_iterator or inspect.iscoroutine(value) or inspect.isasyncgen(value)


def _refill(container: Any, content: Any) -> None:
    container.clear()
    (container.extend if isinstance(container, list) else container.update)(content)
