"""The ring's log begins anew: a ring that lost most of its voters changes its schema again."""

import logging
from collections.abc import Iterator
from itertools import product
from random import Random

import pytest

from anel.data.log_entry import Position
from anel.env import NodeId
from anel.errors import AnelError, InvalidRequest, LogUnavailable, NotReady
from anel.metadata.log_recovery import LEAP, LogRecovery
from anel.node.node import Node
from anel.simulation.ring import Parts
from anel.simulation.world import NO_FAULTS, Weather
from tests.kit.ring import WholeRing
from tests.process.kit.evidence import by_length

WAIT_MS = 60_000


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


class LogRing(WholeRing):
    """A ring, and what its operator and its clients ask.

    Attributes:
        begun_at: Where logs began that any node has heard of.
    """

    def __init__(self, count: int, seed: int = 1) -> None:
        self.begun_at: dict[Position, None] = {}
        super().__init__(
            count, seed=seed, rows=0, parts=Parts(prepare=self._watch), settle_ms=0
        )
        assert self.create(0, "before") is None

    def _watch(self, node: Node) -> None:
        def look() -> None:
            position = node.log.position
            assert position is not None
            is_first = len(position.configurations) == 1  # The others were chosen by an entry.
            if is_first and position.index == position.configuration.start > LEAP:
                self.begun_at[position] = None

        node.log.listeners.append(look)

    def position(self, number: int) -> Position:
        position = self.node(number).log.position
        assert position is not None
        return position

    def voters(self) -> list[int]:
        return [self.ids.index(node) for node in self.position(0).configuration.nodes]

    def start_log(self, number: int, *without: int) -> list[AnelError | None]:
        lost: list[NodeId] = [self.ids[each] for each in without]
        return self.begin(lambda done: self.node(number).log_recovery.begin(lost, done))

    def begun(self, number: int, *without: int) -> AnelError | None:
        outcomes = self.start_log(number, *without)
        assert self.world.run(WAIT_MS, lambda: bool(outcomes))
        return outcomes[0]

    def kill(self, *numbers: int) -> None:
        """Kill nodes, and wait until the others know."""
        for number in numbers:
            self.ring.crash(number)
        living = [machine.node for machine in self.ring.living() if machine.node is not None]
        lost = [self.ids[number] for number in numbers]
        assert self.world.run(
            WAIT_MS,
            lambda: not any(node.membership.is_alive(each) for node in living for each in lost),
        )

    def part(self, ones: list[int], others: list[int], *, cut: bool = True) -> None:
        """Cut the links between two halves, and wait until each takes the other for dead."""
        for one, other in product(ones, others):
            self.world.cut(self.ids[one], self.ids[other], cut=cut)
            self.world.cut(self.ids[other], self.ids[one], cut=cut)
        pairs = [*product(ones, others), *product(others, ones)]
        alive = [(self.node(a).membership, self.ids[b]) for a, b in pairs]
        assert self.world.run(
            WAIT_MS, lambda: all(seen.is_alive(node) != cut for seen, node in alive)
        )

    def agrees(self) -> bool:
        """Tell whether all living nodes have one log, one ring and one schema."""
        nodes = [machine.node for machine in self.ring.living() if machine.node is not None]
        known = {(node.log.position, node.ring.view) for node in nodes}
        return len(known) == 1 and self.ring.has_one_schema()


def test_a_ring_whose_voters_lost_their_disks_is_stuck_and_goes_on_with_a_new_log() -> None:
    town = LogRing(3)
    town.ring.lose_disk(1)
    town.ring.lose_disk(2)
    town.world.run(10_000)
    assert isinstance(town.create(0, "stuck"), LogUnavailable)
    assert town.begun(1) is None
    assert town.world.run(WAIT_MS, town.agrees)
    assert town.create(2, "after") is None
    assert town.world.run(WAIT_MS, town.agrees)
    assert town.node(0).schema.keyspace("before") is not None
    assert isinstance(town.begun(0), InvalidRequest), "it works, and was begun once more"


def test_dead_voters_are_named_by_the_operator_and_follow_should_they_return() -> None:
    town = LogRing(5)
    town.kill(2, 3, 4)
    assert isinstance(town.create(0, "stuck"), LogUnavailable)
    refusal = town.begun(0, 2)
    assert isinstance(refusal, InvalidRequest)
    assert "--without" in refusal.text
    assert town.begun(0, 2, 3, 4) is None
    assert town.create(1, "after") is None
    for number in (2, 3, 4):  # They were a quorum of the old log.
        town.ring.start(number)
    assert town.world.run(WAIT_MS, town.agrees)
    assert town.create(4, "later") is None
    assert town.world.run(WAIT_MS, lambda: town.agrees() and len(town.voters()) == 5)


