"""Storms over SQS and SNS: producers, and consumers that are often too slow or give up.

::

    news -------+--> orders -----> orders-dead --(redrive)--> orders-redriven
                +--> urgent        (filtered, in an envelope)
    news.fifo --+--> steps.fifo -> steps-dead.fifo
                +--> copies.fifo

After the liveness phase all queues are emptied, and the history is checked (`checkers.queues`).
Functions run beside all this, on a stream and a queue of their own (`workloads.functions`).

Source: docs/design/aws.md#queues.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from functools import partial
from random import Random
from typing import ClassVar, Unpack

import msgspec

from anel.data.schema.schema import AWS
from anel.doors.aws.errors import AwsError
from anel.doors.aws.service import ACCOUNT
from anel.doors.aws.shapes import Json
from anel.doors.aws.sqs.commands import is_fifo
from anel.doors.aws.sqs.follow_ups import QUEUES
from anel.simulation.checkers.history import HistoryChecker
from anel.simulation.checkers.queues import Call, QueueHistory, Route, Sending
from anel.simulation.ring import Machine
from anel.simulation.script import Fault, Kind, Script
from anel.simulation.scripted import DDL_MS_MAX, Setup
from anel.simulation.storms.purge_storm import Purged
from anel.simulation.storms.service_storm import ServiceStorm
from anel.simulation.workloads.aws_sdk import THROTTLED, Sdk, is_final
from anel.simulation.workloads.client_flows import Try, draw_tries
from anel.simulation.workloads.functions import FunctionWorkload
from anel.simulation.workloads.queue_clients import QueueClients, fifo, message_counts

# Sources come before their targets, which is the order in which they are emptied.
NAMES = (
    "orders",
    "orders-dead",
    "orders-redriven",
    "urgent",
    "steps.fifo",
    "steps-dead.fifo",
    "copies.fifo",
)
ROUTES = {
    "orders": Route("orders-dead", 2),
    "orders-dead": Route("orders-redriven"),
    "steps.fifo": Route("steps-dead.fifo", 2),
}
TOPICS = {"news": ("orders", "urgent"), "news.fifo": ("steps.fifo", "copies.fifo")}
REST_MS_MAX = 60_000
_FILTERED = "urgent"
_CONSUMED = ("orders", "steps.fifo") * 4 + NAMES
# Errors expected for a slow consumer, and for a redrive while another is running.
_EXPECTED = ("InvalidParameterValueException", "MessageNotInflight")
_REFUSED = ("DeleteMessage", "ChangeMessageVisibility", "StartMessageMoveTask")


def arn(service: str, name: str) -> str:
    return f"arn:aws:{service}:us-east-1:{ACCOUNT}:{name}"


class QueueStorm(ServiceStorm, QueueClients[Try]):
    """A run with SQS and SNS clients. The arguments are those of `Scripted`."""

    service = "queues"
    subject = "FIFO groups in SQS"
    key_counts: ClassVar[tuple[int, ...]] = (1, 2, 4)
    has_functions = True

    def __init__(self, script: Script, **setup: Unpack[Setup]) -> None:
        super().__init__(script, **setup)
        self.sdk = Sdk(self.ring)
        self.functions = FunctionWorkload(self.ring, self.sdk) if self.has_functions else None
        self.calls = []
        has_steps = any(step.kind is Kind.CLOCK_STEP for step in script.steps)
        has_true_clocks = Fault.CLOCKS not in script.faults and not has_steps
        self.history = QueueHistory(ROUTES, has_true_clocks=has_true_clocks)
        self._bodies = 0

    def _begin(self) -> None:
        super()._begin()
        for name in reversed(NAMES):
            attributes = {"FifoQueue": "true"} if is_fifo(name) else {}
            if (route := ROUTES.get(name)) and route.receives_max:
                target = arn("sqs", route.target)
                policy = {"deadLetterTargetArn": target, "maxReceiveCount": route.receives_max}
                attributes["RedrivePolicy"] = msgspec.json.encode(policy).decode()
            self.sdk.succeed("CreateQueue", {"QueueName": name, "Attributes": attributes})
        for topic, queues in TOPICS.items():
            kind = _attribute("FifoTopic", "true") if is_fifo(topic) else {}
            self.sdk.succeed("CreateTopic", {"Name": topic, **kind})
            for queue in queues:
                form = {"TopicArn": arn("sns", topic), "Protocol": "sqs"}
                form |= (
                    _attribute("FilterPolicy", '{"kind": ["urgent"]}')
                    if queue == _FILTERED
                    else _attribute("RawMessageDelivery", "true")
                )
                self.sdk.succeed("Subscribe", {"Endpoint": arn("sqs", queue), **form})
        if self.functions:
            self.functions.begin()
        self.world.run(DDL_MS_MAX, self.ring.has_one_schema)

    # ------------------------------------------------------------------ the storm

    def _client(self) -> None:
        role = self._random.choices((self._produce, self._consume, self._redrive), (10, 12, 1))
        self.sdk.start(partial(role[0], self._random))
        if self.functions and self._random.random() < 0.5:
            self.sdk.start(partial(self.functions.client, self._random))

    async def _produce(self, random: Random) -> None:
        for _ in range(random.randint(1, 3)):
            group = f"g{random.randrange(self.options.keys)}" if random.random() < 0.5 else ""
            tries = draw_tries(random)
            if random.random() < 0.3:
                await self.publish(group, tries, is_urgent=random.random() < 0.5)
            else:
                delay_s = 0 if group else random.choice((0, 0, 0, 1))
                await self.send(group, random.choice((1, 1, 3)), tries, delay_s)

    async def _consume(self, random: Random) -> None:
        queue = random.choice(_CONSUMED)
        for _ in range(random.randint(1, 3)):
            count, visibility_s = random.choice((1, 1, 3, 10)), random.choice((0, 1, 1, 2))
            # A retry without an attempt id would be a receive of its own.
            tries = draw_tries(random)[: 3 if is_fifo(queue) else 1]
            wait_s = random.choice((0, 0, 1))
            for delivery in await self.receive(queue, count, visibility_s, tries, wait_s):
                share = random.random()
                if share < 0.1:
                    await self.sdk.sleep(random.random() * 2_500)
                if share < 0.5:
                    await self.delete(delivery, draw_tries(random))
                elif share < 0.7:
                    await self.hide(delivery, random.choice((0, 0, 2)), draw_tries(random))

    async def _redrive(self, random: Random) -> None:
        request = {
            "SourceArn": arn("sqs", "orders-dead"),
            "DestinationArn": arn("sqs", ROUTES["orders-dead"].target),
        }
        call = self._record("StartMessageMoveTask", "orders-dead")
        await self._send(call, request, draw_tries(random))

    async def send(
        self, group: str, count: int, tries: Sequence[Try], delay_s: int = 0
    ) -> None:
        """Send new messages to `group` in the FIFO queue; if empty, to the standard queue."""
        queue, bodies = "steps.fifo" if group else "orders", self._new_bodies(count)
        refusals = await self.send_batch(queue, group, bodies, tries, delay_s)
        self.ring.complaints += refusals

    async def publish(self, group: str, tries: Sequence[Try], *, is_urgent: bool) -> Json:
        """Publish a new message; return the response with its `Message`, or {} after a failure."""
        topic, (body,) = "news.fifo" if group else "news", self._new_bodies(1)
        call = self._record("Publish", f"{body} to {topic} {group}".strip())
        self.history.sendings += (
            Sending(call, queue, body, group)
            for queue in TOPICS[topic]
            if is_urgent or queue != _FILTERED
        )
        form = {
            "TopicArn": arn("sns", topic),
            "Message": body,
            "MessageAttributes.entry.1.Name": "kind",
            "MessageAttributes.entry.1.Value.DataType": "String",
            "MessageAttributes.entry.1.Value.StringValue": "urgent" if is_urgent else "plain",
        }
        response = await self._send(call, form | fifo(group, body), tries)
        return response and response | {"Message": body}

    def _new_bodies(self, count: int) -> list[str]:
        self._bodies += count
        return [f"m{number}" for number in range(self._bodies - count, self._bodies)]

    def _now_ns(self) -> int:
        return self.world.now_ns

    def _unwrapped(self, queue: str, body: str) -> str:
        return str(msgspec.json.decode(body)["Message"]) if queue == _FILTERED else body

    async def _send(self, call: Call, request: Json, tries: Sequence[Try]) -> Json:
        last = (await self.sdk.call(call.operation, request, tries, call.through))[-1]
        if isinstance(last, dict):
            call.ended_ns, call.outcome = self.world.now_ns, "done"
            return last
        if isinstance(last, AwsError) and (is_final(last) or last.code == THROTTLED):
            call.outcome = "refused"
            if is_final(last) and not (last.code in _EXPECTED and call.operation in _REFUSED):
                self.ring.complaints.append(f"{call} with {last.code}: {last}")
        return {}

    # ------------------------------------------------------------------ afterwards

    def _is_at_rest(self) -> bool:
        return self.sdk.is_idle and (not self.functions or self.functions.is_at_rest())

    def judge_history(self, checker: HistoryChecker) -> list[str]:
        del checker  # Nobody uses the plain table.
        complaints = [] if self.sdk.is_idle else ["a request was never answered"]
        for queue in NAMES:
            complaints += self._empty(queue)
        if self.functions:
            complaints += self.functions.check()
        return complaints + self.history.check()

    def _empty(self, queue: str) -> Iterator[str]:
        """Wait until all messages of a queue are visible, then receive and delete them."""
        for _ in range(REST_MS_MAX // 500):
            is_moving = self._is_redriving(queue)
            waiting, *hidden = self._count(queue)
            if not is_moving and not any(hidden):
                break
            self.world.run(500)
        else:
            yield f"{queue} never drains"
            return
        received = 0
        # A receive stops after moving some dead letters, so an empty result does not prove that
        # the queue is empty.
        for _ in range(waiting + 1):
            found = self.sdk.wait(partial(self.receive, queue, 10, 600, [Try()]))
            for delivery in found:
                self.sdk.wait(partial(self.delete, delivery, [Try()] * 3))
            received += len(found)
            if not found and not any(self._count(queue)):
                break
        else:
            yield f"{queue} counts {self._count(queue)} messages, but delivers none"
        has_dead_letters = queue in ROUTES and ROUTES[queue].receives_max
        if received > waiting or (received < waiting and not has_dead_letters):
            yield f"{queue} counted {waiting} messages, but delivered {received}"

    def _count(self, queue: str) -> list[int]:
        request = {"QueueUrl": queue, "AttributeNames": ["All"]}
        return message_counts(self.sdk.succeed("GetQueueAttributes", request))

    def _is_redriving(self, queue: str) -> bool:
        if queue != "orders-dead":
            return False
        tasks = self.sdk.succeed("ListMessageMoveTasks", {"SourceArn": arn("sqs", queue)})
        return any(task["Status"] == "RUNNING" for task in tasks["Results"])

    def counts(self) -> dict[str, int]:
        calls = [call for call in self.calls if not 0 < self.liveness_ns < call.began_ns]
        done = Counter(call.operation for call in calls if call.is_done)
        deliveries = self.history.deliveries
        return {
            "writes": done["SendMessageBatch"] + done["Publish"],
            "reads": done["ReceiveMessage"],
            "done": done.total(),
            "refused": sum(call.outcome == "refused" for call in calls),
            "unknown": sum(call.outcome == "unknown" for call in calls),
            "retried": sum(len(call.through) > 1 for call in calls),
            "messages": sum(each.call.is_done for each in self.history.sendings),
            "deliveries": len(deliveries),
            "redeliveries": sum(each.receives > 1 for each in deliveries),
            "dead letters": len({each.id for each in deliveries if "-dead" in each.queue}),
            "redriven": len({each.id for each in deliveries if "-redriven" in each.queue}),
            **(self.functions.counts() if self.functions else {}),
        }

    def events(self) -> Iterator[tuple[int, str]]:
        return (
            (call.began_ns, f"client at nodes {call.through}, {call}") for call in self.calls
        )


class QueuePurgeStorm(Purged, QueueStorm):
    """A queue run in which deleted messages are purged continuously."""

    def _purged_tables(self, machine: Machine) -> list[bytes]:
        """List the AWS tables, except those whose rows expire long after the run.

        Those rows are deduplication ids and stream records.
        """
        keyspace = machine.node and machine.node.schema.keyspace(AWS)
        tables = keyspace.tables if keyspace else ()
        return [table.id for table in tables if table.name not in (QUEUES, "streams")]


def _attribute(name: str, value: str) -> dict[str, str]:
    return {"Attributes.entry.1.key": name, "Attributes.entry.1.value": value}
