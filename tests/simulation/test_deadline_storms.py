"""A write that has timed out never overwrites a later one that its node has acknowledged.

The seeds take turns among Redis, DynamoDB and serial CQL tables. A second storm has Redis clients that give
up by themselves. `ANEL_STORM_SEEDS=0-499` plays more.
"""

import pytest

from anel.doors.resp.client import Client
from anel.raft.deadline_renewal import AbandonedWrites
from anel.raft.leading.next_entry import NextEntry
from anel.raft.messages import FINAL
from anel.raft.retries import Deadlines
from tests.process.kit.evidence import by_length, tell
from tests.simulation.deadline_storm import PROTOCOLS, deadline_storm
from tests.simulation.giving_up_storm import giving_up_storm
from tests.simulation.seeds import seeds


@pytest.mark.parametrize("seed", seeds(by_length(6, 500)))
def test_no_write_acts_after_a_later_one(seed):
    verdict = deadline_storm(seed).run()
    tell(f"deadlines, seed {seed}: {verdict.acknowledged} writes, {verdict.counts}")
    assert verdict.complaints == []
    assert verdict.acknowledged


@pytest.mark.parametrize("protocol", PROTOCOLS)
def test_leaders_that_ignore_deadlines_are_caught(protocol, monkeypatch):
    monkeypatch.setattr(Deadlines, "is_late", lambda *_: False)
    monkeypatch.setattr(
        "anel.raft.client.OUTCOME_TIMEOUT_MS", 0
    )  # Or Redis would outlast the faults.
    own_seeds = range(PROTOCOLS.index(protocol), 60, len(PROTOCOLS))
    complaints = (each for seed in own_seeds for each in deadline_storm(seed).run().complaints)
    assert "TIMED_OUT" in next(complaints, "")


@pytest.mark.parametrize("seed", seeds(by_length(4, 500)))
def test_no_write_acts_after_its_client_has_given_up_and_written_again(seed):
    verdict = giving_up_storm(seed).run()
    tell(f"giving up, seed {seed}: {verdict.acknowledged} writes, {verdict.counts}")
    assert verdict.complaints == []
    assert verdict.acknowledged


def first_complaint_of_clients_that_give_up():
    runs = (giving_up_storm(seed).run() for seed in range(40))
    return next((each for verdict in runs for each in verdict.complaints), "")


def test_a_renewal_without_a_bound_is_caught(monkeypatch):
    monkeypatch.setattr("anel.raft.client.RENEWABLE_MS", 10**9)
    assert "GIVEN_UP" in first_complaint_of_clients_that_give_up()


def test_a_node_that_holds_no_write_behind_an_abandoned_one_is_caught(monkeypatch):
    monkeypatch.setattr(AbandonedWrites, "holds", lambda *_: False)
    assert "CLOSED" in first_complaint_of_clients_that_give_up()


def test_a_node_that_begins_overdue_commands_is_caught(monkeypatch):
    monkeypatch.setattr(Client, "is_overdue", lambda _: False)
    assert " holds " in first_complaint_of_clients_that_give_up()


def test_a_leader_that_refuses_a_final_attempt_although_it_has_a_result_is_caught(monkeypatch):
    answer = NextEntry._answer_if_repeated
    monkeypatch.setattr(
        NextEntry,
        "_answer_if_repeated",
        lambda entry, waiter: waiter[1].deadline != FINAL and answer(entry, waiter),
    )
    assert first_complaint_of_clients_that_give_up()
