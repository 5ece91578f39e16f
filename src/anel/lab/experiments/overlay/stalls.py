"""The chapter's protocol to the letter, in two readings, and where each comes to a standstill.

    one way    a link is known to the node that keeps it: `as_printed` on the player of cycles
    two ways   a link is a connection: either end closes it, and then both have lost it

"Stalled" is proved here, not guessed from patience. One way: in a whole cycle nobody changed
whom it keeps, so no later cycle differs. Two ways: nodes take turns in a fixed order, so that a
state that has been before comes again for ever.

Source: the chapter's "De não estruturada a estruturada", read literally.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from random import Random

from anel.lab.experiments.overlay.cycle_player import Conditions, Player
from anel.lab.overlay.discovery import Asking
from anel.lab.overlay.organiser import Manner, as_printed
from anel.lab.overlay.selection import Closest, PerDirection
from anel.lab.overlay.shapes import Position, Shape, ring

CYCLES_MAX = 500  # No run came near: standstills are proved within some tens of cycles.


@dataclass(frozen=True, slots=True)
class Standstill:
    """How a run ended.

    Attributes:
        is_exact: With the topology it was to reach.
        is_proved: It will never change again (True also where it is exact).
        cycles: Played until then.
        missing: The share of the topology's links that is not there.
    """

    is_exact: bool
    is_proved: bool
    cycles: int
    missing: float


def one_way(
    shape: Shape, random: Random, manner: Manner | None = None, links: int = 4
) -> Standstill:
    """Play a protocol without sampling until it is exact or nothing changes any more."""
    members = list(shape.positions())
    player = Player(
        shape, members, manner or as_printed(), random, conditions=Conditions(links=links)
    )
    return play_out(player)


def play_out(player: Player) -> Standstill:
    """Play on until all is exact or nothing changes."""
    before = None
    while player.wrong and player.cycles < CYCLES_MAX and before != player.state():
        before = player.state()
        player.cycle()
    is_still = before == player.state()
    return Standstill(
        not player.wrong, is_still or not player.wrong, player.cycles, player.missing()
    )


class TwoWay:
    """The reading in which a link is a connection that either end may close.

    Args:
        shape: What it is to become.
        links: Whom each node connects to at first.
    """

    def __init__(self, shape: Shape, links: Mapping[Position, Sequence[Position]]) -> None:
        self._shape = shape
        self.connected: dict[Position, dict[Position, None]] = {each: {} for each in links}
        for one, others in links.items():
            for other in others:
                self._connect(one, other)

    def cycle(self) -> None:
        """Let each node in turn connect to its neighbours' neighbours and keep the nearest."""
        for one, mine in self.connected.items():
            for other in list(mine):
                for third in list(self.connected[other]):
                    self._connect(one, third)
            kept = Closest(self._shape, one)
            kept.offer(mine)
            near = kept.positions()
            for other in [each for each in mine if each not in near]:
                del mine[other], self.connected[other][one]

    def play(self) -> Standstill:
        """Play until all is exact or a state comes again."""
        seen: dict[tuple[tuple[Position, ...], ...], None] = {}
        cycles = 0
        while (missing := self.missing()) and cycles < CYCLES_MAX:
            state = tuple(tuple(sorted(mine)) for mine in self.connected.values())
            if state in seen:
                return Standstill(False, True, cycles, missing)
            seen[state] = None
            self.cycle()
            cycles += 1
        return Standstill(not missing, not missing, cycles, missing)

    def missing(self) -> float:
        """Tell which share of the topology's links is not there."""
        lacking = total = 0
        for one, mine in self.connected.items():
            wanted = self._shape.neighbours(one)
            total += len(wanted)
            lacking += sum(each not in mine for each in wanted)
        return lacking / total

    def _connect(self, one: Position, other: Position) -> None:
        if one != other:
            self.connected[one][other] = None
            self.connected[other][one] = None


def two_ways(shape: Shape, random: Random, links: int = 4) -> Standstill:
    """Play the other reading, from as many random links."""
    members = list(shape.positions())
    begun = {
        each: [other for other in random.sample(members, links + 1) if other != each][:links]
        for each in members
    }
    return TwoWay(shape, begun).play()


def smallest_unheard() -> tuple[str, Standstill]:
    """Play the smallest example of a node that nobody hears of."""
    ended = _play_from(as_printed(), {0: [1], 1: [0], 2: [0, 1]})
    return (
        "Smallest standstill of the protocol as printed: three nodes on a ring, of which 2 "
        "knows 0 and 1, and these know only each other. Whoever 2 asks answers, and has not "
        "learned that there is a 2; nobody will ever name it. A node that joins knows its "
        "entry point and is unknown. So: **who asks is heard of** by those it asks."
    ), ended


def smallest_crowded() -> tuple[str, Standstill]:
    """Play the smallest example of neighbours that are all on one side."""
    links = {0: [1, 4], 1: [0, 2], 2: [1, 0], 3: [4, 0], 4: [0, 3]}
    ended = _play_from(Manner(Closest, Asking(), None), links)
    return (
        "With that mended, five nodes on a ring still stall when 0 knows 1 and 4, 1 knows 0 "
        "and 2, 2 knows 1 and 0, 3 knows 4 and 0, 4 knows 0 and 3: what 2 knows is all on one "
        "side of it, and so is what 3 knows. Only 4 could tell 2 of its neighbour 3; 0 names 4 "
        "to it, which is as near as 0 and comes later in the order, and is not kept. The "
        "nearest crowd together and shut out the way across. So: **the nearest in each "
        "direction**."
    ), ended


def smallest_wound() -> tuple[str, Standstill]:
    """Play the smallest example of a ring that is wound twice."""
    links = {each: [(each + 2) % 7, (each - 2) % 7] for each in range(7)}
    ended = _play_from(Manner(PerDirection, Asking(), None), links)
    return (
        "With that mended too, seven nodes on a ring stall when each knows the second to its "
        "right and to its left: 0, 2, 4, 6, 1, 3, 5 is a ring wound twice. Whoever 0 asks, 2 "
        "and 5, names 4, 3 and 0: none is nearer than 2 and 5. Everyone is content, and "
        "every link is wrong. Only news from elsewhere helps: **a random peer now and then**."
    ), ended


def _play_from(manner: Manner, links: Mapping[Position, Sequence[Position]]) -> Standstill:
    members = list(links)
    player = Player(
        ring(len(members)),
        members,
        manner,
        Random(1),
        conditions=Conditions(links=1),  # Chance that repeats.
    )
    player.begin_from(links)
    return play_out(player)
