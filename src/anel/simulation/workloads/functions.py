"""Functions on every simulated node, with handlers that are slow and often fail.

::

    clients --> table counters --(stream)--> function "count" --(discarded batches)--+
    clients --> queue jobs --> function "work"  <------------------------------------+

Each write adds one to a counter, so an item's records must be 1, 2, 3 ... up to its last value. All
of them must be handled, or reach "work" in a failure message, and none before its predecessor.

Source: docs/design/aws.md#functions.
"""

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from random import Random
from typing import NamedTuple

import msgspec

from anel.config import FunctionConfig
from anel.doors.aws.shapes import Json
from anel.env import Callback
from anel.functions.function import Result
from anel.functions.runner import Runner
from anel.simulation.ring import SimulatedRing
from anel.simulation.workloads.aws_sdk import Sdk
from anel.simulation.workloads.client_flows import Try, draw_tries
from anel.simulation.world import MS, SimEnv

CATCH_UP_MS_MAX = 40_000  # Several leases and backoffs.
_TABLE, _QUEUE = "counters", "jobs"
_KEYS = ("a", "b", "c")
_LOOK_MS = 100

type ItemVersion = tuple[str, int]  # An item's key, and its value after one write.


class _Handler(NamedTuple):
    """A simulated `Invoker`. A call takes effect when it ends, unless its node has died."""

    env: SimEnv
    draw_duration_ms: Callable[[], int]
    handle: Callable[[Json], Result]

    def invoke(
        self,
        request_id: str,
        event: bytes,
        done: Callable[[Result], None],
        client_context: str = "",
    ) -> Callback:
        del request_id
        timer = self.env.set_timer(
            self.draw_duration_ms(), lambda: done(self.handle(msgspec.json.decode(event)))
        )
        return timer.cancel

    def close(self) -> None:
        pass


