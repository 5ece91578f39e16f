"""The loop that watches and stops child processes, for `anel up` and `anel node --processes`.

One thread waits on one selector. Signals and exits of children wake it through a socket pair.
"""

import contextlib
import signal
import socket
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from selectors import EVENT_READ, DefaultSelector

from anel.supervisors.member import STOPPED, Member

SLOW_STOP_SECONDS = 5.0  # Requests have three seconds to finish, and most disks need less.
STOP_SECONDS_MAX = 60.0  # A store closes slowly on a busy machine; one that hangs never does.
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
_STOPPING_PAUSE_SECONDS = 0.05


class Supervision[M: Member](ABC):
    """The base class of supervisors, which run nodes until a signal or command stops them.

    A second signal kills the nodes.
    """

    def __init__(self, members: list[M], say: Callable[[str], None]) -> None:
        self.members = members
        self._say = say
        self._selector = DefaultSelector()
        self._stopping_since: float | None = None
        self._is_stop_slow = False
        self._forced = False
        self._all_drained = True
        self._wake_reader, self._wake_writer = socket.socketpair()
        for end in (self._wake_reader, self._wake_writer):
            end.setblocking(False)
        self._selector.register(self._wake_reader, EVENT_READ, self._woken)

    @abstractmethod
    def _sleep_s_max(self) -> float | None:
        """Return how many seconds the loop may sleep, or None to sleep until it is woken."""

    @abstractmethod
    def _on_stopping(self) -> None:
        """Called when stopping begins, before the members are drained."""

    @abstractmethod
    def _names(self, members: list[M]) -> str:
        """Return the names of some members for use in messages."""

    def wake(self) -> None:
        """Wake the loop; safe to call from any thread."""
        with contextlib.suppress(BlockingIOError):
            self._wake_writer.send(b"\0")

    def _supervise(self, begin: Callable[[], None], look: Callable[[], None]) -> None:
        """Call `begin`, then `look` after each event, until a stop has ended all members."""
        before = {number: signal.signal(number, _noted) for number in STOP_SIGNALS}
        before[signal.SIGCHLD] = signal.signal(signal.SIGCHLD, _noted)
        signal.set_wakeup_fd(self._wake_writer.fileno(), warn_on_full_buffer=False)
        try:
            begin()
            while self._stopping_since is None or self._running():
                is_stopping = self._stopping_since is not None
                seconds = _STOPPING_PAUSE_SECONDS if is_stopping else self._sleep_s_max()
                for key, _ in self._selector.select(seconds):
                    key.data()
                look()
                if self._stopping_since is not None:
                    self.check_stop(time.monotonic() - self._stopping_since)
        finally:
            signal.set_wakeup_fd(-1)
            for number, handler in before.items():
                signal.signal(number, handler)
            self.end()

    def _running(self) -> list[M]:
        return [member for member in self.members if member.state != STOPPED]

    def check_stop(self, seconds: float) -> None:
        """Report members that are still stopping after `seconds`, and eventually kill them."""
        if seconds > STOP_SECONDS_MAX:
            self._force(f" has not stopped after {STOP_SECONDS_MAX:.0f} s: it")
        elif seconds > SLOW_STOP_SECONDS and not self._is_stop_slow:
            self._is_stop_slow = True
            self._say(
                f"still stopping: {self._names(self._running())}; acknowledged writes are safe, "
                "a busy machine takes longer; press Ctrl-C again to stop at once"
            )

    def _woken(self) -> None:
        with contextlib.suppress(BlockingIOError):
            for number in self._wake_reader.recv(4096):
                if number in STOP_SIGNALS:
                    self._stop(signal.Signals(number).name)

    def _stop(self, why: str) -> None:
        if self._stopping_since is not None:
            if why.startswith("SIG"):
                self._force("")
            return
        self._stopping_since = time.monotonic()
        self._say(f"stopping ({why}); press Ctrl-C again to stop at once")
        self._on_stopping()
        for member in self.members:
            if member.state != STOPPED:
                member.drain()
            else:
                member.engine.let_go()

    def _force(self, why: str) -> None:
        if self._forced:
            return
        self._forced = True
        for member in self._running():
            self._all_drained = False
            self._say(f"{member.name}{why} was killed; nothing acknowledged is lost")
            member.engine.kill()

    def end(self) -> None:
        """Release the loop's resources."""
        for member in self._running():  # Members still run only if the loop failed.
            member.engine.kill()
        self._selector.close()
        self._wake_reader.close()
        self._wake_writer.close()


def _noted(_number: int, _frame: object) -> None:
    """Do nothing: the wakeup descriptor has already passed the signal to the loop."""
