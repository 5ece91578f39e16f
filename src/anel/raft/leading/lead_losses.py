"""Which nodes keep losing the lead, so that this node does not hand it straight back to them."""

from typing import NamedTuple

from anel.env import NodeId
from anel.limits import NS_PER_S

# A node loses all its groups at about the same time, which is one loss.
_SAME_NS = 2 * NS_PER_S
_FREE = 1  # A restart is no reason to wait.
_WAIT_NS = 10 * NS_PER_S  # After the next loss; doubled with each further one,
_DOUBLINGS_MAX = 5  # up to about five minutes.
_FORGIVEN_NS = 60 * NS_PER_S  # A node that has led for this long after its wait starts anew.


class _Record(NamedTuple):
    losses: int
    at_ns: int

    @property
    def until_ns(self) -> int:
        doublings = min(self.losses - _FREE - 1, _DOUBLINGS_MAX)
        return self.at_ns + (_WAIT_NS << doublings if doublings >= 0 else 0)


class LeadLosses:
    """How often this node has lately taken the lead over from each of the others."""

    def __init__(self) -> None:
        self._records: dict[NodeId, _Record] = {}

    def add(self, node: NodeId, now_ns: int) -> None:
        self._records = {
            each: record
            for each, record in self._records.items()
            if now_ns < record.until_ns + _FORGIVEN_NS
        }
        last = self._records.get(node)
        if last is None:
            self._records[node] = _Record(1, now_ns)
        elif now_ns - last.at_ns > _SAME_NS:
            self._records[node] = _Record(last.losses + 1, now_ns)

    def is_held_off(self, node: NodeId, now_ns: int) -> bool:
        return node in self._records and now_ns < self._records[node].until_ns
