"""Commands on keys of several hash tags, on a simulated ring of three."""

import logging
from functools import partial

import pytest

from anel.doors.resp.programs import fetching
from anel.limits import PARTITION_KEY_BYTES_MAX
from anel.notices import Notice
from anel.programs.transactions import coordinator
from anel.programs.transactions.steps import Commit, Finish, TakeLock, Use
from anel.raft.leading import next_entry
from anel.simulation.workloads import redis_logs
from tests.kit.redis_doors import SpreadDoors


@pytest.fixture
def ring():
    logging.disable(logging.CRITICAL)
    yield SpreadDoors()
    logging.disable(logging.NOTSET)


def count_steps(ring, kind):
    gate = ring.hold(0, kind, passing=10**6)
    return lambda: 10**6 - gate._passing


def test_a_move_between_lists_needs_no_second_fetch(ring):
    ring.ask(0, ["RPUSH", "a", *range(500)], ["RPUSH", "b", *range(500)])
    fetches = count_steps(ring, Use)
    assert ring.ask(0, "LMOVE a b RIGHT LEFT") == "499"
    assert fetches() == 0
    assert ring.ask(1, "LRANGE b 0 1") == ["499", "0"]


def test_a_large_collection_is_fetched_in_few_rounds(ring):
    ring.ask(0, ["SADD", "a", *range(3_000)], ["SADD", "b", *range(2_000, 4_000)])
    fetches = count_steps(ring, Use)
    assert ring.ask(0, "SINTERSTORE c a b") == "1000"
    assert ring.ask(0, "RENAME a d") == "OK"
    assert fetches() <= 16
    assert ring.ask(1, "MULTI", "SCARD d", "SISMEMBER d 2999", "EXISTS a", "EXEC") == [
        "3000",
        "1",
        "0",
    ]


def test_one_hash_tag_takes_no_lock(ring):
    locks = count_steps(ring, TakeLock)
    ring.ask(0, "MSET {t}a 1 {t}b 2", "MULTI", "RENAME {t}a {t}c", "INCR {t}b", "EXEC")
    assert ring.ask(0, "MGET {t}b {t}c other") == ["3", "1", None]
    assert locks() == 0


def test_a_key_that_expires_under_its_lock_is_judged_once(ring):
    ring.ask(0, "SET a 1 PX 150")
    lock = ring.hold(0, TakeLock, "b")
    rename = ring.begin(0, "RENAME a b")
    ring.world.run(200)
    lock.open()
    assert "no such key" in str(rename.reply())
    assert ring.ask(1, "EXISTS a b") == "0"


def test_a_dead_nodes_commit_is_finished_by_the_others(ring):
    ring.ask(0, "RPUSH a x")
    ring.hold(0, Finish)
    ring.begin(0, "LMOVE a b LEFT LEFT")
    ring.stop(0)
    ring.world.run(3_000)
    assert ring.ask(1, "MULTI", "LLEN a", "LRANGE b 0 -1", "EXEC") == ["0", ["x"]]


def test_locks_outlive_a_restart_of_all_nodes(ring):
    ring.hold(0, Finish, "b")
    ring.begin(0, "MSET a 1 b 1")
    for index in range(3):
        ring.stop(index)
    for index in range(3):
        ring.start(index)
    ring.world.run(500)
    assert ring.ask(1, "GET b") == "1"


@pytest.mark.parametrize("through", range(3))
def test_a_single_copy_waits_for_its_lock_too(through):
    ring = SpreadDoors(copies=1)
    commit = ring.hold(0, Commit)
    ring.begin(0, "MULTI", "APPEND a x", "APPEND b x", "EXEC")
    write, read = ring.begin(through, "SET a later"), ring.begin(through, "GET b")
    assert not write.is_answered
    commit.open()
    assert (write.reply(), read.reply(), ring.ask(1, "GET a")) == ("OK", "x", "later")


def test_walks_show_no_lock_and_no_record(ring):
    ring.ask(0, "MSET a 1 b 2")
    ring.hold(0, Commit)
    ring.begin(0, "MSET a 3 c 4")
    assert sorted(ring.ask(1, "KEYS *")) == ["a", "b"]
    cursor, found = ring.ask(2, "SCAN 0 COUNT 1")
    while cursor != "0":
        cursor, page = ring.ask(2, f"SCAN {cursor} COUNT 1")
        found += page
    assert sorted(found) == ["a", "b"]


