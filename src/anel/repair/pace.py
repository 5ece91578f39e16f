"""Limits the rate at which a node moves rows in the background, and slows it under load.

::

    each flow of repair, and each repair request from a peer  -- take -->  one queue

Each waiter measures how late its timer fires, which is the delay that a client would have seen.
While the loop is late, work is charged up to SLOWEST times its normal cost. The factor is
bounded so that repair always finishes, and a slice grows with the wait before it, so that repair
keeps its share of a loop whose turns are long.

Source: CORRECTNESS 23.
"""

from anel.env import Env
from anel.flow import Signal
from anel.limits import NS_PER_MS, NS_PER_S, SLICE_NS_MAX

_SAVED_NS = NS_PER_S // 16  # The most unused time to save up; more would allow large bursts.
_PORTION_NS = NS_PER_S // 16  # The cost of one reply: small, so that dozens can queue in time.
ON_TIME_NS = 2 * NS_PER_MS  # Allows for the timer's error and one slice of other work.
SLOWEST = 16
_WAIT_PER_SLICE = 4  # Background work gets a fifth of a busy loop.


def slice_after(waited_ns: int) -> int:
    """Return how long background work may run, after it has waited so long for others."""
    return min(max(waited_ns // _WAIT_PER_SLICE, SLICE_NS_MAX), SLOWEST * SLICE_NS_MAX)


class Pace:
    """The rate limiter that all background row transfers of a node share.

    Attributes:
        slice_ns: How long the work may run that was last allowed to start.
    """

    __slots__ = ("_bytes_per_s", "_env", "_free_at_ns", "_slowness", "slice_ns")

    def __init__(self, env: Env, bytes_per_s: int) -> None:
        self._env = env
        self._bytes_per_s = bytes_per_s
        self._free_at_ns = env.now_ns()
        self._slowness = 1.0
        self.slice_ns = SLICE_NS_MAX

    @property
    def portion_bytes(self) -> int:
        """The size limit of one reply, which shrinks when the node is busy."""
        return int(self._bytes_per_s / self._slowness) * _PORTION_NS // NS_PER_S

    def charge(self, size_bytes: int) -> None:
        """Charge for bytes that are sent now; the next caller waits for them."""
        self._spend(size_bytes * NS_PER_S // self._bytes_per_s)

    def take(self, size_bytes: int, wait_ms_max: int | None = None) -> Signal[None]:
        """Charge for bytes about to move, and for one slice of work.

        Args:
            size_bytes: 0 charges for the slice alone.
            wait_ms_max: Caps the wait, for work that a peer is waiting for. Later callers then
                wait longer.

        Returns:
            A signal that fires when the work may start.
        """
        self._spend(max(SLICE_NS_MAX, size_bytes * NS_PER_S // self._bytes_per_s))
        now_ns = self._env.now_ns()
        wait_ms = max(1, -((now_ns - self._free_at_ns) // NS_PER_MS))
        if wait_ms_max is not None:
            wait_ms = min(wait_ms, wait_ms_max)
        signal: Signal[None] = Signal()
        self._env.set_timer(wait_ms, lambda: self._go(signal, now_ns + wait_ms * NS_PER_MS))
        return signal

    def _spend(self, cost_ns: int) -> None:
        begins_ns = max(self._free_at_ns, self._env.now_ns() - _SAVED_NS)
        self._free_at_ns = begins_ns + int(cost_ns * self._slowness)

    def _go(self, signal: Signal[None], due_ns: int) -> None:
        late_ns = self._env.now_ns() - due_ns
        self._slowness = min(SLOWEST, max(1.0, late_ns / ON_TIME_NS))
        self.slice_ns = slice_after(late_ns)
        signal.fire(None)
