"""Makes a node's work wait while its schema and its roles may be outdated.

`anel.node.returning.catch_up` decides when the gate closes and opens.

Source: CORRECTNESS 13; docs/design/late-requests.md#the-gate.
"""

from collections.abc import Callable

from anel.env import Callback, Env
from anel.limits import HARMLESS_PAUSE_MS, NS_PER_MS
from anel.pauses import Pause, PauseDetector

_HARMLESS_PAUSE_NS = HARMLESS_PAUSE_MS * NS_PER_MS
_FOREVER_NS = 1 << 63


class Gate:
    """The postponed work, and the numbered signs of an absence that came before each piece.

    An overloaded node may pause again and again. But a request need not see changes that were made
    after it arrived, so it waits only for the signs that came before it.

    Attributes:
        open_until_ns: Up to this `uptime_ns`, `postpones` is false, so a request need not ask.
        is_watched: Whether a timer calls `look`. Until then the node has no clients.
        when_paused: Called after a pause in which clients may have turned to other nodes.
    """

    def __init__(self, env: Env, pauses: PauseDetector) -> None:
        self._env = env
        self.pauses = pauses
        self.uptime_ns = env.uptime_ns
        self.open_until_ns = _FOREVER_NS
        self.is_watched = False
        self.when_paused: list[Callable[[Pause], None]] = []
        self.latest_sign = 0
        self._sign_before: dict[Callback, int] = {}
        self._is_catching_up = False
        self._holders: set[object] = set()

    def postpones(self, resume: Callback) -> bool:
        """Return whether work must wait for the log; if so, `resume` is called when it may go on."""
        self.look()
        if self._is_open:
            return False
        self._sign_before[resume] = self.latest_sign
        return True

    @property
    def is_away(self) -> bool:
        """Whether work would have to wait; unlike `postpones`, this begins nothing."""
        return self.uptime_ns() > self.open_until_ns

    def look(self) -> None:
        """Note that the node runs. If it has paused, the gate closes."""
        if self.is_watched:
            now_ns = self.uptime_ns()
            self.pauses.check()
            if self._is_open:
                self.open_until_ns = now_ns + _HARMLESS_PAUSE_NS

    def hold(self, holder: object) -> None:
        """Postpone work until every holder has called `release`, even if the node was not away."""
        self._holders.add(holder)
        self.open_until_ns = 0

    def release(self, holder: object) -> None:
        if holder in self._holders:
            self._holders.remove(holder)
            self._resume_if_open()

    def close(self) -> None:
        """Postpone work until the node has read the log."""
        self._is_catching_up, self.open_until_ns = True, 0

    def open(self) -> None:
        """End the wait for the log."""
        self._is_catching_up = False
        self._resume_if_open()

    def resume(self, sign: int) -> None:
        """Resume the work that arrived before any later sign, unless the gate is held."""
        if self._holders:
            return
        for resume in [each for each, before in self._sign_before.items() if before <= sign]:
            del self._sign_before[resume]
            self._env.post(resume)

    @property
    def _is_open(self) -> bool:
        return not (self._is_catching_up or self._holders)

    def _resume_if_open(self) -> None:
        if self._is_open:
            due_ns = self.pauses.checked_ns + _HARMLESS_PAUSE_NS
            self.open_until_ns = due_ns if self.is_watched else _FOREVER_NS
            self.resume(self.latest_sign)
