"""The functions of one node: starts their pollers, and reports on them."""

from collections.abc import Callable, Iterator, Mapping
from heapq import merge
from typing import Any

from anel.config import FunctionConfig
from anel.doors.aws.lambdas.events import event_queue
from anel.doors.aws.opening import AwsSources
from anel.doors.http.functions import CALLS, LOGS, REPORT, FunctionReport, LogLine, newest
from anel.doors.kit.backend import Backend
from anel.doors.kit.door import Measure
from anel.doors.kit.peer_calls import PeerCalls
from anel.doors.kit.ring import Ring
from anel.env import NodeId
from anel.functions.balance import Balancer
from anel.functions.event_poller import EventPoller
from anel.functions.function import Function, Invoker, Output
from anel.functions.leases import ShardFinder
from anel.functions.log_source import LogSource
from anel.functions.queue_poller import Queue, QueueGauge, QueuePoller
from anel.functions.stream_source import StreamSource


class Runner:
    """Runs functions on one node.

    Args:
        sources: `OpenDoor.sources` of the open doors, by the door's name.
        node_id: Names this node in leases.
        node_name: The node's name in reports and log lines.
        draw: Returns random bytes, for request ids.
    """

    def __init__(
        self,
        backend: Backend,
        sources: Mapping[str, Any],
        node_id: NodeId,
        node_name: str,
        draw: Callable[[int], bytes],
    ) -> None:
        self.functions: dict[str, Function] = {}
        self._ring = Ring(backend)
        self._sources = sources
        self._node_name = node_name
        self._draw = draw
        self._finders: list[ShardFinder] = []
        calls = PeerCalls(CALLS, backend.door_calls)
        calls.functions |= {REPORT: lambda _: self.reports(), LOGS: self._logs}
        self._balancer = Balancer(calls, node_id.hex())
        backend.schema.listeners.append(self._on_schema_change)

    def add(
        self, name: str, config: FunctionConfig, invoker: Callable[[Output], Invoker]
    ) -> Function:
        """Start a function; `invoker` creates its `Invoker`, given its `Output`."""
        output = Output(name, self._node_name, self._ring.backend.now_ms)
        function = Function(name, config, self._ring, invoker(output), output, self._draw)
        self.functions[name] = function
        aws: AwsSources = self._sources["aws"]
        queue_name = config.on_failure.removeprefix("sqs:")
        failure_queue = Queue(aws.broker, function, queue_name) if queue_name else None
        aws.directory.add(name, config, function.answer)
        QueueGauge(function, aws.broker, event_queue(name), function.waiting_events)
        for _ in range(config.concurrency):
            EventPoller(function, aws.broker, failure_queue)
        if config.source_kind == "sqs":
            QueueGauge(function, aws.broker, config.source_name, function.lags)
            for _ in range(config.concurrency):
                QueuePoller(function, aws.broker)
        elif config.source:
            source = self._log_source(function, aws)
            self._finders.append(ShardFinder(function, source, self._balancer, failure_queue))
        return function

    @property
    def is_idle(self) -> bool:
        """Whether every poller is waiting for a notification or a timer."""
        return all(
            poller.is_idle for each in self.functions.values() for poller in each.pollers
        )

    @property
    def has_drained(self) -> bool:
        return not any(each.pollers or each.is_busy for each in self.functions.values())

    def drain(self) -> None:
        """Start no further batch; each lease is released once its running call has ended."""
        for function in self.functions.values():
            function.is_stopping = True
            function.interrupt()

    def close(self) -> None:
        for function in self.functions.values():
            function.close()

    def states(self) -> dict[str, str]:
        return {name: _state_of(function) for name, function in self.functions.items()}

    def reports(self) -> list[FunctionReport]:
        return [
            FunctionReport(
                name=function.name,
                source=function.config.source,
                handler=function.config.handler,
                state=_state_of(function),
                waiting_for=function.waiting_for,
                nodes=[self._node_name],
                owners=[self._node_name] if function.lags and not function.waiting_for else [],
                lag=sum(function.lags.values()),
                events=sum(function.waiting_events.values()),
                calls=function.calls,
                errors=function.errors,
                records=function.records,
                discarded=function.discarded,
                last_error=function.last_error,
                last_error_ms=function.last_error_ms,
            )
            for function in self.functions.values()
        ]

    def measures(self) -> Iterator[Measure]:
        for report in self.reports():
            yield "anel_function_calls_total", report.name, report.calls
            yield "anel_function_errors_total", report.name, report.errors
            yield "anel_function_records_total", report.name, report.records
            yield "anel_function_discarded_total", report.name, report.discarded
            yield "anel_function_lag", report.name, report.lag
            yield "anel_function_waiting_events", report.name, report.events

    def _log_source(self, function: Function, aws: AwsSources) -> LogSource:
        if function.config.source_kind == "dynamodb":
            return StreamSource(function, aws.shard_watches)
        from anel.functions.topic_source import (
            TopicSource,
        )  # Only such a node needs Kafka's door.

        return TopicSource(function, self._sources["kafka"])

    def _logs(self, _: NodeId, name: str, after_us: dict[str, int]) -> list[LogLine]:
        known_us = after_us.get(self._node_name, 0)
        outputs = [each.output for each in self.functions.values() if name in ("", each.name)]
        lines = merge(*(output.lines for output in outputs))
        return newest([line for line in lines if line.time_us > known_us])

    def _on_schema_change(self) -> None:
        for finder in self._finders:
            finder.wake()


def _state_of(function: Function) -> str:
    if function.failures:
        return "failing"
    return "waiting" if function.waiting_for else "running"