def test_too_many_tags_run_one_by_one_if_they_can(ring, monkeypatch):
    monkeypatch.setattr(coordinator, "TRANSACTION_PARTITIONS_MAX", 2)
    assert ring.ask(0, "MSET a 1 b 2 c 3") == "OK"
    counts = ring.doors[0].backend.notices.counts
    assert counts[Notice.REDIS_SPLIT_COMMAND] == 1
    assert ring.ask(0, "MULTI", "INCR a", "INCR b", "INCR c", "EXEC") == ["2", "3", "4"]
    assert counts[Notice.REDIS_SPLIT_COMMAND] == 2
    assert ring.doors[0].statistics.non_atomic["too_large"] == 2
    assert str(ring.ask(0, "SUNION x y z")).startswith("-ERR Q3")


def test_a_waiting_move_holds_no_lock_and_is_woken(ring):
    locks = count_steps(ring, TakeLock)
    waiting = ring.begin(0, "BLMOVE a b LEFT LEFT 0", settle_ms=3_000)
    assert locks() == 0
    ring.ask(1, "RPUSH a x")
    assert waiting.reply(100) == "x"


def test_move_and_copy_take_a_key_with_its_expiry_to_another_database(ring):
    ring.ask(0, "HSET a f 1", "EXPIRE a 100")
    assert [ring.ask(0, each) for each in ("COPY a b DB 2", "MOVE a 2", "MOVE a 2")] == [
        "1",
        "1",
        "0",
    ]
    other = ring.connect(1, database=2)
    assert ring.ask(other, "MULTI", "HGET a f", "HGET b f", "TTL a", "EXEC") == [
        "1",
        "1",
        "100",
    ]
    ring.ask(0, "SET a mine")
    assert (ring.ask(other, "MOVE a 0"), ring.ask(other, "EXISTS a")) == ("0", "1")
    assert (ring.ask(other, "COPY a a DB 0 REPLACE"), ring.ask(0, "TYPE a")) == ("1", "hash")


def test_an_element_popped_in_the_spread_database_returns_if_its_node_dies():
    ring = SpreadDoors(leases=True)
    ring.ask(0, "RPUSH q a b c")
    assert ring.ask(1, "BLPOP other q 0") == ["q", "a"]
    assert ring.ask(2, "BLPOP other q 0") == ["q", "b"]
    assert ring.ask(0, "KEYS *") == ["q"]
    ring.stop(2)
    ring.world.run(16_000)
    assert ring.ask(0, "LRANGE q 0 -1") == ["b", "c"]
    assert all(ring.node(index).sweeper.is_idle for index in (0, 1))
    assert not any(ring.node(0).store.entries(b"", b"\xff" * 20, 10))


def test_a_write_whose_entry_would_exceed_a_frame_is_refused(ring, monkeypatch):
    monkeypatch.setattr(next_entry, "ITEM_BYTES_MAX", 150_000)
    ring.ask(0, "SETRANGE {t}a 100000 x")
    ring.loses = lambda _, __, message: len(message) > 160_000  # As if it exceeded a frame.
    reply = ring.ask(0, "MULTI", "GET {t}a", "SETRANGE {t}b 100000 x", "EXEC")
    assert str(reply).startswith("-ERR Q3")
    assert ring.ask(1, "SETNX {t}b 1") == "1"


def test_a_partition_sends_no_more_than_a_transaction_may_fetch(ring, monkeypatch):
    monkeypatch.setattr(fetching, "RESP_FETCHED_BYTES_MAX", 150_000)
    ring.ask(0, "SETRANGE {t}a 100000 x", "SETRANGE {t}b 100000 x")
    ring.loses = lambda _, __, message: len(message) > 160_000  # As if it exceeded a frame.
    assert str(ring.ask(0, "BITOP OR c {t}a {t}b")).startswith("-ERR Q3")
    assert ring.ask(1, "SET {t}a 1") == "OK"


def test_a_script_that_fetches_no_key_is_told_the_time(ring, monkeypatch):
    def run(interpreter, script, null, call, done, is_shared):
        call([b"DBSIZE"])
        ring.node(0).env.post(partial(done, call([b"TIME"])))

    monkeypatch.setattr(redis_logs._Interpreter, "run", run)
    seconds, _ = ring.ask(0, "EVAL script 0")
    assert abs(int(seconds) - ring.node(0).env.wall_us() // 1_000_000) <= 1


def test_sort_finds_nothing_under_a_name_that_is_too_long_for_a_key(ring):
    ring.ask(0, ["RPUSH", "a", "e" * PARTITION_KEY_BYTES_MAX])
    assert ring.ask(0, "SORT a BY weight* GET name*") == [None]
