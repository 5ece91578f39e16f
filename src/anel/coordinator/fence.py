"""The replica's side of TRUNCATE: fences pause a table while the coordinator picks a time.

A truncation must remove all writes issued before it and none issued after. A stored row does not
show when it was issued, so all nodes first pause the table::

    FENCE       queue the table's reads and writes from now on, and reply with the local clock
    at          the coordinator picks a time above all clocks, and so above every issued write
    TRUNCATE    record `at`, delete all rows, ack once durable, and release the queue: writes
                issued up to `at` are dropped, and later ones are applied
    RELEASE     the coordinator gave up: release the queue without any change

A fence expires after FENCE_MS in case its coordinator died, and a TRUNCATE is then refused.
Truncations of one table may overlap, each with its own fence.

A FENCE may name partitions that the truncation must spare. Each node then tells what it knows of
them, and the coordinator goes on only if that proves them empty (`anel.coordinator.truncate`).

Source: CORRECTNESS 12.
"""

from collections.abc import Callable, Sequence
from enum import IntEnum
from typing import NamedTuple, TypeAlias

import msgspec

from anel.coordinator.ports import RingPort, SchemaPort
from anel.data.timestamp import HybridClock
from anel.env import Callback, Env, NodeId, Timer
from anel.internode.messages import (
    REPLY,
    MessageType,
    Status,
    body_of,
    pack_control,
    request_of,
)
from anel.limits import REQUESTS_IN_FLIGHT_MAX, WRITE_TIMEOUT_MS
from anel.storage.store import Store

FENCE_MS = 2 * WRITE_TIMEOUT_MS  # Longer than the coordinator waits for all nodes to fence.


class Stage(IntEnum):
    """The steps of a truncation. The numbers are sent between nodes: never change them."""

    FENCE = 0
    TRUNCATE = 1
    RELEASE = 2


class TruncateStep(msgspec.Struct, frozen=True, array_like=True, omit_defaults=True):
    """The body of a TRUNCATE message.

    Attributes:
        epoch: The epoch of the sender's ring view.
        table: The table's id.
        fence: The truncation's id: its coordinator's node id and a timestamp.
        stage: A `Stage`.
        at: The hybrid-clock time of the truncation; 0 until it is chosen.
        spared: The prefixes of partitions that must be empty.
    """

    epoch: int
    table: bytes
    fence: bytes
    stage: int
    at: int = 0
    spared: tuple[bytes, ...] = ()


class MemberState(NamedTuple):
    """A node's state in the Raft group that owns a partition.

    `leads` is true once the node leads in `term` and has applied an entry of that term.
    """

    group: int
    term: int
    leads: bool


MemberStates: TypeAlias = list[MemberState | None]
"""One for each partition that was asked about; None if no group of the node owns it."""


class TruncateReply(msgspec.Struct, frozen=True, array_like=True, omit_defaults=True):
    """The reply to TRUNCATE.

    Attributes:
        status: A `Status`.
        clock: The replica's hybrid clock.
        members: For a FENCE with spared partitions, unless the node may hold a write to one of them.
    """

    status: int
    clock: int
    members: MemberStates | None = None


Stepped: TypeAlias = Callable[[TruncateReply], None]


class Fences:
    """The truncation fences on this node, and the requests that are queued behind them.

    Attributes:
        members_if_empty: Returns `TruncateReply.members` for some partitions. The Raft engine sets it.
    """

    def __init__(
        self, env: Env, store: Store, ring: RingPort, schema: SchemaPort, *, clock: HybridClock
    ) -> None:
        self._env = env
        self._store = store
        self._ring = ring
        self._schema = schema
        self._clock = clock
        self.standing: dict[bytes, dict[bytes, Timer]] = {}
        self._since: dict[bytes, int] = {}  # The local clock when each table was first fenced.
        self._held: dict[bytes, list[Callback]] = {}
        self.members_if_empty: Callable[[Sequence[bytes]], MemberStates | None] = lambda _: None

    def is_fenced(self, table: bytes) -> bool:
        """Return whether a table is paused for a truncation. Repair must skip it too."""
        return table in self.standing

    def is_after(self, table: bytes, stamp: int) -> bool:
        """Return whether a table is fenced, and a write was issued after the fence went up.

        Such a write may have to survive the truncation, whereas any earlier one is removed by it.
        """
        since = self._since.get(table)
        return since is not None and stamp > since

    def hold(self, table: bytes, callback: Callback) -> bool:
        """Queue a callback until a table's fences are gone; return False if the queue is full."""
        held = self._held.setdefault(table, [])
        if len(held) >= REQUESTS_IN_FLIGHT_MAX:
            return False
        held.append(callback)
        return True

    def on_truncate(self, peer: NodeId, message: bytes) -> None:
        request = request_of(message)
        step: TruncateStep = body_of(message, TruncateStep)
        if step.epoch > self._ring.epoch:
            self._ring.pull(peer)

        def reply(body: TruncateReply) -> None:
            self._env.send(peer, pack_control(MessageType.TRUNCATE | REPLY, request, body))

        self.take(step, reply)

    def take(self, step: TruncateStep, done: Stepped) -> None:
        """Execute one step of a truncation. `done` may run before this returns."""
        if step.stage == Stage.RELEASE:
            self._lower(step.table, step.fence)
            self._reply(Status.OK, done)
        elif step.epoch != self._ring.epoch:
            self._reply(Status.WRONG_EPOCH, done)
        elif self._schema.table_by_id(step.table) is None:
            self._reply(Status.UNKNOWN_TABLE, done)
        elif step.stage == Stage.FENCE:
            self._raise(step)
            members = self.members_if_empty(step.spared) if step.spared else None
            done(TruncateReply(Status.OK, self._clock.last_us, members))
        else:
            self._truncate(step, done)

    def _reply(self, status: Status, done: Stepped) -> None:
        done(TruncateReply(status, self._clock.last_us))

    def _raise(self, step: TruncateStep) -> None:
        table, fence = step.table, step.fence
        fences = self.standing.setdefault(table, {})
        self._since.setdefault(table, self._clock.last_us)
        if fence not in fences:
            fences[fence] = self._env.set_timer(FENCE_MS, lambda: self._lower(table, fence))

    def _truncate(self, step: TruncateStep, done: Stepped) -> None:
        if step.fence not in self.standing.get(step.table, {}):
            self._reply(Status.OVERLOADED, done)
            return
        self._schema.truncated(step.table, step.at)
        self._store.truncate(step.table)
        self._lower(step.table, step.fence)
        self._store.when_durable(lambda: self._reply(Status.OK, done), forced=True)

    def _lower(self, table: bytes, fence: bytes) -> None:
        fences = self.standing.get(table)
        timer = None if fences is None else fences.pop(fence, None)
        if timer is None:
            return
        timer.cancel()
        if fences:
            return
        del self.standing[table], self._since[table]
        for callback in self._held.pop(table, ()):
            callback()
