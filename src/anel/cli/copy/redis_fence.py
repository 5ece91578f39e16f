"""Fences a run's writes, so that a stalled proxy or server cannot apply them after the next run.

They travel in transactions, under a `WATCH` of the marker that the target has confirmed before.
A run changes the marker before it writes, which aborts the transactions of all earlier runs.
"""

from collections.abc import Sequence
from typing import Any

from anel.cli.copy.redis_server import Command, Server, checked
from anel.cli.copy.report import interruption

UNFINISHED = b"anel-copy:unfinished"
"""The marker: a key of the target that names the keys which may be incomplete."""


class Fence:
    """Writes to one server.

    Attributes:
        holds: Whether the server takes transactions on any keys. Otherwise writes go unfenced.
    """

    def __init__(self, server: Server) -> None:
        self._server = server
        probe = [(b"WATCH", UNFINISHED), (b"MULTI",), (b"EXEC",)]
        self.holds = not server.is_in_cluster and server.exchange(probe) == [b"OK", b"OK", []]

    def write(self, commands: Sequence[Command]) -> list[Any]:
        """Return each command's reply or refusal. They run in order, and together if they can."""
        server = self._server
        if not self.holds or not commands:
            return server.pipeline(commands)
        server.call(b"WATCH", UNFINISHED)
        outcome = server.transaction(commands)
        if isinstance(outcome, list):
            return outcome
        if outcome is None:
            raise interruption(f"another copy writes to {server}")
        if len(commands) == 1:
            return [outcome]
        half = len(commands) // 2  # One command is refused, or together they are too large.
        return self.write(commands[:half]) + self.write(commands[half:])

    def call(self, *command: bytes) -> None:
        checked(self.write([command])[0])

    def delete(self, names: Sequence[bytes]) -> None:
        for reply in self.write([(b"UNLINK", name) for name in names]):
            checked(reply)
