"""Chooses the route of each link: direct, or through a helper while the direct one is cut.

    a peer is silent    try the present route
    no answer           try the direct route and a few helpers as well
    one of them passes  ping the peer over the link, and try that route and the present one again
    it passes again     give the ping and the present route time to answer
    still no answer     move the link to the best route that has passed
    while it is relayed try the direct route each second, and return after enough passes in a row

A trial is a handshake on a connection of its own. Between overloaded nodes, any trial may be the
first to pass. But a ping over an open link needs fewer turns of each node than a trial that begins
after it, so their link stays where it is. A helper relays only to peers that it reaches directly,
so no route has a loop.

Both hops use TLS if the dialling node has it, with no fallback. A link on a new route has a higher
number, and the peer then closes the older connections, so what a paused helper still holds never
follows newer messages.

Source: Alfatafta et al., "Toward a Generic Fault Tolerance Technique for Partial Network
Partitioning" (OSDI 2020); docs/design/health.md#relayed-links.
"""

import logging
from collections import Counter
from collections.abc import Callable
from functools import partial
from zlib import crc32

from anel.env import NodeId, Timer, short
from anel.internode.messages import MessageType
from anel.internode.poll import Poll, body
from anel.limits import NS_PER_MS
from anel.membership.detector import Ack, Ping
from anel.membership.endpoint import Standing
from anel.node.parts import NodeParts
from anel.ring.ring_view import RingView

HEAD_START_MS = (
    200  # Most silences are a pause of the peer, and should cost the helpers nothing.
)
LAST_CHANCE_MS = 300  # As long as a probe waits.
PING_MS_MAX = 30_000  # It must outlast its search, however slow the trials are.
REST_MS = 500  # Between two searches for one peer, since each trial may cost a TLS handshake.
HELPERS_TRIED_MAX = 3  # In one search. The next search tries others.
RETURN_TRIAL_MS = 1_000
# The passes in a row that bring a link back. If it was cut again within FLAPPING_MS of its
# return, it needs more, so that a link that flaps stays with its helper.
PASSES_NEEDED = 3
PASSES_NEEDED_IF_FLAPPING = 15
FLAPPING_MS = 60_000
_FLAPPING_NS = FLAPPING_MS * NS_PER_MS
_CALL = "relayed"

_log = logging.getLogger("anel.node")


