"""A request counts as in flight from its admission until its answer."""

import pytest

from anel.coordinator.permits import Permit, Permits
from anel.errors import InvalidRequest, OutcomeUnknown, Overloaded


def test_a_node_refuses_at_its_limit_and_admits_again_after_an_answer():
    permits, answers = Permits(3), []
    batch = permits.admit("batches", answers.append, 3)
    assert permits.admit("reads", answers.append) is None
    assert isinstance(answers.pop(), Overloaded)
    batch("written")
    assert (answers, permits.in_flight) == (["written"], 0)
    assert permits.admit("reads", answers.append) is not None
    assert (permits.begun["reads"], permits.failed[Overloaded.code]) == (2, 1)


def test_a_step_of_an_admitted_request_is_never_refused_and_its_failure_is_not_counted():
    permits, answers = Permits(0), []
    step = Permit(permits, answers.append)
    assert permits.in_flight == 1
    step(Overloaded("busy"))
    assert (len(answers), permits.in_flight, sum(permits.failed.values())) == (1, 0, 0)


def test_a_failure_is_counted_unless_it_is_the_clients_fault():
    permits = Permits(2)
    for error in (InvalidRequest("bad"), Overloaded("busy")):
        permits.admit("writes", [].append)(error)
    assert permits.failed[Overloaded.code] == sum(permits.failed.values()) == 1
    assert permits.failed[OutcomeUnknown.code] == 0


def test_a_callback_that_raises_has_given_its_permit_back():
    permits = Permits(1)
    with pytest.raises(KeyError):
        permits.admit("reads", {}.__getitem__)("planted")
    assert permits.in_flight == 0
