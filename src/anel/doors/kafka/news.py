"""Tells all nodes that a log, a group or a topic has changed, so that waiting requests go on."""

from collections.abc import Awaitable, Callable, Sequence

from anel.doors.kafka.cluster import DOOR
from anel.doors.kit.backend import Backend
from anel.doors.kit.peer_calls import PeerCalls, broadcast
from anel.doors.kit.watches import LongPoll, Watches
from anel.env import Callback
from anel.flow import Flow, Signal

_CHANGED = "changed"  # Between nodes: never change.
# The door opens for its first client, and other nodes subscribe to it only at their next renewal.
_UNSUBSCRIBED_NS = 10_000_000_000


def announce(backend: Backend, key: bytes) -> None:
    """Notify every node; for callers, such as the sweeper, whose own door may be closed."""
    broadcast(DOOR, backend.door_calls, _CHANGED, key)


class News:
    """One node's end of these notifications, which may be lost, late or spurious.

    Attributes:
        watches: For `LongPoll`.
        listeners: Called with each key that has changed, before its polls are woken.
    """

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self.listeners: list[Callable[[bytes], None]] = []
        calls = PeerCalls(DOOR, backend.door_calls)
        self.watches = Watches(backend, calls, on_written=self._tell_listeners)
        calls.functions[_CHANGED] = lambda _, key: self.watches.wake([key])
        self._opened_ns = backend.now_ns()

    def notify(self, key: bytes) -> None:
        """Notify the nodes that wait for a key, also when a write's outcome is unknown."""
        if self._backend.now_ns() - self._opened_ns < _UNSUBSCRIBED_NS:
            announce(self._backend, key)
        else:
            self._tell_listeners(key)
            self.watches.notify([key])

    async def wait_for(
        self,
        keys: Sequence[bytes],
        attempt: Callable[[], Awaitable[bool]],
        timeout_ms: int,
        when_gone: Callable[[Callback], None],
    ) -> None:
        """Make an attempt now and after each change of a key, until one succeeds or time is up."""
        ended: Signal[bool | Exception | None] = Signal()

        def begin(done: Callable[[bool | Exception | None], None]) -> None:
            async def run() -> None:
                outcome: bool | Exception | None
                try:
                    outcome = await attempt() or None
                except Exception as error:  # noqa: BLE001 - It is raised again below.
                    outcome = error
                done(outcome)
                if outcome is None:
                    when_gone(poll.cancel)

            Flow(self._backend, run)

        poll = LongPoll[bool | Exception](
            self.watches, keys, begin, ended.fire, timeout_ms=timeout_ms, group=None
        )
        poll.start()
        if isinstance(outcome := await ended, Exception):
            raise outcome

    def _tell_listeners(self, key: bytes) -> None:
        for listener in self.listeners:
            listener(key)
