"""For which share of the keys enough replicas are left, when some nodes do not count."""

from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from typing import NamedTuple

from anel.data.consistency import ConsistencyLevel, Quorum, quorum
from anel.data.replication import Replication, target_of
from anel.data.token import TOKEN_BITS
from anel.env import NodeId
from anel.ring.token_map import TokenMap
from anel.ring.token_range import Sides

_TOKENS = 1 << TOKEN_BITS


class Margin(NamedTuple):
    """How near the keys of one replication are to losing their majority.

    Attributes:
        lost: The share of the keys that has lost it.
        at_stake: The greatest share that would lose it with one more node.
    """

    lost: float
    at_stake: float


class Cut(NamedTuple):
    """Two live nodes that do not reach each other directly, and those that could relay their link."""

    ends: tuple[NodeId, NodeId]
    helpers: Sequence[NodeId] = ()


class Availability:
    """The keys of one replication, as a coordinator in one datacenter needs their replicas.

    A moving range needs enough of both its old and its new replicas (CORRECTNESS 21).
    """

    def __init__(self, token_map: TokenMap, replication: Replication, own: NodeId) -> None:
        self._datacenter_of = token_map.datacenter_of
        self._local = token_map.datacenter_of[own]
        self._replications = replication, target_of(replication)
        # Many ranges have the same replicas: their tokens, by the old and the new ones.
        self._tokens: Counter[tuple[tuple[NodeId, ...], ...]] = Counter()
        for part in token_map.ranges(replication):
            sides: Sides | tuple[tuple[NodeId, ...]] = part.sides or (part.replicas,)
            self._tokens[tuple(tuple(sorted(side)) for side in sides)] += part.end - part.start

    def share(self, levels: Sequence[ConsistencyLevel], absent: Collection[NodeId]) -> float:
        """Return the share of the keys at which all these levels work without some nodes."""
        works = self._judge(levels)
        tokens = sum(count for sides, count in self._tokens.items() if works(sides, absent))
        return tokens / _TOKENS

    def margin(self, absent: Collection[NodeId]) -> Margin:
        works = self._judge([ConsistencyLevel.QUORUM])
        lost, at_stake = 0, Counter[NodeId]()
        for sides, count in self._tokens.items():
            if not works(sides, absent):
                lost += count
                continue
            for node in _nodes_of(sides):
                at_stake[node] += 0 if works(sides, [*absent, node]) else count
        return Margin(lost / _TOKENS, max(at_stake.values(), default=0) / _TOKENS)

    def vital(
        self, domain_of: Mapping[NodeId, str], absent: Collection[NodeId], cuts: Sequence[Cut]
    ) -> list[str]:
        """List the failure domains, such as racks, without which some keys have no majority."""
        found: dict[str, None] = {}
        for sides in self._tokens:
            for side, replication in zip(sides, self._replications, strict=False):
                found |= dict.fromkeys(
                    vital_domains(side, replication.total, domain_of, absent, cuts)
                )
        return list(found)

    def _judge(
        self, levels: Sequence[ConsistencyLevel]
    ) -> Callable[[Sequence[Sequence[NodeId]], Collection[NodeId]], bool]:
        wanted: list[list[Quorum]] = [
            [quorum(level, each, self._local) for level in levels]
            for each in self._replications
        ]

        def works(sides: Sequence[Sequence[NodeId]], absent: Collection[NodeId]) -> bool:
            return all(
                each.tally(
                    [node for node in side if node not in absent], self._datacenter_of.get
                )
                >= each.required
                for side, quorums in zip(sides, wanted, strict=False)
                for each in quorums
            )

        return works


def vital_domains(
    nodes: Sequence[NodeId],
    total: int,
    domain_of: Mapping[NodeId, str],
    absent: Collection[NodeId],
    cuts: Sequence[Cut],
) -> list[str]:
    """List the failure domains without which these nodes are no majority of `total`."""
    present = [node for node in nodes if node in domain_of and node not in absent]
    cuts = [cut for cut in cuts if all(end in present for end in cut.ends)]

    def count_without(domain: str) -> int:
        """Count the nodes that are left and still reach each other."""
        left = [node for node in present if domain_of[node] != domain]
        apart = [cut.ends for cut in cuts if all(domain_of[it] == domain for it in cut.helpers)]
        while apart := [ends for ends in apart if all(end in left for end in ends)]:
            left.remove(Counter(end for ends in apart for end in ends).most_common(1)[0][0])
        return len(left)

    needed = [*present, *(helper for cut in cuts for helper in cut.helpers)]
    domains = dict.fromkeys(domain_of[node] for node in needed)
    return [domain for domain in domains if 2 * count_without(domain) <= total]


def _nodes_of(sides: Sequence[Sequence[NodeId]]) -> Iterator[NodeId]:
    return iter(dict.fromkeys(node for side in sides for node in side))
