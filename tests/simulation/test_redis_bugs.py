"""Redis's transactions come through hard schedules, and fail them with a planted bug."""

import logging

import pytest
from msgspec.structs import replace

from anel.derived.locked_partitions import LockedPartitions
from anel.doors.resp import transaction
from anel.doors.resp.programs import fetching
from anel.programs.transactions import coordinator, steps
from anel.programs.transactions.coordinator import Transactions
from anel.programs.transactions.locks import LockQueue
from anel.programs.transactions.steps import LEASE_MS, Commit, Finish, Read, State, TakeLock
from anel.raft import evaluation
from anel.simulation.groupings import LOCKS
from anel.simulation.storms.conditional_storm import any_scripted
from anel.simulation.storms.redis_storm import RedisStorm
from anel.simulation.workloads.redis_logs import FOLLOW, PROLONG
from tests.kit.redis_doors import SpreadDoors
from tools.soak_courses import COURSES

EXPIRED_MS = LEASE_MS + 500  # The sweeper has acted by then.
BOTH = ("MULTI", "INCR a", "INCR b", "EXEC")
BUGS = {}


@pytest.fixture(autouse=True)
def quiet():
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


# ---------------------------------------------------------------------- scenarios


def single_commands_meet_half_a_transaction(ring):
    finish = ring.hold(0, Finish, "b")
    ring.begin(0, *BOTH)
    assert ring.ask(1, "GET a") == "1"
    read, write = ring.begin(1, "GET b"), ring.begin(2, "INCR b")
    finish.open()
    assert (read.reply() is not None, write.reply()) == (True, "2")


def watched_key_changes_before_the_commit(ring):
    client = ring.connect(0)
    ring.ask(client, "WATCH a")
    commit = ring.hold(0, Commit)
    lock = ring.hold(0, TakeLock, "b")
    watching = ring.begin(client, "MULTI", "SET b 1", "EXEC")
    other = ring.begin(
        1, "SET a 1", ["EVAL", PROLONG, 1, "c"], "GET b"
    )  # Each waits for the last.
    lock.open()
    commit.open()
    # If EXEC ran, it came before SET a, and so before GET b.
    assert watching.reply() is None or other.reply() == "1"


def found_key_changes_under_a_script(ring):
    commit = ring.hold(0, Commit)
    script = ring.begin(0, ["EVAL", FOLLOW, 1, "string0", 7, "string1"], settle_ms=200)
    single = ring.begin(1, "APPEND string1 8")
    commit.open()
    script.reply(), single.reply()
    assert sorted(ring.ask(2, "GET string1").replace(" ", "")) == ["7", "8"]


def script_finds_a_long_list(ring):
    ring.ask(0, ["RPUSH", "list1", *range(100)])
    reply = ring.ask(0, ["EVAL", FOLLOW, 1, "string0", 7, "list1"])
    assert reply == ["list1", None, [str(number) for number in range(100)]]


def transaction_passes_between_two_reads(ring):
    gate = ring.hold(0, Read, "b")
    mget = ring.begin(0, "MGET a b")
    ring.ask(1, *BOTH)
    gate.open()
    assert mget.reply() in ([None, None], ["1", "1"])


def values_come_back_between_the_rounds(ring):
    ring.ask(1, "MSET a 0 b 0")
    ring.node(0).programs.single_copy.read_replicas = lambda *_: False  # As on two groups.
    a, b = ring.hold(0, Read, "a"), ring.hold(0, Read, "b")
    mget = ring.begin(0, "MGET a b")
    for gate, value in ((a, 1), (b, 0), (a, 1), (b, 0)):
        if gate.held:
            gate.step()
        ring.ask(1, f"MSET a {value} b {value}")
    a.open(), b.open()
    assert mget.reply() in (["0", "0"], ["1", "1"])


def reader_loses_a_lock(ring):
    older, younger = ring.hold(1, TakeLock), ring.hold(0, TakeLock, "b")
    writer = ring.begin(1, "MULTI", "SADD a x", "SADD b x", "EXEC")
    reader = ring.begin(0, "SDIFF b a")
    older.open()
    writer.reply()
    younger.open()
    assert reader.reply() == []


