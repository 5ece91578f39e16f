"""Decides whether a test's exception is the injected error or a bug, and says what went wrong."""

import logging
import re
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from unittest.mock import patch

import pytest

from anel.testing.explore import statements
from anel.testing.explore.exceptions import (
    crash_site,
    is_crash_of_handler,
    is_injected,
    lines_of,
)
from anel.testing.explore.origins import Call, Line, Sources
from anel.testing.explore.search import Outcome
from anel.testing.explore.statements import Comparison, shortened
from anel.testing.explore.trial import CRASHED, INJECTED, Request, Trial

_MESSAGE_CHARS_MAX = 200
_TELLS_OF_ERROR = re.compile(
    r"\b(429|50[0234])\b|error|exception|fail|unavailable|throttl|slowdown", re.IGNORECASE
)
_MEND_HANDLER = (
    "The code that handles this error has a mistake of its own, which hides the cause."
)
_HALF_DONE = (
    "The caller learns of the error and tries again, but the first try has left something behind. "
    "Make the call's writes one transaction or script, or let a second try finish what it finds "
    "half done, without doing any of it twice."
)
_ONLY_READ = (
    "The caller learns of the error and tries again. The first try has only read, so the cause is in "
    "the program: look for something that the failed call has changed in memory, such as a cache, a "
    "counter or a flag, or for a check that counts the calls."
)


class Hung(BaseException):
    """Interrupts a test that has run out of time. No `except Exception` swallows it."""


@contextmanager
def logged_errors_noted(trial: Trial) -> Iterator[None]:
    """Fill `trial.logged` during this block, from all loggers, also those that do not propagate."""
    handle = logging.Logger.handle

    def note(logger: logging.Logger, record: logging.LogRecord) -> None:
        if record.levelno >= logging.ERROR and (error := sys.exception()):
            trial.logged.append(error)
        handle(logger, record)

    with patch.object(logging.Logger, "handle", note):
        yield


def classify_run(
    error: BaseException, trial: Trial, sources: Sources, comparison: Comparison | None
) -> Outcome:
    """Return the outcome of a run that has raised an exception."""
    error = trial.slip or error  # A framework may have turned it into 500.
    lines = lines_of(error, sources)
    if is_crash_of_handler(error, sources):
        symptom = f"the handling of that error {_raises(error)}"
        handler = crash_site(error, sources)
        return Outcome("failed", symptom, lines, advice=_MEND_HANDLER, handler=handler)
    if error is trial.slip:
        return Outcome("failed", f"the application {_raises(error)}", lines)
    if told := _what_was_told(trial, lines):
        return Outcome("surfaced", told, lines)
    is_check = isinstance(error, AssertionError | Hung | pytest.fail.Exception)
    # After an error of a queue's handler, the test fails only because the message is in flight.
    errors = [*trial.errors, *([] if is_check else [error])]
    if any(is_injected(each, trial, sources) for each in errors):
        return Outcome("surfaced", type(error).__name__, lines)
    symptom = _symptom(error, lines, comparison)
    if trial.struck and trial.struck[-1].failed_call:
        if excuse := _excuse_after_repeat(trial, lines):
            return Outcome("excused", symptom, lines, excuse=excuse)
        has_written = any(each.is_write for each in trial.struck[-1].failed_call)
        return Outcome(
            "failed", symptom, lines, advice=_HALF_DONE if has_written else _ONLY_READ
        )
    if isinstance(error, Hung):
        return Outcome("failed", symptom, lines)
    values = " ".join([str(error).partition("\n")[0], *(comparison or ())])
    if INJECTED in f"{error}{values}" or _is_in_result(trial, lines, values):
        return Outcome("surfaced", f"a result: {symptom}", lines)
    is_check = is_check or _is_in_test(trial, lines)
    excuse = _excuse(trial, lines, is_check=is_check)
    is_logged = any(is_injected(each, trial, sources) for each in trial.logged)
    if is_check and is_logged and _has_given_up(trial, lines):
        excuse = "the application logs that error and stores nothing afterwards"
    return Outcome("excused" if excuse else "failed", symptom, lines, excuse=excuse)


