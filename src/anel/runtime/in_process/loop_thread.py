"""An event loop in its own thread, isolated from the rest of the process."""

import asyncio
import threading
from collections.abc import Callable, Coroutine
from contextvars import Context
from typing import Any

from anel.runtime.loop import new_event_loop
from anel.system import clocks
from anel.system.open_files import make_room_for_rings

TIMEOUT_SECONDS = 60.0  # A longer step is taken to hang.
LOOK_SECONDS = 0.05


class LoopThread:
    """Runs an event loop without using the event loop policy or setting a current loop."""

    def __init__(self, name: str) -> None:
        make_room_for_rings()
        self.loop = new_event_loop()
        if isinstance(self.loop, asyncio.BaseEventLoop):  # uvloop has a clock of its own.
            self.loop.time = clocks.monotonic  # type: ignore[method-assign]
        self._thread = threading.Thread(target=self._run, name=name, daemon=True)
        self._thread.start()

    def wait[T](self, steps: Coroutine[Any, Any, T], *, longer_by_s: float = 0) -> T:
        """Run a coroutine on the loop and wait for its outcome."""
        # With the caller's context, the loop might drop an object of the caller and finalize it.
        future = Context().run(asyncio.run_coroutine_threadsafe, steps, self.loop)
        try:
            return future.result(TIMEOUT_SECONDS + longer_by_s)
        except TimeoutError:
            future.cancel()
            raise

    def call[T](self, function: Callable[[], T]) -> T:
        """Run a function on the loop and wait for its outcome."""

        async def step() -> T:
            return function()

        return self.wait(step())

    def until(self, holds: Callable[[], bool], seconds: float) -> bool:
        """Poll `holds` on the loop; return whether it became true in time."""

        async def step() -> bool:
            deadline = self.loop.time() + seconds
            while not holds():
                if self.loop.time() >= deadline:
                    return False
                await asyncio.sleep(LOOK_SECONDS)
            return True

        return self.wait(step(), longer_by_s=seconds)

    def close(self) -> None:
        """End the thread and its loop."""
        self.loop.call_soon_threadsafe(self.loop.stop)
        self._thread.join(TIMEOUT_SECONDS)

    def _run(self) -> None:
        try:
            self.loop.run_forever()
            self._cancel_tasks()
            self.loop.run_until_complete(self.loop.shutdown_asyncgens())
        finally:
            self.loop.close()

    def _cancel_tasks(self) -> None:
        tasks = asyncio.all_tasks(self.loop)
        for task in tasks:
            task.cancel()
        if tasks:
            self.loop.run_until_complete(asyncio.gather(*tasks, return_exceptions=True))
