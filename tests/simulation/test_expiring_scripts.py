"""A slow script among keys that expire all the time finishes, and no reader contradicts it."""

from functools import partial

import pytest

from anel.config import Resp
from anel.doors.resp.scripts.texts import ScriptTexts
from anel.limits import CLOCK_DRIFT_MS_MAX
from anel.raft.leading.long_program import LongProgram
from anel.raft.read_index import ReadIndex
from anel.runtime.host.languages import teach_scripts
from tests.kit.redis_doors import Doors
from tests.kit.slicing import slice_finely
from tests.process.kit.evidence import by_length
from tests.unit.doors.resp.fake_lua import Interpreters

KEYS, APART_MS, RUN_MS = 200, 25, 300
RESCUE = f"""
    local lost = 0
    for n = 0, {KEYS - 1} do lost = lost + 1 - redis.call('PERSIST', 'k' .. n) end
    return lost"""


class SlowInterpreters(Interpreters):
    def __init__(self, env):
        super().__init__()
        self._env = env

    def run(self, script, null, call, done, is_shared):
        super().run(
            script, null, call, lambda it: self._env.set_timer(RUN_MS, partial(done, it))
        )


class Cache(Doors):
    """One group, whose keys k0, k1 and so on have begun to expire in that order."""

    def __init__(self, monkeypatch, seed=0, *, database=0, copies=3, changes_leader=False):
        super().__init__(seed, copies=copies, ring={"group_layout": "per-set", "bundles": True})
        self.database = database
        self.luas = [SlowInterpreters(self.node(each).env) for each in range(3)]
        for each, lua in enumerate(self.luas):
            teach_scripts(self.node(each), lua, ScriptTexts(), Resp())
        self.now_ms = self.doors[1].backend.now_ms
        self.first_ms = self.now_ms() + 5_000
        sets = (f"SET k{n} v PXAT {self.first_ms + n * APART_MS}" for n in range(KEYS))
        self.ask(self.connect(1, database), *sets)
        self.nodes = (1, 2) if changes_leader else (0, 1, 2)
        if changes_leader:
            self.stop(0)
            self.elect(1)
        self.world.run(self.first_ms + 100 - self.now_ms())
        slice_finely(monkeypatch, steps=40, pause_ms=5)

    def begin_script(self, text):
        return self.begin(self.connect(1, self.database), ["EVAL", text, 2, "k0", "k1"])

    def contradictions(self, skew_ms=0):
        """Rescue the keys that are left, while every node reads those that have just expired."""
        script, reads = self.begin_script(RESCUE), []
        while not script.is_answered:
            number = (self.now_ms() - self.first_ms) // APART_MS
            assert number < KEYS
            for through in self.nodes:
                client = self.connect(through, self.database)
                reads.append((number, self.begin(client, f"GET k{number}", settle_ms=0)))
            self.world.run(APART_MS, lambda: script.is_answered)
        lost = int(script.reply())
        if self.first_ms + (lost - 1) * APART_MS + skew_ms > self.now_ms():
            return ["expired early"]
        return ["came back" for n, read in reads if read.reply() is None and n >= lost]


@pytest.mark.parametrize("seed", range(by_length(1, 25)))
@pytest.mark.parametrize(
    "ring",
    [
        {},
        {"database": 1},
        {"database": 1, "copies": 1},
        {"changes_leader": True},
        {"changes_leader": True, "database": 1},
    ],
    ids=str,
)
def test_the_script_finishes_at_one_instant(monkeypatch, seed, ring):
    skew_ms = CLOCK_DRIFT_MS_MAX if "changes_leader" in ring else 0
    assert Cache(monkeypatch, seed, **ring).contradictions(skew_ms) == []


def test_a_commit_that_does_not_wait_for_the_other_clocks_is_caught(monkeypatch):
    monkeypatch.setattr("anel.raft.leading.long_program.CLOCK_DRIFT_MS_MAX", 0)
    cache = Cache(monkeypatch, changes_leader=True)
    assert "expired early" in cache.contradictions(CLOCK_DRIFT_MS_MAX)


def test_a_commit_that_does_not_wait_for_its_time_is_caught(monkeypatch):
    wall_ms = LongProgram._wall_ms
    monkeypatch.setattr(
        LongProgram, "_wall_ms", lambda it: wall_ms(it) + it.__dict__.get("skip", 0)
    )
    monkeypatch.setattr(LongProgram, "_wait", lambda it, wait_ms: setattr(it, "skip", wait_ms))
    assert "expired early" in Cache(monkeypatch, database=1).contradictions()


def test_reads_that_pass_the_commit_are_caught(monkeypatch):
    monkeypatch.setattr(ReadIndex, "_is_changing", lambda *_: False)
    assert "came back" in Cache(monkeypatch).contradictions()


@pytest.mark.parametrize(("before", "runs"), [("", 2), ("redis.call('TIME')", 3)])
def test_other_keys_are_written_meanwhile_and_a_script_with_time_fails_soon(
    monkeypatch, before, runs
):
    cache = Cache(monkeypatch)
    script = cache.begin_script(before + RESCUE)
    while not script.is_answered:
        assert cache.begin(2, "SET unrelated 1", settle_ms=0).reply(RUN_MS - 50) == "OK"
        cache.world.run(APART_MS)
    assert ("X3" in str(script.reply())) == bool(before)
    assert cache.luas[0].runs == runs


def test_a_script_that_would_stop_its_group_does_not_wait_for_its_time(monkeypatch):
    monkeypatch.setattr("anel.raft.leading.slow_programs._SHARED_ATTEMPTS_MAX", 0)
    assert "X3: the keys are contended" in str(Cache(monkeypatch).begin_script(RESCUE).reply())
