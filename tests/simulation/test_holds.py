"""Slow scripts and long commands hold the partitions that they use, and other writes pass them.

`python -m tools.soak holds --seeds 1000` plays more storms.
"""

import logging
from collections import Counter

import pytest

from anel.data import row
from anel.data.schema.schema import REDIS_TABLE_ID
from anel.doors.resp.layout import prefix_of_tag, suffix_of
from anel.internode.messages import MessageType
from anel.limits import GROUP_BUSY_MS_MAX, GROUP_LOG_MS
from anel.raft.leading import slow_programs, waiters
from anel.raft.leading.in_flight import InFlight
from anel.raft.leading.long_program import LongProgram
from anel.simulation.workloads import redis_logs
from anel.simulation.workloads.redis_logs import DAWDLE, EXTEND
from tests.kit.redis_doors import Doors
from tests.kit.slicing import slice_finely
from tests.process.kit.evidence import by_length
from tests.simulation.storms.hold_storm import hold_storm

ELEMENTS = [str(number) for number in range(200)]
WALK = "LPOS long 199"


@pytest.fixture(autouse=True)
def quiet():
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


class OneGroup(Doors):
    """A ring whose keys are all in the group that node 0 leads, with a list called `long`."""

    def __init__(self, monkeypatch):
        super().__init__(ring={"group_layout": "per-set", "bundles": True})
        self.ask(0, ["RPUSH", "long", *ELEMENTS])
        slice_finely(monkeypatch, steps=10, pause_ms=20)

    def begin_long(self, *commands):
        """Send a transaction, and run until it is well into its slices."""
        pending = self.begin(1, "MULTI", *commands, "EXEC", settle_ms=0)
        assert self.world.run(1_000, lambda: self.member(0).lead.long.current is not None)
        self.world.run(70)
        return pending

    def dawdle(self, through, first, log, wait_ms):
        return self.begin(through, ["EVAL", DAWDLE, 2, first, log, "s,", wait_ms])

    def stamp_of(self, key):
        store_key = prefix_of_tag(REDIS_TABLE_ID, key) + suffix_of(key)
        return row.stamp_of(self.groups(0).store.get(store_key))


@pytest.fixture
def ring(monkeypatch):
    return OneGroup(monkeypatch)


@pytest.fixture
def runs(monkeypatch):
    """The runs of the slow script."""
    begun, run = [], redis_logs._Interpreter.run

    def counted(self, script, *rest):
        begun.extend([script] * (script.text == DAWDLE.encode()))
        run(self, script, *rest)

    monkeypatch.setattr(redis_logs._Interpreter, "run", counted)
    return begun


@pytest.mark.parametrize("command", [WALK, "LREM long 1 100", "RENAME long renamed"])
def test_other_keys_are_written_and_read_during_a_long_command(ring, command):
    long = ring.begin(1, command)
    for through in range(3):
        assert ring.ask(through, f"SET a {through}") == "OK"
        assert ring.ask(through, "INCR a") == ring.ask(through, "GET a") == str(through + 1)
    assert not long.is_answered
    assert long.reply() in ("199", "1", "OK")


def test_a_long_write_is_stamped_after_the_writes_that_passed_it(ring):
    long = ring.begin_long("SET a 1", WALK)
    ring.ask(0, "SET b 1")
    assert not long.is_answered
    long.reply()
    assert ring.stamp_of(b"a") > ring.stamp_of(b"b")


