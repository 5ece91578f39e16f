"""Bugs in transactions, tokens and streams are caught by the bank's checker (CORRECTNESS 26).

Each scenario is a schedule that is hard for the protocol. It must end well as the code is, and badly
with each of its planted bugs.
"""

from itertools import count
from zlib import crc32

import pytest
from msgspec.structs import replace

from anel.derived.sorted_index import SortedIndex
from anel.doors.aws.dynamodb import tokens
from anel.doors.kit.changes import shards
from anel.doors.kit.changes.relay import Relay
from anel.doors.kit.changes.shards import Append, Clear
from anel.errors import AnelError, OutcomeUnknown
from anel.metadata.schema import SchemaBook
from anel.programs.transactions import coordinator, steps
from anel.programs.transactions.coordinator import Transactions
from anel.programs.transactions.locks import LockQueue
from anel.programs.transactions.steps import (
    LEASE_MS,
    Abort,
    Commit,
    Finish,
    Read,
    Renew,
    State,
    Status,
    TakeLock,
)
from anel.raft import evaluation
from anel.runtime.host.door_backend import DoorBackend
from anel.simulation.checkers.bank import Account, Add, Close, Expect
from anel.simulation.workloads.client_flows import Try
from tests.simulation.dynamodb_schedule import A, B, C, Schedule

TRANSFER = {A: Add(-5), B: Add(5)}
TOUCH = {A: Add(0)}
EXPIRED_MS = LEASE_MS + 500  # The sweeper has acted by then.
RECORD_GONE_MS = 62_000
UNKNOWN = OutcomeUnknown(coordinator._SERIAL, 1, 0)

# ---------------------------------------------------------------------- scenarios


def write_meets_lock(run):
    commit = run.hold(0, Commit)
    run.send(TRANSFER, 0)
    run.send(TOUCH, 1)
    commit.open()


def half_finished(run):
    finish = run.hold(0, Finish, B)
    run.send(TRANSFER, 0)
    return finish


def gets_meet_half_a_transfer(run):
    finish = half_finished(run)
    run.look("GetItem", [A], 1)
    run.look("GetItem", [B], 1)
    finish.open()


def audit_meets_half_a_transfer(run):
    finish = half_finished(run)
    run.look("TransactGetItems", run.accounts, 1)
    finish.open()


def query_meets_half_a_transfer(run):
    finish = half_finished(run)
    run.look("Query", [B], 1)
    finish.open()


def coordinator_dies_half_way(run):
    half_finished(run)
    run.ring.crash(0)


def transactions_cross(run):
    """Each checks the account that the other opens, and has locked that one first."""
    gates = run.hold(0, TakeLock, B), run.hold(1, TakeLock, A)
    first = run.send({A: Expect(None), B: Add(0)}, 0)
    second = run.send({B: Expect(None), A: Add(0)}, 1)
    for gate in gates:
        gate.open()
    run.expect_answer(first, 500)
    run.expect_answer(second, 500)


def coordinator_stalls(run):
    commit = run.hold(0, Commit)
    run.send(TRANSFER, 0)
    run.wait(EXPIRED_MS)
    commit.open()


def older_one_wounds(run):
    lock, commit = run.hold(0, TakeLock), run.hold(1, Commit)
    run.send({A: Add(-1), C: Add(1)}, 0)
    run.send(TRANSFER, 1)
    lock.open()
    commit.open()


def lock_arrives_again(run):
    lock, close = run.hold(0, TakeLock, A), run.hold(0, steps.Close)
    run.send(TRANSFER, 0)
    table, request = lock.held[0]
    lock.open()
    lock.send(table, request._replace(done=lambda _: None))
    run.wait(EXPIRED_MS)
    close.open()


def lock_arrives_late(run):
    lock = run.hold(0, TakeLock, A)
    run.send(TRANSFER, 0)
    table, request = lock.held[0]
    lock.open()
    run.wait(EXPIRED_MS)
    lock.send(table, request._replace(done=lambda _: None))
    run.expect_answer(run.look("GetItem", [A], 1), 500)


def cancelled_one_loses_a_lock(run):
    run.send(TRANSFER, 0)
    lock = run.hold(0, TakeLock, B)
    run.hold(0, Renew)
    run.send({A: Expect(None), B: Expect(None)}, 0)
    run.wait(EXPIRED_MS)
    run.send(TRANSFER, 1)
    lock.open()


def commit_outlasts_the_record_of_its_abort(run):
    commit = run.hold(0, Commit)
    run.send(TRANSFER, 0)
    run.wait(RECORD_GONE_MS)
    run.purge()
    commit.open()


