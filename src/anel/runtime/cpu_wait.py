"""Measures how long the event loop waits for a processor, and stretches timeouts to match.

On a machine with far more runnable processes than cores, every node is slow and none has
failed. Timeouts of their usual length would refuse requests and depose one leader after
another. The kernel knows how long a thread was runnable without running, which distinguishes
this case from a dead peer, a cut link or a slow disk.

Source: docs/design/space.md#timeouts-on-a-busy-machine.
"""

from collections.abc import Callable

from anel.runtime.machine import Machine

_WINDOW_NS = 1_000_000_000
# Load can only be measured while the node computes, so the measurement decays slowly.
_HALF_LIFE_NS = 60_000_000_000
_SLOWDOWN_TOLERATED = 2  # The normal timeouts tolerate a slowdown by this factor.


class CpuWait:
    """Measures how much CPU contention slows the calling thread, as a factor for timeouts.

    Args:
        stretch_max: The upper limit of the factor.
        on_change: Receives the factor whenever it changes.

    Attributes:
        stretch: The current factor; 1 unless the machine is overloaded.
    """

    def __init__(
        self, machine: Machine, stretch_max: int, on_change: Callable[[int], None]
    ) -> None:
        self._machine = machine
        self._stretch_max = stretch_max
        self._on_change = on_change
        # The first window includes the thread's startup, which is all computation.
        self._since_ns = machine.now_ns() - sum(machine.thread_times_ns())
        self._waited_ns = 0
        self._slowdown = 1.0
        self.stretch = 1

    def sample(self) -> None:
        """Update the factor if a second has passed. Call this several times a second."""
        now_ns = self._machine.now_ns()
        window_ns = now_ns - self._since_ns
        if window_ns < _WINDOW_NS:
            return
        _, waited_ns = self._machine.thread_times_ns()
        waited_ns = max(waited_ns, self._waited_ns)  # It is 0 if it could not be read.
        measured = window_ns / max(window_ns - (waited_ns - self._waited_ns), 1)
        self._since_ns, self._waited_ns = now_ns, waited_ns
        remembered = self._slowdown * 0.5 ** (window_ns / _HALF_LIFE_NS)
        greatest = (self._stretch_max + 1) * _SLOWDOWN_TOLERATED
        self._slowdown = min(max(measured, remembered), greatest)
        stretch = min(max(round(self._slowdown / _SLOWDOWN_TOLERATED), 1), self._stretch_max)
        if stretch != self.stretch:
            self.stretch = stretch
            self._on_change(stretch)
