"""Checks that this node is still a member of its ring, since a removed node is not notified.

After a restart the node pulls the ring view from all members, with backoff and whenever a link
comes up, until one replies; only a member whose reply is still awaited is not asked again. It serves
meanwhile, because the others may be down too. Later it polls one member after another, which also
makes up for lost replies. `anel.ring.ring` examines each view that comes back.
"""

from functools import partial

from anel.env import Env, Timer
from anel.ring.ring import Ring

FIRST_PAUSE_MS = 20  # Doubled each time. A pull ends at once if its link is not up yet.
PAUSE_MS_MAX = 2_000


class MembershipCheck:
    """Polls the other members for their ring view."""

    def __init__(self, env: Env, ring: Ring) -> None:
        self._env = env
        self._ring = ring
        self._asked = 0
        self._has_begun = False
        self._timer: Timer | None = None

    def start(self) -> None:
        """Poll all members with backoff, until one replies or the pause exceeds PAUSE_MS_MAX."""
        self._has_begun = True
        self._ask(FIRST_PAUSE_MS)

    def link_up(self) -> None:
        """Restart the polling if no member has replied yet."""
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
        if self._timer is not None:
            self._timer.cancel()

    def beat(self) -> None:
        """Poll the next member, round-robin."""
        others = [node for node in self._ring.members if node != self._ring.self_id]
        if others:
            self._asked += 1
            self._ring.pull(others[self._asked % len(others)])
