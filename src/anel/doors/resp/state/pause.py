"""CLIENT PAUSE on one node: decides which commands wait, and resumes their connections."""

from anel.doors.kit.backend import Backend
from anel.doors.kit.peer_calls import PeerCalls
from anel.env import Callback, NodeId, Timer

# Without these nobody could log in to end a pause.
_NEVER_PAUSED = ("auth", "hello", "client", "quit")


class Pause:
    """Holds back commands that have not started yet, until a timeout or CLIENT UNPAUSE.

    Attributes:
        is_on: Whether a pause is in effect. It holds back writes, and in mode ALL reads too.
        waiting: The callbacks that resume the waiting connections when the pause ends.
    """

    def __init__(self, backend: Backend, calls: PeerCalls) -> None:
        self._backend = backend
        self._timer: Timer | None = None
        self._until_ns = 0
        self._holds_reads = False
        self.is_on = False
        self.waiting: list[Callback] = []
        calls.functions |= {"pause": self._begin, "unpause": self._end}

    def holds(self, name: str, *, may_write: bool) -> bool:
        """Return whether a command must wait."""
        return self.is_on and (may_write or (self._holds_reads and name not in _NEVER_PAUSED))

    def _begin(self, _: NodeId, duration_ms: int, holds_reads: bool) -> None:
        """Start a pause; one that is under way can only become longer and stricter."""
        until_ns = self._backend.now_ns() + duration_ms * 1_000_000
        self.is_on = True
        self._holds_reads |= holds_reads
        if self._timer is None or until_ns > self._until_ns:
            if self._timer is not None:
                self._timer.cancel()
            self._until_ns = until_ns
            self._timer = self._backend.set_timer(duration_ms, self._end)

    def _end(self, _: NodeId | None = None) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = None
        self.is_on = self._holds_reads = False
        waiting, self.waiting = self.waiting, []
        for resume in waiting:
            # The pause may have run out while this node was away (CORRECTNESS 13).
            if not self._backend.door_calls.postpones(resume):
                self._backend.post(resume)
