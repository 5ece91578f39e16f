"""Coordinates a batch of mutations to several partitions. A logged batch is all or nothing.

::

    a partition has too few replicas    Unavailable: nothing was done
    logged: BATCH_STORE to two nodes    (on other racks if possible; this node if too few are up)
      both have it on disk              send each mutation as an ordinary write
      one is late                       ask another node, or else use this one's disk
      all refuse it                     Overloaded: nothing was done
      timeout or broken link            WriteTimeout of type BATCH_LOG: it may still be applied
    every mutation has W acks           reply to the client
    every mutation is delivered         BATCH_REMOVE; otherwise the holders replay the batch
                                        later, as they do if the coordinator dies

An unlogged batch is only a set of writes with one reply. Source: Cassandra's atomic batches.
"""

from collections.abc import Callable, Sequence
from typing import NamedTuple

from anel.coordinator.batches.batch_write import BatchWrite, Delivery
from anel.coordinator.disk_wait import DiskWait
from anel.coordinator.services import Failure, Services
from anel.coordinator.tracing import Exchange
from anel.coordinator.write import Written
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import token_of
from anel.data.schema.schema import Keyspace
from anel.env import Callback, NodeId
from anel.errors import Overloaded, Unavailable, WriteFailed, WriteTimeout
from anel.internode.messages import (
    BATCH_STORE_REPLY,
    Status,
    pack_batch_remove,
    pack_batch_store,
)
from anel.limits import SLICE_NS_MAX
from anel.registry import FIRST_COPY, load
from anel.repair.batch_log import BatchLog

HOLDERS = 2  # Two, since one of them may die together with the coordinator.


class Part(NamedTuple):
    """One mutation of a batch."""

    keyspace: Keyspace
    mutation: bytes


class Slices:
    """Starts a batch's writes, yielding to the event loop after each millisecond of work."""

    __slots__ = ("_at", "_parts", "_services", "_start")

    def __init__(
        self, services: Services, parts: Sequence[Part], start: Callable[[Part], None]
    ) -> None:
        self._services = services
        self._parts = parts
        self._start = start
        self._at = 0

    def go_on(self) -> None:
        """Start writes for one time slice, and schedule the rest."""
        env = self._services.env
        until_ns = env.now_ns() + SLICE_NS_MAX
        while self._at < len(self._parts):
            part = self._parts[self._at]
            self._at += 1
            self._start(part)
            if self._at < len(self._parts) and env.now_ns() >= until_ns:
                env.post(self.go_on)
                return


class UnloggedBatch:
    """Combines the outcomes of a batch's writes into one: the first failure, or None.

    `Unavailable` promises that nothing was done. If other parts of the batch may have been
    applied, it is therefore reported as a `WriteTimeout`.

    Args:
        count: The number of writes.
        write_type: The CQL write type to report in a failure.
        is_kept: Whether the batch is in the batch log, and so will be applied eventually.
    """

    __slots__ = ("_done", "_failure", "_is_kept", "_left", "_refused", "_write_type")

    def __init__(
        self,
        count: int,
        done: Written,
        write_type: str = "UNLOGGED_BATCH",
        *,
        is_kept: bool = False,
    ) -> None:
        self._left = count
        self._refused: list[Unavailable] = []
        self._done = done
        self._failure: Failure | None = None
        self._write_type = write_type
        self._is_kept = is_kept

    def take(self, failure: Failure | None) -> None:
        """Record the outcome of one write, and call `done` after the last."""
        self._left -= 1
        if isinstance(failure, Unavailable):
            self._refused.append(failure)
        else:
            # Whatever this outcome is, part of the batch may have been applied.
            self._is_kept = True
            if isinstance(failure, WriteTimeout | WriteFailed):
                failure.write_type = self._write_type
            if self._failure is None:
                self._failure = failure
        if not self._left:
            self._done(self._failure or self._refusal())

    def _refusal(self) -> Failure | None:
        if not self._refused:
            return None
        first = self._refused[0]
        if not self._is_kept:
            return first
        return WriteTimeout(first.level, first.required, 0, write_type=self._write_type)


