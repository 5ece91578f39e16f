"""Drops duplicate deliveries of a forwarded write.

Until a client retries, it trusts unlogged replies such as "nothing was done" and "the condition
failed". A duplicate of the same message could be executed later and make that reply false. Retries
need no filter, because the client trusts only their logged result.

Source: CORRECTNESS 18.
"""

from anel.limits import GROUP_ATTEMPTS_MS
from anel.raft.messages import ClientRequest


class DuplicateFilter:
    """Remembers the attempts of the last few seconds, in two generations.

    An attempt that is too old to check is dropped too; its client times out and retries.

    Args:
        start: The clock when this process started. An earlier process may have seen older
            attempts.
    """

    def __init__(self, start: int) -> None:
        self._recent: set[int] = set()
        self._older: set[int] = set()
        self._since = start  # When `_recent` began.
        self._forgotten = start  # When `_older` began; attempts up to this stamp are dropped.

    def admit(self, request: ClientRequest) -> bool:
        """Return whether a request may be executed, and remember it if so."""
        if request.is_retry or not request.program.writes:
            return True
        stamp, client_id = request.id
        attempt = (stamp << 8 | request.attempt) ^ client_id  # A third of a tuple's memory.
        if stamp <= self._forgotten or attempt in self._recent or attempt in self._older:
            return False
        self._recent.add(attempt)
        return True

    def on_timer(self, now: int) -> None:
        """Drop the older generation when it is due; `now` is from the hybrid clock."""
        if now - self._since > GROUP_ATTEMPTS_MS * 1000:
            self._older, self._recent = self._recent, set()
            self._forgotten, self._since = self._since, now
