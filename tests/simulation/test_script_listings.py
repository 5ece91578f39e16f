"""A script that lists the keys of database 0 is atomic, and holds nothing while they are listed."""

from random import Random

import pytest

from anel.config import Resp
from anel.data.mutation import PARTITION_DELETION, Deletion, encode_deletion, one_row
from anel.data.schema.schema import REDIS_TABLE_ID
from anel.derived import key_listings
from anel.doors.resp.layout import place, string_row
from anel.doors.resp.programs import all_keys, whole_database
from anel.doors.resp.programs.execution import Execution
from anel.doors.resp.programs.payload import RAN, SCRIPT
from anel.doors.resp.scripts.speculation import Speculated
from anel.doors.resp.scripts.texts import ScriptTexts
from anel.programs.partitions import Partitions
from anel.programs.rows import TooLongError
from anel.programs.transactions.steps import Finish
from anel.runtime.host.languages import teach_scripts
from tests.kit.redis_doors import Doors
from tests.simulation.seeds import seeds
from tests.unit.doors.resp.fake_lua import Interpreters

LIST = "local keys = redis.call('KEYS', ARGV[1]) table.sort(keys) return keys"
COUNT = "return #redis.call('KEYS', ARGV[1])"
TAKE_NUMBER = """
local number = #redis.call('KEYS', 'seat:*')
redis.call('SET', 'seat:' .. ARGV[1], number)
return number
"""
MAINTAIN = "redis.call('RPUSH', KEYS[1], 'maintained') return #redis.call('KEYS', 'other1*')"
ENQUEUE = "return redis.call('RPUSH', KEYS[1], 'job')"


class SlowInterpreters(Interpreters):
    """Each run takes `run_ms` after its last command."""

    run_ms = 1

    def __init__(self, env):
        super().__init__()
        self._env = env

    def run(self, script, null, call, done, is_shared):
        def end(reply):
            self._env.set_timer(self.run_ms, lambda: done(reply))

        self._env.post(lambda: Interpreters.run(self, script, null, call, end))


class Ring(Doors):
    def __init__(self, seed=7, **options):
        super().__init__(seed, **options)
        self.ask(0, ["MSET", *(word for it in range(20) for word in (f"other{it}", 1))])

    def _open(self, index):
        door, node = super()._open(index), self.node(index)
        teach_scripts(node, SlowInterpreters(node.env), ScriptTexts(), Resp())
        return door


def scan_slowly(patch, turn_ms):
    patch.setattr(key_listings, "_PAGE", 2)
    patch.setattr(key_listings, "_TURN_MS", turn_ms)


def take_numbers(ring, count):
    pending = [
        ring.begin(it % 3, ["EVAL", TAKE_NUMBER, 1, f"user{it}", it], settle_ms=0)
        for it in range(count)
    ]
    return [each.reply() for each in pending]


@pytest.mark.parametrize("copies", [1, 3])
def test_scripts_that_count_keys_and_add_one_each_get_another_number(copies):
    numbers = take_numbers(Ring(copies=copies), 40)
    assert sorted(map(str, numbers)) == sorted(map(str, range(40)))


def test_a_script_runs_again_if_its_listing_has_changed(monkeypatch):
    ring = Ring()
    ring.ask(1, ["EVAL", COUNT, 0, "seat:*"])
    monkeypatch.setattr(SlowInterpreters, "run_ms", 1_000)
    taker = ring.begin(1, ["EVAL", TAKE_NUMBER, 2, "a", "b", "late"], settle_ms=600)
    assert ring.ask(2, "SET seat:early 1", "EXISTS seat:late") == "0"
    assert taker.reply() == "1"


def test_a_script_outwaits_a_transaction_with_locks_that_is_half_written():
    ring = Ring()
    gate = ring.hold(0, Finish, passing=1)
    ring.groups(0).has_bundles = False
    ring.begin(0, "MSET seat:a 1 seat:b 1")
    assert gate.held
    count = ring.begin(1, ["EVAL", COUNT, 0, "seat:*"], settle_ms=400)
    gate.open()
    assert count.reply() == "2"


