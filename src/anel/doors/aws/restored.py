"""SNS topics and functions' checkpoints, which are documents, as objects of a backup.

See `anel.doors.kit.backups.objects`.
"""

from collections.abc import Iterator
from functools import partial

from anel.data.schema.schema import AWS
from anel.doors.aws.documents import (
    CHECKPOINTS,
    STARTED,
    Document,
    document_in,
    document_row,
    document_suffix,
)
from anel.doors.aws.sns.topics import decode_topic
from anel.doors.aws.sqs.broker import TOPICS
from anel.doors.kit.backups.objects import (
    Kind,
    Position,
    Positions,
    Reader,
    RingRows,
    Row,
    Small,
    Validator,
    Verdict,
    Wanted,
)

_TOPICS, _CHECKPOINTS = f"{AWS}.{TOPICS}", f"{AWS}.{CHECKPOINTS}"


def newer_document(table: str, document: Document) -> Small:
    """Return a document that is written unless the ring has this version or a later one."""

    def judge(_: Row, present: bytes, now_ms: int) -> Verdict:
        is_newer = document.version > document_in(present, now_ms).version
        return Verdict.ABSENT if is_newer else Verdict.SAME

    return _small(table, table.partition(".")[2].encode(), document, judge)


def document_names(table: str, scan: RingRows) -> Iterator[str]:
    """List the documents of the ring's collection that is named like its table."""
    for _, raw in scan(table, table.partition(".")[2].encode()):
        if (document := document_in(raw, 0)).content:
            yield document.name


def _small(table: str, key: bytes, document: Document, judge: Validator) -> Small:
    def over(present: bytes) -> bytes:
        version = max(document.version, document_in(present, 0).version + 1)
        return document_row(document._replace(version=version), 1)

    root = Row(table, key, document_suffix(document.name), document_row(document, 1))
    return Small(document.name, [root], judge, over=over)


def _documents(reader: Reader, table: str) -> Iterator[tuple[bytes, Document]]:
    for key in reader.keys(table):
        for _, raw in reader.rows(table, key):
            if (document := document_in(raw, reader.now_ms)).content:
                yield key, document


def _find_topics(reader: Reader, _: Wanted | None) -> Iterator[Small]:
    return (_small(_TOPICS, *each, _judge_topic) for each in _documents(reader, _TOPICS))


def _judge_topic(root: Row, present: bytes, now_ms: int) -> Verdict:
    own, known = (document_in(raw, now_ms).content for raw in (root.raw, present))
    if not known or known == own:
        return Verdict.SAME if known else Verdict.ABSENT
    topic, other = decode_topic(own), decode_topic(known)
    wanted, there = (
        {each.endpoint for each in t.subscriptions.values()} for t in (topic, other)
    )
    return (
        Verdict.OTHER if other.created != topic.created and wanted - there else Verdict.CHANGED
    )


def _find_checkpoints(reader: Reader) -> Iterator[Position]:
    """A checkpoint is named after its shard, which for a topic ends with the partition.

    It comes with the marks that say on which sources its function has started.
    """
    documents = list(_documents(reader, _CHECKPOINTS))
    marks: dict[bytes, list[Document]] = {}
    for key, document in documents:
        if document.name.startswith(STARTED):
            marks.setdefault(key, []).append(document)

    def at(key: bytes, document: Document, log: str, new_log: str) -> list[Small]:
        moved = document._replace(name=new_log + document.name.removeprefix(log))
        return [
            _small(_CHECKPOINTS, key, each, _judge_checkpoint)._replace(overwrites=True)
            for each in (moved, *marks.get(key, ()))
        ]

    for key, document in documents:
        is_topic = document.name.startswith("kafka/")
        log = document.name.rpartition("/")[0] if is_topic else document.name
        if not log.startswith(STARTED):
            yield Position(log, partial(at, key, document, log))


def _judge_checkpoint(root: Row, present: bytes, now_ms: int) -> Verdict:
    own, known = (document_in(raw, now_ms).content for raw in (root.raw, present))
    return Verdict.SAME if own == known else Verdict.ABSENT


SNS_TOPIC = Kind(
    "SNS topic",
    (_TOPICS,),
    _find_topics,
    advice="was created again without the backup's subscriptions: subscribe them, or delete it",
    names_in_ring=partial(document_names, _TOPICS),
)
CHECKPOINT = Positions(_CHECKPOINTS, _find_checkpoints)
