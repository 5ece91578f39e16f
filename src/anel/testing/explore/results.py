"""Reads what a call of the application has returned: its HTTP status, and a page's cursor."""

import json
import re
from collections.abc import Mapping
from contextlib import suppress

from anel.testing.explore.origins import Sources

_STATUS_NAMES = ("status_code", "statusCode", "status")
_BODY_NAMES = ("content", "data")  # Of the responses of httpx, Django and Werkzeug.
_CURSOR_NAME = re.compile(
    r"cursor|continuation|truncated|^next$|next_?(page|token|key|marker)|pag(e|ing|ination)_?"
    r"(token|state)|last_?(evaluated|key)|has_?(more|next)",
    re.IGNORECASE,
)
_DEPTH_MAX = 5  # Enough for a response, its body, and a few wrappers around a page.


def status_of(result: object) -> int | None:
    """Return the HTTP status of a response, or of the dictionary that a Lambda handler returns."""
    is_response = any("Response" in each.__name__ for each in type(result).__mro__)
    # On any other object, reading a property might make a request.
    if not (is_response or isinstance(result, dict)):
        return None
    for name in _STATUS_NAMES:
        status = result.get(name) if isinstance(result, dict) else getattr(result, name, None)
        if isinstance(status, int) and 100 <= status < 600:
            return status
    return None


def has_cursor(
    result: object, cursor: object, sources: Sources, depth: int = _DEPTH_MAX
) -> bool:
    """Return whether a result hands on a page's cursor, as it is or in a field named like one.

    Lists are not searched, since they hold the page's entries, and a key may equal the cursor.
    """
    if cursor is not None and _plain(result) == _plain(cursor):
        return True
    fields = _fields(result, sources) if depth else {}
    return any(
        (_CURSOR_NAME.search(str(name)) and _is_set(value))
        or has_cursor(value, cursor, sources, depth - 1)
        for name, value in fields.items()
    )


def _is_set(value: object) -> bool:
    return isinstance(value, str | bytes | int | dict) and value not in ("", b"", "0", 0, {})


def _fields(value: object, sources: Sources) -> Mapping[object, object]:
    if isinstance(value, str | bytes):
        with suppress(ValueError):
            return found if isinstance(found := json.loads(value), dict) else {}
    if isinstance(value, dict):
        return value
    if isinstance(value, tuple):
        return dict(zip(getattr(value, "_fields", range(len(value))), value, strict=False))
    if status_of(value) is not None:
        return {name: getattr(value, name, None) for name in _BODY_NAMES}
    # A handle such as Celery's `AsyncResult` leads to its whole library.
    is_library = sources.role_of_object(value) == "library"
    return {
        name: each
        for name, each in getattr(value, "__dict__", {}).items()
        if name[0] != "_" and not (is_library and sources.role_of_object(each) == "library")
    }


def _plain(value: object) -> object:
    """Return a cursor in one form; DynamoDB's keys come with or without their types."""
    if isinstance(value, dict):
        return {
            name: str(next(iter(each.values()), "") if isinstance(each, dict) else each)
            for name, each in value.items()
        }
    return value if type(value) in (str, bytes, int) else None
