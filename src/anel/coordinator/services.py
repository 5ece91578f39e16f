"""What all operations of one coordinator share: its ports, its bounds, its counters."""

from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import TypeAlias

from anel.coordinator.ports import RingMap, RingPort, SchemaPort
from anel.coordinator.quorums import Quorums
from anel.coordinator.replica import Replica
from anel.coordinator.request_counts import RequestCounts
from anel.data.consistency import ConsistencyLevel, Joint, Quorum
from anel.data.mutation import TABLE_SIZE, token_of_key
from anel.data.schema.schema import Keyspace, Table
from anel.data.timestamp import HybridClock
from anel.env import Callback, Env, NodeId
from anel.errors import ReplicaFailure, RequestFailed, RequestRefused, Unavailable
from anel.internode.messages import Status
from anel.internode.requests import Requests
from anel.membership.membership import Membership
from anel.repair.hint_store import HintStore

Failure: TypeAlias = RequestRefused | RequestFailed
"""Why a request was not done, given to the client's callback as a value."""

SPECULATE_MS = 50  # Past it a read asks one more replica; well above a sync under load.
RETRY_MS = 20  # Time for one ring view to be pulled before a refused request goes out again.

BeforePage: TypeAlias = Callable[
    [
        Table,
        tuple[bytes, bytes],
        ConsistencyLevel,
        Callable[[tuple[NodeId, ...] | Failure], None],
    ],
    bool,
]
"""Finishes pending proposals in a page's range, then calls back with the replicas to read."""
_REFUSALS = {
    Status.UNKNOWN_TABLE: "the table is not known there (yet)",
    Status.OVERLOADED: "overloaded, try again after a pause",
    Status.TOO_LARGE: "the row would exceed 16 MiB, write less into one row",
    Status.DAMAGED: "the stored data is damaged, see anel status",
    Status.DISK_FAILED: "the disk refuses writes, see anel status and free some space",
    Status.TOO_MANY_TOMBSTONES: "too many tombstones in this partition",
    Status.TOO_OLD: "newer deletions were purged in the meantime, write again",
    Status.NOT_INDEXED: "the index is still being built, try again after a pause",
    Status.RECOVERING: "recovering after store damage, see anel status",
}

_REASONS = {Status.TOO_MANY_TOMBSTONES: 1, Status.UNKNOWN_TABLE: 4, Status.NOT_INDEXED: 6}


