"""Partitions where a program works something out, and what waits for it there."""

from collections.abc import Callable
from functools import partial

from anel.coordinator.fault import guarded
from anel.env import Callback, Env
from anel.errors import AnelError
from anel.programs.program import UnreadyError


class Preparing:
    """The partitions of one leader, or of one node that has the only copies.

    Args:
        env: The node's.

    Attributes:
        waiting: What waits for the program at work on a partition, by the partition's prefix.
    """

    def __init__(self, env: Env) -> None:
        self._env = env
        self.waiting: dict[bytes, list[Callback]] = {}

    def wait(self, prefix: bytes, go_on: Callback) -> None:
        """Call back when the program on a partition has ended its work."""
        self.waiting[prefix].append(go_on)

    def begin(
        self,
        prefix: bytes,
        unready: UnreadyError,
        done: Callable[[bytes | AnelError | None], None],
    ) -> None:
        """Let a program work.

        Args:
            prefix: Its partition's.
            unready: What it has to do.
            done: Called once, before those that wait: with the payload to evaluate, with an error,
                or with None if `end` came first.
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
        """Wait no longer."""
        left, self.waiting = self.waiting, {}
        for waiting in left.values():
            for go_on in waiting:
                go_on()
