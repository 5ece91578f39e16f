"""The steps of a transaction that span partitions. Any node may run them, and two at once.

::

    add      the record notes the participant, and only then is the transaction opened in it
    end      the record takes the decision, every participant is told, the record notes that

Each step may be repeated. A node that dies between two leaves the record due, so the sweeper goes
on from there.

Source: CORRECTNESS 27.
"""

from collections.abc import Awaitable, Callable, Sequence
from functools import partial

from anel.doors.kafka.errors import Code, KafkaError, kafka_error
from anel.doors.kafka.groups import commands as group_commands
from anel.doors.kafka.groups.store import Groups
from anel.doors.kafka.logs import commands as log_commands
from anel.doors.kafka.logs.access import run_command
from anel.doors.kafka.news import announce
from anel.doors.kafka.participant import Decision, TransactionRef
from anel.doors.kafka.tables import own_table, partition_prefix
from anel.doors.kafka.transactions import record
from anel.doors.kafka.transactions.record import RECORD, Producer, Record
from anel.doors.kit.ring import Ring
from anel.flow import gather
from anel.limits import KAFKA_ID_BYTES_MAX, KAFKA_PARTITIONS_AT_ONCE
from anel.programs.program import Language, Program

TRANSACTIONS = "transactions"
RETRY = Code.COORDINATOR_NOT_AVAILABLE


class Coordinator:
    """Runs the two-phase commit of Kafka transactions across logs and groups.

    A refused command raises `KafkaError`; the ring's errors pass through unchanged.

    Args:
        notify: Wakes the requests that wait for a key. Pass `News.notify` if this node's Kafka
            door is open; the default broadcasts to all nodes.
    """

    def __init__(self, ring: Ring, notify: Callable[[bytes], None] | None = None) -> None:
        self._ring = ring
        self._notify = notify or partial(announce, ring.backend)
        self._groups = Groups(ring, notify)

    async def init(self, transactional_id: str, command: record.Init) -> Producer:
        """Fence the id's producer, and end its transaction in every participant."""
        found = await self._run(transactional_id, command)
        await self._finish(transactional_id, found)
        return found.producer

    async def add(
        self, transactional_id: str, producer: Producer, logs: list[bytes], groups: list[str]
    ) -> list[int]:
        """Add participants, and return an error code for each."""
        command = record.Add(transactional_id, producer, logs, groups)
        error, found = await self._ask(transactional_id, command)
        if found is not None and found.is_unfinished:  # So that the client's retry succeeds.
            await self._finish(transactional_id, found)
        if error:
            raise KafkaError(error)
        assert found is not None
        assert found.transaction is not None
        return await self._each(
            [partial(self._open_in_log, key, found.transaction) for key in logs]
            + [partial(self._open_in_group, name, found.transaction) for name in groups]
        )

    async def present_number(self, transactional_id: str, producer: Producer) -> int:
        """Return the number of a producer's latest transaction.

        A program whose outcome is unknown may still run after the client has retried and begun its
        next transaction. Naming this number makes it harmless there.
        """
        found = await self._run(transactional_id, record.Read(producer))
        if found.transaction is None:
            raise KafkaError(Code.INVALID_TXN_STATE)
        return found.transaction.number

    async def end(self, transactional_id: str, producer: Producer, *, commits: bool) -> None:
        """Decide the producer's transaction; return once every participant knows."""
        number = await self.present_number(transactional_id, producer)
        found = await self._run(transactional_id, record.End(producer, number, commits))
        await self._finish(transactional_id, found)

    async def end_epoch(self, transactional_id: str, command: record.EndEpoch) -> Producer:
        """Like `end`, and return the id and the epoch of the producer's next transaction."""
        found = await self._run(transactional_id, command)
        await self._finish(transactional_id, found)
        return found.producer

    async def abort(self, transaction: TransactionRef) -> Decision:
        """Abort a transaction as a whole, unless it is decided; return the decision that holds."""
        await self._ask(transaction.transactional_id, record.Abort(transaction.number))
        decision = await self.decision_on(transaction)
        assert decision is not None
        return decision

    async def read(self, transactional_id: str) -> Record | None:
        _, found = await self._ask(transactional_id, record.Read(Producer(-1, -1)))
        return found

    async def recover(self, transactional_id: str) -> Record | None:
        """Abort the id's transaction if it is overdue, and finish it if it is decided."""
        _, found = await self._ask(transactional_id, record.Expire())
        if found is not None:
            await self._finish(transactional_id, found)
        return found

    async def decision_on(self, transaction: TransactionRef) -> Decision | None:
        """Return whether an overdue transaction committed or aborted; None if still open."""
        found = await self.recover(transaction.transactional_id)
        if found is not None and found.transaction == transaction:
            return found.decision
        # A record moves on only after its participants have closed what it committed.
        return Decision(transaction.producer_id, transaction.epoch, transaction.number, False)

    async def close_in_log(self, key: bytes, decision: Decision) -> int:
        try:
            reply = await run_command(self._ring, key, log_commands.CloseTransaction(decision))
        finally:
            self._notify(key)
        return Code.NONE if reply.code == Code.UNKNOWN_TOPIC_OR_PARTITION else reply.code

    async def close_in_group(self, group_id: str, decision: Decision) -> int:
        return (
            await self._groups.run(group_id, group_commands.CloseTransaction(decision))
        ).error

    async def _open_in_log(self, key: bytes, transaction: TransactionRef) -> int:
        return (
            await run_command(self._ring, key, log_commands.OpenTransaction(transaction))
        ).code

    async def _open_in_group(self, group_id: str, transaction: TransactionRef) -> int:
        return (
            await self._groups.run(group_id, group_commands.OpenTransaction(transaction))
        ).error

    async def _finish(self, transactional_id: str, found: Record) -> None:
        if found.decision is None or not found.is_unfinished:
            return
        errors = await self._each(
            [partial(self.close_in_log, key, found.decision) for key in found.logs]
            + [partial(self.close_in_group, name, found.decision) for name in found.groups]
        )
        if any(errors):
            raise KafkaError(RETRY, "the transaction is decided, but not all participants know")
        await self._ask(transactional_id, record.Finish(found.decision.number))

    async def _each(self, steps: Sequence[Callable[[], Awaitable[int]]]) -> list[int]:
        """Run steps concurrently, some at a time, and return the error code of each."""

        async def run(step: Callable[[], Awaitable[int]]) -> int:
            try:
                return await step()
            except Exception as error:  # noqa: BLE001 - It fails this participant alone.
                return kafka_error(error, RETRY).code

        guarded = [partial(run, step) for step in steps]
        return await gather(self._ring.backend, guarded, at_most=KAFKA_PARTITIONS_AT_ONCE)

    async def _run(self, transactional_id: str, command: record.Command) -> Record:
        error, found = await self._ask(transactional_id, command)
        if error:
            raise KafkaError(error)
        assert found is not None
        return found

    async def _ask(self, transactional_id: str, command: record.Command) -> record.Reply:
        key = transactional_id.encode()
        if not 0 < len(key) <= KAFKA_ID_BYTES_MAX:
            message = f"a transactional id has 1 to {KAFKA_ID_BYTES_MAX} bytes"
            raise KafkaError(Code.INVALID_REQUEST, message)
        table = own_table(self._ring.backend, TRANSACTIONS)
        prefix, writes = partition_prefix(table, key), not isinstance(command, record.Read)
        payload = record.encode(command)
        program = Program(Language.KAFKA_TRANSACTION, prefix, (RECORD,), payload, writes)
        return record.decode_reply(await self._ring.run(table, program))