class Later:
    """Run callbacks a fixed delay after they are given.

    Args:
        env: The node's world.
        delay_ms: How long each waits; a callback may come up to as much later again.
    """

    def __init__(self, env: Env, delay_ms: int) -> None:
        self._env = env
        self._delay_ms = delay_ms
        self._waiting: deque[tuple[int, Callback]] = deque()
        self._is_timed = False

    def __len__(self) -> int:
        """Count the callbacks that wait."""
        return len(self._waiting)

    def add(self, callback: Callback) -> None:
        """Run a callback later; one whose operation has ended must do nothing."""
        self._waiting.append((self._env.now_ns() + self._delay_ms * 1_000_000, callback))
        if not self._is_timed:
            self._is_timed = True
            self._env.set_timer(self._delay_ms, self._run)

    def _run(self) -> None:
        now = self._env.now_ns()
        waiting = self._waiting
        while waiting and waiting[0][0] <= now:
            waiting.popleft()[1]()
        self._is_timed = bool(waiting)
        if waiting:
            delay_ms = max(1, -(-(waiting[0][0] - now) // 1_000_000))
            self._env.set_timer(delay_ms, self._run)


@dataclass(slots=True)
class Counters:
    """How often each thing happened since start; plain integers, read by the metrics."""

    unavailable: int = 0
    overloaded: int = 0
    hints: int = 0
    reissues: int = 0
    differing_reads: int = 0
    repairs_sent: int = 0
    speculations: int = 0


@dataclass(slots=True)
class Services:
    """The surroundings of a request on this node.

    Attributes:
        in_flight: Requests that have not been answered yet.
        before_page: Finishes pending conditional writes before a page of several replicas.
    """

    env: Env
    self_id: NodeId
    requests: Requests
    ring: RingPort
    schema: SchemaPort
    liveness: Membership
    hints: HintStore
    replica: Replica
    clock: HybridClock
    quorums: Quorums
    late: Later
    retry: Later
    before_page: BeforePage
    in_flight_max: int
    write_timeout_ms: int
    read_timeout_ms: int
    in_flight: int = 0
    counters: Counters = field(default_factory=Counters)
    request_counts: RequestCounts = field(default_factory=RequestCounts)

    def counts(self, node: NodeId) -> bool:
        """Return whether an answer of this node counts: it is alive and not being refilled."""
        if node == self.self_id:
            return not self.replica.is_recovering
        return self.liveness.is_alive(node) and not self.liveness.is_recovering(node)

    def able(self, nodes: Sequence[NodeId], *, while_refilled: bool = False) -> list[NodeId]:
        """List those whose answers count; if need be with those that are being refilled."""
        if not while_refilled:
            return [node for node in nodes if self.counts(node)]
        return [node for node in nodes if node == self.self_id or self.liveness.is_alive(node)]

    def present(self, keyspace: Keyspace) -> Keyspace:
        """Return a keyspace as it is now: a request that begins anew may find it moving."""
        return self.schema.keyspace(keyspace.name) or keyspace

    def when_located(
        self, keyspace: Keyspace, token: int, then: Callable[[Keyspace], None]
    ) -> None:
        """Look up a token's replicas, and give the keyspace as it is placed by then.

        Routing by Chord's fingers takes a while, and copies may be placed anew meanwhile:
        whoever asked the former replicas alone would lose a write, or miss one.
        """

        def located() -> None:
            present = self.present(keyspace)
            if present.replication == keyspace.replication:
                then(keyspace)
            else:
                self.when_located(present, token, then)

        self.ring.locate(token, keyspace.replication, located)

    def keyspace_of(self, table_id: bytes) -> Keyspace | None:
        """Return the keyspace of a table, or None if the table does not exist."""
        table = self.schema.table_by_id(table_id)
        return None if table is None else self.schema.keyspace(table.keyspace)

    def locate_partition(self, prefix: bytes, then: Callback) -> None:
        """Call `then` once a partition's replicas are known; at once if it has no table."""
        keyspace = self.keyspace_of(prefix[:TABLE_SIZE])
        if keyspace is None:
            then()
        else:
            self.ring.locate(token_of_key(prefix), keyspace.replication, then)

    def unavailable(
        self,
        quorum: Quorum | Joint,
        level: ConsistencyLevel,
        replicas: Sequence[NodeId],
        able: Sequence[NodeId],
    ) -> Unavailable:
        """Say that too few replicas can answer: of the first datacenter that lacks some.

        Args:
            quorum: What is asked of them.
            level: The client's choice.
            replicas: All replicas.
            able: Those that could answer.
        """
        datacenter_of = self.ring.token_map.datacenter_of
        if isinstance(quorum, Joint):
            alive = quorum.tally(able, datacenter_of.get)
            recovering = self.recovering_of(replicas)
            return Unavailable(level, quorum.required, alive, recovering=recovering)
        for name, required in sorted((quorum.each or {}).items()):
            alive = sum(datacenter_of[node] == name for node in able)
            if alive < required:
                inside = [node for node in replicas if datacenter_of[node] == name]
                recovering = self.recovering_of(inside)
                return Unavailable(level, required, alive, recovering=recovering)
        recovering = self.recovering_of(replicas)
        return Unavailable(level, quorum.required, len(able), recovering=recovering)

    def failures_of(
        self, refusals: Sequence[tuple[NodeId, Status]]
    ) -> Sequence[ReplicaFailure]:
        """Return a client which replicas refused."""
        return failures_of(refusals, self.ring.token_map)

    def recovering_of(self, replicas: Sequence[NodeId]) -> int:
        """Count the replicas that are up but being refilled after damage."""
        return sum(
            self.replica.is_recovering
            if node == self.self_id
            else self.liveness.is_alive(node) and self.liveness.is_recovering(node)
            for node in replicas
        )


def refusal_text(refusals: Sequence[Status]) -> str:
    """Say how many replicas refused and why, for WriteFailed and ReadFailed."""
    reasons = sorted({_REFUSALS.get(status, status.name) for status in refusals})
    return f"{len(refusals)} replicas refused: " + "; ".join(reasons)


def failures_of(
    refusals: Sequence[tuple[NodeId, Status]], token_map: RingMap
) -> list[ReplicaFailure]:
    """List the replicas that refused, by address, with the native protocol's reasons."""
    return [
        ReplicaFailure(token_map.host_of.get(node, ""), _REASONS.get(status, 0))
        for node, status in refusals
    ]
