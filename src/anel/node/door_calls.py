"""What a node's door asks or tells the same door of the other nodes."""

from collections.abc import Callable, Iterable
from typing import TypeAlias

from anel.env import Callback, Env, NodeId
from anel.internode.messages import REPLY, MessageType, body_of, pack_control, request_of
from anel.internode.poll import Poll, body
from anel.internode.requests import Requests
from anel.membership.membership import Membership
from anel.node.own_states import Feature, nodes_without

# A living node answers within a round trip. One that is cut off is asked in vain until it counts
# as dead, and holds up whoever waits for its answer for this long.
TIMEOUT_MS = 500
_NOBODY_WAITS = 0

Answerer: TypeAlias = Callable[[NodeId, bytes], bytes]
TRACE_TIMEOUT_MS = 1_000  # A living node keeps a trace at once; drivers wait for 2 s in all.


class DoorCalls:
    """Calls between the doors of one protocol: small, quick, and each at most once.

    Attributes:
        answerers: What answers a call from another node, by the door's name.
    """

    def __init__(self, env: Env, requests: Requests, membership: Membership) -> None:
        self._env = env
        self._requests = requests
        self._membership = membership
        self.answerers: dict[str, Answerer] = {}

    def ask(
        self, door: str, question: bytes, done: Callable[[dict[NodeId, bytes]], None]
    ) -> None:
        """Ask every living node; `done` takes what those answered that did in time."""
        peers = self._peers()
        if not peers:
            done({})
            return
        Poll(
            self._env,
            self._requests,
            peers,
            (MessageType.DOOR, (door, question)),
            read=body(bytes),
            timeout_ms=TIMEOUT_MS,
            done=done,
        )

    def tell(self, door: str, news: bytes, peers: Iterable[NodeId]) -> None:
        """Send a message to some nodes, without an answer."""
        message = pack_control(MessageType.DOOR, _NOBODY_WAITS, (door, news))
        for peer in peers:
            self._env.send(peer, message)

    def reach_all(self) -> bool:
        """Return whether every member that lives knows of such calls, and of what came with them."""
        peers = self._membership.live_peers()
        return not nodes_without(Feature.DOOR_CALLS, peers, self._membership)

    def count_peers(self) -> int:
        """Count the other members, dead or alive."""
        return len(self._membership.endpoints()) - 1

    def on_door(self, peer: NodeId, message: bytes) -> None:
        """Serve DOOR; a door that is not open yet answers nothing."""
        door, question = body_of(message, tuple[str, bytes])
        answerer = self.answerers.get(door)
        answer = b"" if answerer is None else answerer(peer, question)
        request = request_of(message)
        if request != _NOBODY_WAITS:
            self._env.send(peer, pack_control(MessageType.DOOR | REPLY, request, answer))

    def _peers(self) -> list[NodeId]:
        peers = self._membership.live_peers()
        older = nodes_without(Feature.DOOR_CALLS, peers, self._membership)
        return [peer for peer in peers if peer not in older] if older else peers


class SharedTraces:
    """What a node's doors hand to the others', and get from them.

    Attributes:
        when_came: Called with each trace that another node's door shared.
    """

    def __init__(self, env: Env, requests: Requests, membership: Membership) -> None:
        self._env = env
        self._requests = requests
        self._membership = membership
        self.when_came: list[Callable[[bytes], None]] = []

    def share(self, trace: bytes, done: Callback) -> None:
        """Send a door's trace to the other living nodes; `done` runs once they have it."""
        Poll(
            self._env,
            self._requests,
            self._membership.live_peers(),
            (MessageType.TRACE, trace),
            read=body(type(None)),
            timeout_ms=TRACE_TIMEOUT_MS,
            done=lambda _: done(),
        )

    def on_trace(self, peer: NodeId, message: bytes) -> None:
        """Serve TRACE."""
        for callback in self.when_came:
            callback(body_of(message, bytes))
        reply = pack_control(MessageType.TRACE | REPLY, request_of(message), None)
        self._env.send(peer, reply)
