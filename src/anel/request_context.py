"""Tells on whose behalf a write runs, so that it can be stopped if that role loses a right.

A door checks rights when a request begins, but its node may then be away while they are revoked. So
a request takes its role's *context* along to the Raft client, which sends no write under one that
was cancelled (`anel.security.roles`), and to its changes of the schema and the roles.

A Redis client is its own context. Other requests set `acting.context`, which each flow keeps for
itself. A new flow has none, unless `gather` starts it or its work is `inheriting`.

A transaction needs no context to carry out its decision and release its locks.

Source: CORRECTNESS 13; docs/design/late-requests.md#cancellation.
"""

from collections.abc import Awaitable, Callable, Iterable
from typing import Protocol

from anel.errors import NotAuthorised


class RequestContext(Protocol):
    """The rights by which a request was admitted."""

    @property
    def is_cancelled(self) -> bool:
        """Whether the role lost a right while the node was away."""


class SharedContext:
    """The context of requests that run as one program. It is cancelled with any of theirs."""

    __slots__ = ("_contexts",)

    def __init__(self, contexts: Iterable[RequestContext | None]) -> None:
        self._contexts = [each for each in contexts if each is not None]

    @property
    def is_cancelled(self) -> bool:
        return any(each.is_cancelled for each in self._contexts)


class _Acting:
    """Holds the context of the code that runs right now; None for the node's own work."""

    __slots__ = ("context",)

    def __init__(self) -> None:
        self.context: RequestContext | None = None


acting = _Acting()


def check_not_cancelled(context: RequestContext | None) -> None:
    """Raise `NotAuthorised` if a context was cancelled."""
    if context is not None and context.is_cancelled:
        raise NotAuthorised("the role has lost a right while this node was away")


def under[**P, T](
    context: RequestContext | None,
    function: Callable[P, T],
    *arguments: P.args,
    **named: P.kwargs,
) -> T:
    """Call a function under a context."""
    outer, acting.context = acting.context, context
    try:
        return function(*arguments, **named)
    finally:
        acting.context = outer


def inheriting[**P, T](work: Callable[P, Awaitable[T]]) -> Callable[P, Awaitable[T]]:
    """Bind the work of another flow to the present context."""
    context = acting.context
    if context is None:
        return work

    async def run(*arguments: P.args, **named: P.kwargs) -> T:
        acting.context = context
        return await work(*arguments, **named)

    return run
