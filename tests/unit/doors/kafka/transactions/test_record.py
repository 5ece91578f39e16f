"""Under test: the record of a transactional id, on a clock that the test moves."""

import pytest

from anel.doors.kafka.errors import Code
from anel.doors.kafka.participant import Decision
from anel.doors.kafka.transactions import record
from anel.doors.kafka.transactions.record import (
    RECORD,
    Abort,
    Add,
    End,
    EndEpoch,
    Expire,
    Finish,
    Init,
    Producer,
    State,
)
from anel.limits import KAFKA_TRANSACTIONAL_ID_KEPT_MS
from tests.kit.partition import Partition

TIMEOUT_MS = 5_000
FIRST, SECOND = Producer(7, 0), Producer(7, 1)
LOG = b"log"


class TransactionalId(Partition):
    def __init__(self):
        super().__init__(record.evaluate)
        assert self.ask(Init(7, TIMEOUT_MS)).record.producer == FIRST

    def ask(self, command):
        return record.decode_reply(self.run(record.encode(command)))

    def begin(self, producer=FIRST):
        return self.ask(Add("id", producer, [LOG])).record.transaction.number


@pytest.mark.parametrize("commits", [True, False])
def test_the_first_decision_holds_and_the_next_transaction_waits_for_its_markers(commits):
    it = TransactionalId()
    number = it.begin()
    assert it.ask(End(FIRST, number, commits)).record.is_unfinished
    assert it.ask(End(FIRST, number, not commits)).error == Code.INVALID_TXN_STATE
    assert it.ask(Add("id", FIRST, [LOG])).error == Code.CONCURRENT_TRANSACTIONS
    assert RECORD in it.due()
    it.ask(Finish(number))
    assert (it.ask(End(FIRST, number, commits)).error, it.due()) == (Code.NONE, {})
    assert it.begin() > number


def test_late_programs_do_not_touch_the_next_transaction():
    it = TransactionalId()
    late = End(FIRST, it.begin(), commits=True)
    it.ask(late), it.ask(Finish(late.number))
    number = it.begin()
    assert it.ask(late).record.is_open
    it.ask(End(FIRST, number, commits=True))
    assert it.ask(Finish(late.number)).record.is_unfinished


def test_a_new_producer_aborts_what_is_open_and_fences_the_old_one():
    it = TransactionalId()
    number = it.begin()
    assert it.ask(Init(8, TIMEOUT_MS)).record.decision == Decision(*SECOND, number, False)
    assert it.ask(End(FIRST, number, commits=True)).error == Code.PRODUCER_FENCED
    assert it.ask(End(SECOND, number, commits=False)).error == Code.INVALID_TXN_STATE
    assert it.ask(Add("id", Producer(8, 1))).error == Code.INVALID_PRODUCER_ID_MAPPING


def test_a_new_producer_does_not_undo_a_commit():
    it = TransactionalId()
    it.ask(End(FIRST, it.begin(), commits=True))
    assert it.ask(Init(8, TIMEOUT_MS)).record.decision.commits


def test_an_overdue_transaction_cannot_commit():
    it = TransactionalId()
    number = it.begin()
    assert it.due() == {RECORD: it.now_ms + TIMEOUT_MS}
    it.now_ms += TIMEOUT_MS - 1
    assert it.ask(Expire()).record.is_open
    it.now_ms += 1
    error, found = it.ask(End(FIRST, number, commits=True))
    assert (error, found.decision.commits) == (Code.PRODUCER_FENCED, False)


def test_a_producer_may_repeat_its_request_for_a_new_epoch_until_another_takes_over():
    it = TransactionalId()
    again = Init(8, TIMEOUT_MS, expected=FIRST)
    assert it.ask(again).record.producer == it.ask(again).record.producer == SECOND
    it.ask(Init(9, TIMEOUT_MS))
    assert it.ask(again).error == Code.PRODUCER_FENCED


def test_the_producer_id_changes_when_its_epochs_are_used_up(monkeypatch):
    monkeypatch.setattr(record, "_EPOCH_MAX", 0)
    it = TransactionalId()
    number = it.begin()
    found = it.ask(Init(8, TIMEOUT_MS)).record
    assert (found.producer, found.decision) == (Producer(8, 0), Decision(7, 1, number, False))