class LoggedBatch:
    """One logged batch, from its issue until its removal from the batch log."""

    __slots__ = (
        "_asked",
        "_batch",
        "_candidates",
        "_done",
        "_ended",
        "_had_candidates",
        "_has_hints",
        "_here",
        "_is_delivered",
        "_kept",
        "_late",
        "_level",
        "_logging",
        "_may_be_kept",
        "_mutations",
        "_parts",
        "_refused",
        "_request",
        "_services",
        "_undelivered",
        "_value",
        "_waiting",
        "_wanted",
    )

    def __init__(
        self,
        services: Services,
        here: BatchLog,
        parts: Sequence[Part],
        value: bytes,
        level: ConsistencyLevel,
        done: Written,
    ) -> None:
        self._services = services
        self._here = here
        self._parts = parts
        self._value = value
        self._level = level
        self._done = done
        self._logging = Exchange(services.self_id, "Log the batch", "Ack")
        # The id is random, since a batch from before a restart may still be in a log.
        self._batch = services.self_id + services.env.random.randbytes(8)
        self._candidates: list[NodeId] = []
        self._had_candidates = False
        self._asked: list[NodeId] = []
        self._waiting: list[NodeId] = []
        self._late: list[NodeId] = []  # Those of the waiting that no longer hold it up.
        self._kept = 0
        self._may_be_kept = False
        self._wanted = 0
        self._refused: list[Status] = []
        self._request = 0
        self._ended = False
        self._mutations = UnloggedBatch(len(parts), self._answer, "BATCH", is_kept=True)
        self._undelivered = len(parts)
        self._is_delivered = True
        self._has_hints = False

    # ------------------------------------------------------------------ the batch log

    def start(self, timeout_ms: int) -> None:
        """Store the batch in the batch log of other nodes, and then write its mutations."""
        services = self._services
        self._candidates = holders_for(services)
        self._had_candidates = bool(self._candidates)
        self._wanted = min(HOLDERS, len(self._candidates))
        if self._candidates:
            self._request = services.requests.start(self, timeout_ms)
            for _ in range(self._wanted):
                self._ask_next()
            services.holder_timeouts.add(self._pass_over_late)
        self._check_kept()

    def _pass_over_late(self) -> None:
        """Look for other holders, because the disks or links of the silent ones may have failed."""
        if self._ended:
            return
        for node in [node for node in self._waiting if node not in self._late]:
            self._late.append(node)
            self._ask_next()
        self._check_kept()

    def _ask_next(self) -> None:
        services = self._services
        while self._candidates:
            node = self._candidates.pop(0)
            message = pack_batch_store(self._request, self._batch, self._value)
            if services.env.send(node, message):
                self._logging.asked.append(((node,), services.env.now_ns()))
                self._asked.append(node)
                self._waiting.append(node)
                if not services.liveness.is_degraded(node):
                    return
                self._late.append(node)

    def on_reply(self, peer: NodeId, message: bytes) -> None:
        """Handle a node's reply to BATCH_STORE."""
        if peer not in self._waiting:
            return
        self._waiting.remove(peer)
        self._logging.replied.append((peer, self._services.env.now_ns()))
        status = Status(BATCH_STORE_REPLY.unpack(message)[2])
        if status is Status.OK:
            self._kept += 1
        else:
            self._refused.append(status)
            self._ask_next()
        self._check_kept()

    def on_link_down(self, peer: NodeId) -> None:
        """Try another holder. The unreachable one may have stored the batch anyway."""
        if peer in self._waiting:
            self._may_be_kept = True
            self._waiting.remove(peer)
            self._ask_next()
            self._check_kept()

    def on_deadline(self) -> None:
        """Fail with a timeout, since it is unknown whether the batch was logged."""
        if self._ended:
            return
        self._ended = True
        self._time_out()

    def _time_out(self) -> None:
        self._answer(self._timeout())

    def _answer(self, outcome: Failure | None) -> None:
        """Answer with the steps of the logging, and of the write that has ended last, if any."""
        tracer = self._services.replica.tracer
        last = tracer.recall or list
        tracer.answer(lambda: self._logging.recall() + last(), self._done, outcome)

    def _timeout(self) -> WriteTimeout:
        return WriteTimeout(self._level, self._wanted, self._kept, write_type="BATCH_LOG")

    def _check_kept(self) -> None:
        is_awaited = any(node not in self._late or not self._kept for node in self._waiting)
        if self._ended or (is_awaited and self._kept < HOLDERS):
            return
        services = self._services
        services.requests.finish(self._request)
        self._ended = True
        if self._kept >= HOLDERS:
            self._write()
        elif self._kept or self._may_keep_alone():
            # With no second holder in reach, this node's disk is the second copy.
            timeout_ms = services.write_timeout_ms
            take = DiskWait(services.requests, timeout_ms, self._take_own, self._time_out)
            self._here.keep(self._batch, self._value, take)
        else:
            self._refuse()

    def _may_keep_alone(self) -> bool:
        """Return whether the batch may be logged on this node alone.

        It may if no peer is up, or if no write needs more than one replica. Otherwise the loss of
        one disk could leave the batch half applied.
        """
        services = self._services
        return not self._had_candidates or all(
            part.keyspace.first_copy
            or services.quorums.at(
                token_of(part.mutation), part.keyspace.replication, self._level
            ).required
            <= 1
            for part in self._parts
        )

    def _take_own(self, status: Status) -> None:
        if status is Status.OK:
            self._asked.append(self._services.self_id)
        if status is Status.OK or self._kept:
            self._write()
        else:
            self._refuse()

    def _refuse(self) -> None:
        self._forget()
        if self._may_be_kept:
            self._done(self._timeout())
            return
        self._done(
            Overloaded(
                "no other node could store the batch log entry (unreachable, or its batch "
                "log or disk is full, see anel status); nothing was done, retry later"
            )
        )

    # ------------------------------------------------------------------ the mutations

    def _write(self) -> None:
        Slices(self._services, self._parts, self._start).go_on()

    def _start(self, part: Part) -> None:
        services = self._services
        if part.keyspace.first_copy:

            def done(failure: Failure | None) -> None:
                self._mutations.take(failure)
                self._on_delivery(Delivery(failure is None, False, False))

            load(FIRST_COPY)(services, part.keyspace, part.mutation, done).start()
            return
        BatchWrite(
            services,
            part.keyspace,
            part.mutation,
            self._level,
            done=self._mutations.take,
            delivered=self._on_delivery,
        ).start()

    def _on_delivery(self, delivery: Delivery) -> None:
        # Keep a remotely logged batch while the mutation exists only on this node's disk.
        is_safe = delivery.is_whole and not (delivery.is_here_alone and self._kept)
        self._undelivered -= 1
        self._is_delivered = self._is_delivered and is_safe
        self._has_hints = self._has_hints or delivery.has_hints
        if self._undelivered or not self._is_delivered:
            return
        if self._has_hints:
            # The hints must not be lost after the batch has left the log.
            self._services.replica.when_durable(self._forget)
        else:
            self._forget()

    def _forget(self) -> None:
        for node in self._asked:
            if node == self._services.self_id:
                self._here.remove(self._batch)
            else:
                self._services.env.send(node, pack_batch_remove(self._batch))


