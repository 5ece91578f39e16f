"""Traces a key's route by Chord's fingers, for comparison with the real one-hop route.

    trace    on the node that the user asks: start at its closest position before the key, ask
             each position's node for the next hop, and time every reply
    step     on every node: compute the next hop from one of its positions

The messages are real, and each node computes its step from its own token map
(`anel.lab.chord.positions`). Tracing has no effect on ownership.

Source: Stoica et al., "Chord" (SIGCOMM 2001), section 4, iterative look-ups; the chapter,
figure 05-04.
"""

from collections.abc import Callable
from typing import Annotated, NamedTuple

import msgspec

from anel.data.token import TOKEN_BITS
from anel.env import Env, NodeId, short
from anel.errors import ConfigurationError, InvalidRequest, NotReady, RequestFailed
from anel.internode.messages import REPLY, MessageType, body_of, pack_control, request_of
from anel.internode.poll import Poll, Replies, body
from anel.internode.requests import Requests
from anel.lab.chord.positions import Hop, Positions
from anel.ring.ring import Ring

STEP_TIMEOUT_MS = 500
GONE = "the node there has no such vnode any more"


class StepRequest(msgspec.Struct, array_like=True):
    """Asks for the next hop for a key from one of the receiver's positions."""

    position: int
    key: Annotated[int, msgspec.Meta(ge=0)]
    bits: Annotated[int, msgspec.Meta(ge=1, le=TOKEN_BITS)]


class Reply(msgspec.Struct, array_like=True):
    """The reply to `StepRequest`: the next hop, and the finger used (0 at the key's owner)."""

    entry: int
    position: int
    node: bytes
    is_owner: bool


class Visit(NamedTuple):
    """One hop of a traced route.

    Attributes:
        position: The identifier of the vnode that was asked.
        node: The vnode's owner.
        entry: The finger that the previous hop used; 0 for the first hop.
        took_us: The round-trip time; 0 for the tracing node itself.
    """

    position: int
    node: NodeId
    entry: int
    took_us: int


class Trace(NamedTuple):
    """A traced route.

    Attributes:
        key: The key's identifier.
        bits: The width of identifiers.
        visits: The hops of the finger route, from its start to the owner.
        one_hop: The direct request to a replica, for comparison; None if it got no answer.
        failure: Why the route breaks off at its last visit; empty if it reaches the owner.
    """

    key: int
    bits: int
    visits: list[Visit]
    one_hop: Visit | None
    failure: str = ""


type Traced = Callable[[Trace | RequestFailed], None]


