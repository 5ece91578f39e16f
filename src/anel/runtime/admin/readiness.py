"""Whether a node is ready to stand in for another, for load balancers and rolling restarts.

It serves, every living peer knows of this start, its ranges were compared with those of the living
replicas, and clients that lost it have had the time to return: if the next node stopped before,
some clients would know of no node at all.

What is wrong with other nodes is not held against it, and once it was ready it stays so until it
stops or its store is damaged: a peer that restarts must not take this node from its clients as well.
The exception is a problem that does not pass until an operator acts (`anel.runtime.admin.problems`).
"""

from collections.abc import Callable

from anel.env import short
from anel.node.node import Node
from anel.runtime.admin.problems import problems_of

# cassandra-driver connects again up to 2 s after it heard of a start, which takes a second itself.
CLIENTS_RETURN_MS = 5_000


class Readiness:
    """The readiness of one start of a node.

    Args:
        node: The node.
        serves: Whether its doors take requests.
    """

    def __init__(self, node: Node, serves: Callable[[], bool]) -> None:
        self._node = node
        self._serves = serves
        self._was_ready = False
        self._opened_ns = 0

    def opened(self) -> None:
        """The doors have opened."""
        self._opened_ns = self._node.env.now_ns()

    def lacks(self) -> str:
        """Say what the node waits for; empty: it is ready."""
        node = self._node
        if not self._serves():
            waiting_for = node.admission.waiting_for
            return waiting_for or "the node is starting or stopping"
        if node.store.recovering:
            return "the node's store is being refilled after damage"
        for problem in problems_of(node):
            if problem.stops_service:
                return f"{problem.text}; {problem.remedy}"
        if self._was_ready:
            return ""
        own = node.ring.view.member(node.settings.node)
        if own is None or not own.tokens:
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
