"""Each bug planted into the rounds of conditional writes is caught within its number of seeds.

`BUGS` is the table: the bug, in how many seeds, and in which storm. What random seeds seldom
meet has a case of its own in `test_paxos_cases.py`.
"""

import logging
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from random import Random
from typing import Any, NamedTuple, TypeAlias

import pytest

from anel.env import NodeId
from anel.errors import Overloaded
from anel.paxos import batch, forward
from anel.paxos.acceptor import Acceptor
from anel.paxos.acceptor_state import AcceptorState
from anel.paxos.ballot import NO_BALLOT
from anel.paxos.forward import DuplicateFilter
from anel.paxos.messages import Report
from anel.paxos.proposal import Lead, Proposal
from anel.paxos.proposer import Proposer
from anel.paxos.proposers import Proposers
from anel.paxos.round import Scope
from anel.paxos.serial_read import SerialRead
from anel.paxos.value import noted, pack_value, records_of
from anel.simulation.script import Kind, Step, draw_step
from anel.simulation.storms.conditional_script import ConditionalScript, draw_conditional_script
from anel.simulation.storms.conditional_storm import any_scripted
from anel.simulation.workloads.conditional_clients import Workload
from anel.simulation.world import CALM, Weather

Patch = pytest.MonkeyPatch
Play: TypeAlias = Callable[[int], list[str]]


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


# Acceptors.


def promise_skipped(patch: Patch) -> None:
    patch.setattr(Acceptor, "_may_accept", lambda *_: True)


def accepted_value_forgotten_at_restart(patch: Patch) -> None:
    real = Acceptor.state

    def state(self: Acceptor, prefix: bytes) -> AcceptorState:
        found = real(self, prefix)
        known: dict[bytes, bool] = self.__dict__.setdefault("known", {})
        if prefix not in known:  # The first look of this life.
            known[prefix] = True
            found.accepted, found.accepted_value = NO_BALLOT, None
            self._put(prefix, found)
        return found

    patch.setattr(Acceptor, "state", state)


def answered_before_the_sync(patch: Patch) -> None:
    patch.setattr(Acceptor, "_when_synced", lambda self, callback: callback())


def unsynced_read(patch: Patch) -> None:
    patch.setattr(Acceptor, "_is_unsynced", lambda self, prefix: False)


# Proposers.


def unfinished_round_ignored(patch: Patch) -> None:
    patch.setattr("anel.paxos.proposer.unfinished", lambda reports, last: ())


def unknown_told_as_failed(patch: Patch) -> None:
    def refused(*_: object) -> Overloaded:
        return Overloaded("nothing was done")

    patch.setattr(batch, "OutcomeUnknown", refused)
    patch.setattr(forward, "OutcomeUnknown", refused)


def answered_from_memory(patch: Patch) -> None:
    real = Proposer._confirm

    def confirm(self: Proposer, batch: Any, lead: Lead, missing: Sequence[bytes]) -> None:
        if missing:
            real(self, batch, lead, missing)
        else:
            self._fast_known(batch, lead, is_confirmed=True)

    patch.setattr(Proposer, "_confirm", confirm)


def attempts_not_looked_for(patch: Patch) -> None:
    patch.setattr(Proposer, "_found_again", lambda self, batch, ledger: None)


def next_round_begun_before_the_last_is_chosen(patch: Patch) -> None:
    real = Proposer._accept

    def accept(self: Proposer, batch: Any, proposal: Proposal) -> None:
        real(self, batch, proposal)
        view = proposal.view.copy()
        view.merge(records_of(proposal.value, proposal.scope.truncated_at).items())
        following = self._ballot()
        self.lead = Lead(
            proposal.scope,
            proposal.ballot,
            following,
            view,
            noted(proposal.ledger, proposal.value),
            pack_value(proposal.value),
        )
        self._is_busy = False
        self._services.env.post(partial(self._go))

    patch.setattr(Proposer, "_accept", accept)


def message_that_comes_twice_run_twice(patch: Patch) -> None:
    patch.setattr(DuplicateFilter, "is_first", lambda self, peer, request: True)


def read_of_replicas_that_disagree(patch: Patch) -> None:
    def agreed(_: SerialRead, reports: Mapping[NodeId, Report], scope: Scope) -> list[Report]:
        return list(reports.values()) if scope.is_met_by(reports) else []

    patch.setattr(SerialRead, "_agreed", agreed)


def quorum_of_one(patch: Patch) -> None:
    real = Proposers.scope

    def scope(self: Any, prefix: bytes, level: Any) -> Scope | None:
        found = real(self, prefix, level)
        return None if found is None else found._replace(required=1)

    patch.setattr(Proposers, "scope", scope)


# Storms.


def ordinary(seed: int) -> list[str]:
    return any_scripted(draw_conditional_script(seed, agreement="rounds")).run().complaints


