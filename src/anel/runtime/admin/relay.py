"""Passes an operator's requests on to the other nodes, so that commands need only one address.

Source: docs/design/deployment.md#nodes-behind-a-service.
"""

from collections.abc import Callable
from functools import partial
from pathlib import Path

import msgspec

from anel.coordinator.fault import fault
from anel.doors.http.backend import Answer, StatusReport
from anel.env import NodeId, short
from anel.errors import InvalidRequest, RequestFailed
from anel.node.node import Node
from anel.runtime.admin.ring_status import RingStatus

_STATUS, _ACCEPT_LOSS = "status", "accept-loss"  # Sent between nodes: never change them.
# A node that takes longer is left out. Commands wait two seconds for a node's own answer too.
_TIMEOUT_MS = 2_000


class Relay:
    """Implements `anel.doors.http.backend.RelayPort`, and answers the relays of other nodes.

    Args:
        status: Returns this node's status, as a role of that name may read it.
        accept_loss: Accepts this node's data loss, or raises `InvalidRequest`.
        data: The node's folder, if it has one.
    """

    def __init__(
        self,
        node: Node,
        status: Callable[[str], StatusReport],
        accept_loss: Callable[[str], None],
        data: Path | None,
    ) -> None:
        self._node = node
        self._status = status
        self._accept_loss = accept_loss
        self._ring_status = RingStatus(node, self._ask_peers, data)
        node.door_calls.answerers[_STATUS] = self._on_status
        node.door_calls.answerers[_ACCEPT_LOSS] = self._on_accept_loss

    def statuses(self, done: Callable[[dict[str, object]], None]) -> None:
        def on_replies(replies: dict[NodeId, bytes]) -> None:
            # The reply of a node that failed to make its status is empty.
            others = {peer.hex(): msgspec.Raw(text or b"{}") for peer, text in replies.items()}
            done({own.node: own, **others})

        own = self._status("")
        self._ask_peers(on_replies)

    def ring_status(self, reader: str, done: Callable[[object], None]) -> None:
        self._ring_status.get(partial(self._status, reader), done)

    def _ask_peers(self, done: Callable[[dict[NodeId, bytes]], None]) -> None:
        self._node.door_calls.ask(_STATUS, b"", done, _TIMEOUT_MS)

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
            return msgspec.json.encode(self._status(""))
        except Exception as error:  # noqa: BLE001 - It fails this request, nothing else.
            fault(error)
            return b""

    def _on_accept_loss(self, *_: object) -> bytes:
        try:
            self._accept_loss(self._node.settings.node.hex())
        except InvalidRequest as refusal:
            return msgspec.msgpack.encode(refusal.text)
        return msgspec.msgpack.encode("")
