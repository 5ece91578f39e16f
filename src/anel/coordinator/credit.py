"""Slows this node's writes while a replica that still answers falls behind.

A write is answered at its quorum, so clients can outrun the slowest replica, whose link must
always be read. Once more than WRITE_CREDIT requests wait, and a replica acknowledges a write late,
the answers to further writes for it are held back a little. The doors' admission then takes in
less. A silent replica acknowledges nothing, and so slows nobody.

Source: docs/design/space.md#admission-control.
"""

from collections.abc import Iterable

from anel.env import Env, NodeId
from anel.limits import WRITE_LATE_MS

_LATE_NS = WRITE_LATE_MS * 1_000_000


class Credit:
    """Knows which replicas are behind.

    Attributes:
        behind: By replica, until when it counts as behind; empty in a healthy ring.
    """

    def __init__(self, env: Env) -> None:
        self._env = env
        self.behind: dict[NodeId, int] = {}

    def acknowledged(self, replica: NodeId, answered_ns: int) -> None:
        """Note the ack of a write whose client was answered at `answered_ns`."""
        now_ns = self._env.now_ns()
        if now_ns - answered_ns > _LATE_NS:
            self.behind[replica] = now_ns + _LATE_NS

    def is_used_up(self, replicas: Iterable[NodeId]) -> bool:
        """Return whether any of these replicas is behind."""
        now_ns = self._env.now_ns()
        self.behind = {node: until for node, until in self.behind.items() if until > now_ns}
        return any(node in self.behind for node in replicas)
