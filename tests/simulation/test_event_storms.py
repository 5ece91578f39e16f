"""Every stored object has its event, and no other write has one, whatever nodes and links do.

All writes are conditional on an absent key, so the final objects show exactly which happened.
`ANEL_LONG=1` plays more seeds.
"""

import json
from collections import Counter
from dataclasses import replace
from functools import partial
from itertools import count

import pytest

from anel.config import FunctionConfig
from anel.data.schema.schema import S3
from anel.doors.aws import s3_events, s3_upkeep
from anel.doors.aws.sqs.commands import Delete
from anel.doors.kit.objects.records import Condition, Content, Notification
from anel.doors.kit.objects.rows import shard_of
from anel.doors.kit.objects.store import ObjectStore
from anel.functions.event_poller import EventPoller
from anel.functions.function import Result
from anel.functions.runner import Runner
from anel.simulation.script import Kind, Step
from anel.simulation.scripted import DDL_MS_MAX
from anel.simulation.storms.queue_storm import arn
from anel.simulation.storms.service_storm import ServiceStorm
from anel.simulation.workloads.aws_sdk import Sdk
from anel.simulation.workloads.client_flows import Try, draw_tries
from anel.simulation.world import MS
from tests.process.kit.evidence import by_length

BUCKET = "uploads"
TARGETS = {
    "q": arn("sqs", "direct"),
    "t": arn("sns", "topic"),
    "f": arn("lambda", "function:handler"),
}
CATCH_UP_MS = 40_000


class Buckets:
    """As much of S3 as these clients need."""

    def __init__(self, backend):
        self._store = ObjectStore(backend, bytes)

    async def handle(self, operation, request, _):
        store = self._store
        if operation == "Prepare":
            await store.create_bucket(BUCKET)
            rules = [Notification(k, to, ("ObjectCreated:*",), k) for k, to in TARGETS.items()]
            await store.configure(BUCKET, "notification", b"{}", notifications=rules)
        elif operation == "Create":
            empty, absent = Content((), store.parts.lease_end_ms()), Condition(is_absent=True)
            await store.put(BUCKET, request["key"], empty, request["etag"], condition=absent)
        else:
            return {each.key: each.etag for each in (await store.list_objects(BUCKET)).entries}
        return {}


class SdkWithBuckets(Sdk):
    def door_of(self, machine):
        door = super().door_of(machine)
        buckets = Buckets(door.sources.broker.ring.backend)
        door.services.update(dict.fromkeys(("Prepare", "Create", "List"), buckets))
        return door


class Handler:
    """Implements `Invoker`: a call takes effect when it ends, unless its node has died."""

    def __init__(self, storm, env, _):
        self._storm, self._env = storm, env

    def invoke(self, request_id, event, done, client_context=""):
        def end():
            self._storm.note(event)
            done(Result())

        self._storm.callers.append(self._env)
        return self._env.set_timer(self._storm.call_ms, end).cancel

    def close(self):
        pass