def commit_unanswered(run, answer_after_ms=EXPIRED_MS, repeat_after_ms=0):
    commit = run.hold(0, Commit)
    run.send(TRANSFER, 0)
    table, request = commit.held.pop()
    commit.send(table, request._replace(done=lambda _: None))
    run.wait(answer_after_ms)
    request.done(UNKNOWN)
    run.wait(200)
    if repeat_after_ms:
        run.wait(repeat_after_ms)
        run.purge()
    commit.open()


def commit_is_repeated_after_its_record_is_gone(run):
    commit_unanswered(run, 0, RECORD_GONE_MS)


def commit_is_lost_with_its_only_copy(run):
    """The record is in the store, and not yet on disk, for so long that the sweeper sees it."""
    machine = run.ring.machines[0]  # A coordinator keeps its records where it leads.
    commit = run.hold(machine.index, Commit)
    run.send({**TRANSFER, C: Add(0)}, machine.index, Try(delay_ms=5_000))
    machine.sync_ms = 1e9
    commit.open()
    run.wait(EXPIRED_MS)
    machine.random.randint = min  # The crash keeps nothing that was not synced.
    run.ring.crash(machine.index)


def response_is_lost(run):
    run.send(TRANSFER, Try(0, timeout_ms=1), Try(1, delay_ms=300))


def first_try_arrives_last(run):
    run.send(TOUCH, 0)
    late = Try(0, timeout_ms=1, delay_ms=800)
    run.expect_answer(run.send({A: Add(-5, floor=0), B: Add(5)}, late, 1), 500)
    run.send({A: Add(9), C: Add(-9)}, 2)


def transfer_passes_audit(run):
    read = run.hold(1, Read, B)
    run.look("TransactGetItems", run.accounts, 1)
    run.send(TRANSFER, 0)
    read.open()


def money_dodges_audit(run, pause=lambda: None):
    """Money is always in A or in B, and never in the one that is being read."""
    writer = run.send({B: Add(5), C: Add(-5)}, 0).number
    pause()
    reads = {key: run.hold(1, Read, key) for key in (A, B)}
    run.look("TransactGetItems", run.accounts, 1)
    for target, source in ((A, B), (B, A), (A, B)):
        reads[target].step()
        writer = run.send({source: Close(Account(5, writer)), target: Add(5)}, 0).number
        pause()
    for read in reads.values():
        read.open()


def money_dodges_audit_and_is_purged(run):
    money_dodges_audit(run, run.purge)


def append_is_overtaken(run):
    append = run.hold(0, Append)
    run.send(TOUCH, 0)
    run.send(TOUCH, 1)
    append.open()


def clear_is_overtaken(run):
    clear = run.hold(0, Clear)
    run.hold(1, Append)
    run.send(TOUCH, 0)
    run.send(TOUCH, 1)
    clear.open()
    run.ring.crash(1)


def one_lock_is_slow(run):
    lock = run.hold(0, TakeLock, B)
    request = run.send(TRANSFER, 0)
    run.wait(EXPIRED_MS)
    lock.step()
    run.expect_answer(request, 500)
    lock.open()


def retry_meets_a_slow_newcomer(run):
    commit, lock = run.hold(0, Commit), run.hold(1, TakeLock, C)
    request = run.send(TRANSFER, 0)
    run.send({A: Add(-1), C: Add(1)}, 1)
    run.wait(EXPIRED_MS)
    commit.open()
    run.expect_answer(request, 500)
    lock.open()


def write_queues_with_a_slow_transaction(run):
    commit, lock = run.hold(0, Commit), run.hold(1, TakeLock, C)
    run.send(TRANSFER, 0)
    run.send({A: Add(-1), C: Add(1)}, 1)
    request = run.send(TOUCH, 2)
    commit.open()
    run.expect_answer(request, 500)
    lock.open()


def node_returns_with_an_empty_disk(run):
    ids = [machine.settings.node for machine in run.ring.machines]
    for other in ids[:2]:  # So that it does not learn the schema at once.
        run.world.cut(other, ids[2])
    run.ring.lose_disk(2)
    assert run.world.run(1_000, lambda: run.ring.machines[2].serves)
    run.expect_answer(run.send(TRANSFER, 2, 0), 5_000)


# ---------------------------------------------------------------------- bugs

BUGS = {}


def caught(*scenarios_and_words):
    """Register a bug with the scenarios that expose it, and words of the checker's complaint."""

    def register(plant):
        *scenarios, words = scenarios_and_words
        BUGS.update({(plant, scenario): words for scenario in scenarios})
        return plant

    return register


