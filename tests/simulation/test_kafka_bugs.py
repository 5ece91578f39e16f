"""Bugs in Kafka's logs, groups and transactions are caught by the storm's checker (CORRECTNESS 26).

Each scenario is a hard schedule. It must end well as the code is, and badly with each of its bugs.
"""

from contextlib import suppress
from functools import partial

import pytest
from msgspec.structs import replace

from anel.doors.kafka.errors import Code, KafkaError
from anel.doors.kafka.groups.membership import Membership
from anel.doors.kafka.groups.offsets import Offsets
from anel.doors.kafka.logs import transactions
from anel.doors.kafka.logs.log import Log
from anel.doors.kafka.logs.rows import Head
from anel.doors.kafka.transactions import record
from anel.doors.kafka.transactions.coordinator import Coordinator
from anel.simulation.checkers.kafka import COPIERS
from anel.simulation.storms.kafka_storm import READERS
from anel.simulation.workloads.client_flows import Try
from anel.simulation.workloads.kafka_clients import RefusedError
from tests.kit.planted_bugs import commits_are_dropped, first_batch_is_not_stored
from tests.simulation.kafka_scenario import FIRST, SECOND, Scenario


async def first_try_arrives_late(run):
    producer = run.producer()
    await producer.init()
    run.tries = [Try(1, timeout_ms=10, delay_ms=500), Try(0)]
    for value in "ab":
        await producer.produce(FIRST, [value])


async def batch_overtakes_another(run):
    producer = run.producer()
    await producer.init()
    await producer.produce(FIRST, ["a"])
    producer.tries = iter([[Try(1, delay_ms=100)], [Try(0)] * 6]).__next__
    await producer.pipeline(FIRST, [["b"], ["c"]])


async def consumer_reads_before_an_abort(run):
    producer = run.producer("id")
    await run.write(producer, FIRST)
    await run.reader.fetch(FIRST, 0, is_committed=True)
    await producer.end_transaction(commits=False)


async def node_dies_between_two_markers(run):
    producer = run.producer("id")
    await run.write(producer, FIRST, SECOND)
    run.die_before("close_in_log")
    await producer.end_transaction(commits=True)


async def producer_vanishes(run):
    await run.write(run.producer("id"), FIRST)


async def decision_runs_during_the_next_transaction(run):
    producer, ask, held = run.producer("id", 10_000), Coordinator._ask, []

    async def holding(self, name, command):
        if isinstance(command, record.End) and not held:
            held.append(partial(ask, self, name, command))
            raise KafkaError(Code.COORDINATOR_NOT_AVAILABLE)
        return await ask(self, name, command)

    run.patch.setattr(Coordinator, "_ask", holding)
    run.tries = [Try(0), Try(1)]
    await run.write(producer, FIRST)
    await producer.end_transaction(commits=True)
    await run.write(producer, FIRST)
    await held[0]()
    await producer.end_transaction(commits=False)


async def request_arrives_in_the_next_transaction(run, send):
    producer = run.producer("id", 10_000, renews_epoch=True)
    await run.write(producer, SECOND)
    run.tries = [Try(1, timeout_ms=10, delay_ms=500)]
    with suppress(RefusedError):
        await send(producer)
    run.tries = [Try(0)]
    await producer.end_transaction(commits=False)
    await run.write(producer, SECOND)
    await run.wire.sleep(1_000)
    await producer.end_transaction(commits=True)


async def batch_arrives_in_the_next_transaction(run):
    await request_arrives_in_the_next_transaction(run, lambda by: by.produce(FIRST, ["late"]))


async def offset_arrives_in_the_next_transaction(run):
    await request_arrives_in_the_next_transaction(
        run, partial(run.member(READERS).commit, 0, 1)
    )


async def commit_arrives_in_the_next_transaction(run):
    producer = run.producer("id", 10_000, renews_epoch=True)
    await run.write(producer, FIRST)
    run.tries = [Try(1, timeout_ms=10, delay_ms=500), Try(0)]
    await producer.end_transaction(commits=True)
    run.tries = [Try(0)]
    await run.write(producer, SECOND)
    await run.wire.sleep(1_000)
    await producer.end_transaction(commits=False)


async def member_commits_after_it_was_expelled(run):
    old, new = run.member(READERS), run.member(READERS)
    await old.join()
    await old.commit(0, 1)
    await new.join()
    await new.commit(0, 2)
    await old.commit(0, 3)


async def copier_stalls_while_another_takes_over(run):
    source = run.producer()
    await source.init()
    await source.produce(FIRST, ["a"])
    old, new = run.member(COPIERS), run.member(COPIERS)

    async def take_over():
        if new.generation < 0:
            await new.join()
            await run.copy(new, run.producer("new"), 0, partial(run.wire.sleep, 0))

    await old.join()
    await run.copy(old, run.producer("old", 10_000), 0, take_over)