def _symptom(
    error: BaseException, lines: tuple[Line, ...], comparison: Comparison | None
) -> str:
    message = _message(error)
    if isinstance(error, Hung):
        return f"the test is still running after {message}"
    if isinstance(error, AssertionError) and lines:
        return statements.failed_assertion(lines[-1], comparison, message)
    if isinstance(error, AssertionError | pytest.fail.Exception):
        return f"a check fails: {message}"
    return f"the test {_raises(error)}"


def _raises(error: BaseException) -> str:
    return ": ".join(filter(None, (f"raises {type(error).__name__}", _message(error))))


def _message(error: BaseException) -> str:
    message = shortened(str(error).partition("\n")[0], _MESSAGE_CHARS_MAX)
    return message if message.endswith("...") else message.removesuffix(".")


def _what_was_told(trial: Trial, lines: tuple[Line, ...]) -> str:
    """Return how a watched call has told the test of its fault, or ""."""
    for request in trial.struck:
        if request.surfaced_as and not request.failed_call:
            return request.surfaced_as
        # A test that follows the cursor checks all pages, and may rightly fail.
        is_followed = any(each.site == request.site for each in trial.after(request))
        if request.has_returned_cursor and (
            not is_followed or statements.checks_result(lines, request.call)
        ):
            return "the cursor in the call's result"
    return ""


def _excuse_after_repeat(trial: Trial, lines: tuple[Line, ...]) -> str:
    """Return why a failure after a repeated call does not show a bug, or ""."""
    if statements.checks_output(lines) or statements.checks_mock(lines):
        return "the test checks a log or a mock, which has seen both tries"
    return ""


def _is_in_result(trial: Trial, lines: tuple[Line, ...], values: str) -> bool:
    """Return whether the application has reported the injected error in a call's result."""
    return any(
        request.effect
        and request.effect.signs
        and not trial.repetition(request)
        and (request.is_plain_write or _TELLS_OF_ERROR.search(values))
        and _checks_only(trial, request, [request.call], lines)
        for request in trial.struck
    )


def _excuse(trial: Trial, lines: tuple[Line, ...], *, is_check: bool) -> str:
    """Return why a failure does not show a bug, or ""."""
    for request in trial.requests:
        if request.missed and _is_only_checked(trial, request, request.missed):
            return "only the test sees the outdated answer, in a call of its own"
        if request.effect is CRASHED and _checks_only(
            trial, request, trial.worker_calls, lines
        ):
            return "the test checks the worker's result, which covers only its second run"
        if request.effect is CRASHED and statements.checks_output(lines):
            return "the test checks the worker's log, which tells of two runs"
        if is_check and request.effect and request.effect.excuse:
            return request.effect.excuse
    return ""


def _has_given_up(trial: Trial, lines: tuple[Line, ...]) -> bool:
    """Return whether a failed read has only left a call's work undone, without a wrong answer.

    A worker may not do that, since its message would count as handled.
    """
    read = trial.struck[-1]
    return not (
        read.is_write
        or trial.is_from_worker(read)
        or any(CRASHED.kind in each.allowed for each in trial.requests)  # It has popped.
        or statements.checks_result(lines, read.call)
        or _writes_after(trial, read)
    )


def _writes_after(trial: Trial, read: Request) -> bool:
    return any(each.is_write and each.call == read.call for each in trial.after(read))


def _is_only_checked(trial: Trial, read: Request, write: Request) -> bool:
    """Return whether a stale read is apart from its write, and nothing is stored after it."""
    if not (read.call and write.call) or read.call == write.call:
        return False
    return not _writes_after(trial, read)


def _checks_only(
    trial: Trial, struck: Request, calls: list[Call], lines: tuple[Line, ...]
) -> bool:
    """Return whether a test has failed on the result of some calls, and of no later one."""
    later = {each.call for each in trial.after(struck)}.difference(calls)
    return (
        _is_in_test(trial, lines)
        and any(statements.checks_result(lines, call) for call in calls)
        and not any(statements.checks_result(lines, call) for call in later)
    )


def _is_in_test(trial: Trial, lines: tuple[Line, ...]) -> bool:
    """Return whether an exception was raised by the test's code, not by the application's."""
    paths = {line.path for request in trial.requests for line, _ in request.call}
    return bool(lines) and lines[-1].path in paths
