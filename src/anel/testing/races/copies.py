"""Copies the arguments of a repeated call, since a second request or process has its own."""

import copy
import re
import sys
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from enum import Enum
from io import BytesIO, StringIO
from typing import Any
from unittest.mock import patch
from uuid import UUID

from anel.testing.explore.origins import Sources
from anel.testing.races.values import MACHINERY, plain

_DEPTH_MAX = 12  # What lies deeper is shared.
_ARGUMENT_DEPTH = 2  # Within (arguments, named).
_ID = re.compile(r"[\w-]{6,}")
_LOCKS = ("_thread", "threading", "asyncio.locks", "anyio.")
_SCALARS = (str, bytes, int, float, type(None))


class Scene:
    """The values that a test has at hand as it makes a call, by name."""

    def __init__(self, values: Mapping[str, object], sources: Sources) -> None:
        self.values = dict(values)
        self.ids = {
            name: _ID.findall(str(plain(value, sources))) for name, value in values.items()
        }


class Copier:
    """Copies containers, open buffers, test clients, and the application's objects.

    An object of a library is copied only if it is an argument itself, and no client. An object
    that holds a lock is shared.

    Args:
        sources: If None, only containers and buffers are copied.
        scenes: The same moment in an earlier run and in this one. What is copied from the earlier
            run gets the fixtures and the random ids of this one.
    """

    def __init__(
        self, sources: Sources | None = None, scenes: tuple[Scene, Scene] | None = None
    ) -> None:
        self.clients: list[Any] = []
        self._sources = sources
        self._copies: dict[int, Any] = {}
        self._objects: dict[int, object] = {}
        self._ids: dict[str, str] = {}
        if scenes is not None:
            then, now = scenes
            for name in then.values.keys() & now.values.keys():
                if not isinstance(then.values[name], _SCALARS):
                    self._objects[id(then.values[name])] = now.values[name]
                if len(then.ids[name]) == len(now.ids[name]):
                    pairs = zip(then.ids[name], now.ids[name], strict=True)
                    self._ids |= {old: new for old, new in pairs if old != new}

    def copied(self, value: Any, depth: int = 0) -> Any:
        value = self._objects.get(id(value), value)
        kind = type(value)
        if id(value) in self._copies:
            return self._copies[id(value)]
        if kind in (str, bytes, UUID):
            return self._renamed(value) if self._ids else value
        if depth > _DEPTH_MAX:
            return value
        if kind in (list, tuple, set):
            return kind(self.copied(each, depth + 1) for each in value)
        if kind is dict:
            return {self.copied(k): self.copied(v, depth + 1) for k, v in value.items()}
        if kind in (BytesIO, StringIO) and not value.closed:
            return copy.copy(value)
        if self._sources is not None and is_test_client(value):
            self.clients.append(value)
            return _own_client(value)
        if not self._is_per_process(value, is_argument=depth <= _ARGUMENT_DEPTH):
            return value
        try:
            twin = self._copies[id(value)] = object.__new__(kind)
        except TypeError:  # It derives from a type that is written in C.
            return value
        vars(twin).update({k: self.copied(v, depth + 1) for k, v in vars(value).items()})
        for name in _slots(kind):
            with suppress(AttributeError):
                object.__setattr__(twin, name, copy.copy(getattr(value, name)))
        return twin

    def _renamed(self, value: str | bytes | UUID) -> str | bytes | UUID:
        text = value.decode("latin-1") if isinstance(value, bytes) else str(value)
        for old, new in self._ids.items():
            text = text.replace(old, new)
        return text.encode("latin-1") if isinstance(value, bytes) else type(value)(text)

    def _is_per_process(self, value: object, *, is_argument: bool) -> bool:
        kind, attributes = type(value), getattr(value, "__dict__", None)
        if not (self._sources and attributes) or isinstance(value, Enum | type):
            return False
        is_shared = hasattr(kind, "__del__") or any(
            type(each).__module__.startswith(_LOCKS)
            for each in (*attributes.values(), *vars(kind).values())
        )
        role = self._sources.role_of_object(value)
        is_client = kind.__module__.partition(".")[0] in MACHINERY or callable(value)
        # Such as a job of a queue, which each process would load for itself.
        is_record = role == "library" and is_argument and not is_client
        return not is_shared and (role == "application" or is_record)


def _slots(kind: type) -> list[str]:
    names = (name for base in kind.__mro__ for name in vars(base).get("__slots__", ()))
    return [name for name in names if name not in ("__dict__", "__weakref__")]


def _frameworks(value: object) -> set[str]:
    return {f"{base.__module__}.{base.__name__}" for base in type(value).__mro__}


def is_flask_client(value: object) -> bool:
    return "werkzeug.test.Client" in _frameworks(value)


def is_test_client(value: object) -> bool:
    return any(
        name in ("werkzeug.test.Client", "django.test.client.ClientMixin")
        or (name.startswith("httpx") and name.endswith(".BaseClient"))
        for name in _frameworks(value)
    )


def _own_client(client: Any) -> Any:
    """Return a client with the same cookies, which the other call's responses do not change."""
    twin = copy.copy(client)
    own = vars(twin)
    for name in {"_cookies", "cookies"} & own.keys():
        if own[name] is not None:
            is_jar = hasattr(own[name], "jar")
            own[name] = type(own[name])(own[name]) if is_jar else copy.deepcopy(own[name])
    if "preserve_context" in own:  # Flask
        own.update(preserve_context=False, _new_contexts=[], _context_stack=ExitStack())
    if "raise_request_exception" in own:  # Django would raise one call's exception in both.
        own["raise_request_exception"] = False
    return twin


@contextmanager
def own_loops(clients: list[Any]) -> Iterator[None]:
    """Patch Starlette's clients to run each request in an event loop of its own."""
    with ExitStack() as patches:
        for client in clients:
            if getattr(client, "portal", None) is not None:
                patches.enter_context(patch.object(client, "portal", None))
        yield


@contextmanager
def django_databases() -> Iterator[dict[str, Any]]:
    """Yield this thread's SQL connections for other threads, which must see the test's rows."""
    handler = getattr(sys.modules.get("django.db"), "connections", None)
    is_set_up = handler is not None and sys.modules["django.conf"].settings.configured
    shared = {each.alias: each for each in handler.all()} if handler and is_set_up else {}
    with ExitStack() as sharing:
        for connection in shared.values():
            connection.inc_thread_sharing()
            sharing.callback(connection.dec_thread_sharing)
        yield shared


def adopt_django_databases(shared: Mapping[str, Any]) -> None:
    for alias, connection in shared.items():
        sys.modules["django.db"].connections[alias] = connection
