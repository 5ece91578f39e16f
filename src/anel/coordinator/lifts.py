"""Chooses timestamps just above one that lies in the future, and never the same one twice.

Two writes that both took the very next timestamp would tie, and their collections would be merged.
So each node of a ring of N has every Nth timestamp, as with Paxos's ballots, and remembers which
it has used. A write thus gains about N microseconds, and the clocks catch up with its row.

A large random step would also separate them, but a busy row would then run ahead of the clocks for
good.

Source: CORRECTNESS 9; docs/design/write-and-read.md#choosing-a-timestamp.
"""

from bisect import bisect_left
from collections import OrderedDict

from anel.coordinator.ports import RingPort
from anel.limits import REQUESTS_IN_FLIGHT_MAX

# Enough for all writes in flight. A probe reveals the timestamps of those that were acknowledged.
_USED_MAX = REQUESTS_IN_FLIGHT_MAX


class Lifts:
    """This node's latest timestamps in the future."""

    def __init__(self, ring: RingPort) -> None:
        self._ring = ring
        # By partition's token and used timestamp, a later one from which the search goes on.
        self._used: OrderedDict[tuple[int, int], int] = OrderedDict()

    def above(self, token: int, dominant: int) -> int:
        """Return a timestamp above `dominant` that no concurrent write of a partition has."""
        nodes = self._ring.token_map.nodes
        rank = bisect_left(nodes, self._ring.self_id)

        def own_from(least: int) -> int:
            return least + (rank - least) % len(nodes)

        first = timestamp = own_from(dominant + 1)
        while (later := self._used.get((token, timestamp))) is not None:
            timestamp = own_from(later)
        self._used[token, first] = self._used[token, timestamp] = timestamp + 1
        while len(self._used) > _USED_MAX:
            self._used.popitem(last=False)
        return timestamp