def wrap(patch, owner, name, wrapper):
    """Replace a function by `wrapper`, which gets the original as its first argument."""
    real = getattr(owner, name)
    patch.setattr(owner, name, lambda *args, **named: wrapper(real, *args, **named))


@caught(write_meets_lock, "stream of")
@caught(gets_meet_half_a_transfer, "not strictly serializable")
def single_requests_pass_locks(patch):
    patch.setattr(evaluation, "require_unlocked", lambda _: None)


@caught(audit_meets_half_a_transfer, "money")
def audits_pass_locks(patch):
    single_requests_pass_locks(patch)
    patch.setattr(steps, "require_unlocked", lambda _: None)


@caught(transactions_cross, "not strictly serializable")
def checks_lock_nothing(patch):
    def lock(real, *args):
        outcome = real(*args)
        is_check = outcome.records and not steps.lock_in(outcome.records[0][1]).intent
        return outcome._replace(records=()) if is_check else outcome

    wrap(patch, steps, "_lock", lock)


@caught(coordinator_stalls, "stream of")
def commit_overrides_abort(patch):
    def next_status(real, step, status, *rest):
        is_overridden = isinstance(step, Commit) and status.state is State.ABORTED
        return real(step, Status(step.attempt, State.OPEN) if is_overridden else status, *rest)

    wrap(patch, steps, "next_status", next_status)


@caught(coordinator_stalls, "stream of")
@caught(older_one_wounds, "money")
def locks_are_dropped_without_abort(patch):
    async def evict(self, holder, prefix, *, if_expired):
        await self._step(Finish(holder, None), prefix)

    patch.setattr(Transactions, "_evict", evict)


@caught(coordinator_stalls, "stream of")
def abort_leaves_no_record(patch):
    def update(real, step, *rest):
        outcome = real(step, *rest)
        return outcome._replace(records=()) if isinstance(step, Abort) else outcome

    wrap(patch, steps, "_update_record", update)


@caught(lock_arrives_again, "money")
def finish_ignores_the_stamp(patch):
    def finish(real, step, rows, moment):
        held = steps.lock_in(rows.read(steps.STATIC))
        if held is not None and step.committed_stamp is not None:
            step = Finish(step.attempt, held.stamp)
        return real(step, rows, moment)

    wrap(patch, steps, "_finish", finish)


@caught(coordinator_dies_half_way, "money")
def record_is_closed_at_its_commit(patch):
    def next_status(real, step, *rest):
        status = real(step, *rest)
        return Status(step.attempt, State.DONE) if status.state is State.COMMITTED else status

    wrap(patch, steps, "next_status", next_status)


@caught(query_meets_half_a_transfer, "which it was not then")
def client_is_answered_before_finish(patch):
    async def finish_all(self, attempt, locks, writes=None):
        for prefix, stamp in locks.items():
            self._step(Finish(attempt, None if writes is None else stamp), prefix)
        return True

    patch.setattr(Transactions, "_finish_all", finish_all)


@caught(cancelled_one_loses_a_lock, "not strictly serializable")
def reader_skips_its_commit(patch):
    async def commit(real, self, step, deadline_ns):
        return await real(self, step, deadline_ns) if step.locks else State.DONE

    wrap(patch, Transactions, "_commit", commit)


@caught(commit_outlasts_the_record_of_its_abort, "stream of")
def commit_of_any_age(patch):
    patch.setattr(steps, "COMMIT_WITHIN_MS", 10**9)


def _commit_means(patch, is_misread):
    async def on_record(real, self, step):
        status = await real(self, step)
        return Status(step.attempt, State.ABORTED) if is_misread(status) else status

    wrap(patch, Transactions, "_on_record", on_record)


@caught(commit_unanswered, "not applied exactly once")
def unknown_means_aborted(patch):
    _commit_means(patch, lambda status: status is UNKNOWN)


@caught(commit_is_repeated_after_its_record_is_gone, "refused, but applied")
def too_old_means_aborted(patch):
    _commit_means(patch, lambda status: getattr(status, "state", None) is State.FORGOTTEN)


@caught(commit_is_lost_with_its_only_copy, "not applied exactly once")
def sweeper_trusts_its_copy_of_a_record(patch):
    async def recover(real, self, key, value):
        if (status := steps.status_in(value)) is not None:
            for prefix, stamp in status.locks.items():
                self._step(Finish(status.attempt, stamp), prefix)
        await real(self, key, value)

    wrap(patch, Transactions, "recover", recover)


