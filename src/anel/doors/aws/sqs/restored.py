"""Queues as objects of a backup (`anel.doors.kit.backups.objects`)."""

from collections.abc import Iterator
from functools import partial

from msgspec.structs import replace

from anel.data.schema.schema import AWS
from anel.doors.aws.documents import Document
from anel.doors.aws.restored import document_names, newer_document
from anel.doors.aws.sqs import commands, moves
from anel.doors.aws.sqs.commands import Settings, is_fifo
from anel.doors.aws.sqs.context import is_queue_name
from anel.doors.aws.sqs.follow_ups import HIDDEN, OF_TOPICS, QUEUE_NAMES, QUEUES
from anel.doors.aws.sqs.rows import HEAD, SETTINGS, TASKS, Head, State, state_row
from anel.doors.kit.backups.objects import (
    Attempt,
    Caveat,
    Contents,
    Kind,
    Large,
    Reader,
    Row,
    Verdict,
    Wanted,
)
from anel.doors.kit.object_rows import object_in, object_row
from anel.storage.store import Record

_QUEUES, _NAMES = f"{AWS}.{QUEUES}", f"{AWS}.{QUEUE_NAMES}"


def _find(reader: Reader, wanted: Wanted | None) -> Iterator[Large]:
    if wanted is None:
        yield from filter(None, (_queue(reader, key, key) for key in reader.keys(_QUEUES)))
        return
    old, new = (name.encode(errors="replace") for name in (wanted.name, wanted.target))
    if (queue := _queue(reader, old, new)) is None:
        raise wanted.missing()
    if not is_queue_name(wanted.target) or is_fifo(wanted.target) != is_fifo(wanted.name):
        raise wanted.invalid(
            "up to 80 letters, digits, '_' and '-', and .fifo at the end of a FIFO queue"
        )
    yield queue


def _queue(reader: Reader, old: bytes, new: bytes) -> Large | None:
    root, name = Row(_QUEUES, new, SETTINGS, reader.row(_QUEUES, old, SETTINGS)), new.decode()
    settings = object_in(root.raw, Settings, reader.now_ms)
    head = object_in(reader.row(_QUEUES, old, HEAD), Head, reader.now_ms)
    if settings is None or head is None:
        return None
    if old != new:
        root = root._replace(raw=object_row(replace(settings, creator="")))

    def rows(after: bytes) -> Iterator[Record]:
        # A renamed copy must not continue the original's redrive.
        found = reader.rows(_QUEUES, old, after, SETTINGS)
        return (each for each in found if old == new or each[0] != TASKS)

    def contents(attempt: Attempt) -> Contents:
        # Numbers stay below the timestamps, so no receipt of the name's earlier life is reused.
        stamp = attempt.stamp
        version = max(head.version + 1, stamp)
        restored = replace(
            head, next_number=max(head.next_number, stamp), version=version, restored_at=stamp
        )
        listing = Document(name, version, commands.encode(moves.redrive_policy(settings)[0]))
        return Contents(
            [(SETTINGS, root.raw), (HEAD, object_row(restored, due_ms=reader.now_ms))],
            rows=rows,
            listings=[] if name.startswith(HIDDEN) else [newer_document(_NAMES, listing)],
        )

    return Large(name, root, contents, partial(_judge, settings, any(head.counts)))


def _judge(
    settings: Settings, has_messages: bool, root: Row, present: bytes, now_ms: int
) -> Verdict:
    known = object_in(present, Settings, now_ms)
    if known is None:
        return Verdict.ABSENT
    if _is_of_topic(root):
        return Verdict.SAME
    is_other = has_messages and known.first_number != settings.first_number
    return Verdict.OTHER if is_other else Verdict.CHANGED


def _is_of_topic(root: Row) -> bool:
    """Return whether this is a FIFO topic's hidden queue, which has no acknowledged message."""
    return root.key.startswith(OF_TOPICS.encode())


def _expiries(reader: Reader, wanted: Wanted | None) -> Iterator[Caveat]:
    for queue in _find(reader, wanted):
        key = wanted.name.encode() if wanted else queue.root.key
        head = object_in(reader.row(_QUEUES, key, HEAD), Head, reader.now_ms)
        settings = object_in(queue.root.raw, Settings, reader.now_ms)
        if head and settings and any(head.counts) and not _is_of_topic(queue.root):
            retention_ms = 1000 * int(settings.attributes["MessageRetentionPeriod"])
            what = f"the oldest messages of queue {queue.name}"
            yield from reader.outlived(
                what, queue.root, retention_ms, _sent_times(reader, key, head)
            )


def _sent_times(reader: Reader, key: bytes, head: Head) -> Iterator[int]:
    """Yield the time of each message. A dead letter keeps its own, so they have no order."""
    for _, raw in reader.rows(_QUEUES, key, state_row(0)[:-1], TASKS):
        state = object_in(raw, State, reader.now_ms)
        if state and state.generation == head.generation:
            yield state.sent_ms


QUEUE = Kind(
    "queue",
    (_QUEUES, _NAMES),
    _find,
    option="queue",
    advice="was created again: delete it, or restore it under another name with --queue and --as",
    outlives=(HEAD,),
    names_in_ring=partial(document_names, _NAMES),
    expiries=_expiries,
)
