"""The commands on a group's offsets, including those that wait in an open transaction.

This module runs at the leader.
"""

from itertools import islice

from anel.doors.kafka.errors import Code
from anel.doors.kafka.groups import commands
from anel.doors.kafka.groups.commands import Identity, Offset, Reply, State, TopicPartition
from anel.doors.kafka.groups.membership import Membership
from anel.doors.kafka.groups.rows import OFFSETS, STAGING, Producer, offset_row, producer_row
from anel.doors.kafka.participant import Decision, TransactionRef
from anel.doors.kit.object_rows import ObjectRows
from anel.limits import (
    KAFKA_OFFSETS_SLICE,
    KAFKA_PRODUCER_EXPIRY_MS,
    KAFKA_TRANSACTION_PARTITIONS_MAX,
)
from anel.programs.program import Moment


class Offsets:
    """Commits, reads and deletes the offsets of one group, inside a program."""

    def __init__(self, rows: ObjectRows, membership: Membership, moment: Moment) -> None:
        self._rows = rows
        self._membership = membership
        self._moment = moment

    def commit(self, command: commands.Commit) -> Code:
        """Check the committer's generation and take its offsets, as one step."""
        if error := self._check_committer(command):
            return error
        for offset in command.offsets:
            self._committed(offset.at)  # Read it, so that our timestamp is above its stamp.
            offset.stamp = self._moment.timestamp
        if command.transaction is not None:
            return self._stage(*command.transaction, command.offsets)
        for offset in command.offsets:
            self._rows.put(offset_row(offset.at), offset)
        return Code.NONE

    def read(self, command: commands.ReadOffsets) -> Reply:
        producers = map(self._producer, self._staging())
        unstable = [offset.at for producer in producers for offset in producer.offsets]
        if command.partitions is not None:
            found = filter(None, map(self._committed, command.partitions))
            return Reply(offsets=list(found), unstable=unstable)
        page, cursor = self._page(command.cursor)
        return Reply(offsets=page, unstable=unstable, cursor=cursor)

    def delete(self, partitions: list[TopicPartition]) -> Reply:
        head = self._membership.head
        if head.members and head.protocol_type != "consumer":
            return Reply(Code.NON_EMPTY_GROUP)
        subscribed = self._membership.subscribed_topics()
        errors = []
        for at in partitions:
            is_in_use = at.topic in subscribed
            errors.append(Code.GROUP_SUBSCRIBED_TO_TOPIC if is_in_use else Code.NONE)
            if not is_in_use and self._committed(at):
                self._rows.delete(offset_row(at))
        return Reply(errors=errors)

    def delete_slice(self) -> bytes:
        """Delete some offsets of a group that is being deleted; return a cursor if any are left."""
        page, cursor = self._page(b"")
        for offset in page:
            self._rows.delete(offset_row(offset.at))
        for producer_id in self._staging():
            if (producer := self._producer(producer_id)).open is not None:
                self._save(producer_id, Producer(producer.closed, producer.open))
        return cursor

    def open(self, transaction: TransactionRef) -> Code:
        producer = self._producer(transaction.producer_id)
        open_number = producer.open.number if producer.open else 0
        if transaction.number <= producer.closed or transaction.number < open_number:
            return Code.CONCURRENT_TRANSACTIONS
        if transaction.number > open_number:
            self._save(transaction.producer_id, Producer(producer.closed, transaction))
        return Code.NONE

    def close(self, decision: Decision) -> None:
        producer = self._producer(decision.producer_id)
        open_number = producer.open.number if producer.open else 0
        if decision.number <= producer.closed or decision.number < open_number:
            return
        if decision.commits and decision.number == open_number:
            for offset in producer.offsets:
                committed = self._committed(offset.at)
                if committed is None or committed.stamp < offset.stamp:
                    self._rows.put(offset_row(offset.at), offset)
        self._save(decision.producer_id, Producer(decision.number))

    def _check_committer(self, command: commands.Commit) -> Code:
        # A consumer that assigns partitions to itself, or an administrator.
        if command.who.generation < 0 and self._membership.head.state is State.EMPTY:
            return Code.NONE
        if command.transaction is not None and command.who == Identity(""):
            return Code.NONE  # Producers from before KIP-447 do not name their consumer.
        return self._membership.check_committer(command)

    def _stage(self, producer_id: int, number: int, offsets: list[Offset]) -> Code:
        producer = self._producer(producer_id)
        if producer.open is None or producer.open.number != number:
            return Code.INVALID_TXN_STATE
        staged = {offset.at: offset for offset in (*producer.offsets, *offsets)}
        if len(staged) > KAFKA_TRANSACTION_PARTITIONS_MAX:
            return Code.INVALID_COMMIT_OFFSET_SIZE
        self._save(producer_id, Producer(producer.closed, producer.open, list(staged.values())))
        return Code.NONE

    def _committed(self, at: TopicPartition) -> Offset | None:
        return self._rows.get(offset_row(at), Offset)

    def _page(self, cursor: bytes) -> tuple[list[Offset], bytes]:
        rows = self._rows.scan(cursor or OFFSETS[0], OFFSETS[1], Offset)
        page = [offset for _, offset in islice(rows, KAFKA_OFFSETS_SLICE)]
        return page, next((suffix for suffix, _ in rows), b"")

    def _producer(self, producer_id: int) -> Producer:
        return self._rows.get(producer_row(producer_id), Producer) or Producer()

    def _staging(self) -> list[int]:
        return self._rows.get(STAGING, list[int]) or []

    def _save(self, producer_id: int, producer: Producer) -> None:
        staging = self._staging()
        if (producer_id in staging) != bool(producer.offsets):
            others = [each for each in staging if each != producer_id]
            self._rows.put(
                STAGING, [*staging, producer_id] if producer.offsets else others or None
            )
        suffix = producer_row(producer_id)
        if producer.open is None:
            expiry_ms = self._moment.now_ms + KAFKA_PRODUCER_EXPIRY_MS
            self._rows.put(suffix, producer, expiry_ms=expiry_ms)
        else:
            self._rows.put(suffix, producer, due_ms=producer.open.overdue_ms)