def test_other_scripts_use_its_queue_while_a_long_listing_is_made(monkeypatch):
    ring = Ring()
    scan_slowly(monkeypatch, 1_000)
    maintenance = ring.begin(1, ["EVAL", MAINTAIN, 1, "queue"], settle_ms=500)
    for through in (1, 2):
        assert ring.begin(through, ["EVAL", ENQUEUE, 1, "queue"], settle_ms=300).is_answered
    assert not maintenance.is_answered
    assert maintenance.reply() == "11"
    assert ring.ask(0, "LRANGE queue 0 -1") == ["job", "job", "maintained"]


def test_a_listing_that_joins_a_scan_under_way_misses_no_key(monkeypatch):
    ring = Ring()
    scan_slowly(monkeypatch, 100)
    ring.begin(1, ["EVAL", COUNT, 0, "none*"], settle_ms=450)
    assert ring.ask(2, ["EVAL", COUNT, 0, "other*"]) == "20"


def test_a_listing_outlasts_a_slow_script_and_ends_when_nobody_asks(monkeypatch):
    ring = Ring()
    scan_slowly(monkeypatch, 1)
    ring.ask(1, ["EVAL", COUNT, 0, "other*"])
    monkeypatch.setattr(SlowInterpreters, "run_ms", 8_000)
    assert ring.ask(1, ["EVAL", COUNT, 2, "a", "b", "other*"]) == "20"
    ring.world.run(8_000)
    assert not any(ring.groups(index).store.observers for index in range(3))


def test_all_commands_on_the_whole_database_see_the_changes_before_them(monkeypatch):
    ring = Ring()
    scan_slowly(monkeypatch, 1)
    text = """
        redis.call('DEL', 'other0')
        local lists = redis.call('SCAN', 0, 'COUNT', 100, 'TYPE', 'list')[2]
        local size, any = redis.call('DBSIZE'), redis.call('EXISTS', redis.call('RANDOMKEY'))
        redis.call('FLUSHDB')
        redis.call('SET', 'last', 1)
        return {lists, size, any, redis.call('KEYS', '*')}
    """
    commands = "RPUSH list a", "KEYS other19", ["EVAL", text, 0], "KEYS *"
    assert ring.ask(1, "MULTI", *commands, "EXEC") == [
        "1",
        ["other19"],
        [["list"], "20", "1", ["last"]],
        ["last"],
    ]


@pytest.mark.parametrize(
    ("command", "call"),
    [
        ("SET k v PX 90000", "'PTTL', 'k'"),
        ("XADD k * a 1", "'XADD', 'k', '*', 'a', 2"),
        ("SPOP set", "'SMEMBERS', 'set'"),
    ],
)
def test_a_script_that_lists_keys_may_follow_a_command_that_uses_time_or_chance(command, call):
    ring = Ring()
    ring.ask(1, ["SADD", "set", *range(500)])
    script = ["EVAL", f"redis.call({call}) return #redis.call('KEYS', 'other*')", 0]
    assert ring.pipe(1, "MULTI", command, script, "EXEC").reply()[1] == "20"
    assert ring.pipe(1, command, script).reply() == "20"


def test_a_transaction_does_not_count_a_key_that_has_expired_during_its_script(monkeypatch):
    ring, script = Ring(), ["EVAL", COUNT, 0, "none*"]
    ring.ask(1, "MULTI", script, "DBSIZE", "EXEC")
    monkeypatch.setattr(SlowInterpreters, "run_ms", 1_000)
    counter = ring.begin(1, "MULTI", script, "DBSIZE", "EXEC", settle_ms=400)
    assert ring.ask(2, "SET brief 1 PX 100") == "OK"
    assert counter.reply() == ["0", "20"]


def test_a_key_that_cql_has_deleted_by_its_partition_is_not_listed():
    ring = Ring()
    stamp, (prefix, _) = ring.node(0).clock.now(), place(REDIS_TABLE_ID, b"other0")
    deletion = encode_deletion(Deletion(stamp, stamp))
    for index in range(3):
        ring.groups(index).store.apply(one_row(stamp, prefix, PARTITION_DELETION, deletion))
    assert ring.ask(1, ["EVAL", COUNT, 0, "other*"]) == "19"


