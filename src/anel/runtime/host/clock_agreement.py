"""Says when a node must not date data by its own wall clock, because most peers have another time.

A leader's clock is confirmed by its group (`anel.raft.heartbeat`). But the node that takes a plain CQL
write computes its expiry itself, and a hint would bring that to the others after the correction.

Peers show a disagreement by refusing their links. That takes a moment, so after a step the node also
doubts its clock until half of the others have answered it, or the refusals must have come.

Source: CORRECTNESS 9; docs/design/write-and-read.md#clock-steps.
"""

from functools import partial

from anel.node.node import Node
from anel.runtime.host.shared_clock import SharedClock
from anel.runtime.net.transport import DIAL_TIMEOUT_S, Transport

_CALL = "clock-agreement"
_DOUBT_MS_MAX = int(DIAL_TIMEOUT_S * 1_000)  # A broken link is dialled again at once.


class ClockAgreement:
    """Compares one node's wall clock with its peers'."""

    def __init__(self, node: Node, transport: Transport, shared: SharedClock) -> None:
        self._node, self._transport, self._shared = node, transport, shared
        self._steps = node.clock.steps.count()
        self._missing_answers = self._doubt_ends_ns = 0
        # A frame is accepted only if its clock is not ahead, so a round trip shows agreement.
        node.door_calls.answerers[_CALL] = lambda *_: b"agreed"

    def doubt(self) -> str:
        """Return why this node's clock may be wrong, or "" if there is no reason to think so."""
        self.look()
        if self._missing_answers > 0 and self._node.env.now_ns() < self._doubt_ends_ns:
            return "this node's clock has just stepped"
        conflicts = self._transport.clock_conflicts()
        if conflicts and 2 * sum(not it.is_lead for it in conflicts) > self._count_members():
            return "this node's clock differs from those of most other nodes (anel status)"
        return ""

    def look(self) -> None:
        """Ask the peers if the clock has stepped since the last call."""
        node = self._node
        if (steps := node.clock.steps.count()) == self._steps:
            return
        self._steps = steps
        if not node.ring.is_formed or self._shared.is_majority():
            return
        self._missing_answers = self._count_members() // 2
        self._doubt_ends_ns = node.env.now_ns() + _DOUBT_MS_MAX * 1_000_000
        answered = partial(self._on_answer, steps)
        for peer in node.door_calls.live_peers():
            node.door_calls.ask_one(_CALL, b"", peer, _DOUBT_MS_MAX, answered)

    def _on_answer(self, steps: int, reply: bytes) -> None:
        if reply and steps == self._steps:
            self._missing_answers -= 1

    def _count_members(self) -> int:
        return len(self._node.ring.members)
