"""Keeps the messages from this node's doors to a peer in order, whatever their sizes.

Subscribers rely on that order. But a large message takes the bulk lane (`anel.internode.lanes`), so
the lanes are changed only when the peer has confirmed all that was sent on the other one::

    a large message       it and all later ones are held, and a fence is sent on the main lane
    the fence is answered the held messages go on the bulk lane, followed by another fence
    that one is answered  the same again if a large one is held; otherwise back to the main lane

A fence is a call to no door, which every node answers.
"""

from functools import partial

from anel.env import Env, NodeId
from anel.internode.lanes import Bulk
from anel.internode.messages import MessageType, pack_control, request_of
from anel.internode.requests import Requests
from anel.limits import FRAME_TARGET_BYTES, PEER_QUEUE_BYTES_MAX

FENCE_TIMEOUT_MS = 30_000  # A full bulk lane drains within this time at 20 Mbit/s.
REPEAT_MS = 1_000  # The answer travels on the peer's connection, which may break unnoticed.


class DoorOrder:
    """Sends DOOR messages."""

    def __init__(self, env: Env, requests: Requests) -> None:
        self.env = env
        self.requests = requests
        self.detours: dict[NodeId, _Detour] = {}

    def send(self, peer: NodeId, message: bytes) -> bool:
        """Send or hold a message, with the result of `Env.send`."""
        detour = self.detours.get(peer)
        if detour is None:
            if len(message) <= FRAME_TARGET_BYTES:
                return self.env.send(peer, message)
            self.detours[peer] = detour = _Detour(self, peer)
            if not detour.fence(bytes):
                return False
        return detour.hold(message)


class _Detour:
    """The messages for one peer that wait for the answer to a fence."""

    def __init__(self, order: DoorOrder, peer: NodeId) -> None:
        self._order = order
        self._peer = peer
        self._request = 0
        self._held: list[bytes] = []
        self._held_bytes = 0

    def hold(self, message: bytes) -> bool:
        if self._held_bytes + len(message) > PEER_QUEUE_BYTES_MAX:
            return False
        self._held.append(message)
        self._held_bytes += len(message)
        return True

    def fence(self, lane: type[bytes]) -> bool:
        """Send a fence, or end the detour and return False if the link takes none."""
        order = self._order
        self._request = order.requests.start(self, FENCE_TIMEOUT_MS)
        call = pack_control(MessageType.DOOR, self._request, ("", b""))
        is_sent = self._send_fence(lane(call))
        if not is_sent:
            self._end()
        return is_sent

    def _send_fence(self, call: bytes) -> bool:
        """Send the current fence now, and again until it is answered."""
        env = self._order.env
        env.set_timer(REPEAT_MS, partial(self._repeat_fence, call))
        return env.send(self._peer, call)

    def _repeat_fence(self, call: bytes) -> None:
        if request_of(call) == self._request:
            self._send_fence(call)

    def on_reply(self, peer: NodeId, message: bytes) -> None:
        del peer, message
        self._order.requests.finish(self._request)
        self._release()

    def on_deadline(self) -> None:
        self._release()

    def on_link_down(self, peer: NodeId) -> None:
        if peer == self._peer:
            self._end()  # The held messages are lost, like those in the link's queue.

    def _release(self) -> None:
        held, self._held, self._held_bytes = self._held, [], 0
        send = self._order.env.send
        if any(len(message) > FRAME_TARGET_BYTES for message in held):
            for message in held:
                send(self._peer, Bulk(message))
            self.fence(Bulk)
        else:
            self._end()
            for message in held:
                send(self._peer, message)

    def _end(self) -> None:
        self._order.requests.finish(self._request)
        self._request = 0
        del self._order.detours[self._peer]
