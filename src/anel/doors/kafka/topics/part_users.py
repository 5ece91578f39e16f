"""Names the offsets that some parts of logs hold; see `Door.part_users`."""

from collections.abc import Awaitable, Callable

from anel.data.mutation import suffix_in
from anel.doors.kafka.logs.access import LOGS
from anel.doors.kafka.logs.commands import Part
from anel.doors.kafka.logs.parts import log_key_in, place_of
from anel.doors.kafka.logs.rows import part_row
from anel.doors.kafka.tables import own_table, partition_key, partition_prefix
from anel.doors.kafka.topics.catalog import read_topics
from anel.doors.kit.backend import Backend, Table
from anel.doors.kit.object_rows import object_in
from anel.doors.kit.ring import Ring


async def logged_parts(
    backend: Backend, parts: Table, take: Callable[[bytes], Awaitable[None]]
) -> None:
    """See `Door.part_references`."""
    ring, table = Ring(backend), own_table(backend, LOGS)
    for topic in (await read_topics(ring, None)).values():
        for log in map(topic.log_key, range(topic.partitions)):
            prefix = partition_prefix(table, log)
            async for page in ring.scan(
                table, prefix + part_row(0), prefix + part_row(1 << 63)
            ):
                for part in filter(None, (object_in(raw, Part, 0) for _, raw in page.rows)):
                    key, suffix = place_of(log, part.name)
                    await take(partition_prefix(parts, key) + suffix)


async def offsets_in(backend: Backend, parts: list[bytes]) -> dict[bytes, list[str]]:
    ring, table = Ring(backend), own_table(backend, LOGS)
    by_place = {(partition_key(part), suffix_in(part)): part for part in parts}
    topics = {topic.id: name for name, topic in (await read_topics(ring, None)).items()}
    names = {}
    for log in dict.fromkeys(log_key_in(key) for key, _ in by_place):
        topic, number = topics.get(log[:-4], log[:-4].hex()), int.from_bytes(log[-4:], "big")
        prefix = partition_prefix(table, log)
        async for page in ring.scan(table, prefix + part_row(0), prefix + part_row(1 << 63)):
            for _, raw in page.rows:
                part = object_in(raw, Part, 0)
                if part and (key := by_place.get(place_of(log, part.name))):
                    names[key] = [offsets_name(topic, number, part)]
    return names


def offsets_name(topic: str, partition: int, part: Part) -> str:
    offsets = f"offsets {part.first_offset} to {part.last_offset}"
    return f"{offsets} in partition {partition} of Kafka topic {topic}"
