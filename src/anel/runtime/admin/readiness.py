"""The readiness check for load balancers and rolling restarts.

A node is ready when it serves requests, every live peer knows of its current generation, its
ranges have been compared with the live replicas, and its clients have had time to reconnect. If
the next node were stopped any earlier, some clients would be left without a node. What its settings
declare must exist too (`anel.runtime.declared.creator`).

Failures of other nodes do not count against it. Once ready, it stays ready until it stops, its
store is damaged or it learns that it was passed, so that a restarting peer does not take this node
out of service too. The exception is a problem that needs an operator
(`anel.node.health.causes`).
"""

import json
from collections.abc import Callable

from anel.env import short
from anel.node.node import Node
from anel.runtime.net.local_socket import READY_ORDER

# cassandra-driver reconnects up to 2 s after it learns of a start, which itself takes a second.
CLIENTS_RETURN_MS = 5_000


class Readiness:
    """Tracks a node's readiness from its start until it stops.

    Args:
        serves: Returns whether the node's doors accept requests.
        declared: Returns which declared thing the node is waiting for, or "".
    """

    def __init__(
        self, node: Node, serves: Callable[[], bool], declared: Callable[[], str] = str
    ) -> None:
        self._declared = declared
        self._node = node
        self._serves = serves
        self._was_ready = False
        self._opened_ns = 0

    def opened(self) -> None:
        """Record the time at which the doors opened."""
        self._opened_ns = self._node.env.now_ns()

    def take_order(self, line: bytes, answer: Callable[[bytes], None]) -> bool:
        """Answer `anel ready` on the local socket; return False for other lines."""
        if is_asked := line.strip() == READY_ORDER:
            answer(json.dumps({"waits_for": self.lacks()}).encode())
        return is_asked

    def lacks(self) -> str:
        """Return why the node is not ready, or "" if it is."""
        node = self._node
        if node.is_ready and not node.serves_clients:
            return node.health.stoppage() or "the new ring is laying out its Raft groups"
        if not self._serves():
            waiting_for = node.joining.waiting_for
            return waiting_for or self._declared() or "the node is starting or stopping"
        if node.store.recovering:
            return "the node's store is being refilled after damage"
        if node.replica.bounds.lacks_serial:
            if obstacle := node.passed_node.obstacle:
                return f"the node was passed, and keeps its outdated serial rows: {obstacle}"
            return "the node was passed, and is copying its serial tables anew"
        if problem := node.health.stoppage():
            return problem
        if self._was_ready:
            return ""
        if lacking := self._declared():
            return lacking
        own = node.ring.view.member(node.settings.node)
        # A node that is out serves as a coordinator. Its return may have to wait for other nodes,
        # which a rolling restart would never start if it waited for this one.
        if own is None or not (own.tokens or own.node in node.ring.view.out):
            return "the node is joining its ring or leaving it"
        unheard = node.membership.unheard()
        if unheard:
            return f"node {short(unheard[0])} has not answered this node yet"
        if not node.anti_entropy.has_met_the_living:
            return "the node is comparing its rows with the other replicas"
        if node.settings.generation > 1 and len(node.ring.view.members) > 1:
            waited_ms = (node.env.now_ns() - self._opened_ns) // 1_000_000
            if waited_ms < CLIENTS_RETURN_MS:
                return "clients are reconnecting to the node"
        self._was_ready = True
        return ""