def flush_comes_between_two_locks(ring):
    ring.ask(0, "SET a 1")
    lock = ring.hold(0, TakeLock, "b")
    rename = ring.begin(0, "RENAME a b")
    assert ring.ask(1, "FLUSHALL") == "OK"
    lock.open()
    rename.reply()
    assert ring.ask(1, "GET b") is None


def purge_comes_while_a_list_is_prolonged(ring):
    ring.ask(0, "RPUSH a x y", "PEXPIRE a 300")
    finish = ring.hold(0, Finish, "a")
    ring.begin(0, "MULTI", "PERSIST a", "RPUSH a z", "INCR b", "EXEC")
    for index in range(3):
        ring.node(index).sweeper.stop()
    ring.world.run(7_000)  # A purge lags by five seconds.
    for index in range(3):
        ring.node(index).purging.settle_us, ring.node(index).purging.interval_s = 0, 1
    ring.world.run(20_000)
    finish.open()
    assert ring.ask(1, "LRANGE a 0 -1") == ["x", "y", "z"]


def transactions_cross(ring):
    gates = ring.hold(0, TakeLock, "b"), ring.hold(1, TakeLock, "a")
    first, second = ring.begin(0, *BOTH), ring.begin(1, *BOTH)
    for gate in gates:
        gate.open()
    assert sorted([first.reply(500), second.reply(500)]) == [["1", "1"], ["2", "2"]]


def retry_meets_a_slow_newcomer(ring):
    oldest, commit = ring.hold(0, TakeLock), ring.hold(1, Commit)
    ring.begin(0, *BOTH)
    wounded = ring.begin(1, *BOTH)
    oldest.open()
    ring.hold(2, Commit)
    ring.begin(2, *BOTH)
    commit.open()
    assert wounded.reply(500) == ["2", "2"]


def command_queues_with_a_slow_transaction(ring):
    commit = ring.hold(0, Commit)
    ring.begin(0, *BOTH, settle_ms=20)
    assert ring.world.run(100, lambda: commit.held)
    ring.hold(1, Commit)
    ring.begin(1, *BOTH, settle_ms=20)
    single = ring.begin(2, "INCR a", settle_ms=20)
    commit.open()
    assert single.reply(300) == "2"


def lock_arrives_late(ring):
    lock = ring.hold(0, TakeLock, "a")
    ring.begin(0, *BOTH)
    table, request = lock.held[0]
    lock.open()
    ring.world.run(EXPIRED_MS)
    lock.send(table, request._replace(done=lambda _: None))
    assert ring.begin(1, "GET a").reply(500) == "1"


def one_lock_is_slow(ring):
    lock = ring.hold(0, TakeLock, "b")
    slow = ring.begin(0, *BOTH)
    ring.world.run(EXPIRED_MS)
    lock.step()
    assert slow.reply(500) == ["1", "1"]


# ---------------------------------------------------------------------- bugs


def caught(scenario):
    return lambda plant: BUGS.setdefault((plant, scenario), plant)


def wrap(patch, owner, name, wrapper):
    real = getattr(owner, name)
    patch.setattr(owner, name, lambda *args, **named: wrapper(real, *args, **named))


@caught(single_commands_meet_half_a_transaction)
def single_commands_pass_locks(patch):
    patch.setattr(evaluation, "require_unlocked", lambda _: None)


@caught(watched_key_changes_before_the_commit)
@caught(found_key_changes_under_a_script)
def keys_that_are_only_read_at_first_are_not_locked(patch):
    def lock(real, *args):
        outcome = real(*args)
        is_read = outcome.records and not steps.lock_in(outcome.records[0][1]).intent
        return outcome._replace(records=()) if is_read else outcome

    wrap(patch, steps, "_lock", lock)