def holders_for(services: Services) -> list[NodeId]:
    """Return the live peers that could log a batch: same datacenter and other racks first.

    Those whose disk or link is known to have failed come last.
    """
    self_id = services.self_id
    token_map = services.ring.token_map
    place_of = token_map.place_of
    others = [node for node in token_map.nodes if node != self_id and services.counts(node)]
    services.env.random.shuffle(others)
    here = place_of[self_id]
    others.sort(key=lambda node: (place_of[node][0] != here[0], place_of[node][1] == here[1]))
    for node in others[1:]:
        if place_of[node] != place_of[others[0]] and place_of[node][0] == here[0]:
            others.remove(node)
            others.insert(1, node)
            break
    return sorted(others, key=services.liveness.is_degraded)


def when_located(services: Services, parts: Sequence[Part], then: Callback) -> None:
    """Call back once the replicas of all parts are known under a single ring epoch."""
    ring = services.ring
    epoch = ring.epoch
    left = len(parts)

    def located() -> None:
        nonlocal left
        left -= 1
        if left:
            return
        if ring.epoch == epoch:
            then()
        else:
            when_located(services, parts, then)

    for keyspace, mutation in parts:
        ring.locate(token_of(mutation), keyspace.replication, located)


def unavailable_part(
    services: Services, parts: Sequence[Part], level: ConsistencyLevel
) -> Failure | None:
    """Return `Unavailable` if any part has too few live replicas, and otherwise None."""
    for keyspace, mutation in parts:
        wanted = ConsistencyLevel.ONE if keyspace.first_copy else level
        if (error := services.shortage(keyspace, token_of(mutation), wanted)) is not None:
            return error
    return None
