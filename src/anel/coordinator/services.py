"""What all operations on a node share: dependencies, limits, counters and retry timers."""

from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import cast

from anel.coordinator.credit import Credit
from anel.coordinator.disk_wait import DiskWait
from anel.coordinator.lifts import Lifts
from anel.coordinator.permits import Permits
from anel.coordinator.ports import RingMap, RingPort, SchemaPort
from anel.coordinator.quorums import Quorums
from anel.coordinator.replica import Replica
from anel.data.consistency import ConsistencyLevel, Joint, Quorum
from anel.data.mutation import TABLE_SIZE, token_of_key
from anel.data.schema.schema import Keyspace, Table
from anel.data.timestamp import HybridClock
from anel.derived.hot_keys import HotKeys
from anel.derived.vectors import NEEDS_EXTRA
from anel.env import Callback, Env, NodeId
from anel.errors import (
    ClientsFailure,
    ReadTimeout,
    ReplicaFailure,
    RequestFailed,
    RequestRefused,
    Unavailable,
    WriteTimeout,
)
from anel.internode.messages import Origin, Status
from anel.internode.requests import Requests
from anel.membership.membership import Membership
from anel.repair.hint_store import HintStore

type Failure = RequestRefused | RequestFailed
"""The error of a failed request, which is passed to its callback instead of being raised."""

SPECULATE_MS = 50  # After this a read asks one more replica; well above a sync under load.
HOLDER_TIMEOUT_MS = 500  # A quarter of a write's timeout, so that another holder has time too.
RETRY_MS = 20  # Long enough to pull a newer ring view before a request is resent.

type BeforePage = Callable[
    [
        Table,
        tuple[bytes, bytes],
        ConsistencyLevel,
        Callable[[tuple[NodeId, ...] | Failure], None],
    ],
    bool,
]
"""Makes committed programs visible in a page's range (`ProgramRunner.before_page`)."""
type CatchUp = Callable[[tuple[bytes, bytes], Callable[[int | None], None]], bool]
"""Brings this node's replica of a page's range up to date (`LocalReads.catch_up`)."""
_CLIENT = Origin.CLIENT
_REFUSALS = {
    Status.UNKNOWN_TABLE: "the table is not known there (yet)",
    Status.OVERLOADED: "overloaded, try again after a pause",
    Status.TOO_LARGE: "the row would exceed 16 MiB, write less into one row",
    Status.DAMAGED: "the stored data is damaged, see anel status",
    Status.DISK_FAILED: "the disk refuses writes: it is full or hangs, see anel status",
    Status.TOO_MANY_TOMBSTONES: "too many tombstones in this partition",
    Status.TOO_OLD: "newer deletions were purged in the meantime, write again",
    Status.NOT_INDEXED: "the index is still being built, try again after a pause",
    Status.INDEX_FAILED: "the index or view has failed, see anel status",
    Status.NEEDS_NUMPY: NEEDS_EXTRA,
    Status.RECOVERING: "recovering after store damage, see anel status",
}

_REASONS = {
    Status.TOO_MANY_TOMBSTONES: 1,
    Status.UNKNOWN_TABLE: 4,
    Status.NOT_INDEXED: 6,
    Status.INDEX_FAILED: 6,
}
_OF_CLIENTS = (
    Status.TOO_LARGE,
    Status.TOO_MANY_TOMBSTONES,
    Status.NEEDS_NUMPY,
    Status.INDEX_FAILED,
)


class Later:
    """Runs callbacks after a fixed delay, using one shared timer for all of them."""

    def __init__(self, env: Env, delay_ms: int) -> None:
        self._env = env
        self._delay_ms = delay_ms
        self._waiting: deque[tuple[int, Callback]] = deque()
        self._is_timed = False

    def __len__(self) -> int:
        """Return the number of waiting callbacks."""
        return len(self._waiting)

    def add(self, callback: Callback) -> None:
        """Schedule a callback. It cannot be cancelled, so it must check that it is still needed."""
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
    """Event counts since the node started, for the metrics."""

    hints: int = 0
    restamps: int = 0
    differing_reads: int = 0
    repairs_sent: int = 0
    speculations: int = 0
    deleted_rows_read: int = 0  # In pages that deleted rows have made longer.


