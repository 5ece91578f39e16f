"""Runs Python's garbage collector in a thread of its own, while a ring shares a test's process.

Python collects in whichever thread happens to allocate, and runs finalizers there. A finalizer of
the application may send a request, as that of Celery's `AsyncResult` does. In the ring's own thread,
it would wait for the answer for ever.

Freezing the heap to skip the ring's collections would keep young garbage for good.
"""

import gc
import sys
import threading

from anel.system.forks import call_in_forked_children

_LOOK_S = 0.05  # A busy thread makes a few megabytes of garbage in this time.
_GROWTH = 1.25  # As in CPython, old objects are examined once the heap has grown by a quarter.
_STOP_S = 5.0  # A finalizer may be waiting for some other server.


class _Collector:
    """Collects from the first `acquire` to the last `release`, unless `gc.disable` forbids it."""

    def __init__(self) -> None:
        self._reset()
        call_in_forked_children(self._give_up)

    def _reset(self) -> None:
        self._lock = threading.RLock()  # A finalizer may stop a ring.
        self._users: set[object] = set()
        self._threshold = 0  # The application's own; 0 turns Python's automatic collection off.
        self._running: tuple[threading.Thread, threading.Event] | None = None

    def acquire(self, user: object) -> None:
        with self._lock:
            self._users.add(user)
            if self._running is None:
                self._take_over()
                stop = threading.Event()
                thread = threading.Thread(
                    None, self._run, "anel collector", [stop], daemon=True
                )
                self._running = thread, stop
                thread.start()

    def release(self, user: object) -> None:
        with self._lock:
            self._users.discard(user)
            if self._users or self._running is None:
                return
            (thread, stop), self._running = self._running, None
            stop.set()
            self._hand_back()
        if thread is not threading.current_thread():
            thread.join(_STOP_S)

    def _give_up(self) -> None:
        """Restore normal collection in a forked child, which lacks its parent's threads."""
        self._hand_back()
        self._reset()

    def _take_over(self) -> None:
        if threshold := gc.get_threshold()[0]:
            self._threshold = threshold
            gc.set_threshold(0)

    def _hand_back(self) -> None:
        gc.set_threshold(gc.get_threshold()[0] or self._threshold)
        self._threshold = 0

    def _run(self, stop: threading.Event) -> None:
        blocks = sys.getallocatedblocks()
        while not stop.wait(_LOOK_S):
            with self._lock:
                if not stop.is_set():
                    self._take_over()  # The application may have set a threshold since.
            if gc.isenabled() and 0 < self._threshold < gc.get_count()[0]:
                gc.collect(1)
                if sys.getallocatedblocks() >= _GROWTH * blocks:
                    gc.collect()
                    blocks = sys.getallocatedblocks()


collector = _Collector()