def test_no_deadline_ends_a_slow_script_or_the_writes_that_wait_for_it(ring, runs):
    wait_ms = GROUP_BUSY_MS_MAX + 5_000
    slow = ring.dawdle(1, "a", "log", wait_ms)
    ring.world.run(300)
    waiting = ring.begin(2, "APPEND a short,")
    for _ in range(wait_ms // 5_000):  # The log is compacted past the script's id.
        assert ring.ask(0, "SET other 1") == "OK"
        ring.world.run(5_000)
    assert waiting.reply() == "6"
    assert slow.is_answered
    assert (ring.ask(0, "LLEN log"), len(runs)) == ("1", 1)


def test_a_script_commits_without_its_client_and_abandoned_repeats_are_dropped(ring, runs):
    calls = []
    for through in (1, 1, 2, 0, 1, 2):
        calls.append(ring.dawdle(through, "a", "log", 6_000))
        ring.world.run(700)
        calls[-1].client.has_left = len(calls) < 5
    for each in calls[4:]:
        ring.world.run(6_000)
        each.reply()
    assert (ring.ask(0, "LLEN log"), len(runs)) == ("3", 3)
    assert [each.client.is_closed for each in calls] == [False, True, True, True, False, False]


@pytest.mark.parametrize("is_script", [False, True])
def test_only_so_many_requests_wait_for_one_that_is_slow(ring, monkeypatch, is_script):
    monkeypatch.setattr(waiters, "GROUP_WAITERS_MAX", 2)
    slow = ring.dawdle(1, "a", "log", 1_000) if is_script else ring.begin_long("DEL a", WALK)
    waiting = [ring.begin(2, f"SET {{a}}{number} 1", settle_ms=5) for number in range(3)]
    assert "too many requests wait" in str(waiting[2].reply())
    assert not slow.is_answered
    assert [each.reply() for each in waiting[:2]] == ["OK", "OK"]
    assert ring.ask(0, "EXISTS {a}2") == "0"


def appends_to_a_key_that_a_long_command_has_read(ring):
    long = ring.begin_long("GET first", "APPEND a long,", WALK)
    short = ring.begin(2, "APPEND a short,")
    long.reply(), short.reply()
    return ring.ask(0, "GET a") == "long,short,"


def appends_to_a_key_that_it_reads_later(ring):
    long = ring.begin_long(WALK, "APPEND a long,")
    ring.ask(2, "APPEND a short,")
    long.reply()
    return ring.ask(0, "GET a") == "short,long,"


def has_an_append_in_flight_when_it_reads_the_key(ring):
    long = ring.begin_long(WALK, "APPEND a long,")
    held = ring.member(0).lead.long.current
    ring.world.run(250)
    ring.delays = lambda _, __, message: message[0] == MessageType.GROUP_APPEND
    short = ring.begin(0, "APPEND a short,", settle_ms=0)
    assert not held.holds(prefix_of_tag(REDIS_TABLE_ID, b"a"))
    assert ring.world.run(500, lambda: len(held._held) > 1)
    ring.world.run(30)
    ring.deliver()
    long.reply(), short.reply()
    return ring.ask(0, "GET a") == "short,long,"


def holds_only_its_first_partition(patch):
    patch.setattr(
        LongProgram, "holds", lambda long, prefix: prefix == long.request.program.prefix
    )


def ignores_entries_in_flight(patch):
    patch.setattr(InFlight, "holders", lambda _: {})


@pytest.mark.parametrize(
    "scenario",
    [
        appends_to_a_key_that_a_long_command_has_read,
        appends_to_a_key_that_it_reads_later,
        has_an_append_in_flight_when_it_reads_the_key,
    ],
)
def test_no_write_is_lost_beside_a_long_command(ring, scenario):
    assert scenario(ring)


@pytest.mark.parametrize(
    ("plant", "scenario"),
    [
        (holds_only_its_first_partition, appends_to_a_key_that_a_long_command_has_read),
        (ignores_entries_in_flight, has_an_append_in_flight_when_it_reads_the_key),
    ],
)
def test_a_planted_bug_that_lets_a_conflicting_write_pass_is_caught(
    ring, monkeypatch, plant, scenario
):
    plant(monkeypatch)
    assert not scenario(ring)


def test_a_long_read_sees_all_of_a_passing_transaction_or_nothing(ring):
    long = ring.begin_long("GET a", WALK, "GET b")
    write = ring.begin(2, "MSET b 1 a 1")
    assert (long.reply(), write.reply()) == ([None, "199", None], "OK")


def test_a_key_that_was_seen_expired_is_not_revived_by_a_long_command(ring):
    ring.ask(0, "SET a 1 PX 200")
    long = ring.begin_long(WALK, "PERSIST a")
    ring.world.run(150)
    assert ring.ask(2, "GET a") is None
    assert not long.is_answered
    assert long.reply() == ["199", "0"]


def test_a_program_whose_attempts_were_spoiled_lets_nothing_pass(ring, monkeypatch):
    monkeypatch.setattr(slow_programs, "_SHARED_ATTEMPTS_MAX", 0)
    long = ring.begin_long(WALK, "SET a 1")
    assert not ring.begin(2, "SET b 1").is_answered
    assert long.reply() == ["199", "OK"]


def test_expiring_keys_do_not_starve_a_program_that_reads_old_rows(ring):
    ring.ask(0, "MSET a 1 b 1")
    ring.member(0).lead.own_since = ring.node(0).clock.now()  # As after an election.
    ring.ask(0, "SET c 1 PX 1")
    ring.world.run(5)
    deletion = ring.begin(0, "DEL a c")
    assert deletion.is_answered
    assert deletion.reply() == "1"


@pytest.mark.parametrize("through", [0, 1])
def test_a_slow_script_holds_only_the_keys_that_it_has_used(ring, through, runs):
    slow = ring.dawdle(through, "string0", "string1", 2_000)
    held = ring.begin(2, "APPEND string0 x,")
    assert ring.ask(2, "APPEND string1 passed,") == "7"
    other = ["EVAL", EXTEND, 2, "list0", "list1", 1, "append"]
    assert ring.ask(through, other, other) == [[], ["1"]]
    assert not slow.is_answered
    assert not held.is_answered
    assert (slow.reply(), held.reply(), len(runs)) == ([None, "passed,"], "2", 1)


def test_a_connection_keeps_its_order_behind_its_own_slow_script(ring):
    slow = ["EVAL", DAWDLE, 2, "list0", "list1", 1, 500]
    later = ["EVAL", EXTEND, 2, "list1", "list2", 2, "append"]
    assert ring.ask(1, slow, later) == [["1"], []]


@pytest.mark.parametrize("keys", [("string0", "string1"), ("string0", "string0")])
def test_a_script_that_outlasts_the_log_runs_once(ring, keys, runs):
    slow = ring.dawdle(1, *keys, GROUP_LOG_MS + 3_000)
    ring.ask(2, "SET other 1")
    assert (slow.reply(), len(runs)) == ([None, None], 1)


def test_storms_keep_every_promise():
    counts = Counter()
    for seed in range(by_length(4, 40)):
        verdict = hold_storm(seed).run()
        assert verdict.complaints == [], seed
        counts.update(verdict.counts)
    assert counts["done"] > 2 * (counts["unknown"] + counts["refused"])
    assert counts["passed"] > 5
    assert counts["narrowed"] > 2