@pytest.mark.parametrize("removal", ["DEL other{}", "PEXPIRE other{} 1"])
def test_too_many_matches_are_refused_only_while_they_exist(removal, monkeypatch):
    for module in (key_listings, whole_database):
        monkeypatch.setattr(module, "RESP_SCRIPT_KEYS_MAX", 4)
    ring = Ring()
    assert "may list at most" in str(ring.ask(1, ["EVAL", COUNT, 0, "other*"]))
    ring.pipe(0, *map(removal.format, range(1, 20))).reply()
    ring.world.run(2_100 * removal.startswith("PEXPIRE"))
    assert ring.ask(1, ["EVAL", LIST, 0, "other*"]) == ["other0"]


def test_a_script_that_reads_too_much_for_its_leader_is_refused_at_once(monkeypatch):
    ring = Ring()
    monkeypatch.setattr("anel.programs.rows.RESP_NAMED_BYTES_MAX", 100)
    text = "for _, key in ipairs(redis.call('KEYS', '*')) do redis.call('DEL', key) end"
    assert "too large to run as one atomic step" in str(ring.ask(1, ["EVAL", text, 0]))
    assert ring.ask(1, "DBSIZE") == "20"


def test_a_script_commits_among_keys_that_keep_expiring(monkeypatch):
    ring = Ring()
    first_ms = ring.doors[0].backend.now_ms() + 200
    ring.pipe(0, *(f"SET brief{it} 1 PXAT {first_ms + 2 * it}" for it in range(1_000))).reply()
    ring.world.run(first_ms - ring.doors[0].backend.now_ms())
    monkeypatch.setattr(SlowInterpreters, "run_ms", 10)
    assert 0 < int(ring.ask(1, ["EVAL", COUNT, 0, "brief*"])) < 1_000


def test_a_script_waits_for_room_among_the_listings(monkeypatch):
    monkeypatch.setattr(key_listings, "RESP_SCRIPT_PATTERNS_MAX", 2)
    ring = Ring()
    assert [ring.ask(1, ["EVAL", COUNT, 0, f"other{it}"]) for it in range(5)] == ["1"] * 5


def test_a_script_gives_up_on_a_listing_that_takes_too_long(monkeypatch):
    ring = Ring()
    scan_slowly(monkeypatch, 10_000)
    assert "could not be listed" in str(ring.begin(1, ["EVAL", COUNT, 0, "*"]).reply(40_000))


def test_a_script_may_use_more_patterns_than_its_leader_keeps_listings(monkeypatch):
    for module in (key_listings, all_keys):
        monkeypatch.setattr(module, "RESP_SCRIPT_PATTERNS_MAX", 2, raising=False)
    text = """
        local counts = {}
        for n = 0, 2 do counts[n + 1] = #redis.call('KEYS', 'other' .. n .. '*') end
        return counts
    """
    assert Ring().begin(1, ["EVAL", text, 0]).reply(40_000) == ["1", "11", "1"]
    monkeypatch.setattr(key_listings, "RESP_SCRIPT_KEYS_MAX", 8)
    assert "patterns: split it" in str(Ring().ask(1, ["EVAL", text, 0]))


# ---------------------------------------------------------------------- in batches


def store_in_the_future(ring, key, value):
    stamp, (prefix, suffix) = ring.node(0).clock.now() + 10**9, place(REDIS_TABLE_ID, key)
    for index in range(3):
        ring.groups(index).store.apply(one_row(stamp, prefix, suffix, string_row(value, stamp)))


@pytest.mark.parametrize("ending", ["GET long", "SUNIONSTORE copy large"])
def test_a_batch_that_ends_before_its_script_overwrites_a_row_from_the_future(ending):
    ring = Ring()
    ring.ask(1, ["SET", "long", "x" * 100_000], ["SADD", "large", *range(5_000)])
    store_in_the_future(ring, b"n", b"5")
    assert ring.pipe(1, "INCR n", ending, ["EVAL", "return 1", 0]).replies()[0] == "6"
    assert ring.ask(0, "GET n") == "6"


