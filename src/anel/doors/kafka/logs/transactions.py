"""A log as a participant of transactions: opens and closes them, and lists the aborted ones.

This module runs at the leader.

The head holds the open transactions, and so the stable offset. Closing one appends its marker, a
control batch that consumers see. An abort also leaves a row, keyed by producer and marker, so that
a read needs one seek for each producer whose batches it returns.
"""

from contextlib import suppress

from anel.doors.kafka.errors import Code, KafkaError
from anel.doors.kafka.logs import batches, commands
from anel.doors.kafka.logs.batches import Header
from anel.doors.kafka.logs.log import Log
from anel.doors.kafka.logs.rows import Abort, OpenTransaction, Writer, abort_row, writer_row
from anel.doors.kafka.participant import Decision, TransactionRef
from anel.limits import KAFKA_OPEN_TRANSACTIONS_MAX, KAFKA_PRODUCER_EXPIRY_MS
from anel.programs.rows import ManyDeletedError

# One record. Its key is a version and the type, and its value a version and a coordinator's epoch.
_MARKER = b"\x20\0\0\0" + b"\x08\0\0\0%c" + b"\x0c\0\0\0\0\0\0" + b"\0"


def open_transaction(log: Log, transaction: TransactionRef) -> None:
    producer_id, transactions = transaction.producer_id, log.head.transactions
    writer, present = (
        log.rows.get(writer_row(producer_id), Writer),
        transactions.get(producer_id),
    )
    present_number = present.ref.number if present else 0
    if transaction.number < present_number or (writer and transaction.number <= writer.closed):
        raise KafkaError(Code.CONCURRENT_TRANSACTIONS, "the transaction has ended")
    if present is None and len(transactions) >= KAFKA_OPEN_TRANSACTIONS_MAX:
        raise KafkaError(Code.CONCURRENT_TRANSACTIONS, "too many transactions are open here")
    if transaction.number > present_number:
        if present is not None:  # Its coordinator has moved on, so it will never commit.
            _end(log, present, commits=False, epoch=present.ref.epoch)
        transactions[producer_id] = OpenTransaction(transaction)


def close_transaction(log: Log, decision: Decision) -> None:
    head, suffix = log.head, writer_row(decision.producer_id)
    present = head.transactions.get(decision.producer_id)
    if present is not None and present.ref.number <= decision.number:
        commits = decision.commits and present.ref.number == decision.number
        _end(log, present, commits=commits, epoch=decision.epoch)
    writer = log.rows.get(suffix, Writer) or Writer(decision.epoch)
    if decision.number > writer.closed:
        if decision.epoch > writer.epoch:
            writer = Writer(decision.epoch)
        writer.closed = decision.number
        log.rows.put(suffix, writer, expiry_ms=log.now_ms + KAFKA_PRODUCER_EXPIRY_MS)


def _end(log: Log, transaction: OpenTransaction, *, commits: bool, epoch: int) -> None:
    producer_id = transaction.ref.producer_id
    header = Header(
        attributes=batches.TRANSACTIONAL | batches.CONTROL,
        base_timestamp=log.now_ms,
        max_timestamp=log.now_ms,
        producer_id=producer_id,
        producer_epoch=epoch,
        record_count=1,
    )
    marker = log.store(header, batches.build(header, _MARKER % commits))
    if not commits and transaction.first_offset is not None:
        log.rows.put(abort_row(producer_id, marker), Abort(transaction.first_offset, marker))
        log.head.last_abort = marker
    del log.head.transactions[producer_id]


def is_abort_marker(batch: memoryview) -> bool:
    return batch[batches.HEADER_SIZE :] == _MARKER % False


def overdue(log: Log) -> list[TransactionRef]:
    transactions = log.head.transactions.values()
    return [each.ref for each in transactions if each.ref.overdue_ms <= log.now_ms]


def aborted_among(log: Log, records: bytes) -> list[tuple[int, int]]:
    """List the producer and first offset of each aborted transaction that a batch belongs to."""
    return [each[:2] for each in aborts_among(log, records)]


def aborts_among(log: Log, records: bytes) -> list[commands.Abort]:
    found: dict[commands.Abort, None] = {}
    next_aborts: dict[int, Abort | None] = {}
    for header, _ in batches.headers(records):
        producer_id, offset = header.producer_id, header.base_offset
        if offset > log.head.last_abort:
            break
        if not header.attributes & batches.TRANSACTIONAL:
            continue
        abort = next_aborts.get(producer_id, Abort(0, -1))
        if abort is not None and abort.marker < offset:
            # Compaction removes an abort after its batches, so a deleted one is not this batch's.
            with suppress(ManyDeletedError):
                abort = next_aborts[producer_id] = log.rows.next_abort(producer_id, offset)
        if abort is not None and abort.first_offset <= offset <= abort.marker:
            found[commands.Abort(producer_id, *abort)] = None
    return list(found)
