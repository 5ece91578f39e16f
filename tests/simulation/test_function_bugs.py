"""Bugs in the delivery to functions are caught by the storm's checker (CORRECTNESS 26).

Each scenario is a hard schedule. It must end well as the code is, and badly with each of its bugs.
"""

from dataclasses import replace
from functools import partial

import pytest
from msgspec import structs

from anel.functions import function, leases
from anel.functions.queue_poller import QueuePoller
from anel.functions.shard_poller import ShardPoller
from anel.simulation.script import Kind, Step
from anel.simulation.storm import Verdict
from anel.simulation.storms.queue_storm import QueueStorm
from anel.simulation.workloads.client_flows import Try

RETRIED = [Try()] * 6


class Scenario(QueueStorm):
    """Three nodes in good weather, whose handlers fail only when the scenario says so."""

    def __init__(self, scenario):
        script = self.draw_script(0, nodes=3, duration_ms=1, faults=())
        options = replace(script.options, replication=3)
        super().__init__(replace(script, options=options, steps=(Step(0, Kind.CLIENT, 0),)))
        self._scenario = scenario
        settings = {"batch_size": 100, "batch_window_s": 0, "bisect": False, "retries": -1}
        settings |= {"on_failure": "", **getattr(scenario, "settings", {})}
        self.functions.count = structs.replace(self.functions.count, **settings)
        self.functions.failure_rate, self.functions.durations_ms = 0, [1]

    def _client(self):
        self.sdk.wait(partial(self._scenario, self))

    def _judge(self, healed_ms):
        """Judge the functions alone, which saves the storm's half minute at rest."""
        complaints = [*self.functions.check(), *self.ring.complaints]
        return Verdict(self.seed, self.options, complaints, 0, 0, 0, 0, healed_ms)

    def expect(self, holds, complaint):
        self.ring.complaints += [] if holds else [complaint]

    async def begin_call(self, duration_ms):
        """Return the shard's owner, which is half a second into a call; later calls are short."""
        await self.functions.write("a", RETRIED)
        await self.sdk.sleep(1_000)
        self.functions.durations_ms = [duration_ms]
        await self.functions.write("a", RETRIED)
        await self.sdk.sleep(500)
        self.functions.durations_ms = [1]
        return self.ring.machines[self.functions.owners[-1]]


async def owner_dies_within_a_call(run):
    owner = await run.begin_call(1_000)
    run.ring.crash(owner.index)
    await run.functions.write("a", RETRIED)
    await run.sdk.sleep(leases.RENEW_MS + 8_000)
    run.expect(("a", 3) in run.functions.handled, "nobody took over")
    run.expect(run.functions.handled["a", 1] == 1, "the checkpoint was lost")


async def owner_is_cut_off_within_a_long_call(run):
    owner = await run.begin_call(12_000)
    for other in run.ring.machines:
        if other is not owner:
            run.world.cut(owner.settings.node, other.settings.node)
            run.world.cut(other.settings.node, owner.settings.node)
    await run.sdk.sleep(13_000)
    run.expect(run.functions.handled["a", 2] == 1, "two nodes called at once")


async def call_outlasts_several_leases(run):
    await run.begin_call(20_000)
    await run.sdk.sleep(21_000)
    run.expect(len(run.functions.owners) == 1, "a living owner lost its lease")


async def owner_drains_within_a_call(run):
    owner = await run.begin_call(1_000)
    owner.env.post(run.functions.runners[owner.env].drain)
    await run.functions.write("a", RETRIED)
    await run.sdk.sleep(leases.RENEW_MS + 1_000)
    run.expect(run.functions.handled == {("a", n): 1 for n in (1, 2, 3)}, "no clean handover")


async def every_call_fails_for_a_while(run):
    run.functions.failure_rate = 1
    for _ in range(8):
        await run.functions.write("a", RETRIED)
        await run.functions.send(RETRIED)


async def failed_batches_are_given_up(run):
    await every_call_fails_for_a_while(run)
    await run.sdk.sleep(1_000)


failed_batches_are_given_up.settings = {"retries": 0, "on_failure": "sqs:jobs"}


def checkpoint_comes_before_the_call(patch):
    gather = ShardPoller._gather

    async def eager(poller):
        records, following = await gather(poller)
        poller._advance(following)
        return records, following

    patch.setattr(ShardPoller, "_gather", eager)


def checkpoints_are_not_read(patch):
    read = leases._checkpoint_in
    patch.setattr(
        leases, "_checkpoint_in", lambda it: read(it) and structs.replace(read(it), position=0)
    )


def leases_never_expire(patch):
    patch.setattr(leases, "LEASE_MS", 10**9)


def leases_expire_at_once(patch):
    patch.setattr(leases, "LEASE_MS", 0)


def owner_ignores_the_end_of_its_lease(patch):
    patch.setattr(leases, "_HELD_MS", 10**9)


def lease_is_not_released(patch):
    async def finish(lease):
        pass

    patch.setattr(leases.ShardLease, "finish", finish)


def partial_failures_are_ignored(patch):
    patch.setattr(function, "_reported_failures", lambda *_: set())


def messages_are_deleted_before_the_call(patch):
    gather = QueuePoller._gather

    async def eager(poller):
        records = await gather(poller)
        await poller._delete(records)
        return records

    patch.setattr(QueuePoller, "_gather", eager)


def nobody_is_told_of_discarded_records(patch):
    discard = ShardPoller._discard

    def silent(poller, *arguments):
        poller._failure_queue = None
        return discard(poller, *arguments)

    patch.setattr(ShardPoller, "_discard", silent)


BUGS = [
    (owner_dies_within_a_call, checkpoint_comes_before_the_call, "('a', 2) never reached"),
    (owner_dies_within_a_call, checkpoints_are_not_read, "the checkpoint was lost"),
    (owner_dies_within_a_call, leases_never_expire, "nobody took over"),
    (owner_is_cut_off_within_a_long_call, owner_ignores_the_end_of_its_lease, "at once"),
    (call_outlasts_several_leases, leases_expire_at_once, "lost its lease"),
    (owner_drains_within_a_call, lease_is_not_released, "no clean handover"),
    (every_call_fails_for_a_while, partial_failures_are_ignored, "before its predecessor"),
    (every_call_fails_for_a_while, messages_are_deleted_before_the_call, "job1 never reached"),
    (failed_batches_are_given_up, nobody_is_told_of_discarded_records, "never reached"),
]


def name_of(value):
    return getattr(value, "__name__", "")


@pytest.mark.parametrize(
    "scenario", dict.fromkeys(scenario for scenario, _, _ in BUGS), ids=name_of
)
def test_a_hard_scenario_ends_well(scenario):
    assert Scenario(scenario).run().complaints == []


@pytest.mark.parametrize(("scenario", "bug", "complaint"), BUGS, ids=name_of)
def test_a_planted_bug_is_caught(scenario, bug, complaint, monkeypatch):
    bug(monkeypatch)
    assert complaint in "\n".join(Scenario(scenario).run().complaints)