@dataclass(frozen=True)
class Storm:
    """A storm of one kind.

    Attributes:
        kinds: Of the trouble.
        weather: All the time.
        sync_ms: The slowest fsync.
        workloads: What clients do.
        every_ms: How often trouble comes, about.
        home: The chance that a client asks the first replica.
        duel: Every node proposes.
        bursts: How often requests come, many at once, so that they wait for each other; 0:
            whenever.
        requests: How many.
    """

    kinds: tuple[Kind, ...]
    weather: Weather = CALM
    sync_ms: float = 4.0
    workloads: tuple[Workload, ...] = (Workload.COUNT,)
    every_ms: int = 100
    home: float = 0.5
    duel: bool = False
    bursts: int = 0
    requests: int = 200

    def __call__(self, seed: int) -> list[str]:
        return any_scripted(self.script(seed)).run().complaints

    def script(self, seed: int) -> ConditionalScript:
        drawn = draw_conditional_script(
            seed,
            agreement="rounds",
            nodes=3,
            duration_ms=3_000,
            faults=(),
            workloads=self.workloads,
        )
        random = Random(seed)
        times = [random.random() * 3_000 for _ in range(self.requests)]
        if self.bursts:
            times = [
                times[number % self.bursts] + number / 100 for number in range(self.requests)
            ]
        clients = [Step(round(at, 3), Kind.CLIENT, n) for n, at in enumerate(times)]
        trouble = []
        count = 3_000 // self.every_ms if self.kinds else 0
        for number in range(1 << 32, (1 << 32) + count):
            when = round(random.random() * 3_000, 3), number
            step = draw_step(random, when, random.choice(self.kinds), 3)
            trouble.append(replace(step, ms=step.ms if step.ms < 500 else 50))
        steps = sorted(clients + trouble, key=lambda step: (step.at_ms, step.number))
        return replace(
            drawn,
            options=replace(drawn.options, weather=self.weather, sync_ms=self.sync_ms),
            steps=tuple(steps),
            home=self.home,
            duel=self.duel,
        )


CALLS = (Workload.COUNT, Workload.DHT)
with_crashes = Storm((Kind.CRASH, Kind.CRASH, Kind.POWER_CUT), sync_ms=40.0)
with_power_cuts = Storm((Kind.POWER_CUT,), sync_ms=200.0, every_ms=300)
with_losses = Storm(
    (Kind.CRASH, Kind.CUT, Kind.CUT_ONE_WAY), Weather(drop=0.25), workloads=CALLS
)
with_queues = Storm((Kind.CRASH, Kind.CUT), Weather(drop=0.3), workloads=CALLS, bursts=12)
with_doubles = Storm((Kind.CUT,), Weather(duplicate=0.3))
with_stalls = Storm((Kind.CRASH, Kind.CUT, Kind.STALL), workloads=CALLS)
in_cql = Storm(
    (Kind.CRASH, Kind.CUT, Kind.CUT_ONE_WAY),
    Weather(drop=0.25),
    workloads=(Workload.PLAIN, Workload.COUNTER),
)
with_duels = Storm((Kind.CUT, Kind.STALL), Weather(drop=0.1), duel=True, home=0.0)


class Plant(NamedTuple):
    """How one bug is looked for.

    Attributes:
        bug: Plants it.
        within: In how many seeds it must be caught.
        play: Which storm.
    """

    bug: Callable[[Patch], None]
    within: int
    play: Play = ordinary


BUGS = (
    Plant(promise_skipped, 20, with_duels),
    Plant(accepted_value_forgotten_at_restart, 20, with_crashes),
    Plant(answered_before_the_sync, 20, with_crashes),
    Plant(unsynced_read, 20, with_power_cuts),
    Plant(unfinished_round_ignored, 20, with_losses),
    Plant(unknown_told_as_failed, 20, with_losses),
    Plant(answered_from_memory, 20, with_stalls),
    Plant(attempts_not_looked_for, 20, with_losses),
    Plant(next_round_begun_before_the_last_is_chosen, 20, with_losses),
    Plant(message_that_comes_twice_run_twice, 20, with_doubles),
    Plant(read_of_replicas_that_disagree, 20, with_losses),
    Plant(quorum_of_one, 20, with_losses),
    Plant(promise_skipped, 20, in_cql),
    Plant(unfinished_round_ignored, 20, in_cql),
    Plant(attempts_not_looked_for, 20, in_cql),
)
GOOD = (
    with_crashes,
    with_power_cuts,
    with_losses,
    with_queues,
    with_doubles,
    with_stalls,
    with_duels,
)


def name_of(plant: Plant) -> str:
    return plant.bug.__name__ + ("_in_cql" if plant.play is in_cql else "")


@pytest.mark.parametrize("plant", BUGS, ids=name_of)
def test_a_planted_bug_is_caught(plant: Plant, monkeypatch: Patch) -> None:
    plant.bug(monkeypatch)
    assert any(plant.play(seed) for seed in range(plant.within)), (
        f"{plant.within} seeds did not notice: {plant.bug.__name__}"
    )


@pytest.mark.parametrize("storm", GOOD)
def test_storms_that_look_for_a_bug_are_good_without_it(storm: Play) -> None:
    assert [storm(seed) for seed in range(2)] == [[]] * 2