def test_a_batch_that_ends_in_its_second_run_commits_no_listing_without_a_hold(monkeypatch):
    def run(execution, words):
        if [each[0] for each in execution.payload.commands] == [RAN, b"incr", SCRIPT]:
            events.append("ends")
            raise TooLongError
        return real_run(execution, words)

    def hold(rows, keys):
        real_hold(rows, keys)
        if not events:  # It spoils the second script's run.
            store_in_the_future(ring, b"m", b"repaired")
        events.append("holds")

    ring, events, real_run, real_hold = Ring(), [], Execution._run, Partitions.hold_keys
    scripts = ["EVAL", TAKE_NUMBER, 0, "a"], ["EVAL", "return redis.call('GET', 'm')", 1, "m"]
    ring.ask(1, *scripts)
    monkeypatch.setattr(Execution, "_run", run)
    monkeypatch.setattr(Partitions, "hold_keys", hold)
    assert ring.pipe(1, scripts[0], "INCR n", scripts[1]).replies() == ["1", "1", "repaired"]
    assert "holds" in events[events.index("ends") :]


def test_a_script_that_reads_a_row_from_the_future_may_follow_a_command_that_uses_time():
    ring, script = Ring(), ["EVAL", "redis.call('PTTL', 'k') return redis.call('INCR', 'm')", 0]
    store_in_the_future(ring, b"m", b"5")
    assert ring.pipe(1, "MULTI", "SET k v PX 90000", script, "EXEC").reply() == ["OK", "6"]
    assert ring.ask(0, "GET m") == "6"


def test_a_script_whose_runs_are_all_spoiled_fails_no_other_command_of_its_pipeline(
    monkeypatch,
):
    ring, script = Ring(), ["EVAL", "redis.call('PTTL', 'k') return redis.call('GET', 'm')", 0]
    monkeypatch.setattr(Speculated, "validate", lambda *_: None)
    ring.ask(1, "SET m 5", script)
    assert ring.pipe(1, "SET k v PX 90000", script, "INCR n").replies() == ["OK", "5", "1"]


# ---------------------------------------------------------------------- a storm


def storm(seed, patch):
    """Return the faults of a ring on which scripts number seats, while plain commands rename them."""
    random, ring = Random(seed), Ring(seed, copies=1 if seed % 5 == 4 else 3)
    scan_slowly(patch, random.choice((1, 5)))
    patch.setattr(SlowInterpreters, "run_ms", random.choice((1, 3, 150)))
    takers = []
    for turn in range(45):
        through = random.randrange(3)
        if random.random() < 0.7:
            keys = random.choice(([], ["user"], [f"user{turn}", "other0"]))
            script = ["EVAL", TAKE_NUMBER, len(keys), *keys, turn]
            takers.append(ring.begin(through, script, settle_ms=0))
        else:
            old = random.randrange(turn + 1)
            ring.begin(through, f"RENAME seat:{old} seat:moved{turn}", settle_ms=0)
        if turn % 15 == 10 and random.random() < 0.5 and ring.member(0).others:
            ring.campaign(through)
        elif turn % 15 == 10:
            ring.stop(through)
            takers = [each for each in takers if each.client.door is not ring.doors[through]]
            ring.world.run(random.choice((10, 1_500)))
            ring.start(through)
        ring.world.run(random.choice((0, 1, 3, 20, 200)))
    replies = [each.reply(120_000) for each in takers]
    told = [each for each in replies if not isinstance(each, ConnectionError)]
    ring.world.run(5_000)
    stored = ring.ask(0, ["MGET", *ring.ask(0, "KEYS seat:*")])
    assert told
    is_right = sorted(map(int, stored)) == list(range(len(stored))) and set(told) <= set(stored)
    return [] if is_right else [sorted(map(int, stored))]


@pytest.mark.sim
@pytest.mark.parametrize("seed", seeds(5))
def test_no_number_is_given_twice_through_elections_and_restarts(seed, monkeypatch):
    assert storm(seed, monkeypatch) == []


@pytest.mark.sim
def test_storms_catch_a_commit_that_trusts_its_speculative_run(monkeypatch):
    monkeypatch.setattr(Partitions, "hold_keys", lambda *_: None)
    monkeypatch.setattr(
        "anel.doors.resp.programs.key_view.KeyView.has_listed",
        property(lambda _: False, lambda *_: None),
    )
    assert any(storm(seed, monkeypatch) for seed in range(20))