def test_nothing_begins_while_the_log_works_or_may_come_back() -> None:
    town = LogRing(3)
    before = town.position(0)
    assert "works" in str(town.begun(0))
    town.kill(2)
    assert "works" in str(town.begun(0, 2))
    town.kill(1)
    assert "Start them" in str(town.begun(0, 2))
    assert town.position(0) == before
    town.ring.start(1)
    assert town.world.run(WAIT_MS, lambda: town.node(0).membership.is_alive(town.ids[1]))
    town.world.run(10_000)
    assert town.create(0, "after") is None, "who was asked in vain votes no more"


def test_the_ring_changes_again_and_an_old_voter_brings_what_it_alone_knew() -> None:
    town = LogRing(6)
    away = next(number for number in range(6) if number not in town.voters())
    town.part([away], [number for number in range(6) if number != away])
    voters = town.voters()
    assert town.create(voters[0], "unheard") is None
    town.kill(*voters)
    assert isinstance(town.create(away, "stuck"), LogUnavailable)
    assert town.begun(away, *voters) is None
    *back, lost = voters
    for number in back:
        town.ring.start(number)
    town.part([away], back, cut=False)
    assert town.world.run(WAIT_MS, town.agrees)
    assert town.node(away).schema.keyspace("unheard") is not None
    taken: list[AnelError | None] = []
    town.node(away).change_requests.remove(town.ids[lost], taken.append)
    assert town.world.run(WAIT_MS, lambda: bool(taken))
    assert taken == [None]
    assert town.world.run(
        WAIT_MS, lambda: town.agrees() and len(town.node(away).ring.members) == 5
    )


def test_two_halves_that_took_each_other_for_dead_have_one_log_once_they_meet() -> None:
    town = LogRing(5)
    town.ring.crash(4)
    town.part([0, 1], [2, 3])
    assert town.begun(0, 2, 3, 4) is None
    assert town.begun(2, 0, 1, 4) is None
    assert town.create(1, "left") is None
    assert town.create(3, "right") is None
    town.part([0, 1], [2, 3], cut=False)
    town.ring.start(4)
    assert town.world.run(WAIT_MS, town.agrees)
    assert town.create(4, "after") is None
    assert all(town.node(0).schema.keyspace(name) for name in ("left", "right"))


def both_begin(seed: int) -> bool:
    """Ask two nodes at once; tell whether two logs began."""
    town = LogRing(4, seed)
    for voter in town.voters()[:2]:
        town.ring.lose_disk(voter)
    town.world.run(10_000)
    outcomes = [town.start_log(0)]
    town.world.run(seed % 7 * 0.2)
    outcomes.append(town.start_log(3))
    assert town.world.run(WAIT_MS, lambda: all(outcomes))
    refused = [one for (one,) in outcomes if one is not None]
    assert all(isinstance(one, NotReady | InvalidRequest) for one in refused)
    assert len(refused) < 2, "each stood in the other's way"
    assert town.world.run(WAIT_MS, town.agrees)
    return len(town.begun_at) > 1


def test_of_two_nodes_that_are_asked_at_once_one_begins(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    assert not any(both_begin(seed) for seed in range(14))
    monkeypatch.setattr(LogRecovery, "_may_begin", lambda *_: True)
    assert any(both_begin(seed) for seed in range(14)), "the planted bug was not noticed"


def storm(seed: int) -> tuple[int, AnelError | None]:
    """Ask nodes again and again, on bad links, some of which crash; then once more.

    Returns:
        How many logs began, and what came of a change of the schema after it.
    """
    random = Random(seed)
    count = random.choice((3, 4, 5, 6))
    town = LogRing(count, seed)
    voters = town.voters()
    for voter in voters[: len(voters) // 2 + 1]:
        town.ring.lose_disk(voter)
    town.world.run(5_000)
    town.world.weather = Weather(
        drop=random.choice((0, 0.02, 0.1)),
        duplicate=0.05,
        delay_ms_max=random.choice((1, 20, 200)),
        late=0.05,
        late_ms_max=3_000,
    )
    for _ in range(8):
        town.world.run(random.choice((1, 50, 3_000)) * random.random())
        number = random.randrange(count)
        town.start_log(number)
        if random.random() < 0.4:
            town.world.run(random.choice((5, 50, 500)) * random.random())
            town.ring.crash(number)
            town.ring.start(number)
    town.world.run(WAIT_MS)
    town.world.weather = NO_FAULTS
    town.world.run(WAIT_MS)
    last = town.begun(0)
    assert last is None or "works" in str(last)
    assert town.world.run(WAIT_MS, town.agrees)
    return len(town.begun_at), town.create(count - 1, "after")


@pytest.mark.parametrize("seed", range(by_length(4, 10)))
def test_whoever_is_asked_and_crashes_one_log_begins_and_works(seed: int) -> None:
    assert storm(seed) == (1, None)
