"""Holds back other writes to a partition while a program on it runs a script."""

from collections.abc import Callable
from functools import partial

from anel.coordinator.fault import guarded
from anel.env import Callback, Env
from anel.errors import AnelError
from anel.programs.program import UnreadyError


class Preparing:
    """Tracks the partitions on which a program is doing slow work (see `UnreadyError`).

    Attributes:
        waiting: For each such partition's prefix, the callbacks to run when the work ends.
    """

    def __init__(self, env: Env) -> None:
        self._env = env
        self.waiting: dict[bytes, list[Callback]] = {}

    def wait(self, prefix: bytes, go_on: Callback) -> None:
        """Call `go_on` when the work on a partition ends."""
        self.waiting[prefix].append(go_on)

    def begin(
        self,
        prefix: bytes,
        unready: UnreadyError,
        done: Callable[[bytes | AnelError | None], None],
    ) -> None:
        """Start a program's slow work, and mark its partition as busy until the work ends.

        Args:
            done: Called once, before the waiters. It receives the new payload to evaluate, an
                error, or None if `end` was called first.
        """
        waiting: list[Callback] = [partial(done, None)]
        self.waiting[prefix] = waiting

        def prepared(result: bytes | AnelError) -> None:
            if self.waiting.get(prefix) is waiting:
                del self.waiting[prefix]
                waiting[0] = partial(done, result)
                for go_on in waiting:
                    go_on()

        self._env.post(guarded(partial(unready.begin, prepared), prepared))

    def end(self) -> None:
        """Abandon all work in progress and release every waiter, as when a leader steps down."""
        left, self.waiting = self.waiting, {}
        for waiting in left.values():
            for go_on in waiting:
                go_on()
