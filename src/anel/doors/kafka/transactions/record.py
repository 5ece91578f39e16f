"""The language KAFKA_TRANSACTION: the one row of a transactional id, where decisions are taken.

Part of this module runs at the leader.

::

    idle -> open        the first participant is added; due at the transaction's deadline
    open -> decided     by EndTxn, by the deadline, or by a new producer; due until it is finished
    decided -> idle     every participant has been told; expires if nobody uses the id

Each program first aborts a transaction whose deadline has passed. An abort that the producer did
not ask for raises the epoch, which fences that producer. A producer that ends its transactions
with `EndEpoch` gets a new epoch each time, which fences its own late requests.

Source: KIP-98; KIP-360 for producers that raise their own epoch; KIP-890 and
docs/design/kafka.md#an-epoch-for-each-transaction.
"""

from collections.abc import Callable, Mapping
from enum import StrEnum
from typing import NamedTuple

import msgspec

from anel.doors.kafka.errors import Code
from anel.doors.kafka.participant import Decision, TransactionRef
from anel.doors.kit.object_rows import ObjectRows, suffix_of
from anel.limits import (
    CLOCK_DRIFT_MS_MAX,
    KAFKA_TRANSACTION_PARTITIONS_MAX,
    KAFKA_TRANSACTIONAL_ID_KEPT_MS,
)
from anel.programs.growth import must_go_on
from anel.programs.program import Moment, Outcome
from anel.programs.rows import Rows

RECORD = suffix_of(b"t")  # On disk, like the types below: add fields only at the end.
_EPOCH_MAX = 32_766  # One below the greatest, which is left for fencing.
# The node that decided has so long to finish, before the sweeper joins in.
_TAKEOVER_MS = 1_000


class Producer(NamedTuple):
    id: int
    epoch: int


class State(StrEnum):
    """The state of a transactional id, as Kafka's tools name it."""

    EMPTY = "Empty"
    ONGOING = "Ongoing"
    PREPARE_COMMIT = "PrepareCommit"
    PREPARE_ABORT = "PrepareAbort"
    COMPLETE_COMMIT = "CompleteCommit"
    COMPLETE_ABORT = "CompleteAbort"


class Ending(NamedTuple):
    """How the transaction of a producer's epoch has ended."""

    producer: Producer
    commits: bool


class Record(msgspec.Struct, array_like=True):
    """The stored state of one transactional id.

    Attributes:
        replaced: The producer that itself asked for the present epoch, so that it may ask
            again.
        transaction, decision: The latest transaction, and its end once that is known.
        logs, groups: Its participants, until all of them have been told the decision.
        ended: How the previous epoch's transaction ended, so that a repeated `EndEpoch` gets
            the same answer. It is cleared when the new epoch is used or another producer takes
            over.
    """

    producer: Producer
    timeout_ms: int
    replaced: Producer | None = None
    transaction: TransactionRef | None = None
    decision: Decision | None = None
    logs: list[bytes] = []
    groups: list[str] = []
    ended: Ending | None = None

    @property
    def is_open(self) -> bool:
        return self.transaction is not None and self.decision is None

    @property
    def is_unfinished(self) -> bool:
        """Whether there is a decision that some participant may not know."""
        return self.decision is not None and bool(self.logs or self.groups)

    @property
    def state(self) -> State:
        commits = self.decision is not None and self.decision.commits
        if self.is_open:
            return State.ONGOING
        if self.is_unfinished:
            return State.PREPARE_COMMIT if commits else State.PREPARE_ABORT
        if self.ended is not None:
            commits = self.ended.commits
        elif self.start_ms < 0:
            return State.EMPTY
        return State.COMPLETE_COMMIT if commits else State.COMPLETE_ABORT

    @property
    def start_ms(self) -> int:
        """When the present producer began its latest transaction, or -1 if it has begun none."""
        producer, latest = (
            self.ended.producer if self.ended else self.producer,
            self.transaction,
        )
        if latest is None or (latest.producer_id, latest.epoch) != producer:
            return -1
        return latest.deadline_ms - self.timeout_ms


class _Command(msgspec.Struct, array_like=True, tag=True):
    pass


class Init(_Command):
    """Start a new producer epoch, which fences the current producer.

    `expected` is the current producer, if that producer itself asks for the new epoch.
    """

    new_producer_id: int
    timeout_ms: int
    expected: Producer | None = None


class Add(_Command):
    transactional_id: str
    producer: Producer
    logs: list[bytes] = []
    groups: list[str] = []


class Read(_Command):
    """Read the record as it is stored, and check that the producer is its present one."""

    producer: Producer


class End(_Command):
    """Commit or abort a transaction; `number` keeps a late retry from ending the next one."""

    producer: Producer
    number: int
    commits: bool


class EndEpoch(_Command):
    """Decide the transaction of a producer's epoch, and give the producer its next epoch."""

    producer: Producer
    commits: bool
    new_producer_id: int


class Abort(_Command):
    """Abort a transaction if it is open, as its deadline would."""

    number: int


class Finish(_Command):
    """Note that all participants of a transaction have its decision."""

    number: int


class Expire(_Command):
    """Abort the open transaction if its deadline has passed, and do nothing else."""


Command = Init | Add | Read | End | EndEpoch | Abort | Finish | Expire


class Reply(NamedTuple):
    error: Code
    record: Record | None


encode = msgspec.msgpack.Encoder().encode
decode_reply: Callable[[bytes], Reply] = msgspec.msgpack.Decoder(Reply).decode
_decode_command = msgspec.msgpack.Decoder(Command).decode


