"""How far a group is behind its topics, for dashboards. It needs no open door."""

from functools import partial
from typing import NamedTuple

from anel.doors.kafka.groups.store import Groups
from anel.doors.kafka.logs import commands
from anel.doors.kafka.logs.access import run_command
from anel.doors.kafka.topics.catalog import read_topics
from anel.doors.kafka.topics.table_topics import TableTopics, is_table_key
from anel.doors.kit.ring import Ring
from anel.flow import gather
from anel.limits import KAFKA_PARTITIONS_AT_ONCE


class Lag(NamedTuple):
    """One partition for which a group has committed an offset."""

    topic: str
    partition: int
    committed: int
    end: int

    @property
    def offsets(self) -> int:
        """The lag as Kafka's tools show it; markers and removed records count too."""
        return max(self.end - self.committed, 0)


async def lag_of(ring: Ring, group_id: str) -> list[Lag]:
    """Return a group's lag in order of topic and partition; empty if there is no such group."""
    committed = (await Groups(ring).committed(group_id)).offsets
    topics = await read_topics(ring, sorted({at.topic for at in committed}))
    tables = TableTopics(ring)
    topics |= tables.all()
    offsets = [
        each
        for at, each in sorted(committed.items())
        if at.topic in topics and topics[at.topic].id == each.topic_id
    ]

    async def describe(key: bytes) -> commands.Reply | Exception:
        run = tables.run if is_table_key(key) else partial(run_command, ring)
        try:
            return await run(key, commands.Describe())
        except Exception as error:  # noqa: BLE001 - It is raised again below.
            return error

    found = []
    for first in range(0, len(offsets), KAFKA_PARTITIONS_AT_ONCE):
        some = offsets[first : first + KAFKA_PARTITIONS_AT_ONCE]
        keys = [topics[each.at.topic].log_key(each.at.partition) for each in some]
        replies = await gather(ring.backend, [partial(describe, key) for key in keys])
        for each, reply in zip(some, replies, strict=True):
            if isinstance(reply, Exception):
                raise reply
            found.append(Lag(*each.at, each.offset, reply.end))
    return found
