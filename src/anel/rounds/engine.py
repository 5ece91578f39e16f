"""Paxos rounds as the `Engine` of `anel.programs.runner`, in rings that do not use Raft.

Every partition is its own Paxos instance, and its replicas are the acceptors. This module adds
to `anel.paxos` what only tables need: acceptors from the token map, plain tables, partitions
with a single replica, and finishing open rounds before a scan.

Source: CORRECTNESS 15, 16 and 21.
"""

from collections.abc import Callable
from functools import partial

from anel.data.consistency import ConsistencyLevel, Joint
from anel.data.mutation import PREFIX_HEAD_SIZE, TABLE_SIZE, token_of_key
from anel.data.schema.keyspace import Keyspace, Table
from anel.env import NodeId
from anel.errors import AnelError
from anel.internode.messages import (
    REPLY,
    MessageType,
    Status,
    body_of,
    pack_control,
    request_of,
)
from anel.limits import PAXOS_PENDING_AT_ONCE
from anel.paxos.proposer import Proposer
from anel.paxos.proposers import Proposers
from anel.paxos.round import Scope
from anel.programs.port import ProgramRequest, RangeFinished
from anel.programs.program import Program
from anel.programs.runner import ProgramRunner
from anel.rounds.partition_finish import PartitionFinish
from anel.rounds.plain_proposer import PlainProposer
from anel.rounds.range_finish import AskPending, PendingAnswer, RangeFinish, answer_of
from anel.rounds.unreplicated import Unreplicated

_NS = 1_000_000
_SERIAL = ConsistencyLevel.SERIAL


class RoundsEngine:
    """Runs the programs of tables by Paxos; implements `Engine` and `TableRounds`.

    Args:
        runner: Used to finish each partition of a range. Going through the runner sends that work
            to the Raft groups if the ring switches in the meantime.
    """

    has_local_serial = True

    def __init__(self, proposers: Proposers, runner: ProgramRunner) -> None:
        self._proposers = proposers
        self._runner = runner
        self._context = proposers.context
        self._services = proposers.context.services
        self._unreplicated = Unreplicated(proposers.context, runner.single_copy)
        proposers.tables = self

    def submit(self, table: Table, request: ProgramRequest) -> None:
        if table.is_serial:
            self._services.locate_partition(
                request.program.prefix, partial(self._submit, request)
            )
        else:  # The runner has located it.
            self._submit(request)

    def _submit(self, request: ProgramRequest) -> None:
        proposers = self._proposers
        if proposers.run_without_round(request):
            proposers.counters.programs += 1
        else:
            proposers.submit(request.program, request.level, request.commit_level, request.done)

    def run_unreplicated(self, request: ProgramRequest) -> bool:
        return self._unreplicated.run(request, self._proposers.propose)

    def plain_proposer(self, prefix: bytes) -> Proposer:
        return PlainProposer(self._context, prefix)

    def scope(self, prefix: bytes, level: ConsistencyLevel) -> Scope | None:
        """Return a partition's acceptors and quorum, or None if its table was dropped.

        A serial table always uses all replicas, or each datacenter would keep its own counters.
        """
        services = self._services
        table = services.schema.table_by_id(prefix[:16])
        keyspace = None if table is None else services.schema.keyspace(table.keyspace)
        if table is None or keyspace is None:
            return None
        if table.is_serial:
            level = ConsistencyLevel.SERIAL
        ring = services.ring
        token = token_of_key(prefix)
        acceptors = ring.replicas(token, keyspace.replication)
        if not acceptors:  # The ring changed in the middle: the next try finds them.
            ring.locate(token, keyspace.replication, lambda: None)
        quorum = services.quorums.at(token, keyspace.replication, level)
        others: tuple[NodeId, ...] = ()
        if level is ConsistencyLevel.LOCAL_SERIAL:
            datacenter_of = ring.token_map.datacenter_of
            local = datacenter_of[services.self_id]
            others = tuple(node for node in acceptors if datacenter_of[node] != local)
            acceptors = tuple(node for node in acceptors if datacenter_of[node] == local)
        sides: tuple[tuple[tuple[NodeId, ...], int], ...] = ()
        if isinstance(quorum, Joint):
            sides = tuple(
                (tuple(node for node in acceptors if node in side.nodes), side.quorum.required)
                for side in quorum.sides
            )
        return Scope(ring.epoch, acceptors, quorum.required, table.truncated_at, others, sides)

    def read_own_copy(self, program: Program) -> bytes | None:
        """Return None: without a log, an acceptor's rows need not be those of one moment."""
        return None

    def finish_pending(
        self,
        table: Table,
        prefix: bytes,
        level: ConsistencyLevel,
        done: Callable[[AnelError | None], None],
        *,
        whole: bool = False,
    ) -> None:
        """Finish the open round of a partition.

        Args:
            whole: Wait for all acceptors, so that a value which only one has accepted is
                finished too.
        """
        services = self._services
        self._proposers.counters.finished += 1
        deadline_ns = services.env.now_ns() + services.read_timeout_ms * _NS
        finish = PartitionFinish(
            self._context,
            prefix,
            level,
            deadline_ns,
            propose=self._proposers.pass_on,
            done=done,
        )
        services.locate_partition(prefix, partial(finish.start, whole=whole))

    def finish_in_background(self, prefix: bytes) -> None:
        """Finish any value that an acceptor has accepted for a partition, unless overloaded."""
        services = self._services
        table = services.schema.table_by_id(prefix[:TABLE_SIZE])

        def ended(_: AnelError | None) -> None:
            """Ignore a failure, since pruning retries."""

        if table is not None and (permit := services.permits.admit(None, ended)):
            self.finish_pending(table, prefix, _SERIAL, permit, whole=True)

    def finish_range(
        self, table: Table, keyspace: Keyspace, extent: tuple[bytes, bytes], done: RangeFinished
    ) -> bool:
        scope = self.scope(extent[0][:PREFIX_HEAD_SIZE].ljust(PREFIX_HEAD_SIZE, b"\0"), _SERIAL)
        if scope is None:
            return False

        def finish_pending(prefix: bytes, finished: Callable[[AnelError | None], None]) -> None:
            self._runner.finish_pending(table, prefix, _SERIAL, finished, kind=None)

        RangeFinish(
            self._services,
            scope,
            _SERIAL,
            extent=extent,
            here=self._pending,
            finish_pending=finish_pending,
            done=done,
        ).start()
        return True

    def on_pending(self, peer: NodeId, message: bytes) -> None:
        """Serve PAXOS_PENDING."""
        answer = self._pending(body_of(message, AskPending))
        kind = MessageType.PAXOS_PENDING | REPLY
        self._services.env.send(peer, pack_control(kind, request_of(message), answer))

    def _pending(self, asked: AskPending) -> PendingAnswer:
        acceptor = self._context.acceptor
        status = acceptor.refusal(asked.epoch, asked.start)
        if status is not Status.OK:
            return PendingAnswer(status, [], more=False)
        if not acceptor.pending.is_whole:
            return PendingAnswer(Status.OVERLOADED, [], more=False)
        found = []
        for prefix in acceptor.pending.within(asked.start, asked.end):
            state = acceptor.state(prefix)  # A truncation may have made it void.
            if state.accepted > state.committed:
                found.append(prefix)
            else:
                acceptor.pending.note(prefix, is_finished=True)
        return answer_of(found, PAXOS_PENDING_AT_ONCE)
