"""A deadline for a request that waits only for this node's own disk, which may hang."""

from collections.abc import Callable
from typing import Any

from anel.env import Callback, NodeId
from anel.internode.requests import Requests


class DiskWait:
    """Stands in for a callback: passes the call on to `done`, or calls `late` at the deadline."""

    __slots__ = ("_done", "_late", "_request", "_requests")

    def __init__(
        self,
        requests: Requests,
        timeout_ms: int,
        done: Callable[..., None],
        late: Callback,
    ) -> None:
        self._requests, self._late = requests, late
        self._done: Callable[..., None] | None = done
        self._request = requests.start(self, timeout_ms)

    def __call__(self, *results: Any) -> None:
        if self._done is not None:
            self._requests.finish(self._request)
            self._done(*results)

    def on_deadline(self) -> None:
        self._done = None
        self._late()

    def on_reply(self, peer: NodeId, message: bytes) -> None:
        """No peer was asked."""

    def on_link_down(self, peer: NodeId) -> None:
        """No peer was asked."""
