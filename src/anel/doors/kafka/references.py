"""What logs need of their parts (`anel.doors.kit.backups.references`)."""

from collections.abc import Iterator, Sequence

from anel.data import row
from anel.data.schema.schema import KAFKA
from anel.doors.kafka.logs.access import LOGS
from anel.doors.kafka.logs.commands import Part
from anel.doors.kafka.logs.parts import LOG_PARTS, place_of
from anel.doors.kafka.logs.rows import part_row, writer_row
from anel.doors.kafka.topics.catalog import CATALOG_KEY, TOPICS
from anel.doors.kafka.topics.evaluator import topic_in
from anel.doors.kafka.topics.part_users import offsets_name
from anel.doors.kit.backups.objects import Reader, Row, Wanted
from anel.doors.kit.backups.references import PartTable, Reference
from anel.doors.kit.backups.rows import partition_prefix
from anel.doors.kit.object_rows import object_in

_TOPICS, _LOGS, _PARTS = (f"{KAFKA}.{name}" for name in (TOPICS, LOGS, LOG_PARTS))
_PART_KIND = part_row(0)[1:2]


def _references(reader: Reader, wanted: Wanted | None, bytes_min: int) -> Iterator[Reference]:
    logs = {
        topic.log_key(number): (topic.name, number)
        for topic in (topic_in(*each, 0) for each in reader.rows(_TOPICS, CATALOG_KEY))
        if topic is not None and (wanted is None or wanted.name == topic.name)
        for number in range(topic.partitions)
    }
    for log in sorted(logs, key=partition_prefix):
        for suffix, raw in reader.rows(_LOGS, log, part_row(0)[:-1], writer_row(0)):
            if (part := object_in(raw, Part, 0)) and part.size_bytes >= bytes_min:
                yield Reference(
                    offsets_name(*logs[log], part),
                    Row(_PARTS, *place_of(log, part.name)),
                    part.crc.to_bytes(4, "big"),
                    Row(_LOGS, log, suffix),
                )


def _identity(reference: Reference) -> tuple[bytes, bytes, bytes]:
    """Return a part's partition number, name and checksum; a restore changes its topic's id."""
    return reference.origin.key[-4:], reference.part.suffix, reference.crc


def _places(reader: Reader, wanted: Sequence[Reference]) -> Iterator[tuple[Reference, Row]]:
    by_identity: dict[tuple[bytes, bytes, bytes], list[Reference]] = {}
    for each in wanted:
        by_identity.setdefault(_identity(each), []).append(each)
    for own in _references(reader, None, 0):
        yield from ((each, own.part) for each in by_identity.get(_identity(own), ()))


def _stamp(reference: Reference, origin: bytes) -> int | None:
    part = object_in(origin, Part, 0)
    if part is None or place_of(reference.origin.key, part.name) != reference.part[1:3]:
        return None
    # After a restore, the part's earlier deletion may be newer than its name.
    return max(part.name.timestamp, row.stamp_of(origin))


LOG_PART_TABLE = PartTable(
    _PARTS, {_TOPICS: b"", _LOGS: _PART_KIND}, _references, _stamp, _places
)