@caught(watched_key_changes_before_the_commit)
def watched_keys_are_left_out(patch):
    def by_tag(real, self, pause):
        return [share for share in real(self, pause) if share.places]

    wrap(patch, transaction.Execution, "_by_tag", by_tag)
    patch.setattr(transaction.Execution, "_join_batch", lambda self: False)
    wrap(patch, transaction.Execution, "_run_each", lambda real, self, *_: self._run_whole())
    wrap(
        patch,
        transaction.Execution,
        "_program",
        lambda real, self, share, pause: real(self, share._replace(watched=[]), pause),
    )


@caught(script_finds_a_long_list)
def missing_ranges_read_as_empty(patch):
    def scan(real, self, *bounds):
        missing = dict(self._missing)
        yield from real(self, *bounds)
        self._missing = missing

    wrap(patch, fetching.FetchedRows, "_scan", scan)


@caught(transaction_passes_between_two_reads)
def mget_reads_once(patch):
    patch.setattr(steps, "version_of", lambda _: 0)


@caught(values_come_back_between_the_rounds)
def mget_compares_values(patch):
    def decode(real, answer):
        result = real(answer)
        is_read = result.stamp > 2 * 10**15  # A version is a sum of stamps.
        return replace(result, stamp=hash(tuple(result.answers))) if is_read else result

    wrap(patch, coordinator, "decode_result", decode)


@caught(reader_loses_a_lock)
def reader_skips_its_commit(patch):
    async def commit(real, self, step, deadline_ns):
        return await real(self, step, deadline_ns) if step.locks else State.DONE

    wrap(patch, Transactions, "_commit", commit)


@caught(flush_comes_between_two_locks)
def commit_crosses_a_flush(patch):
    wrap(patch, steps, "next_status", lambda real, *args: real(*args[:3]))


@caught(purge_comes_while_a_list_is_prolonged)
def purge_passes_locks(patch):
    patch.setattr(LockedPartitions, "has_older", lambda *_: False)


@caught(transactions_cross)
def nobody_wounds(patch):
    async def evict(real, self, holder, prefix, *, if_expired):
        if if_expired:
            await real(self, holder, prefix, if_expired=True)

    wrap(patch, Transactions, "_evict", evict)


@caught(retry_meets_a_slow_newcomer)
def retry_loses_its_age(patch):
    wrap(
        patch,
        coordinator,
        "Attempt",
        lambda real, _, node, now, *rest: real(now, node, now, *rest),
    )


@caught(command_queues_with_a_slow_transaction)
def locks_go_first(patch):
    wrap(patch, LockQueue, "release", lambda real, self, prefix: real(self, prefix)[::-1])


@caught(lock_arrives_late)
def lease_counts_from_the_lock(patch):
    wrap(
        patch, steps, "locked", lambda real, lock, _: real(lock, lock.stamp // 1000 + LEASE_MS)
    )


@caught(one_lock_is_slow)
def lease_is_not_renewed(patch):
    patch.setattr(Transactions, "_renew_later", lambda *_: None)


# ---------------------------------------------------------------------- tests


def name_of(function):
    return function.__name__


@pytest.mark.parametrize(
    "scenario", dict.fromkeys(scenario for _, scenario in BUGS), ids=name_of
)
def test_a_hard_schedule_ends_well(scenario):
    scenario(SpreadDoors())


@pytest.mark.parametrize(("plant", "scenario"), BUGS, ids=name_of)
def test_a_planted_bug_is_caught(monkeypatch, plant, scenario):
    plant(monkeypatch)
    ring = SpreadDoors()
    with pytest.raises(AssertionError):
        scenario(ring)


@pytest.mark.parametrize(
    "plant",
    [
        single_commands_pass_locks,
        keys_that_are_only_read_at_first_are_not_locked,
        mget_reads_once,
    ],
    ids=name_of,
)
def test_random_storms_catch_a_planted_bug(monkeypatch, plant):
    plant(monkeypatch)
    monkeypatch.setattr(RedisStorm, "_grouping", lambda _: LOCKS)
    storms = (any_scripted(COURSES["redis"].options(seed).script()) for seed in range(40))
    assert any(storm.run().complaints for storm in storms)