@must_go_on  # An open transaction must be able to end.
def evaluate(payload: bytes, rows: Mapping[bytes, bytes], moment: Moment) -> Outcome:
    """Evaluate a program; see `anel.programs.program.Evaluator`."""
    assert isinstance(rows, Rows)
    command, stored = _decode_command(payload), ObjectRows(rows, moment, [RECORD])
    record = stored.get(RECORD, Record)
    before = encode(record)
    if record is not None:
        error = _apply(command, record, moment)
    elif isinstance(command, Init):
        error, record = (
            Code.NONE,
            Record(Producer(command.new_producer_id, 0), command.timeout_ms),
        )
    else:
        error = Code.INVALID_PRODUCER_ID_MAPPING
    if record is not None and encode(record) != before:
        _save(stored, record, moment.now_ms)
    return Outcome(encode(Reply(error, record)), stored.records())


def _apply(command: Command, record: Record, moment: Moment) -> Code:
    if isinstance(command, Read):
        return _check(record, command.producer)
    if record.transaction is not None:
        left_ms = record.transaction.deadline_ms - moment.now_ms
        # With far more than its timeout left, it began before the clocks were set back.
        if not 0 < left_ms <= 2 * record.timeout_ms + CLOCK_DRIFT_MS_MAX:
            _time_out(record)
    match command:
        case Init():
            return _init(record, command)
        case Add():
            return _check(record, command.producer) or _add(record, command, moment)
        case End():
            return _check(record, command.producer) or _end(record, command)
        case EndEpoch():
            return _end_epoch(record, command)
        case Abort(number) if record.transaction and record.transaction.number == number:
            _time_out(record)
        case Finish(number) if record.decision and record.decision.number == number:
            record.logs, record.groups = [], []
    return Code.NONE


def _check(record: Record, producer: Producer) -> Code:
    if producer.id != record.producer.id:
        return Code.INVALID_PRODUCER_ID_MAPPING
    is_present = producer.epoch == record.producer.epoch <= _EPOCH_MAX
    return Code.NONE if is_present else Code.PRODUCER_FENCED


def _fence_if_open(record: Record) -> bool:
    if record.transaction is None or record.decision is not None:
        return False
    record.producer = Producer(record.producer.id, record.producer.epoch + 1)
    record.replaced = None
    record.decision = Decision(*record.producer, record.transaction.number, commits=False)
    return True


def _time_out(record: Record) -> None:
    producer = record.producer
    if _fence_if_open(record) and record.producer.epoch <= _EPOCH_MAX:
        record.ended = Ending(producer, commits=False)


def _init(record: Record, command: Init) -> Code:
    if command.expected is not None and command.expected != record.producer:
        return Code.NONE if command.expected == record.replaced else Code.PRODUCER_FENCED
    if not _fence_if_open(record):
        record.producer = Producer(record.producer.id, record.producer.epoch + 1)
    if record.producer.epoch > _EPOCH_MAX:
        record.producer = Producer(command.new_producer_id, 0)
    record.replaced, record.timeout_ms = command.expected, command.timeout_ms
    record.ended = None
    return Code.NONE


def _add(record: Record, command: Add, moment: Moment) -> Code:
    if record.is_unfinished:
        return Code.CONCURRENT_TRANSACTIONS
    logs = list(dict.fromkeys(record.logs + command.logs))
    groups = list(dict.fromkeys(record.groups + command.groups))
    if len(logs) + len(groups) > KAFKA_TRANSACTION_PARTITIONS_MAX:
        return Code.POLICY_VIOLATION
    if not record.is_open:
        # The timestamp keeps numbers growing even where a restore brought back an older record.
        number = max(
            moment.timestamp, record.transaction.number + 1 if record.transaction else 0
        )
        deadline_ms = moment.now_ms + record.timeout_ms
        record.transaction = TransactionRef(
            command.transactional_id, *record.producer, number, deadline_ms
        )
        record.decision = record.ended = None
    record.logs, record.groups = logs, groups
    return Code.NONE


def _end(record: Record, command: End) -> Code:
    transaction = record.transaction
    if transaction is None or transaction.number != command.number:
        return Code.INVALID_TXN_STATE
    if (transaction.producer_id, transaction.epoch) != command.producer:
        return Code.INVALID_TXN_STATE  # It is an earlier producer's.
    if record.decision is None:
        record.decision = Decision(*command.producer, command.number, command.commits)
    return Code.NONE if record.decision.commits == command.commits else Code.INVALID_TXN_STATE


def _end_epoch(record: Record, command: EndEpoch) -> Code:
    producer, commits = command.producer, command.commits
    if record.ended is not None and record.ended.producer == producer:
        return Code.NONE if record.ended.commits == commits else Code.INVALID_TXN_STATE
    if error := _check(record, producer):
        return error
    following = Producer(producer.id, producer.epoch + 1)
    if record.transaction is not None and record.is_open:
        record.decision = Decision(*following, record.transaction.number, commits)
    elif commits:  # An abort needs no open transaction: its first batch may be under way.
        return Code.INVALID_TXN_STATE
    is_spent = following.epoch > _EPOCH_MAX
    record.producer = Producer(command.new_producer_id, 0) if is_spent else following
    record.replaced, record.ended = producer, Ending(producer, commits)
    return Code.NONE


def _save(stored: ObjectRows, record: Record, now_ms: int) -> None:
    if record.transaction is not None and record.is_open:
        stored.put(RECORD, record, due_ms=record.transaction.deadline_ms)
    elif record.is_unfinished:
        stored.put(RECORD, record, due_ms=now_ms + _TAKEOVER_MS)
    else:
        stored.put(RECORD, record, expiry_ms=now_ms + KAFKA_TRANSACTIONAL_ID_KEPT_MS)