async def copier_takes_over_before_the_commit(run):
    source = run.producer()
    await source.init()
    await source.produce(FIRST, ["a"])
    old, new, stalls = run.member(COPIERS), run.member(COPIERS), []

    async def take_over():
        stalls.append(None)
        if len(stalls) == 2:
            await new.join()
            with suppress(RefusedError):
                await run.copy(new, run.producer("new"), 0, partial(run.wire.sleep, 0))

    await old.join()
    await run.copy(old, run.producer("old", 10_000), 0, take_over)


def wrap(patch, owner, name, wrapper):
    original = getattr(owner, name)
    patch.setattr(owner, name, lambda *args, **named: wrapper(original, *args, **named))


def sequences_are_ignored(patch):
    patch.setattr(Log, "_note_sequence", lambda *_, **__: None)


def open_transactions_are_stable(patch):
    patch.setattr(Head, "stable", property(lambda head: head.end))


def aborts_are_not_listed(patch):
    patch.setattr(transactions, "aborted_among", lambda *_: [])


def recovery_aborts_what_was_decided(patch):
    def apply(original, command, found, moment):
        if isinstance(command, record.Expire) and found.decision:
            found.decision = replace(found.decision, commits=False)
        return original(command, found, moment)

    wrap(patch, record, "_apply", apply)


def nothing_times_out(patch):
    patch.setattr(record, "_fence_if_open", lambda _: False)


def a_decision_names_no_transaction(patch):
    def end(original, found, command):
        return original(found, replace(command, number=found.transaction.number))

    wrap(patch, record, "_end", end)


def transactions_share_an_epoch(patch):
    def end(original, found, command):
        code = original(found, command)
        if not code:
            found.producer, found.ended = command.producer, None
            found.decision = replace(found.decision, epoch=command.producer.epoch)
        return code

    wrap(patch, record, "_end_epoch", end)


def anybody_commits(patch):
    patch.setattr(Offsets, "_check_committer", lambda *_: Code.NONE)


def staged_offsets_count_as_stable(patch):
    wrap(patch, Offsets, "read", lambda read, *args: replace(read(*args), unstable=[]))


def a_rebalance_keeps_the_generation(patch):
    def summary(original, *args):
        return replace(original(*args), generation=1)

    wrap(patch, Membership, "_summary", summary)
    patch.setattr(Membership, "check", Membership._check_id)


BUGS = [
    (first_try_arrives_late, sequences_are_ignored, "is doubled"),
    (first_try_arrives_late, first_batch_is_not_stored, "lost or moved"),
    (batch_overtakes_another, sequences_are_ignored, "out of order"),
    (consumer_reads_before_an_abort, open_transactions_are_stable, "in the end the log has {}"),
    (consumer_reads_before_an_abort, aborts_are_not_listed, "is read as committed"),
    (node_dies_between_two_markers, recovery_aborts_what_was_decided, "committed in part"),
    (producer_vanishes, nothing_times_out, "never ends"),
    (decision_runs_during_the_next_transaction, a_decision_names_no_transaction, "was aborted"),
    (batch_arrives_in_the_next_transaction, transactions_share_an_epoch, "late is read as"),
    (offset_arrives_in_the_next_transaction, transactions_share_an_epoch, "was not committed"),
    (commit_arrives_in_the_next_transaction, transactions_share_an_epoch, "was aborted"),
    (member_commits_after_it_was_expelled, anybody_commits, "a stale member"),
    (member_commits_after_it_was_expelled, commits_are_dropped, "an offset is lost"),
    (
        member_commits_after_it_was_expelled,
        a_rebalance_keeps_the_generation,
        "own one partition",
    ),
    (copier_stalls_while_another_takes_over, anybody_commits, "not exactly once"),
    (copier_takes_over_before_the_commit, staged_offsets_count_as_stable, "not exactly once"),
]


def name_of(value):
    return getattr(value, "__name__", "")


@pytest.mark.parametrize(
    "scenario", dict.fromkeys(scenario for scenario, _, _ in BUGS), ids=name_of
)
def test_a_scenario_ends_well(scenario, monkeypatch):
    assert Scenario(scenario, monkeypatch).run().complaints == []


@pytest.mark.parametrize(("scenario", "plant", "complaint"), BUGS, ids=name_of)
def test_a_planted_bug_is_caught(scenario, plant, complaint, monkeypatch):
    plant(monkeypatch)
    assert complaint in "\n".join(Scenario(scenario, monkeypatch).run().complaints)
