"""A fresh ring in memory behind one AWS endpoint: what the fixture `anel_aws` is."""

import re
from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack
from functools import partial
from time import monotonic, sleep, time_ns
from typing import Self

from anel.config import check_functions
from anel.doors.aws.door import AwsDoor
from anel.errors import NotReady
from anel.functions.runner import Runner
from anel.node.node import Node
from anel.runtime.machine import RealMachine
from anel.testing.aws import dynamodb
from anel.testing.aws.environment import exported, variables_for
from anel.testing.aws.faults import Fault, FaultyService, canonical
from anel.testing.aws.functions import Handler, LocalFunction, Threads
from anel.testing.local_node import LocalNode
from anel.testing.local_ring import SETTLE_SECONDS_MAX, LocalRing

_BATCH_OPERATIONS = dynamodb.BATCH_OPERATIONS
_FAILURES_MAX = 25  # In a row; then `settle` gives up on a handler that is retried for ever.
_LOOK_S = 0.002
_PROCESS_SETTINGS = ("folder", "python", "environment")


class LocalAws:
    """Runs the ring, and points this process's AWS clients at it until `stop()`.

    Args:
        nodes: How many; each item has up to three copies.
        services: Those that clients are to find here, by boto3's names; by default all.
        port: That of the endpoint; by default a free one.

    Attributes:
        ring: For killing nodes and cutting links.
        url: The endpoint, which is the AWS port of node 0.
    """

    def __init__(self, nodes: int = 1, *, services: Sequence[str] = (), port: int = 0) -> None:
        if nodes < 1:
            raise ValueError(f"a ring needs at least one node, not {nodes}")
        self._faults: list[Fault] = []
        self._dynamodb = dynamodb.DynamoDbFaults()
        self._functions: dict[str, LocalFunction] = {}
        self._ahead_ns = 0
        machine = RealMachine()
        machine.wall_ns = self._wall_ns
        with ExitStack() as stack:
            self.ring = stack.enter_context(
                LocalRing(
                    nodes,
                    store="memory",
                    replication=min(3, nodes),
                    machine=machine,
                    first_ports={"aws": port} if port else {},
                    on_door_open=self._wrap_services,
                )
            )
            self.url = self.ring.nodes[0].url("aws")
            stack.enter_context(exported(variables_for(self.url, services)))
            self._stack = stack.pop_all()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def stop(self) -> None:
        """Stop the ring, which loses its data, and restore the environment."""
        self._stack.close()

    def fail(
        self,
        operation: str = "*",
        error: str = "",
        times: int | None = 1,
        *,
        after: bool = False,
        unprocessed: int = 0,
        where: Mapping[str, object] | None = None,
        fields: Mapping[str, object] | None = None,
    ) -> Fault:
        """Make the next requests of an operation fail, at any node. Each try of an SDK counts.

        Args:
            operation: Such as `PutItem` or `put_item`; `*` is any.
            error: The code; by default `ThrottlingException`, or with `after`
                `InternalServerError`.
            times: How many requests fail; None means all, until `heal()`.
            after: The request is run first, and only its answer is replaced.
            unprocessed: There is no error, but this many entries at the end of a batch are left
                unprocessed.
            where: Members that the request must have, such as `{"TableName": "orders"}`.
            fields: Further members of the error, such as `CancellationReasons`.
        """
        if times is not None and times < 1:
            raise ValueError(f"times must be at least 1, or None for all requests, not {times}")
        if unprocessed < 0 or (unprocessed and (error or after or fields)):
            raise ValueError(
                "unprocessed must be positive, and excludes error, after and fields"
            )
        if unprocessed and canonical(operation) not in map(canonical, _BATCH_OPERATIONS):
            raise ValueError(
                f"{operation} has no unprocessed entries: use {', '.join(_BATCH_OPERATIONS)}"
            )
        error = error or ("InternalServerError" if after else "ThrottlingException")
        fault = Fault(operation, error, times, after, unprocessed, where or {}, fields or {})
        self.ring.call(lambda: self._faults.append(fault))
        return fault

    def function(
        self, handler: Handler, source: str, *, name: str = "", **settings: object
    ) -> LocalFunction:
        """Call `handler(event, context)` in this process with the records of a source.

        Args:
            source: `dynamodb:TABLE` or `sqs:QUEUE`; it need not exist yet.
            name: By default the handler's own.
            settings: Those of a table `[functions.NAME]`, such as `batch_size=1`.

        Raises:
            ConfigurationError: A setting is wrong.
        """
        if not callable(handler):
            raise TypeError(f"handler must be a function, not {handler!r}")
        if unusable := [each for each in _PROCESS_SETTINGS if each in settings]:
            raise ValueError(f"{unusable[0]} does not apply: the handler runs in this process")
        if name in self._functions:
            raise ValueError(f"there is already a function named {name}")
        if not name:
            name = (
                re.sub(r"[^A-Za-z0-9_]", "", getattr(handler, "__name__", ""))[:50] or "handler"
            )
            name += f"-{len(self._functions) + 1}" if name in self._functions else ""
        table = {"concurrency": 1, **settings, "handler": "test.handler", "source": source}
        function = LocalFunction(name, check_functions({name: table})[name], handler)
        self.ring.wait(self._start_functions(function))
        self._functions[name] = function
        if function.config.starting_position == "LATEST":  # The test's next write must count.
            self.settle()
        return function

    def stale_reads(self) -> AbstractContextManager[object]:
        """Freeze what eventually consistent reads see, until a `with` block ends or `heal()`."""
        self._dynamodb.snapshot = dynamodb.take_snapshot(self.ring, self._majority()[0].index)
        block = ExitStack()
        block.callback(self._end_stale_reads)
        return block

    def heal(self) -> None:
        """End all faults and stale reads, mend the links and start the stopped nodes."""
        self.ring.call(self._faults.clear)
        self._end_stale_reads()
        self.ring.restore()
        if self._functions:
            self.ring.wait(self._start_functions())

    def time(self) -> float:
        """Return the ring's time in seconds since the Unix epoch."""
        return self._wall_ns() / 1e9

    def advance(self, seconds: float) -> None:
        """Move the ring's clock forward, and wait for what becomes due. The test's clock stays."""
        if seconds < 0:
            raise ValueError(f"time cannot go back: {seconds} seconds")

        def jump() -> None:
            self._ahead_ns += round(seconds * 1e9)
            for node in self.ring.nodes:
                if node.server.is_running:
                    node.server.node.sweeper.wake()

        self.ring.call(jump)
        self.settle()

    def settle(self) -> None:
        """Wait until indexes are built, expired items deleted, and functions have nothing to do.

        Batch windows and the pauses between retries are skipped meanwhile. A message whose call
        has failed stays in flight until `advance` ends its visibility timeout.

        Raises:
            NotReady: Most nodes are down or cut off, or the work does not end. If that is because
                a handler keeps failing, its exception is the cause.
        """
        self._settle_ring()
        if not self._functions or self.ring.nodes[0].state != "serving":
            return
        runner = self.ring.wait(self._start_functions())
        deadline_s = monotonic() + SETTLE_SECONDS_MAX
        try:
            while True:  # Until all have looked at their sources again, and found nothing.
                before = self.ring.call(partial(_hurry, runner))
                while not self.ring.call(lambda: runner.is_idle):
                    self._check_progress(runner, deadline_s)
                    sleep(_LOOK_S)
                self._settle_ring()
                if self.ring.call(lambda: runner.is_idle and _activity(runner)) == before:
                    return
                self._check_progress(runner, deadline_s)
        finally:
            self.ring.call(partial(_hurry, runner, is_hurried=False))

    def _check_progress(self, runner: Runner, deadline_s: float) -> None:
        for name, function in runner.functions.items():
            failures = self.ring.call(lambda: function.failures)  # noqa: B023 - Called at once.
            if failures > max(_FAILURES_MAX, function.config.retries + 1) and (
                function.config.source_kind != "sqs" or monotonic() > deadline_s
            ):
                errors = self._functions[name].errors
                text = f"the function {name} keeps failing: {function.last_error}"
                raise NotReady(text) from (errors[-1] if errors else None)
        if monotonic() > deadline_s:
            raise NotReady(f"functions are still being called after {SETTLE_SECONDS_MAX:.0f} s")

    async def _start_functions(self, *new: LocalFunction) -> Runner:
        """Start those that node 0, which has the endpoint, lacks since its last start."""
        server = self.ring.nodes[0].server
        functions = [*self._functions.values(), *new]
        runner = await server.function_runner(each.config for each in functions)
        assert server.env is not None
        post = server.env.post_from_thread
        for each in functions:
            if each.name not in runner.functions:
                runner.add(each.name, each.config, lambda _: Threads(each, post))  # noqa: B023
        return runner

    def _settle_ring(self) -> None:
        nodes = [node.server.node for node in self._majority()]
        if not self.ring.until(lambda: all(map(_is_settled, nodes))):
            raise NotReady(f"the ring still has overdue work after {SETTLE_SECONDS_MAX:.0f} s")

    def _wall_ns(self) -> int:
        return time_ns() + self._ahead_ns

    def _end_stale_reads(self) -> None:
        self._dynamodb.snapshot = None

    def _majority(self) -> list[LocalNode]:
        """List the serving nodes that are not cut off from most of the ring."""
        nodes = self.ring.nodes
        found = [
            node
            for node in nodes
            if node.state == "serving" and 2 * len(node.server.faults.cut) < len(nodes)
        ]
        if 2 * len(found) <= len(nodes):
            raise NotReady("most nodes are down or cut off; call heal() first")
        return found

    def _wrap_services(self, door: object) -> None:
        if isinstance(door, AwsDoor):
            stand_ins = {dynamodb.API: partial(self._dynamodb.stand_in, door.backend)}
            door.services = {
                api: FaultyService(service, self._faults, stand_ins.get(api))
                for api, service in door.services.items()
            }


def _hurry(runner: Runner, *, is_hurried: bool = True) -> list[int]:
    """End the waits of all functions; return their activity so far."""
    for function in runner.functions.values():
        function.is_hurried = is_hurried
        if is_hurried:
            function.interrupt()
    return _activity(runner)


def _activity(runner: Runner) -> list[int]:
    return [each.calls + each.errors + each.discarded for each in runner.functions.values()]


def _is_settled(node: Node) -> bool:
    return node.sweeper.is_idle and all(
        node.indexes.is_built(table.id, index.id)
        for keyspace in node.schema.keyspaces()
        for table in keyspace.tables
        for index in table.indexes
    )
