"""The coordinator's view of the ring under Chord routing: ranges are looked up and cached.

::

    replicas      returns the replicas of a local or cached range, and otherwise none
    locate        calls back at once if the range is known, and otherwise after a lookup
    pull          fetches the view of a replica at another epoch; a new epoch empties the cache

The coordinator uses a `Router` in place of `anel.ring.ring.Ring`, with the same interface.
Every node serves the lookups of others, however it routes its own requests.

Source: CORRECTNESS 22; docs/design/ring-changes.md#routing-by-chord.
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

    Attributes:
        lookups: The number of finished lookups.
        hops: The number of nodes that those lookups asked.
        failures: Failed lookups, plus requests rejected because too many were waiting.
        waited: The number of requests that got their replicas after waiting for a lookup.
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
        """The number of requests that got their replicas without waiting for a lookup."""
        return max(0, self._told - self.waited)  # Requests that waited are in `_told` too.

    @property
    def known(self) -> int:
        """The number of cached ranges."""
        return 0 if self._known_ranges is None else len(self._known_ranges)

    # ------------------------------------------------------------------ what requests ask

    @property
    def epoch(self) -> int:
        return self._neighbourhood.epoch

    @property
    def token_map(self) -> KnownRanges:
        """The members and cached ranges of the current view; a new object in each epoch."""
        known = self._known_ranges
        if known is None or known.epoch != self._neighbourhood.epoch:
            known = self._known_ranges = KnownRanges(self._neighbourhood, KNOWN_RANGES_MAX)
        return known

    def replicas(self, token: int, placement: Placement) -> tuple[NodeId, ...]:
        """Return a token's replicas in preference order, or () if they are not known."""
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
        """Look up a token without using the cache, in order to show the route."""
        self._begin(token, placement, done)

    # ------------------------------------------------------------------ looking up

    def _go_on(self) -> None:
        """Start a lookup for each waiting request, or resume it if its range is now cached."""
        if self._is_going:
            return  # Re-entered from a callback; the running loop handles the new request.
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
