"""Tells what an exception is: the injected error, the application's own answer, or a slip."""

from collections.abc import Iterator
from dis import opmap
from traceback import walk_tb

from anel.testing.explore.origins import Line, Sources
from anel.testing.explore.trial import Trial

_CAUSES_MAX = 20
# Unless it is raised on purpose, one of these shows a mistake in the code.
_SLIPS = (AttributeError, ImportError, LookupError, NameError, TypeError)


def lines_of(error: BaseException, sources: Sources) -> tuple[Line, ...]:
    """Return the lines of the project in a traceback, outermost first."""
    return tuple(
        sources.line(frame.f_code.co_filename, number)
        for frame, number in walk_tb(error.__traceback__)
        if sources.role_of(frame) in ("test", "application")
    )


def crash_site(error: BaseException, sources: Sources) -> tuple[str, Line]:
    """Return the application's innermost function and line in a traceback that has one."""
    *_, (frame, number) = (
        each
        for each in walk_tb(error.__traceback__)
        if sources.role_of(each[0]) == "application"
    )
    return frame.f_code.co_qualname, sources.line(frame.f_code.co_filename, number)


def is_injected(error: BaseException, trial: Trial, sources: Sources) -> bool:
    """Return whether an exception is an injected error, or was raised because of one."""
    effects = filter(None, (request.effect for request in trial.struck))
    signs = tuple(_plain(sign) for effect in effects for sign in effect.signs)
    # If a request in an `except` block fails for a reason of its own, that is a new error.
    later = trial.after(trial.struck[-1]) if trial.struck else []
    is_new = all(trial.repetition(each) for each in trial.struck) or any(
        (each.origin.line,) == lines_of(error, sources)[-1:] for each in later if each.origin
    )
    for cause in _causes(error, with_context=not is_new):
        names = [_plain(each.__name__) for each in type(cause).__mro__]
        if any(name.startswith(signs) for name in names) or any(
            sign in _plain(str(cause)) for sign in signs
        ):
            return True
    return False


def is_deliberate(error: BaseException, sources: Sources) -> bool:
    """Return whether a `raise` statement of the application is where an exception began."""
    last = error.__traceback__
    while last is not None and last.tb_next is not None:
        last = last.tb_next
    return (
        last is not None
        and sources.role_of(last.tb_frame) == "application"
        and last.tb_frame.f_code.co_code[last.tb_lasti] == opmap["RAISE_VARARGS"]
    )


def is_slip(error: BaseException, sources: Sources) -> bool:
    return isinstance(error, _SLIPS) and not (error.__cause__ or is_deliberate(error, sources))


def is_crash_of_handler(error: BaseException, sources: Sources) -> bool:
    """Return whether the application has slipped while it was handling another exception."""
    handled = None if error.__context__ is None else error.__context__.__traceback__
    if handled is None or not is_slip(error, sources):
        return False
    # A framework's handler for errors is called below the frame that has caught the first one.
    frames = [frame for frame, _ in walk_tb(error.__traceback__)]
    below = frames[frames.index(handled.tb_frame) :] if handled.tb_frame in frames else []
    return any(sources.role_of(frame) == "application" for frame in below)


def _plain(text: str) -> str:
    """Normalize a name, so that `REQUEST_TIMED_OUT` matches `RequestTimedOutError`."""
    return text.replace("_", "").lower()


def _causes(error: BaseException, *, with_context: bool) -> Iterator[BaseException]:
    found = [error]
    for each in found:
        yield each
        if len(found) < _CAUSES_MAX:
            found += filter(None, [each.__cause__, each.__context__ if with_context else None])
            found += each.exceptions if isinstance(each, BaseExceptionGroup) else ()
