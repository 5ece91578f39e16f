"""Two literal readings of the textbook's self-organisation protocol, and how they stall.

    one way    only the node that keeps a link knows of it: `as_printed` on the cycle player
    two ways   a link is a connection, and both ends lose it if either closes it

Stalls are proved, not inferred from a timeout. With one-way links, if no node changes its
neighbours in a whole cycle, no later cycle differs. With two-way links, nodes take turns in a
fixed order, so a state that repeats once repeats for ever.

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

CYCLES_MAX = 500  # Stalls are proved within some tens of cycles, far below this.


@dataclass(frozen=True, slots=True)
class FinalState:
    """How a self-organisation run ended: in the target topology, or in a stall.

    Attributes:
        is_exact: The target topology was reached.
        is_proved: Whether the outcome is final: the run either reached the target topology or
            provably cannot make more progress.
        cycles: The number of cycles run.
        missing: The fraction of the topology's links that are missing.
    """

    is_exact: bool
    is_proved: bool
    cycles: int
    missing: float


def one_way(
    shape: Shape, random: Random, manner: Manner | None = None, links: int = 4
) -> FinalState:
    """Run a protocol with one-way links and no sampling until it converges or stalls."""
    members = list(shape.positions())
    player = Player(
        shape, members, manner or as_printed(), random, conditions=Conditions(links=links)
    )
    return play_out(player)


def play_out(player: Player) -> FinalState:
    """Run until the network reaches its target topology or stops changing."""
    before = None
    while player.wrong and player.cycles < CYCLES_MAX and before != player.state():
        before = player.state()
        player.cycle()
    is_still = before == player.state()
    return FinalState(
        not player.wrong, is_still or not player.wrong, player.cycles, player.missing()
    )


class TwoWay:
    """Simulates the textbook's protocol with two-way links, which either end may close.

    Args:
        shape: The target topology.
        links: The initial connections of each node.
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

    def play(self) -> FinalState:
        """Run until the network reaches its target topology or a state repeats."""
        seen: dict[tuple[tuple[Position, ...], ...], None] = {}
        cycles = 0
        while (missing := self.missing()) and cycles < CYCLES_MAX:
            state = tuple(tuple(sorted(mine)) for mine in self.connected.values())
            if state in seen:
                return FinalState(False, True, cycles, missing)
            seen[state] = None
            self.cycle()
            cycles += 1
        return FinalState(not missing, not missing, cycles, missing)

    def missing(self) -> float:
        """Return the fraction of the topology's links that are missing."""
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


def two_ways(shape: Shape, random: Random, links: int = 4) -> FinalState:
    """Run the two-way variant, starting with `links` random links per node."""
    members = list(shape.positions())
    begun = {
        each: [other for other in random.sample(members, links + 1) if other != each][:links]
        for each in members
    }
    return TwoWay(shape, begun).play()


def smallest_unheard() -> tuple[str, FinalState]:
    """Run the smallest example in which no other node ever learns of a node."""
    ended = _play_from(as_printed(), {0: [1], 1: [0], 2: [0, 1]})
    return (
        "The smallest stall of the protocol as printed has three nodes on a ring: 2 knows 0 "
        "and 1, which know only each other. They answer 2's questions without learning that "
        "it exists, so no node ever names it. Every joining node starts out like that. The "
        "repair is that **a node learns of those that ask it**."
    ), ended


def smallest_crowded() -> tuple[str, FinalState]:
    """Run the smallest example in which a node's neighbours are all on one side."""
    links = {0: [1, 4], 1: [0, 2], 2: [1, 0], 3: [4, 0], 4: [0, 3]}
    ended = _play_from(Manner(Closest, Asking(), None), links)
    return (
        "With that repair, five nodes on a ring still stall when 0 knows 1 and 4, 1 knows 0 "
        "and 2, 2 knows 1 and 0, 3 knows 4 and 0, and 4 knows 0 and 3. The neighbours of 2 "
        "are all on one side of it, and so are those of 3. Only 4 could tell 2 about 3, but 2 "
        "does not keep 4, which is no nearer than 0. The repair is to keep **the nearest node "
        "in each direction**."
    ), ended


def smallest_wound() -> tuple[str, FinalState]:
    """Run the smallest example in which the links wind twice around the ring."""
    links = {each: [(each + 2) % 7, (each - 2) % 7] for each in range(7)}
    ended = _play_from(Manner(PerDirection, Asking(), None), links)
    return (
        "With both repairs, seven nodes on a ring stall when each knows the second node to "
        "its right and to its left, so that 0, 2, 4, 6, 1, 3, 5 winds around the ring twice. "
        "Node 0 asks 2 and 5, which name 4, 3 and 0, and none of those is nearer. Every link "
        "is wrong, yet no node can improve. The repair is to meet **a random peer now and "
        "then**."
    ), ended


def _play_from(manner: Manner, links: Mapping[Position, Sequence[Position]]) -> FinalState:
    members = list(links)
    player = Player(
        ring(len(members)),
        members,
        manner,
        Random(1),
        conditions=Conditions(links=1),  # The fixed seed makes the run repeatable.
    )
    player.begin_from(links)
    return play_out(player)
