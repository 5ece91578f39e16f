"""Scripts that share log entries are strictly serializable, and a planted bug is caught.

`python -m tools.soak scripts --seeds 1000` plays more storms.
"""

import logging
from collections import Counter

import pytest
from msgspec.structs import replace

from anel.doors.resp.programs import script_runs as scripts
from anel.doors.resp.scripts import speculation
from anel.errors import Overloaded
from anel.programs.read_set import ReadSet
from anel.raft.leading.waiters import Waiters
from anel.simulation.workloads.redis_logs import EXTEND, PROLONG
from tests.kit.redis_doors import SpreadDoors
from tests.simulation.storms.script_storm import script_storm


@pytest.fixture(autouse=True)
def quiet():
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


def extend(number):
    return ["EVAL", EXTEND, 2, "list0", "list0", number, "append"]


def crowd(ring, nodes, rounds):
    """Have sixteen clients send one script after another, each waiting for its reply."""
    clients = [ring.connect(nodes[n % len(nodes)]) for n in range(16)]
    pending = [ring.begin(client, extend(0), settle_ms=0) for client in clients]
    for _ in range(16 * (rounds - 1)):
        assert ring.world.run(5_000, lambda: any(each.is_answered for each in pending))
        at = next(at for at, each in enumerate(pending) if each.is_answered)
        pending[at] = ring.begin(clients[at], extend(0), settle_ms=0)
    for each in pending:
        each.reply()


def count_entries(ring):
    return sum(member.log.last for member in ring.groups(0).members.values())


@pytest.mark.parametrize("nodes", [(0,), (1,), (0, 1, 2)])
def test_sixteen_clients_share_entries_and_no_command_runs_twice(nodes, monkeypatch):
    ring = SpreadDoors()
    for node in nodes:
        ring.ask(node, extend(0))
    executed, real = [], scripts.run_step
    monkeypatch.setattr(scripts, "run_step", lambda *call: executed.append(1) or real(*call))
    before = count_entries(ring)
    crowd(ring, nodes, rounds=6)
    assert count_entries(ring) - before <= 0.3 * 96
    assert len(executed) == 3 * 96
    assert ring.ask(0, "LLEN list0") == str(96 + len(nodes))


def test_a_script_that_the_leader_knows_sends_no_text_between_nodes():
    ring = SpreadDoors()
    ring.ask(0, ["EVAL", PROLONG, 1, "list0"])
    messages = []
    ring.loses = lambda _, __, message: bool(messages.append(message))
    for node in range(3):
        ring.ask(node, ["EVAL", PROLONG, 1, "list0"])
    assert any(scripts.SCRIPT in message for message in messages)
    assert not any(PROLONG.encode() in message for message in messages)


def test_no_script_is_answered_before_the_writes_that_it_saw_commit():
    ring = SpreadDoors()
    ring.ask(0, extend(1))
    leader = next(n for n in range(3) if ring.groups(n).counters.logged)
    ring.cut_off(leader)
    reads = ["EVAL", EXTEND, 2, "list0", "list1", 0, "renew"]
    pending = [ring.begin(leader, command, settle_ms=0) for command in (extend(2), reads)]
    assert not ring.world.run(300, lambda: any(each.is_answered for each in pending))


def test_storms_keep_every_promise():
    counts = Counter()
    for seed in range(15):
        verdict = script_storm(seed).run()
        assert verdict.complaints == [], seed
        counts.update(verdict.counts)
    assert counts["done"] > 2 * (counts["unknown"] + counts["refused"])
    assert counts["with a new leader"] > 3


def commits_although_the_script_before_it_did_not(patch):
    """A script batch's first program is lost on its way to the entry, and nothing is validated."""
    loses_the_first_of_a_script_batch(patch)
    patch.setattr(ReadSet, "read_again", lambda *_: [])


def loses_the_first_of_a_script_batch(patch):
    real = Waiters._on_prepared

    def on_prepared(self, prepared, waiting):
        if len(prepared) > 1:
            prepared[0] = prepared[0][0], Overloaded("nothing was done")
        real(self, prepared, waiting)

    patch.setattr(Waiters, "_on_prepared", on_prepared)


def keeps_the_writes_of_an_aborted_script(patch):
    real = speculation._SpeculativeRun._on_run

    def on_run(self, prepared, run, events):
        real(self, prepared, replace(run, is_whole=not run.needs_more), events)

    patch.setattr(speculation._SpeculativeRun, "_on_run", on_run)


def test_a_script_runs_again_if_the_one_before_it_does_not_commit(monkeypatch):
    loses_the_first_of_a_script_batch(monkeypatch)
    for seed in range(5):
        assert script_storm(seed).run().complaints == [], seed


@pytest.mark.parametrize(
    "plant",
    [commits_although_the_script_before_it_did_not, keeps_the_writes_of_an_aborted_script],
)
def test_storms_catch_a_planted_bug(monkeypatch, plant):
    plant(monkeypatch)
    assert any(script_storm(seed).run().complaints for seed in range(5))