class EventStorm(ServiceStorm):
    service, subject, key_counts = "events", "keys", (1,)
    call_ms = 200

    def __init__(self, script):
        super().__init__(script)
        self.sdk, self.runners, self.callers = SdkWithBuckets(self.ring), {}, []
        self.seen, self.outcomes, self._numbers = Counter(), Counter(), count()

    def _begin(self):
        super()._begin()
        for name in ("direct", "subscribed"):
            self.sdk.succeed("CreateQueue", {"QueueName": name})
        self.sdk.succeed("CreateTopic", {"Name": "topic"})
        form = {
            "TopicArn": TARGETS["t"],
            "Protocol": "sqs",
            "Endpoint": arn("sqs", "subscribed"),
        }
        self.sdk.succeed("Subscribe", form)
        self.sdk.succeed("Prepare", {})
        self.world.run(DDL_MS_MAX, self.ring.has_one_schema)
        self._start_functions()

    def _start_functions(self):
        for machine in self.ring.machines:
            if machine.serves and machine.env not in self.runners:
                sources = self.sdk.door_of(machine).sources
                backend, node = sources.broker.ring.backend, machine.settings.node
                runner = Runner(backend, {"aws": sources}, node, "", self._random.randbytes)
                runner.add(
                    "handler", FunctionConfig("a.b"), partial(Handler, self, machine.env)
                )
                self.runners[machine.env] = runner
        self.world.schedule(100 * MS, self._start_functions)

    def _client(self):
        key = f"{self._random.choice(list(TARGETS))}{next(self._numbers)}/key"
        for _ in range(2):  # At most one of them succeeds.
            self.sdk.start(partial(self.create, key, draw_tries(self._random)))

    async def create(self, key, tries):
        request = {"key": key, "etag": f"v{next(self._numbers)}"}
        last = (await self.sdk.call("Create", request, tries, []))[-1]
        self.outcomes["writes" if isinstance(last, dict) else "refused"] += 1

    def note(self, event):
        subject = json.loads(event)["Records"][0]["s3"]["object"]
        self.seen[subject["key"], subject["eTag"]] += 1

    def _is_at_rest(self):
        return self.sdk.is_idle

    def judge_history(self, _):
        stored = self.sdk.succeed("List", {}).items()
        for _ in range(CATCH_UP_MS // 2_000):
            self.world.run(2_000)
            self._empty("direct", str)
            self._empty("subscribed", lambda body: json.loads(body)["Message"])
            if stored <= self.seen.keys():
                break
        lost = [f"{each} has no event" for each in stored if each not in self.seen]
        return lost + [f"{each} was never stored" for each in self.seen if each not in stored]

    def _empty(self, queue, event_in):
        request = {"QueueUrl": queue, "MaxNumberOfMessages": 10, "VisibilityTimeout": 600}
        while messages := self.sdk.succeed("ReceiveMessage", request).get("Messages"):
            for message in messages:
                self.note(event_in(message["Body"]))

    def counts(self):
        again = sum(times > 1 for times in self.seen.values())
        return {
            "writes": 0,
            "refused": 0,
            **self.outcomes,
            "reads": len(self.seen),
            "again": again,
        }


def test_storms_lose_no_event_and_invent_none():
    counts = Counter()
    for seed in range(by_length(3, 200)):
        verdict = EventStorm(EventStorm.draw_script(seed, nodes=3 + seed % 3)).run()
        assert verdict.complaints == [], seed
        counts.update(verdict.counts, events=verdict.reads)
    assert min(counts["events"], counts["refused"]) > 20


class Scenario(EventStorm):
    """Three nodes in good weather, whose only faults are those of a scenario."""

    def __init__(self, scenario):
        script = self.draw_script(0, nodes=3, duration_ms=1, faults=())
        options = replace(script.options, replication=getattr(scenario, "replication", 3))
        super().__init__(replace(script, options=options, steps=(Step(0, Kind.CLIENT, 0),)))
        self._client = partial(self.sdk.wait, partial(scenario, self))


async def a_node_dies_while_it_sends(run):
    for machine in run.ring.machines:
        machine.sync_ms = 40
    for number in range(28):
        run.sdk.start(partial(run.create, f"q{number}", [Try(timeout_ms=1_000)]))
        await run.sdk.sleep(15)
    run.ring.crash_all()


async def the_power_fails_before_an_upload_is_on_disk(run):
    for machine in run.ring.machines:  # One of them holds the queue, and two do not.
        keys = (f"q{number}/key" for number in range(100))
        own = [key for key in keys if run.ring.replicas(shard_of(BUCKET, key), S3) == [machine]]
        machine.sync_ms = 5_000
        for key in own[:8]:
            run.sdk.start(partial(run.create, key, [Try(machine.index, 1_000)]))
            await run.sdk.sleep(10)
        await run.sdk.sleep(50)
        run.ring.crash(machine.index)
        machine.sync_ms = 0
        run.ring.start(machine.index)
        await run.sdk.sleep(4_000)


the_power_fails_before_an_upload_is_on_disk.replication = 1


async def a_node_dies_within_a_long_call(run):
    run.call_ms = 15_000
    await run.create("f", [Try()])
    await run.sdk.sleep(14_000)
    (caller,) = run.callers[:1]
    run.ring.complaints += ["two nodes called at once"] * len(run.callers[1:])
    run.call_ms = 1
    run.ring.crash(next(each.index for each in run.ring.machines if each.env is caller))


def rows_are_deleted_first(patch):
    async def deliver(store, event):
        await store.end_event(event)
        await s3_events.deliver(store, event)

    patch.setattr(s3_upkeep, "deliver", deliver)


def rows_are_taken_for_durable(patch):
    settle = ObjectStore.postpone_event

    async def only_end(store, event, until_ms):
        if until_ms is None:
            await settle(store, event, None)

    patch.setattr(ObjectStore, "postpone_event", only_end)


def invocations_are_deleted_first(patch):
    deliver = EventPoller._deliver

    async def eager(poller, delivery):
        await poller._run_command(Delete([delivery.receipt]))
        await deliver(poller, delivery)

    patch.setattr(EventPoller, "_deliver", eager)


def calls_are_not_renewed(patch):
    patch.setattr("anel.functions.event_poller._RENEW_MS", 10**9)


BUGS = [
    (a_node_dies_while_it_sends, rows_are_deleted_first, "has no event"),
    (the_power_fails_before_an_upload_is_on_disk, rows_are_taken_for_durable, "never stored"),
    (a_node_dies_within_a_long_call, invocations_are_deleted_first, "has no event"),
    (a_node_dies_within_a_long_call, calls_are_not_renewed, "at once"),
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