class Relays:
    """The routes of one node's links.

    Attributes:
        helpers: The helper of each peer whose link is relayed.
        changes: How often a link has changed its route.
    """

    def __init__(self, node: NodeParts) -> None:
        self._node = node
        self._own = node.settings.node
        self.env = node.env
        self.membership = node.membership
        self.helpers: dict[NodeId, NodeId] = {}
        self.changes = 0
        self._searches: dict[NodeId, _Search] = {}
        self._returns: dict[NodeId, _Return] = {}
        self._returned_ns: dict[NodeId, int] = {}
        # How often each helper was tried since a peer was last reached.
        self._tried: dict[NodeId, Counter[NodeId]] = {}
        node.membership.detector.when_silent = node.groups.when_silent = self.doubt
        node.door_calls.answerers[_CALL] = self._on_call
        node.ring.listeners.append(self._ring_changed)

    def in_use(self) -> dict[NodeId, NodeId]:
        """Return the helper of each live peer whose relayed link is open."""
        return {
            peer: helper
            for peer, helper in self.helpers.items()
            if self.membership.is_alive(peer) and self.env.is_linked(peer)
        }

    # Events from the node.

    def doubt(self, peer: NodeId) -> None:
        """Look for a better route to a peer that has been silent for too long."""
        if (search := self._searches.get(peer)) is not None:
            search.is_wanted_again = True
        elif peer != self._own and self.membership.is_alive(peer):
            self._searches[peer] = search = _Search(self, peer)
            search.begin()

    def link_up(self, peer: NodeId) -> None:
        """Notify the other end of a relayed link, since most cuts affect both directions."""
        if peer in self.helpers:
            self._node.door_calls.tell(_CALL, b"", [peer])

    def _on_call(self, peer: NodeId, _news: bytes) -> bytes:
        self.doubt(peer)
        return b""

    def _ring_changed(self, view: RingView) -> None:
        self._keep_only([each.node for each in view.everyone])

    def stop(self) -> None:
        self._keep_only([])

    def _keep_only(self, peers: list[NodeId]) -> None:
        for peer in {**self._searches, **self.helpers, **self._returned_ns, **self._tried}:
            if peer in peers:
                continue
            if (search := self._searches.pop(peer, None)) is not None:
                search.cancel()
            if (trials := self._returns.pop(peer, None)) is not None:
                trials.cancel()
            for by_peer in (self.helpers, self._returned_ns, self._tried):
                by_peer.pop(peer, None)

    # Called by searches and returns.

    def alternatives(self, peer: NodeId) -> list[NodeId | None]:
        """Choose the routes to try beside the present one, the best first; None is the direct one."""
        present, tried = self.helpers.get(peer), self._tried.setdefault(peer, Counter())
        able = [
            each.node
            for each in self.membership.endpoints()
            if each.standing is Standing.ALIVE
            and each.node not in (self._own, peer, present)
            and each.node not in self.helpers
            and self.env.is_linked(each.node)
        ]
        able = self._ranked(able, peer)
        chosen = sorted(able, key=tried.__getitem__)[:HELPERS_TRIED_MAX]
        tried.update(chosen)
        routes: list[NodeId | None] = [] if present is None else [None]
        return routes + [helper for helper in able if helper in chosen]

    def _ranked(self, helpers: list[NodeId], peer: NodeId) -> list[NodeId]:
        """Sort helpers so that those in the datacenter of either end come first.

        The checksum spreads links over their helpers, and is the same at both ends.
        """
        sites = {each.node: each.location.datacenter for each in self._node.ring.view.everyone}
        near, ends = (
            (sites.get(self._own), sites.get(peer)),
            b"".join(sorted((self._own, peer))),
        )
        return sorted(
            helpers, key=lambda each: (sites.get(each) not in near, crc32(ends + each))
        )

    def ping(self, peer: NodeId, done: Callable[[bool], None]) -> None:
        """Find out whether a peer answers over its link."""

        def on_replies(acks: dict[NodeId, Ack]) -> None:
            if peer in acks:
                self.membership.hear(peer, acks[peer].news)
            done(peer in acks)

        Poll(
            self.env,
            self._node.requests,
            [peer],
            (MessageType.PING, Ping([])),
            read=body(Ack),
            timeout_ms=PING_MS_MAX,
            done=on_replies,
        )

    def reached(self, peer: NodeId) -> None:
        self._tried.pop(peer, None)

    def end_search(self, peer: NodeId) -> None:
        if self._searches.pop(peer).is_wanted_again:
            self.doubt(peer)

    def move(self, peer: NodeId, helper: NodeId | None, *, is_working: bool) -> None:
        """Change the route of a link; `is_working` if the present one still delivers."""
        now_ns = self.env.now_ns()
        if (trials := self._returns.pop(peer, None)) is not None:
            trials.cancel()
        if helper is None:
            del self.helpers[peer]
            self._returned_ns[peer] = now_ns
            _log.info("the link to node %s is direct again", short(peer))
        else:
            if trials is not None:
                needed = trials.needed
            elif now_ns < self._returned_ns.get(peer, -_FLAPPING_NS) + _FLAPPING_NS:
                needed = PASSES_NEEDED_IF_FLAPPING
            else:
                needed = PASSES_NEEDED
            self.helpers[peer] = helper
            self._returns[peer] = _Return(self, peer, needed)
            _log.warning(
                "the link to node %s is relayed by node %s", short(peer), short(helper)
            )
        self.changes += 1
        if (search := self._searches.get(peer)) is not None:
            search.rest()  # Its trials have judged the former route.
        self.membership.detector.links.forget(peer)
        self.env.set_route(peer, helper, is_working=is_working)