@dataclass(slots=True)
class Services:
    """The dependencies and shared state of the requests on one node.

    Attributes:
        late: Runs speculative retries of reads after SPECULATE_MS.
        retry: Repeats requests after RETRY_MS, when ring views differed.
        held: Answers writes after WRITE_HELD_MS, while a replica is behind (`credit`).
        holder_timeouts: Passes over the holders of a logged batch that are silent for
            HOLDER_TIMEOUT_MS.
        hot_keys: Samples the partitions of requests, by their prefixes.
        stretch: The factor by which a busy machine lengthens timeouts; `*_timeout_ms` include it.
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
    held: Later
    holder_timeouts: Later
    credit: Credit
    hot_keys: HotKeys
    lifts: Lifts
    before_page: BeforePage
    catch_up: CatchUp
    permits: Permits
    write_timeout_ms: int
    read_timeout_ms: int
    stretch: int = 1
    counters: Counters = field(default_factory=Counters)

    def counts(self, node: NodeId) -> bool:
        """Return whether a node counts towards quorums: it is alive and not recovering."""
        if node == self.self_id:
            return not self.replica.is_recovering
        return self.liveness.is_alive(node) and not self.liveness.is_recovering(node)

    def lags(self, node: NodeId) -> bool:
        """Return whether a replica refuses writes and read repairs: its disk hangs or is full."""
        return node in self.liveness.stalled or node in self.replica.room.exhausted

    def able(self, nodes: Sequence[NodeId], *, while_refilled: bool = False) -> list[NodeId]:
        """Return the nodes that count towards quorums; with `while_refilled`, all live ones."""
        if not while_refilled:
            return [node for node in nodes if self.counts(node)]
        return [node for node in nodes if node == self.self_id or self.liveness.is_alive(node)]

    def present(self, keyspace: Keyspace) -> Keyspace:
        """Return the current version of a keyspace, whose replication may have changed."""
        return self.schema.keyspace(keyspace.name) or keyspace

    def when_located(
        self, keyspace: Keyspace, token: int, then: Callable[[Keyspace], None]
    ) -> None:
        """Look up a token's replicas, then call back with the current version of the keyspace.

        A Chord lookup takes time, and the replication may change during it. The lookup is then
        repeated, since using only the former replicas could lose or miss a write.
        """

        def located() -> None:
            present = self.present(keyspace)
            if present.replication == keyspace.replication:
                then(keyspace)
            else:
                self.when_located(present, token, then)

        self.ring.locate(token, keyspace.replication, located)

    def await_own_disk[*Results](
        self, timeout_ms: int, take: Callable[[*Results], None], late: Callback
    ) -> Callable[[*Results], None]:
        """Return a callback for the end of an fsync; if that takes too long, call `late` instead."""
        tracer = self.replica.tracer
        recall = partial(tracer.local_step, "Wait for this node's disk", self.env.now_ns())
        answer = partial(tracer.answer, recall)
        wait = DiskWait(self.requests, timeout_ms, partial(answer, take), partial(answer, late))
        return cast("Callable[[*Results], None]", wait)  # It passes any arguments on to `take`.

    def write_own_copy(
        self,
        mutation: bytes,
        level: ConsistencyLevel,
        take: Callable[[Status], None],
        fail: Callable[[WriteTimeout], None],
        timeout_ms: int | None = None,
    ) -> None:
        """Write to the local replica; pass its ack to `take`, or fail the write if that is late.

        A store that waits for no fsync acks at once, and is spared the cost of a deadline.
        """
        is_acked = False

        def on_ack(status: Status, _: int | None) -> None:
            nonlocal is_acked
            is_acked = True
            take(status)

        self.replica.mutate(self.ring.epoch, _CLIENT, mutation, on_ack)
        if not is_acked:  # From now on `on_ack` calls the stand-in.
            take = self.await_own_disk(
                timeout_ms or self.write_timeout_ms,
                take,
                lambda: fail(WriteTimeout(level, 1, 0)),
            )

    def await_own_read[*Results](
        self,
        keyspace: Keyspace,
        level: ConsistencyLevel,
        take: Callable[[*Results], None],
        ask_others: Callback,
        fail: Callable[[ReadTimeout], None],
    ) -> Callable[[*Results], None]:
        """Return a callback for the local replica's rows, which may have to wait for an fsync.

        A disk that is merely busy is waited for, since it has the latest writes of its own clients.
        """
        if keyspace.replication.total > 1:
            return self.await_own_disk(HOLDER_TIMEOUT_MS, take, ask_others)
        timeout_ms = self.read_timeout_ms
        return self.await_own_disk(timeout_ms, take, lambda: fail(ReadTimeout(level, 1, 0)))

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

    def shortage(
        self, keyspace: Keyspace, token: int, level: ConsistencyLevel
    ) -> Unavailable | None:
        """Return an error if too few of a token's replicas are up for a write at this level."""
        if level is ConsistencyLevel.ANY:
            return None
        replicas = self.ring.replicas(token, keyspace.replication)
        able = self.able(replicas)
        quorum = self.quorums.at(token, keyspace.replication, level)
        if quorum.tally(able, self.ring.token_map.datacenter_of.get) >= quorum.required:
            return None
        return self.unavailable(quorum, level, replicas, able)

    def unavailable(
        self,
        quorum: Quorum | Joint,
        level: ConsistencyLevel,
        replicas: Sequence[NodeId],
        able: Sequence[NodeId],
    ) -> Unavailable:
        """Build the `Unavailable` error, for the first datacenter that is short of replicas.

        Args:
            able: Those of the `replicas` that count towards quorums.
        """
        error = self._unavailable(quorum, level, replicas, able)
        # The level asks for more replicas than the keyspace has.
        error.is_clients_fault = 0 < len(replicas) == len(able)
        return error

    def _unavailable(
        self,
        quorum: Quorum | Joint,
        level: ConsistencyLevel,
        replicas: Sequence[NodeId],
        able: Sequence[NodeId],
    ) -> Unavailable:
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
        """Convert replicas' refusals to the failure map of a CQL error."""
        return failures_of(refusals, self.ring.token_map)

    def recovering_of(self, replicas: Sequence[NodeId]) -> int:
        """Return how many of the replicas are up but still recovering after damage."""
        return sum(
            self.replica.is_recovering
            if node == self.self_id
            else self.liveness.is_alive(node) and self.liveness.is_recovering(node)
            for node in replicas
        )


def refusal_text(refusals: Sequence[Status]) -> str:
    """Describe how many replicas refused and why, for `WriteFailed` and `ReadFailed`."""
    reasons = sorted({_REFUSALS.get(status, status.name) for status in refusals})
    return f"{len(refusals)} replicas refused: " + "; ".join(reasons)


def failures_of(
    refusals: Sequence[tuple[NodeId, Status]], token_map: RingMap
) -> list[ReplicaFailure]:
    """Return each refusing replica's host, with its reason code in the CQL native protocol."""
    return [
        (ClientsFailure if status in _OF_CLIENTS else ReplicaFailure)(
            token_map.host_of.get(node, ""), _REASONS.get(status, 0)
        )
        for node, status in refusals
    ]
