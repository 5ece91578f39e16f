"""Each bug planted into Paxos is caught by a storm of the ring's log, within its number of seeds.

`BUGS` is the table: the bug, the storm, and the complaint. What random seeds seldom meet has a case
of its own in `test_paxos_cases.py`.
"""

import logging
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import pytest

from anel.env import NodeId
from anel.errors import Overloaded
from anel.metadata.log import RingLog
from anel.paxos import batch, forward
from anel.paxos.acceptor import Acceptor
from anel.paxos.acceptor_state import AcceptorState
from anel.paxos.ballot import NO_BALLOT
from anel.paxos.forward import DuplicateFilter
from anel.paxos.known_rows import KnownRows
from anel.paxos.messages import Report
from anel.paxos.proposal import Lead, Proposal
from anel.paxos.proposer import Proposer
from anel.paxos.round import Scope
from anel.paxos.serial_read import SerialRead
from anel.paxos.value import noted, pack_value, records_of
from tests.simulation.acceptor_storm import (
    DENIED,
    FORKED,
    STALE,
    STORMS,
    Storm,
    with_crashes,
    with_doubles,
    with_duels,
    with_losses,
    with_lost_disks,
    with_new_voters,
    with_power_cuts,
)

Patch = pytest.MonkeyPatch
SEEDS = 20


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
        rows = KnownRows(proposal.rows)
        rows.merge(records_of(proposal.value).items())
        following = self._ballot()
        self.lead = Lead(
            proposal.scope,
            proposal.ballot,
            following,
            rows,
            noted(proposal.ledger, proposal.value),
            pack_value(proposal.value),
        )
        self._is_busy = False
        self._services.env.post(self._go)

    patch.setattr(Proposer, "_accept", accept)


def message_that_comes_twice_run_twice(patch: Patch) -> None:
    patch.setattr(DuplicateFilter, "is_first", lambda self, peer, request: True)


def read_of_replicas_that_disagree(patch: Patch) -> None:
    def agreed(_: SerialRead, reports: Mapping[NodeId, Report], scope: Scope) -> list[Report]:
        return list(reports.values()) if scope.is_met_by(reports) else []

    patch.setattr(SerialRead, "_agreed", agreed)


def quorum_of_one(patch: Patch) -> None:
    real = RingLog.scope

    def scope(self: RingLog, prefix: bytes) -> Scope | None:
        found = real(self, prefix)
        return None if found is None else found._replace(required=1)

    patch.setattr(RingLog, "scope", scope)


class Plant(NamedTuple):
    """How one bug is looked for.

    Attributes:
        sign: Words of the complaint that it must cause.
    """

    bug: Callable[[Patch], None]
    storm: Storm
    sign: str


BUGS = (
    Plant(promise_skipped, with_duels, FORKED),
    Plant(accepted_value_forgotten_at_restart, with_crashes, FORKED),
    Plant(answered_before_the_sync, with_crashes, FORKED),
    Plant(unsynced_read, with_power_cuts, FORKED),
    Plant(unfinished_round_ignored, with_losses, FORKED),
    Plant(unknown_told_as_failed, with_losses, DENIED),
    Plant(answered_from_memory, with_duels, STALE),
    Plant(attempts_not_looked_for, with_losses, DENIED),
    Plant(next_round_begun_before_the_last_is_chosen, with_losses, DENIED),
    Plant(message_that_comes_twice_run_twice, with_doubles, DENIED),
    Plant(read_of_replicas_that_disagree, with_losses, STALE),
    Plant(quorum_of_one, with_losses, FORKED),
    Plant(promise_skipped, with_new_voters, FORKED),
    Plant(unfinished_round_ignored, with_new_voters, FORKED),
    Plant(attempts_not_looked_for, with_lost_disks, DENIED),
)
NAMES = {storm: name for name, storm in STORMS.items()}


@pytest.mark.parametrize("plant", BUGS, ids=lambda it: f"{it.bug.__name__}-{NAMES[it.storm]}")
def test_a_planted_bug_is_caught(plant: Plant, monkeypatch: Patch) -> None:
    plant.bug(monkeypatch)
    assert any(plant.sign in "\n".join(plant.storm(seed)) for seed in range(SEEDS)), (
        f"{SEEDS} seeds did not notice: {plant.bug.__name__}"
    )
