"""Asks the other members whether this node is still one: who was taken out is told nothing.

    start      of a node that knows its ring from its last life: all members, a few times, until
               one has answered; again with each link that comes up before. The node serves
               meanwhile, for the others may be down as well
    beat       one member after another, for as long as the node lives

An answer is a member's view of the ring; `anel.ring.ring` finds out what it says of this node.
"""

from functools import partial

from anel.env import Env, Timer
from anel.ring.ring import Ring

FIRST_PAUSE_MS = 20  # An answer may meet a link that is not up yet. Doubled each time.
PAUSE_MS_MAX = 2_000


class MembershipCheck:
    """The questions of one node.

    Args:
        env: The node's world.
        ring: The node's ring.
    """

    def __init__(self, env: Env, ring: Ring) -> None:
        self._env = env
        self._ring = ring
        self._asked = 0
        self._has_begun = False
        self._timer: Timer | None = None

    def start(self) -> None:
        """Ask until one has answered."""
        self._has_begun = True
        self._ask(FIRST_PAUSE_MS)

    def link_up(self) -> None:
        """Ask anew, if nobody has answered yet."""
        if self._has_begun and not self._ring.is_confirmed:
            self.stop()
            self._ask(FIRST_PAUSE_MS)

    def _ask(self, pause_ms: int) -> None:
        if self._ring.is_confirmed or pause_ms > PAUSE_MS_MAX:
            return
        for node in self._ring.members:
            if node != self._ring.self_id:
                self._ring.pull(node)
        self._timer = self._env.set_timer(pause_ms, partial(self._ask, pause_ms * 2))

    def stop(self) -> None:
        """Ask no more."""
        if self._timer is not None:
            self._timer.cancel()

    def beat(self) -> None:
        """Ask the next member."""
        others = [node for node in self._ring.members if node != self._ring.self_id]
        if others:
            self._asked += 1
            self._ring.pull(others[self._asked % len(others)])
