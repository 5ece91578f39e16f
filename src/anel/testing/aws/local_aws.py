"""The fixture `anel_aws`: a fresh in-memory ring behind one AWS endpoint."""

from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack
from dataclasses import dataclass, field
from functools import partial
from typing import cast

from anel.doors.aws.door import AwsDoor
from anel.doors.aws.errors import AwsError
from anel.doors.aws.shapes import Json
from anel.doors.kit.ring import spawn
from anel.errors import AnelError
from anel.node.node import Node
from anel.runtime.host.door_backend import DoorBackend, DoorWorld
from anel.security.logins import Logins
from anel.storage.syncer import ImmediateSyncer
from anel.testing.aws.environment import exported, variables_for
from anel.testing.aws.operations import canonical, warn_if_unknown
from anel.testing.faults import dynamodb
from anel.testing.faults.aws import Intercepted, intercept, lose_answer
from anel.testing.fresh_ring import FreshRing
from anel.testing.local_ring import Stores

_BATCH_OPERATIONS = dynamodb.BATCH_OPERATIONS
# SDKs also use the HTTP status to decide whether to retry. All other errors have 400.
_STATUSES = {
    "InternalServerError": 500,
    "InternalFailure": 500,
    "InternalError": 500,
    "ServiceUnavailable": 503,
}


@dataclass(eq=False)
class Fault:
    """A fault that `LocalAws.fail` has set up.

    Attributes:
        met: How many requests it has affected.
    """

    operation: str
    error: str
    times: int | None = 1
    after: bool = False
    unprocessed: int = 0
    where: Mapping[str, object] = field(default_factory=dict)
    fields: Mapping[str, object] = field(default_factory=dict)
    met: int = 0

    def matches(self, operation: str, request: Json) -> bool:
        return (
            (self.times is None or self.met < self.times)
            and canonical(self.operation) in ("*", canonical(operation))
            and all(request.get(name) == value for name, value in self.where.items())
        )

    def as_error(self) -> AwsError:
        outcome = "after it was run" if self.after else "without being run"
        message = f"The request failed {outcome}, as the test asked with fail()"
        error = AwsError(self.error, message, _STATUSES.get(self.error, 400))
        error.fields.update(self.fields)
        return error


class LocalAws(FreshRing):
    """Runs the ring, and points this process's AWS clients at it until `stop()`.

    Args:
        nodes: The number of nodes; each item has up to three replicas.
        services: The services to redirect to the ring, by boto3's names; by default all.
        port: The endpoint's port; by default a free one.
        twin_of: See `LocalRing`.

    Attributes:
        ring: The `LocalRing`, for killing nodes and cutting links.
        url: The endpoint, which is the AWS port of node 0.
    """

    def __init__(
        self,
        nodes: int = 1,
        *,
        services: Sequence[str] = (),
        port: int = 0,
        twin_of: Stores | None = None,
    ) -> None:
        self._faults: list[Fault] = []
        self._snapshot: dynamodb.Snapshot | None = None
        super().__init__(nodes, first_ports={"aws": port} if port else {}, twin_of=twin_of)
        self.url = self.ring.nodes[0].url("aws")
        try:
            self._stack.enter_context(exported(variables_for(self.url, services)))
        except BaseException:
            self.stop()
            raise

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
        """Make the next requests of an operation fail, at any node. Each SDK retry counts.

        Args:
            operation: Such as `PutItem` or `put_item`; `*` matches all.
            error: The error code; by default `ThrottlingException`, or with `after`
                `InternalServerError`.
            times: How many requests fail; None means all, until `heal()`.
            after: Run the request first, and replace only its response.
            unprocessed: Instead of failing, leave this many entries at the end of a batch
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
        warn_if_unknown(operation)
        error = error or ("InternalServerError" if after else "ThrottlingException")
        fault = Fault(operation, error, times, after, unprocessed, where or {}, fields or {})
        self.ring.call(lambda: self._faults.append(fault))
        return fault

    def stale_reads(self) -> AbstractContextManager[object]:
        """Freeze what eventually consistent reads see, until a `with` block ends or `heal()`."""
        snapshot = self.ring.ask(self._majority()[0].index, self._take_snapshot)
        if isinstance(snapshot, AnelError):
            raise snapshot
        self._snapshot = snapshot
        block = ExitStack()
        block.callback(self._end_stale_reads)
        return block

    def heal(self) -> None:
        """End all faults and stale reads, restore the links and start the stopped nodes."""
        self.ring.call(self._faults.clear)
        self._end_stale_reads()
        super().heal()

    def _take_snapshot(
        self, node: Node, done: Callable[[dynamodb.Snapshot | AnelError], None]
    ) -> None:
        # The door's own backend would spend the ring's rules on these reads.
        env = cast("DoorWorld", node.env)
        backend = DoorBackend(node, env, Logins(node.env, node.roles, ImmediateSyncer()))
        spawn(partial(dynamodb.take_snapshot, backend), done)

    def _end_stale_reads(self) -> None:
        self._snapshot = None

    def _on_door_open(self, door: object) -> None:
        if isinstance(door, AwsDoor):
            intercept(door, self._serve)

    async def _serve(self, call: Intercepted) -> Json:
        """Answer a request; the oldest matching fault applies."""
        matching = (
            each for each in self._faults if each.matches(call.operation, call.parameters)
        )
        if (fault := next(matching, None)) is None:
            return await self._run(call)
        fault.met += 1
        if fault.unprocessed:
            return await self._run(call, fault.unprocessed)
        if fault.after:
            await lose_answer(partial(self._run, call))
        raise fault.as_error()

    async def _run(self, call: Intercepted, unprocessed: int = 0) -> Json:
        if self._snapshot is not None and dynamodb.may_be_stale(call):
            return await dynamodb.run_stale(call, self._snapshot, unprocessed)
        return await (dynamodb.run_in_part(call, unprocessed) if unprocessed else call.run())
