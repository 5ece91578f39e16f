"""Keeps a request of the console from running twice.

Browsers send even a POST again if a connection that they have reused breaks, and a load balancer
may pass it to another node. So a node tells the others a request's id before it runs the request.

Source: docs/design/console.md#acting-as-a-client.
"""

from collections import deque
from functools import partial
from hashlib import sha256

from anel.doors.kit.peer_calls import DoorCalls
from anel.doors.kit.ring import call
from anel.env import NodeId
from anel.errors import RequestFailed

_CLAIM, _KNOWN = "claim-request", b"known"  # Sent between nodes: never change them.
_IDS_KEPT = 1_000  # A browser repeats a request at once, or not at all.


class RequestIds:
    """The ids of the ring's latest requests, as far as this node has heard of them."""

    def __init__(self, calls: DoorCalls) -> None:
        self._calls = calls
        self._digests: deque[bytes] = deque(maxlen=_IDS_KEPT)
        calls.answerers[_CLAIM] = self._on_claim

    async def claim(self, request_id: str) -> None:
        """Record an id on all nodes that answer; an empty one is ignored.

        Raises:
            RequestFailed: One of them knew it already.
        """
        if not request_id:
            return
        digest = sha256(request_id.encode()).digest()
        if self._add(digest):
            replies: dict[NodeId, bytes] = await call(partial(self._calls.ask, _CLAIM, digest))
            if _KNOWN not in replies.values():
                return
        raise RequestFailed("this request has arrived before, and was not run again")

    def _on_claim(self, _: NodeId, digest: bytes) -> bytes:
        return b"" if self._add(digest) else _KNOWN

    def _add(self, digest: bytes) -> bool:
        """Remember a digest, and return whether it is new."""
        if digest in self._digests:
            return False
        self._digests.append(digest)
        return True