class _Search:
    """One comparison of a link's present route with others.

    Attributes:
        is_wanted_again: The peer was doubted meanwhile, so another search follows this one.
    """

    def __init__(self, relays: Relays, peer: NodeId) -> None:
        self._relays, self._env, self._peer = relays, relays.env, peer
        self._present = relays.helpers.get(peer)
        self._others: list[NodeId | None] = []
        self._passed: list[NodeId | None] = []
        self._failures = 0
        self._began_ns = 0
        self._timer: Timer | None = None
        self._is_over = False
        self.is_wanted_again = False

    def begin(self) -> None:
        self._timer = self._env.set_timer(self._stretched(HEAD_START_MS), self._try_others)
        self._try_present()

    def cancel(self) -> None:
        self._is_over = True
        if self._timer is not None:
            self._timer.cancel()

    def rest(self) -> None:
        """End the search, and keep the next one from beginning for a while."""
        self.cancel()
        self._timer = self._env.set_timer(REST_MS, partial(self._relays.end_search, self._peer))

    def _try_present(self) -> None:
        self._env.try_route(self._peer, self._present, self._on_present)

    def _on_present(self, has_passed: bool) -> None:
        if has_passed and not self._is_over:
            self._relays.reached(self._peer)
            self.rest()

    def _try_others(self) -> None:
        self._began_ns = self._env.now_ns()
        self._others = self._relays.alternatives(self._peer)
        for route in self._others:
            self._env.try_route(self._peer, route, partial(self._on_other, route))
        if not self._others:
            self.rest()

    def _on_other(self, route: NodeId | None, has_passed: bool) -> None:
        if self._is_over:
            return
        if not has_passed:
            self._failures += 1
            if self._failures == len(self._others):
                self.rest()
            return
        self._passed.append(route)
        if len(self._passed) == 1:
            # The peer may have started or resumed since the first trial.
            self._relays.ping(self._peer, self._on_present)
            self._try_present()
            self._env.try_route(self._peer, route, self._on_repeated)

    def _on_repeated(self, has_passed: bool) -> None:
        if self._is_over:
            return
        if not has_passed:
            self.is_wanted_again = True
            self.rest()
            return
        # On a slow network or machine, the present route gets as much longer as the other one took.
        took_ms = (self._env.now_ns() - self._began_ns) // NS_PER_MS
        wait_ms = self._stretched(LAST_CHANCE_MS) + took_ms
        self._timer = self._env.set_timer(wait_ms, self._choose)

    def _choose(self) -> None:
        best = min(self._passed, key=self._others.index)
        self._relays.reached(self._peer)
        self._relays.move(self._peer, best, is_working=False)

    def _stretched(self, wait_ms: int) -> int:
        return wait_ms * self._relays.membership.detector.stretch


class _Return:
    """Tries the direct route of a relayed link, until it has passed `needed` times in a row."""

    def __init__(self, relays: Relays, peer: NodeId, needed: int) -> None:
        self._relays, self._env, self._peer = relays, relays.env, peer
        self.needed = needed
        self._passes = 0
        self._is_over = False
        self._timer = self._env.set_timer(RETURN_TRIAL_MS, self._try)

    def cancel(self) -> None:
        self._is_over = True
        self._timer.cancel()

    def _try(self) -> None:
        self._relays.doubt(self._peer)  # Its helper may have gone silent.
        self._env.try_route(self._peer, None, self._on_trial)

    def _on_trial(self, has_passed: bool) -> None:
        if self._is_over:
            return
        self._passes = self._passes + 1 if has_passed else 0
        is_linked = self._env.is_linked(self._peer)
        if self._passes >= (self.needed if is_linked else 1):
            self._relays.move(self._peer, None, is_working=is_linked)
        else:
            self._timer = self._env.set_timer(RETURN_TRIAL_MS, self._try)
