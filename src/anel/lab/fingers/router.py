"""The ring as requests see it where routing is by Chord: found hop by hop, and remembered.

::

    replicas      of a range that is known: this node's own, or found before; else none
    locate        the range is known: at once; else a look-up first, and the request waits
    a refusal     a replica at another epoch: the new view is pulled, and all is found anew

It takes the place of `anel.ring.ring.Ring` at the coordinator, which knows no difference. Every
node answers the look-ups of others, however it routes its own requests.

Source: CORRECTNESS 22; decision 0022.
"""

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from anel.env import Callback, Env, NodeId
from anel.internode.messages import REPLY, MessageType, body_of, pack_control, request_of
from anel.internode.requests import Requests
from anel.lab.fingers.known_ranges import KnownRanges
from anel.lab.fingers.lookup import FindReply, FindRequest, Found, Lookup, nearest, question_of
from anel.lab.fingers.neighbourhood import Neighbourhood, Placement
from anel.limits import KNOWN_RANGES_MAX, LOOKUPS_AT_ONCE, REQUESTS_IN_FLIGHT_MAX


class _Waiting(NamedTuple):
    """A request whose replicas are not known yet."""

    token: int
    placement: Placement
    then: Callback


class Router:
    """Finds replicas for the coordinator of one node.

    Args:
        env: The node's world.
        requests: Its requests under way.
        neighbourhood: Its own place in the ring.
        is_alive: What membership believes.

    Attributes:
        self_id: The node.
        lookups: How many look-ups have ended.
        hops: How many nodes they asked.
        failures: How many found nothing, and requests turned away since too many waited.
        waited: How many requests waited for a look-up and then knew their replicas.
    """

    def __init__(
        self,
        env: Env,
        requests: Requests,
        neighbourhood: Neighbourhood,
        *,
        is_alive: Callable[[NodeId], bool],
    ) -> None:
        self._env = env
        self._requests = requests
        self._neighbourhood = neighbourhood
        self._is_alive = is_alive
        self._known_ranges: KnownRanges | None = None
        self._waiting: deque[_Waiting] = deque()
        self._under_way = 0
        self._is_going = False
        self.self_id = neighbourhood.node
        self.lookups = 0
        self.hops = 0
        self.failures = 0
        self.waited = 0
        self._told = 0

    @property
    def hits(self) -> int:
        """How often requests were told replicas without waiting for a look-up."""
        return max(0, self._told - self.waited)  # Who waited is told afterwards.

    @property
    def known(self) -> int:
        """How many ranges are remembered."""
        return 0 if self._known_ranges is None else len(self._known_ranges)

    # ------------------------------------------------------------------ what requests ask

    @property
    def epoch(self) -> int:
        """Of the ring view that all answers are of."""
        return self._neighbourhood.epoch

    @property
    def token_map(self) -> KnownRanges:
        """What is known of that view; another object after each change."""
        known = self._known_ranges
        if known is None or known.epoch != self._neighbourhood.epoch:
            known = self._known_ranges = KnownRanges(self._neighbourhood, KNOWN_RANGES_MAX)
        return known

    def replicas(self, token: int, placement: Placement) -> tuple[NodeId, ...]:
        """List the replicas of a token, first copy first; none where they are not known."""
        found = self.token_map.find(token, placement)
        if found is None:
            return ()
        self._told += 1
        return found.replicas

    def locate(self, token: int, placement: Placement, then: Callback) -> None:
        """Call back once the replicas of a token are known, or cannot be found."""
        if self.token_map.find(token, placement) is not None:
            then()
        elif len(self._waiting) >= REQUESTS_IN_FLIGHT_MAX:
            self.failures += 1
            then()
        else:
            self._waiting.append(_Waiting(token, placement, then))
            self._go_on()

    def pull(self, peer: NodeId) -> None:
        """Ask a peer whose epoch differs for its view."""
        self._neighbourhood.pull(peer)

    def trace(self, token: int, placement: Placement, done: Callable[[Found], None]) -> None:
        """Look up a token, known or not, to show the way."""
        self._begin(token, placement, done)

    # ------------------------------------------------------------------ looking up

    def _go_on(self) -> None:
        """Begin look-ups for those that wait; what an earlier one found serves many."""
        if self._is_going:
            return  # A callback below asked for more: the loop sees to it.
        self._is_going = True
        try:
            while self._waiting and self._under_way < LOOKUPS_AT_ONCE:
                asked = self._waiting.popleft()
                if self.token_map.find(asked.token, asked.placement) is not None:
                    self.waited += 1
                    asked.then()
                else:
                    self._under_way += 1
                    self._begin(asked.token, asked.placement, partial(self._looked_up, asked))
        finally:
            self._is_going = False

    def _begin(self, token: int, placement: Placement, done: Callable[[Found], None]) -> None:
        Lookup(
            self._env,
            self._requests,
            self._neighbourhood,
            is_alive=self._is_alive,
            question=question_of(token, placement),
            done=done,
        ).start()

    def _looked_up(self, asked: _Waiting, found: Found) -> None:
        self._under_way -= 1
        self.lookups += 1
        self.hops += len(found.way)
        if found.range is None:
            self.failures += 1
        else:
            self.waited += 1
            self.token_map.add(asked.placement, found.range)
        asked.then()
        self._go_on()

    # ------------------------------------------------------------------ look-ups of others

    def on_route_find(self, peer: NodeId, message: bytes) -> None:
        """Serve ROUTE_FIND."""
        question = body_of(message, FindRequest)
        neighbourhood = self._neighbourhood
        found = neighbourhood.own_range(question.token, question.placement)
        nearer = (
            nearest(neighbourhood.contacts, question.token, self._is_alive)
            if found is None
            else ()
        )
        kind = MessageType.ROUTE_FIND | REPLY
        self._env.send(peer, pack_control(kind, request_of(message), FindReply(found, nearer)))
