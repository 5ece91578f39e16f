"""A script that has run by a wrong clock deletes nothing after the correction."""

from functools import partial
from io import BytesIO
from itertools import repeat

import pytest

from anel.doors.resp.protocol.reply import OK
from anel.simulation.workloads import redis_logs
from tests.kit.redis_doors import SpreadDoors
from tests.simulation.test_clock_of_one_node import DAY_US, step, with_a_list
from tests.simulation.test_index_gaps import quiet  # noqa: F401 - A fixture.
from tests.unit.doors.resp.fake_lua import Interpreters


def renew(call):
    call([b"expire", b"k", b"1200"])


def trim(call):
    """Remove the members whose time has come, as rate limiters and job queues do."""
    seconds, _ = redis_logs.parse(BytesIO(call([b"time"])))
    call([b"zremrangebyscore", b"z", b"0", seconds.encode()])


def step_in_first_run(monkeypatch, doors, body, nodes, skew_us, for_ms):
    """Let `body` stand for every script, and step some clocks just after the first has begun."""
    steps_us = [skew_us]

    def run(interpreter, _script, _null, call, done, is_shared):
        def begin():
            if steps_us:
                step(doors, nodes, steps_us.pop())
                interpreter._env.set_timer(for_ms, partial(step, doors, nodes, 0))
            body(call)
            done(OK)

        interpreter._env.set_timer(20, begin)

    monkeypatch.setattr(redis_logs._Interpreter, "run", run)


def add_member(doors):
    doors.ask(1, f"ZADD z {doors.node(1).env.wall_us() // 1_000_000 + 1200} member")


def test_a_script_that_joins_a_script_batch_after_the_step_keeps_its_key(monkeypatch):
    doors = with_a_list()
    step_in_first_run(monkeypatch, doors, renew, [], 0, 0)
    for through in range(2):  # Only after these calls do the next two share a script batch.
        doors.ask(through, "EVAL renew 1 k")
    step_in_first_run(monkeypatch, doors, renew, [0], -DAY_US, 100)
    scripts = [doors.pipe(through, "EVAL renew 1 k") for through in range(2)]
    assert [script.reply() for script in scripts] == ["OK", "OK"]
    doors.world.run(3_000)
    assert doors.ask(1, "LRANGE k 0 -1") == ["a"]


@pytest.mark.parametrize("lead_us", [0, 2 * DAY_US])
def test_a_script_that_reads_the_leaders_wrong_time_runs_again(monkeypatch, lead_us):
    doors = with_a_list()
    step(doors, [1], lead_us)  # Without a lead, the step also makes it miss its deadline.
    doors.node(1).clock.now()
    step(doors, [1], 0)
    add_member(doors)
    step_in_first_run(monkeypatch, doors, trim, [0], DAY_US, 100)
    assert doors.ask(0, "EVAL trim 1 z") == "OK"
    assert doors.ask(1, "ZCARD z") == "1"


@pytest.mark.parametrize("through", range(3))
def test_a_script_that_reads_its_coordinators_wrong_time_runs_again(monkeypatch, through):
    doors = SpreadDoors()  # Without bundles, a script on two tags takes locks.
    add_member(doors)
    step_in_first_run(monkeypatch, doors, trim, [through], DAY_US, 100)
    assert doors.ask(through, "EVAL trim 2 z other") == "OK"
    assert doors.ask(1, "ZCARD z") == "1"


@pytest.mark.parametrize(
    "make_doors", [with_a_list, SpreadDoors], ids=["leader", "coordinator"]
)
def test_a_script_that_meets_a_step_of_all_clocks_takes_effect_once(monkeypatch, make_doors):
    doors = make_doors()
    step_in_first_run(
        monkeypatch, doors, lambda call: call([b"incr", b"n"]), range(3), 3_000_000, 60_000
    )
    assert doors.pipe(1, "EVAL count 2 n other").reply(within_ms=300) == "OK"
    assert doors.ask(1, "GET n") == "1"


def run_lua(monkeypatch, doors, skews_us, *, after_ms=0, for_ms=0):
    """Run scripts in real Lua, the first ones while node 0's clock is off by each of `skews_us`."""
    lua, skews_us = Interpreters(), iter(skews_us)

    def run(interpreter, script, null, call, done, is_shared):
        skew_us, set_timer = next(skews_us, 0), interpreter._env.set_timer

        def begin():
            step(doors, [0], skew_us)
            lua.run(script, null, call, end)

        def end(reply):
            set_timer(for_ms, partial(step, doors, [0], 0))
            set_timer(5, partial(done, reply))

        set_timer(after_ms if skew_us else 0, begin)

    monkeypatch.setattr(redis_logs._Interpreter, "run", run)


TRIM = "return redis.call('zremrangebyscore', 'z', 0, redis.call('time')[1])"
RENEW = "return redis.call('expireat', 'z', redis.call('time')[1] + 2)"


@pytest.mark.parametrize(
    "make_doors", [with_a_list, SpreadDoors], ids=["leader", "coordinator"]
)
@pytest.mark.parametrize("keys", [[], ["z", "other"]], ids=["no keys", "two keys"])
@pytest.mark.parametrize("script", [TRIM, RENEW], ids=["ahead", "behind"])
def test_a_step_that_is_corrected_during_a_script_deletes_nothing(
    monkeypatch, make_doors, keys, script
):
    doors = make_doors()
    add_member(doors)
    run_lua(monkeypatch, doors, [DAY_US if script == TRIM else -DAY_US])
    assert doors.ask(0, ["EVAL", script, len(keys), *keys]) == ("0" if script == TRIM else "1")
    assert doors.ask(1, "ZCARD z") == "1"


def test_a_step_back_by_a_scripts_own_duration_is_noticed(monkeypatch):
    doors = SpreadDoors()
    add_member(doors)
    run_lua(monkeypatch, doors, [-2_200_000], after_ms=2_000, for_ms=50)
    assert doors.ask(0, ["EVAL", RENEW, 2, "z", "other"]) == "1"
    assert doors.ask(1, "ZCARD z") == "1"


def test_a_script_is_refused_if_its_coordinators_clock_steps_in_every_run(monkeypatch):
    doors = SpreadDoors()
    add_member(doors)
    run_lua(monkeypatch, doors, repeat(-DAY_US))
    assert "clock" in str(doors.ask(0, ["EVAL", RENEW, 2, "z", "other"]))
    assert doors.ask(1, "TTL z") == "-1"
