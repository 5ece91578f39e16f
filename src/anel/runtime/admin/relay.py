"""Passes an operator's requests on to the other nodes, so that commands need only one address.

Source: docs/design/deployment.md#nodes-behind-a-service.
"""

from collections.abc import Callable

import msgspec

from anel.coordinator.fault import fault
from anel.doors.http.backend import Answer, StatusReport
from anel.env import NodeId, short
from anel.errors import InvalidRequest, RequestFailed
from anel.node.node import Node

_STATUS, _ACCEPT_LOSS = "status", "accept-loss"  # Sent between nodes: never change them.
# A node that takes longer is left out. Commands wait two seconds for a node's own answer too.
_TIMEOUT_MS = 2_000


class Relay:
    """Implements `anel.doors.http.backend.RelayPort`, and answers the relays of other nodes.

    Args:
        status: Returns this node's status.
        accept_loss: Accepts this node's data loss, or raises `InvalidRequest`.
    """

    def __init__(
        self, node: Node, status: Callable[[], StatusReport], accept_loss: Callable[[str], None]
    ) -> None:
        self._node = node
        self._status = status
        self._accept_loss = accept_loss
        node.door_calls.answerers[_STATUS] = self._on_status
        node.door_calls.answerers[_ACCEPT_LOSS] = self._on_accept_loss

    def statuses(self, done: Callable[[dict[str, object]], None]) -> None:
        def on_replies(replies: dict[NodeId, bytes]) -> None:
            # The reply of a node that failed to make its status is empty.
            others = {peer.hex(): msgspec.Raw(text or b"{}") for peer, text in replies.items()}
            done({own.node: own, **others})

        own = self._status()
        self._node.door_calls.ask(_STATUS, b"", on_replies, _TIMEOUT_MS)

    def accept_loss(self, node: str, done: Answer) -> None:
        peer = next((it for it in self._node.membership.live_peers() if it.hex() == node), None)
        if peer is None:
            self._accept_loss(node)
            done(None)
            return

        def on_reply(reply: bytes) -> None:
            if not reply:
                done(RequestFailed(f"node {short(peer)} did not answer; ask its own HTTP port"))
                return
            refusal = msgspec.msgpack.decode(reply, type=str)
            done(InvalidRequest(refusal) if refusal else None)

        self._node.door_calls.ask_one(_ACCEPT_LOSS, b"", peer, _TIMEOUT_MS, on_reply)

    def _on_status(self, *_: object) -> bytes:
        try:
            return msgspec.json.encode(self._status())
        except Exception as error:  # noqa: BLE001 - It fails this request, nothing else.
            fault(error)
            return b""

    def _on_accept_loss(self, *_: object) -> bytes:
        try:
            self._accept_loss(self._node.settings.node.hex())
        except InvalidRequest as refusal:
            return msgspec.msgpack.encode(refusal.text)
        return msgspec.msgpack.encode("")