class RouteTracer:
    """Traces routes, and answers the steps of other nodes' traces."""

    def __init__(self, env: Env, requests: Requests, ring: Ring, node: NodeId) -> None:
        self._env = env
        self._requests = requests
        self._ring = ring
        self._node = node
        self._positions: Positions | None = None
        self._of: object = None

    def trace(
        self,
        token: int,
        bits: int,
        done: Traced,
        start: int | None = None,
        replica: NodeId | None = None,
    ) -> None:
        """Trace the route to a token, from the vnode at `start` or from this node's nearest.

        The direct request goes to `replica`, or else to the token's owner.

        Raises:
            InvalidRequest: No vnode has the identifier `start`.
            ConfigurationError: The ring's vnodes do not fit identifiers of `bits` bits.
        """
        positions = self._view(bits)
        key = positions.identifier_of(token)
        if start is None:
            start = positions.entry_of(self._node, key)
        if start is None:
            done(NotReady("this node has no vnode yet; ask again when it has joined"))
            return
        node = positions.node_at(start)
        if node is None:
            raise InvalidRequest(f"no vnode has the identifier {start} of {bits} bits")
        _Walk(self, positions, key, replica, done).arrive(Visit(start, node, 0, 0))

    def on_route_step(self, peer: NodeId, message: bytes) -> None:
        """Serve ROUTE_STEP."""
        asked = body_of(message, StepRequest)
        try:
            reply = self.step(asked)
        except ConfigurationError:  # The asking node's ring has other vnodes than this one's.
            reply = None
        kind = MessageType.ROUTE_STEP | REPLY
        body = [] if reply is None else [reply]
        self._env.send(peer, pack_control(kind, request_of(message), body))

    def step(self, asked: StepRequest) -> Reply | None:
        """Compute the next hop, or return None if this node does not own the vnode."""
        positions = self._view(asked.bits)
        if positions.node_at(asked.position) != self._node:
            return None
        hop = positions.step(asked.position, asked.key)
        return Reply(hop.entry, hop.position, hop.node, hop.is_owner)

    def ask(
        self, visit: Hop, question: StepRequest, done: Callable[[Reply | str, int], None]
    ) -> None:
        """Ask a node for the next hop of a route.

        `done` gets the reply or an error text, and the elapsed time in microseconds.
        """
        began = self._env.now_ns()
        if visit.node == self._node:
            done(self.step(question) or GONE, 0)
            return

        def answered(replies: Replies[list[Reply]]) -> None:
            took_us = (self._env.now_ns() - began) // 1_000
            found = replies.get(visit.node)
            if found is None:
                done(f"node {short(visit.node)} does not answer", took_us)
                return
            done(found[0] if found else GONE, took_us)

        Poll(
            self._env,
            self._requests,
            [visit.node],
            (MessageType.ROUTE_STEP, question),
            read=body(list[Reply]),
            timeout_ms=STEP_TIMEOUT_MS,
            done=answered,
        )

    def _view(self, bits: int) -> Positions:
        token_map = self._ring.token_map
        if self._positions is None or self._of is not token_map or self._positions.bits != bits:
            self._positions, self._of = Positions.of(token_map, bits), token_map
        return self._positions


class _Walk:
    """A trace in progress."""

    def __init__(
        self,
        tracer: RouteTracer,
        positions: Positions,
        key: int,
        replica: NodeId | None,
        done: Traced,
    ) -> None:
        self._tracer = tracer
        self._positions = positions
        self._key = key
        self._replica = replica
        self._done = done
        self._visits: list[Visit] = []

    def arrive(self, visit: Visit) -> None:
        """Record the next hop and ask its node for the following one."""
        self._visits.append(visit)
        if len(self._visits) > self._positions.bits + 2:
            self._end("the tables of the nodes disagree; ask again when the ring is stable")
            return
        hop = Hop(visit.entry, visit.position, visit.node, is_owner=False)
        self._tracer.ask(hop, self._question(visit.position), self._told)

    def _question(self, position: int) -> StepRequest:
        return StepRequest(position, self._key, self._positions.bits)

    def _told(self, reply: Reply | str, took_us: int) -> None:
        if isinstance(reply, str):
            self._end(reply)
            return
        self._visits[-1] = self._visits[-1]._replace(took_us=took_us)
        if reply.entry == 0:
            self._go_straight(self._visits[-1])
        else:
            self.arrive(Visit(reply.position, NodeId(reply.node), reply.entry, 0))

    def _go_straight(self, owner: Visit) -> None:
        """Ask a replica directly, as every client request does."""
        node = self._replica or owner.node
        position = self._positions.entry_of(node, self._key)
        target = owner if position is None else Visit(position, node, 0, 0)

        def told(reply: Reply | str, took_us: int) -> None:
            straight = (
                None if isinstance(reply, str) else target._replace(entry=0, took_us=took_us)
            )
            self._done(Trace(self._key, self._positions.bits, self._visits, straight))

        hop = Hop(0, target.position, target.node, is_owner=True)
        self._tracer.ask(hop, self._question(target.position), told)

    def _end(self, why: str) -> None:
        way = " -> ".join(str(visit.position) for visit in self._visits)
        failure = f"the route {way} ends there: {why}"
        self._done(Trace(self._key, self._positions.bits, self._visits, None, failure))
