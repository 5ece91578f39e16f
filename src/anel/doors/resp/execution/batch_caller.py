"""The clients of a batch as the caller of its program.

A batch waits for its leader while any of its clients does, but only as long as all of them do may it
still be logged. After that it learns whether it has run, and if not, those who stayed go on alone.

Source: CORRECTNESS 18; docs/design/late-requests.md#admission and docs/design/raft.md#deadlines.
"""

from collections.abc import Sequence

from anel.doors.resp.client import Client
from anel.programs.callers import LONG_AGO


class BatchCaller:
    """Implements `anel.programs.callers.Caller` for several clients."""

    __slots__ = ("_clients",)

    def __init__(self, clients: Sequence[Client]) -> None:
        self._clients = clients

    @property
    def has_given_up(self) -> bool:
        return any(client.has_given_up for client in self._clients)

    @property
    def is_cancelled(self) -> bool:
        return any(client.is_cancelled for client in self._clients)

    def is_overdue(self) -> bool:
        return any(client.is_overdue() for client in self._clients)

    def keep_waiting(self) -> int | None:
        asked_ns = [client.keep_waiting() for client in self._clients]
        if all(each is None for each in asked_ns):
            return None
        for client, its_ns in zip(self._clients, asked_ns, strict=True):
            if (
                its_ns is None
            ):  # The others may wait for long, and none of its commands may follow.
                client.has_given_up = True
        return min(LONG_AGO if each is None else each for each in asked_ns)
