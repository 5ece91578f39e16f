"""Plays self-organisation in cycles, without messages: large networks in little time.

In each cycle every node, in a random order, does what the machine (`overlay.organiser`) does in
a period: one shuffle of its random view, one question to each partner; whoever is heard of by
either is offered to its selection. Rules, discovery and views are the machine's own; what
differs is time. Here a question and its answer happen at once and one after another; messages
are counted and can be lost, but nobody is late, and nobody comes or goes. `lab.organising` runs
the machines themselves in the imagined world, and a test holds the two against each other.

Source: the cycle-driven mode of PeerSim, in which the papers on Cyclon and T-Man were measured.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from random import Random

from anel.lab.overlay.organiser import Manner
from anel.lab.overlay.peer_sampling import SampleView
from anel.lab.overlay.selection import Kept, ideal
from anel.lab.overlay.shapes import Position, Shape


@dataclass(frozen=True, slots=True)
class Conditions:
    """What a network has to live with.

    Attributes:
        links: How many random others each node knows at first.
        loss: The chance that a message is lost.
        has_oracle: Each node is offered one random other a cycle, out of nowhere: what a
            perfectly random view would give.
    """

    links: int = 4
    loss: float = 0.0
    has_oracle: bool = False


EASY = Conditions()


class Player:
    """One network.

    Args:
        shape: What it is to become.
        members: Positions taken.
        manner: How.
        random: All chance.
        conditions: What it has to live with.

    Attributes:
        kept: Each member's selection.
        views: Each member's random view, when the manner has them.
        cycles: How many were played.
        messages: How many were sent, lost ones too, those of the shuffles included.
        told: How many positions they carried, beside the asker's in a question.
        wrong: Members whose neighbours are not yet those of `ideal`.
    """

    def __init__(
        self,
        shape: Shape,
        members: list[Position],
        manner: Manner,
        random: Random,
        *,
        conditions: Conditions = EASY,
    ) -> None:
        self.shape = shape
        self.members = members
        self.manner = manner
        self.conditions = conditions
        self.cycles = self.messages = self.told = 0
        self._random = random
        self._order = list(members)
        self._last_heard: dict[Position, dict[Position, list[Position]]] = {}
        self.kept: dict[Position, Kept] = {}
        self.views: dict[Position, SampleView] = {}
        for member in members:
            self._last_heard[member] = {}
            known = [
                each for each in random.sample(members, conditions.links + 1) if each != member
            ]
            self.kept[member] = kept = manner.rule(shape, member)
            kept.offer(known[: conditions.links])
            if manner.sampling is not None:
                self.views[member] = view = SampleView(member, manner.sampling)
                view.merge([(each, 0) for each in known[: conditions.links]], [])
        self._ideal = ideal(shape, manner.rule, members)
        self.wrong = list(members)
        self._look()

    def cycle(self) -> None:
        """Let every node do what it does in a period."""
        self.cycles += 1
        self._random.shuffle(self._order)
        for member in self._order:
            kept = self.kept[member]
            if self.conditions.has_oracle:
                kept.offer([self._random.choice(self.members)])
            if self.views:
                self._shuffle(member)
            self._ask(member, kept)
        self._look()

    def play(self, cycles_max: int, quiet_max: int | None = None) -> bool:
        """Play until every node's neighbours are exact.

        Args:
            cycles_max: Give up after these.
            quiet_max: Or when the count of wrong nodes was not lowered for so many.

        Returns:
            Whether they are.
        """
        best, since = len(self.wrong), self.cycles
        while self.wrong and self.cycles < cycles_max:
            self.cycle()
            if len(self.wrong) < best:
                best, since = len(self.wrong), self.cycles
            elif quiet_max is not None and self.cycles - since >= quiet_max:
                break
        return not self.wrong

    def missing(self) -> float:
        """Tell which share of the links of the ideal is missing."""
        lacking = total = 0
        for member, wanted in self._ideal.items():
            found = self.kept[member].neighbours()
            total += len(wanted)
            lacking += sum(each not in found for each in wanted)
        return lacking / total if total else 0.0

    def state(self) -> tuple[tuple[Position, ...], ...]:
        """Give who keeps whom: equal states have equal futures, where nothing is random."""
        return tuple(tuple(self.kept[member].positions()) for member in self.members)

    def begin_from(self, links: Mapping[Position, Sequence[Position]]) -> None:
        """Begin with these links instead of random ones."""
        for member in self.members:
            self.kept[member] = kept = self.manner.rule(self.shape, member)
            kept.offer(links[member])
        self.wrong = list(self.members)
        self._look()

    def _ask(self, member: Position, kept: Kept) -> None:
        shape, discovery, loss = self.shape, self.manner.discovery, self.conditions.loss
        random, views = self._random.random, self.views
        sampled = views[member].entries if views else ()
        last_heard = self._last_heard[member]
        heard: list[Position] = []
        for other in list(discovery.partners(kept, self._random)):
            question = discovery.question(shape, kept, sampled, other)
            self.messages += 1
            self.told += len(question)
            if loss and random() < loss:
                continue
            theirs = self.kept[other]
            answer = discovery.answer(
                shape, theirs, views[other].entries if views else (), member
            )
            if discovery.is_introduced and (question or other not in last_heard):
                theirs.offer((member, *question))  # Who answered once has heard of the asker.
            self.messages += 1
            self.told += len(answer)
            if loss and random() < loss:
                continue
            if last_heard.get(other) is not answer:  # Offered before: rules have no use for it.
                last_heard[other] = answer
                heard += answer
        kept.offer(heard)

    def _shuffle(self, member: Position) -> None:
        loss = self.conditions.loss
        news = shuffle(self.views, member, self.cycles, random=self._random, loss=loss)
        for hearer, positions in news:
            self.messages += 1
            self.told += len(positions)
            if hearer is not None:
                self.kept[hearer].offer(positions)

    def _look(self) -> None:
        ideal_of, kept = self._ideal, self.kept
        self.wrong = [
            member
            for member in self.wrong
            if sorted(kept[member].neighbours()) != ideal_of[member]
        ]


def shuffle(
    views: Mapping[Position, SampleView],
    member: Position,
    moment: int,
    *,
    random: Random,
    loss: float = 0.0,
) -> list[tuple[Position | None, list[Position]]]:
    """Let one member shuffle its random view with the oldest in it.

    Returns:
        What each message told, and to whom; None: it was lost.
    """
    begun = views[member].begin(random)
    if begun is None:
        return []
    partner, sent = begun
    said = [(member, moment), *sent]
    told = [position for position, _ in said]
    if loss and random.random() < loss:
        return [(None, told)]
    answer = views[partner].answer(random)
    views[partner].merge(said, answer)
    answered = [position for position, _ in answer]
    if loss and random.random() < loss:
        return [(partner, told), (None, answered)]
    views[member].merge(answer, sent)
    return [(partner, told), (member, answered)]
