"""The guarantees of Lambda's event sources hold for a function that runs on every node."""

import asyncio
import json
from base64 import b64decode
from collections import Counter
from itertools import pairwise

import pytest

from anel.config import FunctionConfig
from anel.functions.function import Result
from tests.simulation.guarantees.aws import Client, Queue, by_group
from tests.simulation.guarantees.dynamodb import Table, item, number
from tests.simulation.guarantees.kafka import Topic, Transactions
from tests.simulation.guarantees.ring import together, until

pytestmark = pytest.mark.sim

_CALL_S = 0.02


class Invoker:
    """Runs a coroutine in place of a handler's process."""

    def __init__(self, handler):
        self._handler = handler

    def invoke(self, request_id, event, done, client_context=""):
        async def call():
            done(await self._handler(json.loads(event)))

        return asyncio.create_task(call()).cancel

    def close(self):
        pass


async def start_function(ring, handler, source="", **settings):
    config = FunctionConfig("app.handle", source, **settings)
    for server in ring.servers:
        runner = await server.function_runner([config])
        runner.add("handle", config, lambda _: Invoker(handler))


def text_and_identifier(record):
    """Return a record as "GROUP NUMBER", and what names it in a partial failure."""
    if "body" in record:
        return record["body"], record["messageId"]
    if change := record.get("dynamodb"):
        image = change["NewImage"]
        return f"{number(image, 'p')} {number(image, 'v')}", change["SequenceNumber"]
    place = {
        "partition": f"{record['topic']}-{record['partition']}",
        "offset": record["offset"],
    }
    return b64decode(record["value"]).decode(), place


class Handler:
    """Handles records until one fails, and reports that one and the rest as failed."""

    def __init__(self, fails):
        self._fails, self._busy_groups = fails, Counter()
        self.handled, self.failures, self.overlaps = [], 0, 0

    async def __call__(self, event):
        (records,) = event["records"].values() if "records" in event else [event["Records"]]
        texts, identifiers = zip(*map(text_and_identifier, records), strict=True)
        groups = Counter(set(by_group(texts)))
        self.overlaps += bool(groups & self._busy_groups)
        self._busy_groups += groups
        await asyncio.sleep(_CALL_S)
        self._busy_groups -= groups
        taken = next((n for n, text in enumerate(texts) if self._fails(text)), len(texts))
        self.handled += texts[:taken]
        self.failures += taken < len(texts)
        return Result(
            {"batchItemFailures": [{"itemIdentifier": it} for it in identifiers[taken:]]}
        )

    async def check(self, expected):
        """Expect each group's numbers once, in order, and in calls that did not overlap."""

        async def has_all():
            return len(set(self.handled)) >= sum(map(len, expected.values()))

        await until(has_all)
        await asyncio.sleep(1)
        assert by_group(self.handled) == expected
        assert self.failures
        assert not self.overlaps


def failing_once(*numbers):
    tries = Counter()

    def fails(text):
        tries[text] += 1
        return int(text.split()[1]) in numbers and tries[text] == 1

    return fails


async def test_a_retry_begins_at_the_failed_record_and_bisecting_gives_up_only_that(ring):
    table, failures = await Table(ring).create(), await Queue.create(ring, "failures")

    async def write(p):
        for v in range(12):
            await table.PutItem(Item=item(p=p, s=0, v=v))

    await together(4, write)
    handler = Handler(lambda text: text == "0 7")
    settings = {"batch_size": 9, "retries": 2, "bisect": True, "on_failure": "sqs:failures"}
    await start_function(ring, handler, "dynamodb:things", partial_failures=True, **settings)
    await handler.check({p: [v for v in range(12) if (p, v) != (0, 7)] for p in range(4)})
    (report,) = map(json.loads, await failures.drain())
    assert report["DDBStreamBatchInfo"]["batchSize"] == 1


async def test_a_fifo_group_is_handled_in_order_by_one_call_at_a_time(ring):
    queue = await Queue.create(ring, "jobs.fifo", VisibilityTimeout=1)
    handler = Handler(failing_once(3, 14))
    await start_function(ring, handler, "sqs:jobs.fifo", batch_size=4, partial_failures=True)

    async def send(group):
        for start in range(0, 20, 5):
            await queue.send(group, range(start, start + 5))

    await together(4, send)
    await handler.check({group: list(range(20)) for group in range(4)})


async def test_a_partitions_committed_records_are_handled_in_order(ring):
    topic, handler = await Topic(ring).create(2), Handler(failing_once(6))
    await start_function(ring, handler, "kafka:orders", batch_size=5, partial_failures=True)

    async def write(group):
        producer = Transactions(topic, f"producer {group}", group // 2)
        for start in range(0, 12, 4):
            for commits in (False, True):
                await producer.begin()
                numbers = range(start, start + 4) if commits else [-1]
                await producer.append(*(b"%d %d" % (group, n) for n in numbers))
                await producer.end(commits=commits)

    await together(4, write)
    await handler.check({group: list(range(12)) for group in range(4)})


async def test_an_asynchronous_event_is_tried_three_times_and_then_reported(ring):
    failures, calls = await Queue.create(ring, "failures"), []

    async def handle(event):
        calls.append((event, ring.now()))
        return Result(error="it fails") if event % 2 else Result()

    await start_function(ring, handle, on_failure="sqs:failures")
    client = Client(ring, "lambda", FunctionName="handle", InvocationType="Event")
    await together(6, lambda n: client.Invoke(Payload=b"%d" % n))
    await asyncio.sleep(3 * 60 + 5)
    reports = [json.loads(each) for each in await failures.drain()]
    assert sorted(each["requestPayload"] for each in reports) == [1, 3, 5]
    assert {each["requestContext"]["approximateInvokeCount"] for each in reports} == {3}
    for n in range(6):
        times_ms = [at for event, at in calls if event == n]
        minutes = [round((b - a) / 60_000) for a, b in pairwise(times_ms)]
        assert minutes == ([1, 2] if n % 2 else [])
