"""Bugs in queues and topics are caught by the queue storm's checker (CORRECTNESS 26).

Each scenario is a hard schedule. It must end well as the code is, and badly with each of its bugs.
"""

from dataclasses import replace
from functools import partial

import pytest

from anel.doors.aws.sns import publishing
from anel.doors.aws.sqs import broker, delivery, follow_ups, moves, queue
from anel.doors.aws.sqs.broker import Broker
from anel.doors.aws.sqs.commands import EndMove, Send
from anel.flow import Flow, Signal
from anel.simulation.script import Kind, Step
from anel.simulation.storm import Verdict
from anel.simulation.storms.queue_storm import QueueStorm
from anel.simulation.workloads.client_flows import Try
from tests.kit.planted_bugs import deletion_is_ignored

ONCE = [Try(0)]


class Scenario(QueueStorm):
    """Three nodes in good weather, whose clients follow a scenario; node 0 takes their requests."""

    has_functions = False

    def __init__(self, scenario, monkeypatch):
        script = self.draw_script(0, nodes=3, duration_ms=1, faults=())
        options = replace(script.options, replication=3)
        super().__init__(replace(script, options=options, steps=(Step(0, Kind.CLIENT, 0),)))
        self._scenario, self._monkeypatch = scenario, monkeypatch

    def _client(self):
        self.sdk.wait(partial(self._scenario, self))

    def _judge(self, healed_ms):
        """Judge the queues alone, which saves the storm's half minute at rest."""
        complaints = self.ring.complaints + self.judge_history(None)
        return Verdict(self.seed, self.options, complaints, 0, 0, 0, 0, healed_ms)

    def die_before(self, kind):
        """Kill node 0 when it is about to run its next command of a kind."""
        run, world, ring = Broker.run, self.world, self.ring

        async def dying(self_, name, command, *rest):
            if isinstance(command, kind):
                self._monkeypatch.setattr(Broker, "run", run)
                world.schedule(50_000_000, partial(ring.crash, 0))
                await Signal()
            return await run(self_, name, command, *rest)

        self._monkeypatch.setattr(Broker, "run", dying)

    async def use_up_a_message(self):
        await self.send("", 1, ONCE)
        for _ in range(2):
            await self.receive("orders", 1, 0, ONCE)


async def message_is_deleted(run):
    await run.send("", 1, ONCE)
    (first,) = await run.receive("orders", 1, 1, ONCE)
    await run.delete(first, ONCE)


async def second_consumer_comes_early(run):
    await run.send("", 1, ONCE)
    await run.receive("orders", 1, 2, ONCE)
    await run.receive("orders", 1, 2, ONCE)


async def slow_consumer_deletes(run):
    await run.send("", 1, ONCE)
    (first,) = await run.receive("orders", 1, 0, ONCE)
    await run.receive("orders", 1, 1, ONCE)
    await run.delete(first, ONCE)


async def two_consumers_share_a_group(run):
    await run.send("g", 3, ONCE)
    await run.receive("steps.fifo", 1, 1, ONCE)
    await run.receive("steps.fifo", 1, 1, ONCE)


async def first_tries_arrive_late(run):
    tries = [Try(1, timeout_ms=10, delay_ms=500), Try(0)]
    await run.send("g", 1, tries)
    await run.publish("g", tries, is_urgent=False)
    await run.publish("", ONCE, is_urgent=False)


async def node_dies_before_it_forwards_a_dead_letter(run):
    await run.use_up_a_message()
    run.die_before(Send)
    await run.receive("orders", 1, 0, ONCE)


async def node_dies_after_it_forwards_a_dead_letter(run):
    await run.use_up_a_message()
    run.die_before(EndMove)
    await run.receive("orders", 1, 0, ONCE)


async def node_dies_within_a_publish(run):
    run.die_before(Send)
    await run.publish("", [Try(0), Try(1), Try(1)], is_urgent=True)


def wrap(patch, owner, name, wrapper):
    patch.setattr(owner, name, partial(wrapper, getattr(owner, name)))


def older_receipts_are_ignored(patch):
    def delete(delete, queue, receipt):
        is_latest = receipt.stamp == queue.state(receipt.number).stamp
        return delete(queue, receipt) if is_latest else None

    wrap(patch, delivery, "delete", delete)


def short_timeouts_hide_nothing(patch):
    wrap(patch, delivery, "_hide", lambda hide, queue, state, s: hide(queue, state, s // 10))


def timeouts_never_end(patch):
    patch.setattr(queue.Queue, "expiry_ms", lambda self, state: 1 << 60)
    wrap(patch, delivery, "_hide", lambda hide, queue, state, _: hide(queue, state, 3_600))


def groups_are_ignored(patch):
    patch.setattr(queue, "is_fifo", lambda name: False)


def ids_are_forgotten(patch):
    patch.setattr(delivery, "_MEMO_MS", 1)


def filters_are_ignored(patch):
    async def is_wanted_by(*_: object) -> bool:
        return True

    patch.setattr(publishing._Notification, "is_wanted_by", is_wanted_by)


def dead_letters_move_early(patch):
    wrap(patch, moves, "redrive_policy", lambda policy, settings: (policy(settings)[0], 1))


def dead_letters_are_deleted_first(patch):
    async def follow_up(follow_up, ring, run, name, reply):
        if reply.parcel:
            await run(name, EndMove(reply.parcel.receipt, has_arrived=True))
        await follow_up(ring, run, name, reply)

    wrap(patch, follow_ups, "follow_up", follow_up)
    patch.setattr(broker, "follow_up", follow_ups.follow_up)


def publish_answers_early(patch):
    async def deliver(deliver, context, *rest):
        Flow(context.broker.ring.backend, partial(deliver, context, *rest))

    wrap(patch, publishing, "_deliver", deliver)


def removals_are_not_counted(patch):
    patch.setattr(queue.Queue, "_uncount", lambda *_: None)


BUGS = [
    (message_is_deleted, deletion_is_ignored, "after its deletion"),
    (message_is_deleted, removals_are_not_counted, "never drains"),
    (second_consumer_comes_early, short_timeouts_hide_nothing, "while it was invisible"),
    (second_consumer_comes_early, timeouts_never_end, "never drains"),
    (slow_consumer_deletes, older_receipts_are_ignored, "after its deletion"),
    (two_consumers_share_a_group, groups_are_ignored, "let m1 overtake m0"),
    (two_consumers_share_a_group, dead_letters_move_early, "too early"),
    (first_tries_arrive_late, ids_are_forgotten, "copies.fifo has 2 copies"),
    (first_tries_arrive_late, filters_are_ignored, "was not sent to it"),
    (node_dies_before_it_forwards_a_dead_letter, dead_letters_are_deleted_first, "lost m0"),
    (node_dies_after_it_forwards_a_dead_letter, ids_are_forgotten, "twice"),
    (node_dies_within_a_publish, publish_answers_early, "lost m0"),
]


def name_of(value):
    return getattr(value, "__name__", "")


@pytest.mark.parametrize(
    "scenario", dict.fromkeys(scenario for scenario, _, _ in BUGS), ids=name_of
)
def test_a_hard_scenario_ends_well(scenario, monkeypatch):
    assert Scenario(scenario, monkeypatch).run().complaints == []


@pytest.mark.parametrize(("scenario", "bug", "complaint"), BUGS, ids=name_of)
def test_a_planted_bug_is_caught(scenario, bug, complaint, monkeypatch):
    bug(monkeypatch)
    assert complaint in "\n".join(Scenario(scenario, monkeypatch).run().complaints)