@pytest.mark.parametrize("commits", [True, False])
def test_the_end_of_an_epoch_may_be_repeated_until_the_next_one_is_used(commits):
    it = TransactionalId()
    number, end = it.begin(), EndEpoch(FIRST, commits, 8)
    assert it.ask(end).record.decision == Decision(*SECOND, number, commits)
    it.ask(Finish(number))
    assert it.ask(Add("id", FIRST, [LOG])).error == Code.PRODUCER_FENCED
    assert it.ask(EndEpoch(FIRST, not commits, 8)).error == Code.INVALID_TXN_STATE
    error, found = it.ask(end)
    assert (error, found.producer) == (Code.NONE, SECOND)
    it.begin(SECOND)
    error, found = it.ask(end)
    assert (error, found.is_open) == (Code.PRODUCER_FENCED, True)


def test_an_epoch_without_a_transaction_can_be_aborted_but_not_committed():
    it = TransactionalId()
    assert it.ask(EndEpoch(FIRST, True, 8)).error == Code.INVALID_TXN_STATE
    assert it.ask(EndEpoch(FIRST, False, 8)).record.producer == SECOND


@pytest.mark.parametrize("is_open", [True, False])
def test_a_former_producer_does_not_learn_the_epoch_of_its_successor(is_open):
    it, end = TransactionalId(), EndEpoch(FIRST, False, 8)
    it.begin() if is_open else it.ask(end)
    it.ask(Init(9, TIMEOUT_MS))
    assert it.ask(end).error == Code.PRODUCER_FENCED


def test_a_producer_whose_transaction_timed_out_can_abort_it_and_go_on():
    it = TransactionalId()
    it.begin()
    it.now_ms += TIMEOUT_MS
    assert it.ask(EndEpoch(FIRST, True, 8)).error == Code.INVALID_TXN_STATE
    error, found = it.ask(EndEpoch(FIRST, False, 8))
    assert (error, found.producer) == (Code.NONE, SECOND)


def test_the_end_of_the_last_epoch_gives_a_new_producer_id_also_when_repeated(monkeypatch):
    monkeypatch.setattr(record, "_EPOCH_MAX", 0)
    it = TransactionalId()
    number = it.begin()
    for new_id in (8, 9):
        found = it.ask(EndEpoch(FIRST, True, new_id)).record
        assert (found.producer, found.decision) == (
            Producer(8, 0),
            Decision(7, 1, number, True),
        )


def test_an_operator_aborts_only_the_named_transaction_and_only_while_it_is_open():
    it = TransactionalId()
    first = it.begin()
    it.ask(End(FIRST, first, commits=True))
    assert it.ask(Abort(first)).record.decision.commits
    it.ask(Finish(first))
    second = it.begin()
    assert it.ask(Abort(first)).record.is_open
    assert it.ask(Abort(second)).record.decision == Decision(*SECOND, second, False)


def test_the_states_follow_each_other_as_in_kafka():
    it = TransactionalId()

    def after(command):
        found = it.ask(command).record
        return found.state, found.start_ms > 0

    assert after(Expire()) == (State.EMPTY, False)
    number = it.begin()
    assert after(Expire()) == (State.ONGOING, True)
    assert after(End(FIRST, number, commits=True)) == (State.PREPARE_COMMIT, True)
    assert after(Finish(number)) == (State.COMPLETE_COMMIT, True)
    number = it.begin()
    assert after(EndEpoch(FIRST, False, 8)) == (State.PREPARE_ABORT, True)
    assert after(Finish(number)) == (State.COMPLETE_ABORT, True)
    assert after(Init(8, TIMEOUT_MS)) == (State.EMPTY, False)


def test_an_idle_id_expires():
    it = TransactionalId()
    it.now_ms += KAFKA_TRANSACTIONAL_ID_KEPT_MS
    assert it.ask(Add("id", FIRST)).error == Code.INVALID_PRODUCER_ID_MAPPING
