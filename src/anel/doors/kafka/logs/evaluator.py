"""Evaluates the language KAFKA_LOG: a list of commands on one log, each with its own reply.

This module runs at the leader.
"""

from collections.abc import Mapping

from anel.derived.due_index import NEVER_MS
from anel.doors.kafka.errors import Code, KafkaError
from anel.doors.kafka.logs import commands, moving, retention, transactions
from anel.doors.kafka.logs.commands import Command, Reply
from anel.doors.kafka.logs.log import Log
from anel.doors.kafka.logs.rows import DELETED, DUE, HEAD, Head, LogRows
from anel.errors import NoSpace
from anel.limits import KAFKA_TOPIC_CACHE_MS_MAX
from anel.programs.claims import require_unclaimed
from anel.programs.growth import must_go_on
from anel.programs.program import Moment, Outcome
from anel.programs.rows import Rows

_UPKEEP_DELAY_MS = 1_000  # Lets work gather, so that a busy log is not trimmed batch by batch.
_DELETED_MS = KAFKA_TOPIC_CACHE_MS_MAX * 3 // 2
_SPENT = NEVER_MS + 1  # As `Head.due_ms` inside a program: the due row must be written anew.


@must_go_on  # It refuses each append by itself, so that the commands beside it go on.
def evaluate(payload: bytes, rows: Mapping[bytes, bytes], moment: Moment) -> Outcome:
    """Evaluate a program; see `anel.programs.program.Evaluator`."""
    assert isinstance(rows, Rows)
    stored = LogRows(rows, moment)
    found = stored.get(HEAD, Head) or stored.get(DELETED, Head)
    if found is None:
        require_unclaimed(rows, "the topic")
    head = found or Head()
    log = Log(stored, head, moment.now_ms)
    replies = []
    is_changed = False
    for command in commands.decode_commands(payload):
        try:
            if found is None and isinstance(command, commands.UPKEEP):
                # The log is gone, as after `anel restore --replace`, and must not get a head.
                if stored.get(DUE, int) is not None:
                    stored.delete(DUE)
                raise moving.overtaken()
            if moment.is_full and isinstance(command, (commands.Append, commands.AppendParts)):
                raise KafkaError(Code.KAFKA_STORAGE_ERROR, NoSpace().text)
            reply = _run(log, command)
            is_changed |= not isinstance(command, commands.READ_ONLY)
        except KafkaError as refusal:
            reply = Reply(refusal.code, refusal.message)
            if isinstance(command, commands.AppendParts):  # It may be half done.
                return Outcome(commands.encode([reply]), ())
        reply.start, reply.end, reply.stable = head.start, head.end, head.stable
        reply.size_bytes = head.size_bytes
        replies.append(reply)
    if is_changed:
        _save(log)
    return Outcome(commands.encode(replies), stored.records())


def _run(log: Log, command: Command) -> Reply:
    head = log.head
    if head.policy.is_deleted and not isinstance(command, (commands.Trim, commands.Configure)):
        raise KafkaError(Code.UNKNOWN_TOPIC_OR_PARTITION, "the topic was deleted")
    match command:
        case commands.Append():
            return log.append(command)
        case commands.Read():
            reply = log.read(command)
            if command.is_committed and head.last_abort >= command.offset:
                reply.aborted = transactions.aborted_among(log, reply.records)
            return reply
        case commands.OpenTransaction(transaction):
            transactions.open_transaction(log, transaction)
        case commands.CloseTransaction(decision):
            transactions.close_transaction(log, decision)
        case commands.Search():
            return log.search(command)
        case commands.Describe():
            return Reply(time_ms=head.greatest_ms)
        case commands.Configure(policy):
            log.adopt(policy)
            if head.policy.is_deleted:
                head.transactions.clear()
                retention.truncate(log, -1)
        case commands.Truncate(offset):
            retention.truncate(log, offset)
        case commands.Trim():
            head.due_ms = _SPENT
            moving.forget(log, command.deleted)
            reply = retention.trim(log)
            reply.overdue = transactions.overdue(log)
            reply.part_work = moving.part_work(log)
            return reply
        case commands.Rewrite():
            retention.rewrite(log, command)
        case commands.EndCompaction():
            head.due_ms = _SPENT
            retention.end_compaction(log, command)
        case commands.Gather(keeps_newest):
            return moving.gather(log, keeps_newest)
        case commands.Reserve(count, needs_no_rows):
            if not (needs_no_rows and head.rows_start < head.end):
                return Reply(reserved=moving.reserve(log, count))
        case commands.Move():
            moving.move(log, command)
        case commands.AppendParts():
            return Reply(reserved=moving.append_parts(log, command))
        case commands.ReplaceParts():
            moving.replace_parts(log, command)
    return Reply()


def _save(log: Log) -> None:
    """Write the head, whose timestamp so stays above all others, and the due row if it is late."""
    head, rows = log.head, log.rows
    due_ms = retention.next_due_ms(head, log.now_ms)
    for transaction in head.transactions.values():
        due_ms = min(transaction.ref.overdue_ms, NEVER_MS if due_ms is None else due_ms)
    if due_ms is not None:
        due_ms = min(max(due_ms, log.now_ms + _UPKEEP_DELAY_MS), NEVER_MS)
    if head.due_ms == _SPENT or (due_ms is not None and due_ms < (head.due_ms or _SPENT)):
        head.due_ms = due_ms
        rows.get(DUE, int)  # In a restored log, this row may be newer than the head.
        rows.put(DUE, due_ms, due_ms=due_ms)
    if head.policy.is_deleted and due_ms is None:
        rows.delete(HEAD)
        rows.put(DELETED, Head(head.policy), expiry_ms=log.now_ms + _DELETED_MS)
    else:
        rows.put(HEAD, head)