@caught(response_is_lost, "not applied exactly once")
def token_is_forgotten(patch):
    wrap(
        patch,
        tokens,
        "token_program",
        lambda real, table, token, use: real(table, token, replace(use, commits=False)),
    )


@caught(first_try_arrives_last, "cancelled, but applied")
def earlier_try_may_commit(patch):
    wrap(
        patch,
        tokens,
        "token_program",
        lambda real, table, token, use: real(table, token, replace(use, try_number=1)),
    )


def _versions_are(patch, version_of):
    async def read_round(real, self, partitions):
        results = await real(self, partitions)
        if isinstance(results, AnelError):
            return results
        return [replace(each, stamp=version_of(each)) for each in results]

    wrap(patch, Transactions, "_read_round", read_round)


@caught(transfer_passes_audit, "money")
def audit_ignores_its_second_round(patch):
    _versions_are(patch, lambda _: 0)


@caught(money_dodges_audit, "money")
def audit_compares_values(patch):
    _versions_are(patch, lambda result: crc32(b"".join(result.answers)))


@caught(money_dodges_audit_and_is_purged, "money")
def audit_outlasts_the_purge(patch):
    patch.setattr(coordinator, "REREAD_WITHIN_MS", 10**9)


@caught(append_is_overtaken, "stream of")
def relay_sends_the_newest_change_only(patch):
    wrap(
        patch,
        Relay,
        "relay",
        lambda real, self, key, outbox, done: real(self, key, outbox[-1:], done),
    )


@caught(append_is_overtaken, "stream of")
def shard_keeps_no_marks(patch):
    numbers = count()
    wrap(patch, shards, "blake2b", lambda real, _, **size: real(b"%d" % next(numbers), **size))


@caught(clear_is_overtaken, "stream of")
def clear_removes_later_changes(patch):
    def clear(real, step, *rest):
        return real(replace(step, up_to=step.up_to and 1 << 62), *rest)

    wrap(patch, shards, "_clear", clear)


@caught(coordinator_dies_half_way, "keeps a committed record")
def records_are_never_closed(patch):
    async def complete(self, attempt):
        pass

    patch.setattr(Transactions, "_complete", complete)


@caught(append_is_overtaken, "index differs")
def index_misses_updates(patch):
    def changes(real, self, key, before, after):
        is_missed = type(self) is SortedIndex and any(before)
        return [] if is_missed else real(self, key, before, after)

    wrap(patch, SortedIndex, "changes", changes)


@caught(node_returns_with_an_empty_disk, "got ")
def empty_node_denies_its_tables(patch):
    patch.setattr(DoorBackend, "is_recovering", False)
    patch.setattr(SchemaBook, "catch_up", lambda _, done: done(None))


# These keep every answer true, but let requests wait for too long.


@caught(transactions_cross, "starved")
def nobody_wounds(patch):
    async def evict(real, self, holder, prefix, *, if_expired):
        if if_expired:
            await real(self, holder, prefix, if_expired=True)

    wrap(patch, Transactions, "_evict", evict)


@caught(retry_meets_a_slow_newcomer, "starved")
def retry_loses_its_age(patch):
    wrap(
        patch,
        coordinator,
        "Attempt",
        lambda real, _, node, now, *rest: real(now, node, now, *rest),
    )


@caught(write_queues_with_a_slow_transaction, "starved")
def locks_go_first(patch):
    wrap(patch, LockQueue, "release", lambda real, self, prefix: real(self, prefix)[::-1])


@caught(lock_arrives_late, "starved")
def lease_counts_from_the_lock(patch):
    wrap(
        patch, steps, "locked", lambda real, lock, _: real(lock, lock.stamp // 1000 + LEASE_MS)
    )


@caught(one_lock_is_slow, "starved")
def lease_is_not_renewed(patch):
    patch.setattr(Transactions, "_renew_later", lambda *_: None)


# ---------------------------------------------------------------------- tests


def complaints_of(scenario):
    copies = 1 if scenario is commit_is_lost_with_its_only_copy else 3
    return Schedule(scenario, copies).run().complaints


def name_of(function):
    return function.__name__


@pytest.mark.parametrize(
    "scenario", dict.fromkeys(scenario for _, scenario in BUGS), ids=name_of
)
def test_a_hard_schedule_keeps_every_promise(scenario):
    assert complaints_of(scenario) == []


@pytest.mark.parametrize(("plant", "scenario"), BUGS, ids=name_of)
def test_a_planted_bug_is_caught(monkeypatch, plant, scenario):
    plant(monkeypatch)
    complaints = complaints_of(scenario)
    assert any(BUGS[plant, scenario] in each for each in complaints), complaints
