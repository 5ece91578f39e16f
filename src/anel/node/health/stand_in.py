"""Lets a peer coordinate the plain writes of a node whose disk hangs.

Such a node can neither raise its clock's ceiling nor keep hints or batches. The peer does all three
on its own disk: its clock has passed the write's issue time with the frame that brought it.

A write is passed on at most once, before any replica has it, and with its final timestamps. So one
that arrives late hides no more than a late message to a replica would.

Source: CORRECTNESS 9; docs/design/health.md#beside-a-half-sick-node.
"""

from collections.abc import Sequence
from functools import partial
from typing import cast

from msgspec import Struct

from anel.coordinator.batches.batch import Part
from anel.coordinator.coordinator import Coordinator, disk_hangs
from anel.coordinator.services import Failure
from anel.coordinator.write import Written
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import table_of
from anel.env import NodeId
from anel.errors import ClientsFailure, ReplicaFailure, Unavailable, WriteFailed, WriteTimeout
from anel.internode.messages import REPLY, MessageType, body_of, pack_control, request_of
from anel.internode.poll import Poll, body
from anel.programs.errors import pack_failure, unpack_failure

_LOCAL_LEVELS = (ConsistencyLevel.LOCAL_ONE, ConsistencyLevel.LOCAL_QUORUM)


class _PassedWrite(Struct, array_like=True, frozen=True):
    """The body of PASS_WRITE."""

    mutations: list[bytes]
    level: ConsistencyLevel
    is_logged: bool


class _Outcome(Struct, array_like=True, frozen=True):
    """The body of the reply.

    Attributes:
        error: Packed by `pack_failure`, or empty for success. The other fields complete it.
        refusals: The host and the reason of each replica that refused.
    """

    error: bytes = b""
    is_clients_fault: bool = False
    write_type: str = ""
    refusals: Sequence[tuple[str, int]] = ()

    @staticmethod
    def of(failure: Failure | None) -> _Outcome:
        if failure is None:
            return _Outcome()
        return _Outcome(
            pack_failure(failure),
            getattr(failure, "is_clients_fault", False),
            failure.write_type if isinstance(failure, WriteTimeout | WriteFailed) else "",
            [(host, reason) for host, reason in getattr(failure, "failures", ())],
        )

    def failure(self) -> Failure | None:
        if not self.error:
            return None
        failure = unpack_failure(self.error)
        if isinstance(failure, WriteTimeout | WriteFailed):
            failure.write_type = self.write_type
        if isinstance(failure, WriteFailed):
            kind = ClientsFailure if self.is_clients_fault else ReplicaFailure
            failure.failures = [kind(*each) for each in self.refusals]
        if isinstance(failure, Unavailable | WriteFailed):
            failure.is_clients_fault = self.is_clients_fault
        return cast("Failure", failure)


class StandIn:
    """Passes this node's writes on, and coordinates those of its peers.

    Attributes:
        passed: How many writes and batches this node has passed on.
    """

    def __init__(self, coordinator: Coordinator) -> None:
        self._coordinator = coordinator
        self._services = coordinator.services
        self.passed = 0

    def pass_on(
        self, parts: Sequence[Part], level: ConsistencyLevel, is_logged: bool, done: Written
    ) -> None:
        """Send a write or a batch to a healthy peer, and call `done` with its outcome there."""
        services, peer = self._services, self._choose_peer(level)
        if peer is None:
            done(disk_hangs())
            return

        def on_replies(replies: dict[NodeId, _Outcome]) -> None:
            if peer in replies:
                done(replies[peer].failure())
            elif len(parts) == 1:
                done(WriteTimeout(level, 1, 0))
            else:
                write_type = "BATCH_LOG" if is_logged else "UNLOGGED_BATCH"
                done(WriteTimeout(level, 1, 0, write_type=write_type))

        self.passed += 1
        write = _PassedWrite([part.mutation for part in parts], level, is_logged)
        Poll(
            services.env,
            services.requests,
            [peer],
            (MessageType.PASS_WRITE, write),
            read=body(_Outcome),
            timeout_ms=2 * services.write_timeout_ms,  # For the peer's ceiling, and the write.
            done=on_replies,
        )

    def _choose_peer(self, level: ConsistencyLevel) -> NodeId | None:
        """Prefer this datacenter; a local level would mean something else in another."""
        services = self._services
        token_map = services.ring.token_map
        healthy = [
            peer
            for peer in services.able(token_map.nodes)
            if peer != services.self_id
            and services.env.is_linked(peer)
            and not services.liveness.is_degraded(peer)
        ]
        own = token_map.datacenter_of.get(services.self_id)
        near = [peer for peer in healthy if token_map.datacenter_of[peer] == own]
        peers = near if near or level in _LOCAL_LEVELS else healthy
        return services.env.random.choice(peers) if peers else None

    def on_pass_write(self, peer: NodeId, message: bytes) -> None:
        write: _PassedWrite = body_of(message, _PassedWrite)
        done = partial(self._reply, peer, request_of(message))
        parts = []
        for mutation in write.mutations:
            keyspace = self._services.keyspace_of(table_of(mutation))
            if keyspace is None:  # One of the two nodes lags behind the schema.
                done(disk_hangs())
                return
            parts.append(Part(keyspace, mutation))
        self._coordinator.write_for_peer(parts, write.level, write.is_logged, done)

    def _reply(self, peer: NodeId, request: int, failure: Failure | None) -> None:
        reply = pack_control(MessageType.PASS_WRITE | REPLY, request, _Outcome.of(failure))
        self._services.env.send(peer, reply)
