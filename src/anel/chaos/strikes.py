"""Plans the faults ("strikes") of a run from a seed: their kinds, nodes, times and durations.

Every kind is drawn once before any is drawn again, so that a one-minute run sees them all.
Faults may overlap, but never on one node. At most two nodes are affected at once, unless a
whole rack is: more would only show that no request is answered.

If the ring has more nodes than replicas, some nodes also leave permanently and new ones take
their places. A fault therefore names places, and affects whichever node is there at the time.
"""

from collections.abc import Iterator, Mapping, Sequence
from enum import StrEnum
from math import ceil
from random import Random
from typing import NamedTuple

PAUSE_MS = (200, 2_500)  # Between the starts of two faults.
LASTS_MS = (1_000, 6_000)
LASTS_LONG_MS = (10_000, 20_000)
# The time that a node needs to start and be seen as alive before its next fault.
REST_MS = 2_500
STRUCK_MAX = 2
DELAYS_MS = (5, 50, 300)
DROPS_PERCENT = (2, 10, 40)
SKEWS_MS = (-200, -50, 50, 200)  # What NTP may cause; far below the drift that nodes refuse.


class Kind(StrEnum):
    """The kinds of fault."""

    KILL = "kill -9"
    PAUSE = "pause"
    DELAY = "delay"
    DROP = "drop"
    CUT = "cut off"
    LINK = "link cut"
    SKEW = "skewed clock"
    FULL_DISK = "full disk"
    FLOOD = "flood"
    RACK = "rack lost"
    LEAVE = "left, another joined"
    LOSS = "lost for good, replaced"
    ALL = "all copies killed"
    MISSING = "missing for long"


CHANGES = (Kind.LEAVE, Kind.LOSS)
"""The kinds after which a new node takes over the place."""

RING_KINDS = (
    Kind.KILL,
    Kind.PAUSE,
    Kind.DELAY,
    Kind.DROP,
    Kind.CUT,
    Kind.LINK,
    Kind.SKEW,
    Kind.FULL_DISK,
    Kind.FLOOD,
    Kind.RACK,
    *CHANGES,
)
PROGRAM_KINDS = (Kind.KILL, Kind.PAUSE, Kind.DELAY, Kind.CUT, Kind.ALL, Kind.MISSING)
OUTAGE_KINDS = (Kind.CUT, Kind.KILL, Kind.PAUSE)
WHOLE_GROUPS = (Kind.RACK, Kind.ALL)

SIZES = {Kind.DELAY: DELAYS_MS, Kind.DROP: DROPS_PERCENT, Kind.SKEW: SKEWS_MS}


class Strike(NamedTuple):
    """One fault.

    Attributes:
        nodes: The indexes (places) of the affected nodes, in ascending order.
        at_ms: When it begins, from the start of the run.
        size: The delay or the clock skew in milliseconds, or the percentage of lost messages; 0
            for other kinds.
    """

    kind: Kind
    nodes: tuple[int, ...]
    at_ms: int
    lasts_ms: int
    size: int = 0

    def text(self, names: Sequence[str]) -> str:
        """Describe the fault; `names` has the name of the node in each place."""
        unit = {Kind.DELAY: f" {self.size} ms", Kind.DROP: f" {self.size} %"}
        size = unit.get(self.kind, f" {self.size:+} ms" if self.kind is Kind.SKEW else "")
        whom = " + ".join(names[place] for place in self.nodes)
        return f"{self.kind}{size}, {whom}, {self.lasts_ms / 1000:.1f} s"


def ring_kinds(racks: Sequence[str], copies: int, *, has_redis: bool = True) -> list[Kind]:
    """Return the kinds of fault that apply to a ring.

    Args:
        racks: The rack of each node. A ring with only one rack never loses it.
        copies: The replication factor. Nodes leave only if the ring has more nodes than that.
        has_redis: Whether the Redis port, which a flood is sent to, is open.
    """
    has_racks, may_change = len(set(racks)) > 1, len(racks) > copies
    return [
        kind
        for kind in RING_KINDS
        if (has_racks or kind is not Kind.RACK)
        and (may_change or kind not in CHANGES)
        and (len(racks) > 2 or kind is not Kind.LINK)  # It takes a third node to relay it.
        and (has_redis or kind is not Kind.FLOOD)
    ]


def draw_strikes(
    seed: int, groups: Sequence[str], lasts_ms: int, kinds: Sequence[Kind]
) -> list[Strike]:
    """Plan the faults of one run, in order of time; all end within `lasts_ms`.

    Args:
        groups: For each node, its rack, or the service of which it is a copy.
    """
    random = Random(f"strikes {seed}")
    free_at = [0] * len(groups)
    strikes: list[Strike] = []
    drawn = _in_turn(random, kinds)
    at_ms = random.randint(*PAUSE_MS)
    while at_ms + LASTS_MS[0] < lasts_ms:
        kind = next(drawn)
        bounds = LASTS_LONG_MS if kind is Kind.MISSING else LASTS_MS
        lasts = min(random.randint(*bounds), lasts_ms - at_ms)
        size = random.choice(SIZES.get(kind, (0,)))
        nodes = _victims(random, kind, groups)
        # Delay the fault until its nodes have recovered and few others are affected.
        at_ms = max(at_ms, *(free_at[node] for node in nodes))
        others = sorted(free for node, free in enumerate(free_at) if node not in nodes)
        beside = max(0, STRUCK_MAX - len(nodes))
        if beside < len(others):
            at_ms = max(at_ms, others[-1 - beside])
        if at_ms + lasts <= lasts_ms:
            strikes.append(Strike(kind, nodes, at_ms, lasts, size))
            for node in nodes:
                free_at[node] = at_ms + lasts + REST_MS * (kind is not Kind.LINK)
        at_ms += random.randint(*PAUSE_MS)
    return strikes


def draw_outages(seed: int, nodes: int, lasts_ms: int) -> list[Strike]:
    """Plan the outages after a storm: one per started minute, at most one of each kind."""
    random = Random(f"outages {seed}")
    kinds = OUTAGE_KINDS[: ceil(lasts_ms / 60_000)]
    return [Strike(kind, (random.randrange(nodes),), at_ms=0, lasts_ms=0) for kind in kinds]


def bearable(strike: Strike, suffering: Mapping[int, Kind]) -> bool:
    """Return whether a fault may start, given the faults that are still active.

    On a slow machine, faults last longer than planned.

    Args:
        suffering: The kind of the active fault, by place.
    """
    if strike.kind is Kind.LOSS and Kind.LOSS in suffering.values():
        return False  # Losing two replicas would legitimately lose writes that only they had.
    return not suffering or (
        len(suffering) + len(strike.nodes) <= STRUCK_MAX
        and not any(node in suffering for node in strike.nodes)
    )


def _in_turn(random: Random, kinds: Sequence[Kind]) -> Iterator[Kind]:
    shuffled = list(kinds)
    while True:
        random.shuffle(shuffled)
        yield from shuffled


def _victims(random: Random, kind: Kind, groups: Sequence[str]) -> tuple[int, ...]:
    if kind is Kind.LINK:
        return tuple(sorted(random.sample(range(len(groups)), 2)))
    node = random.randrange(len(groups))
    if kind not in WHOLE_GROUPS:
        return (node,)
    return tuple(other for other, group in enumerate(groups) if group == groups[node])
