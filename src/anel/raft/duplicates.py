"""The attempts of writes that came to this node of late, so that each is taken once.

A message may come twice. Until a program is sent again, its asker believes "nothing was done" and
"the condition failed", which a second copy with another fate would make untrue. Programs that are
sent again need no such care: of them only the log's answer is believed.

Source: CORRECTNESS 18.
"""

from anel.limits import GROUP_ATTEMPTS_MS
from anel.raft.messages import ClientRequest


class DuplicateFilter:
    """Those of the last seconds. An earlier one may have come already: its asker has to repeat it.

    Args:
        start: The clock when this process began. An earlier one may have taken what is older.
    """

    def __init__(self, start: int) -> None:
        self._recent: set[int] = set()
        self._older: set[int] = set()
        self._since = start  # The clock when `_of_late` began,
        self._forgotten = start  # and when `_before` did. What came before has no later stamp.

    def admit(self, request: ClientRequest) -> bool:
        """Return whether a program may be taken, and remember it."""
        if request.is_retry or not request.program.writes:
            return True
        stamp, client_id = request.id
        attempt = (stamp << 8 | request.attempt) ^ client_id  # A third of a tuple's memory.
        if stamp <= self._forgotten or attempt in self._recent or attempt in self._older:
            return False
        self._recent.add(attempt)
        return True

    def tick(self, now: int) -> None:
        """Forget old ones, by the node's hybrid clock."""
        if now - self._since > GROUP_ATTEMPTS_MS * 1000:
            self._older, self._recent = self._recent, set()
            self._forgotten, self._since = self._since, now