class FunctionWorkload:
    """The functions of one storm, their clients and their checker.

    Attributes:
        handled: How often each counter increment (a step) and each queued job was handled.
        discarded: The steps that have arrived in failure messages.
        failure_rate: The chance that a call fails, wholly or in part.
        owners: The successive nodes that have called "count".
    """

    def __init__(self, ring: SimulatedRing, sdk: Sdk) -> None:
        self._ring = ring
        self._sdk = sdk
        self._random = random = Random(ring.world.seed ^ 0xF0C)
        gives_up = random.random() < 0.3
        self.count = FunctionConfig(
            "storm.count",
            f"dynamodb:{_TABLE}",
            batch_size=random.choice((1, 3, 100)),
            batch_window_s=random.choice((0, 0, 0.2)),
            partial_failures=True,
            bisect=random.random() < 0.3,
            retries=random.choice((0, 1)) if gives_up else -1,
            on_failure=f"sqs:{_QUEUE}" if gives_up else "",
        )
        self.work = FunctionConfig(
            "storm.work", f"sqs:{_QUEUE}", concurrency=1, partial_failures=True
        )
        self.failure_rate = 0.3
        self.durations_ms: Sequence[int] = (1, 1, 5, 30, 400)
        self.handled: dict[ItemVersion | str, int] = {}
        self.discarded: dict[ItemVersion, None] = {}
        self._acknowledged: list[ItemVersion | str] = []
        self.runners: dict[SimEnv, Runner] = {}
        self._drained: list[Runner] = []  # Kept, or the collector would close their flows.
        self.owners: list[int] = []
        self._is_running = False
        self._jobs = self._liveness_ns = 0

    def begin(self) -> None:
        """Create the table and the queue, and start the functions."""
        table = {
            "TableName": _TABLE,
            "KeySchema": [{"AttributeName": "p", "KeyType": "HASH"}],
            "AttributeDefinitions": [{"AttributeName": "p", "AttributeType": "S"}],
            "BillingMode": "PAY_PER_REQUEST",
            "StreamSpecification": {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"},
        }
        self._sdk.succeed("CreateTable", table)
        queue = {"QueueName": _QUEUE, "Attributes": {"VisibilityTimeout": "1"}}
        self._sdk.succeed("CreateQueue", queue)
        self._is_running = True
        self._start_functions()

    async def client(self, random: Random) -> None:
        if random.random() < 0.25:
            await self.send(draw_tries(random))
        else:
            await self.write(random.choice(_KEYS), draw_tries(random))

    async def send(self, tries: Sequence[Try]) -> None:
        self._jobs += 1
        job = f"job{self._jobs}"
        request = {"QueueUrl": _QUEUE, "MessageBody": job}
        if isinstance((await self._sdk.call("SendMessage", request, tries, []))[-1], dict):
            self._acknowledged.append(job)

    async def write(self, key: str, tries: Sequence[Try]) -> None:
        request = {
            "TableName": _TABLE,
            "Key": {"p": {"S": key}},
            "UpdateExpression": "ADD n :one",
            "ExpressionAttributeValues": {":one": {"N": "1"}},
            "ReturnValues": "ALL_NEW",
        }
        last = (await self._sdk.call("UpdateItem", request, tries, []))[-1]
        if isinstance(last, dict):
            self._acknowledged.append(_step_of(last["Attributes"]))

    def is_at_rest(self) -> bool:
        """Let the functions catch up, then drain them; return whether they have finished."""
        now_ns = self._ring.world.now_ns
        self._liveness_ns = self._liveness_ns or now_ns
        self.failure_rate = 0
        is_late = now_ns - self._liveness_ns > CATCH_UP_MS_MAX * MS
        if self._is_running and (is_late or not self._missing(self._acknowledged)):
            self._is_running = False
            for env, runner in self.runners.items():
                if env.is_alive:
                    env.post(runner.drain)
        running = [runner for env, runner in self.runners.items() if env.is_alive]
        return not self._is_running and all(runner.has_drained for runner in running)

    def check(self) -> Iterator[str]:
        """Yield the violations, after running the functions again if any write is unhandled."""
        wanted = list(self._acknowledged)
        for item in self._sdk.succeed("Scan", {"TableName": _TABLE})["Items"]:
            key, last = _step_of(item)
            wanted += ((key, value) for value in range(1, last + 1))
        if self._missing(wanted):
            self._drained += self.runners.values()
            self.runners, self._is_running = {}, True
            self._start_functions()
            self._ring.world.run(CATCH_UP_MS_MAX, lambda: not self._missing(wanted))
        for each in dict.fromkeys(self._missing(wanted)):
            yield f"{each} never reached its function"

    def counts(self) -> dict[str, int]:
        return {
            "handled by functions": len(self.handled),
            "handled again": sum(count > 1 for count in self.handled.values()),
            "discarded": len(self.discarded),
            "takeovers": len(self.owners[1:]),
        }

    def _missing(self, wanted: list[ItemVersion | str]) -> list[ItemVersion | str]:
        return [e for e in wanted if e not in self.handled and e not in self.discarded]

    def _start_functions(self) -> None:
        """Attach the functions to newly started nodes, and check again soon."""
        if not self._is_running:
            return
        for machine in self._ring.machines:
            env = machine.env
            if env is not None and machine.serves and env not in self.runners:
                door = self._sdk.door_of(machine)
                backend, name = door.sources.broker.ring.backend, str(machine.index)
                sources, node_id = {"aws": door.sources}, machine.settings.node
                runner = Runner(backend, sources, node_id, name, self._random.randbytes)
                self.runners[env] = runner
                count = _Handler(
                    env, self._draw_duration_ms, partial(self._count, machine.index)
                )
                work = _Handler(env, self._draw_duration_ms, self._work)
                runner.add("count", self.count, lambda _: count)  # noqa: B023 - Called at once.
                runner.add("work", self.work, lambda _: work)  # noqa: B023
        self._ring.world.schedule(_LOOK_MS * MS, self._start_functions)

    def _count(self, node: int, event: Json) -> Result:
        records = [record["dynamodb"] for record in event["Records"]]
        taken, result = self._draw_end([record["SequenceNumber"] for record in records])
        self.owners += [node] * (self.owners[-1:] != [node])
        for record in records[:taken]:
            key, value = step = _step_of(record["NewImage"])
            is_next = value == 1 or (key, value - 1) in self.handled
            if not is_next and self.count.retries < 0:
                self._ring.complaints.append(f"{step} was handled before its predecessor")
            self.handled[step] = self.handled.get(step, 0) + 1
        return result

    def _work(self, event: Json) -> Result:
        records = event["Records"]
        taken, result = self._draw_end([record["messageId"] for record in records])
        for body in (record["body"] for record in records[:taken]):
            if body.startswith("{"):
                lost = msgspec.json.decode(msgspec.json.decode(body)["payload"])["Records"]
                self.discarded |= {
                    _step_of(each["dynamodb"]["NewImage"]): None for each in lost
                }
            else:
                self.handled[body] = self.handled.get(body, 0) + 1
        return result

    def _draw_duration_ms(self) -> int:
        return self._random.choice(self.durations_ms)

    def _draw_end(self, identifiers: list[str]) -> tuple[int, Result]:
        """Return how many records of a batch the handler processes, and how its call ends."""
        random, count = self._random, len(identifiers)
        if random.random() >= self.failure_rate:
            return count, Result()
        if random.random() < 0.5:
            return random.randint(0, count), Result(error="its process was killed")
        taken = random.randrange(count)
        failures = [{"itemIdentifier": each} for each in identifiers[taken:]]
        return taken, Result({"batchItemFailures": failures})


def _step_of(item: Json) -> ItemVersion:
    return item["p"]["S"], int(item["n"]["N"])
