"""How far a group is behind its topics, for dashboards. It needs no open door."""

from collections import Counter
from collections.abc import Sequence
from functools import partial
from typing import NamedTuple

from anel.doors.kafka.groups.store import Groups
from anel.doors.kafka.logs import commands
from anel.doors.kafka.logs.access import run_command
from anel.doors.kafka.topics.catalog import read_topics
from anel.doors.kafka.topics.table_topics import TableTopics, is_table_key
from anel.doors.kit.backlog import Figure
from anel.doors.kit.many_reads import for_each
from anel.doors.kit.ring import Ring
from anel.errors import AnelError
from anel.flow import gather
from anel.limits import VIEW_READS_AT_ONCE
from anel.security.permissions import Kind, Permission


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
    keys = [topics[each.at.topic].log_key(each.at.partition) for each in offsets]
    logs = await describe_logs(ring, tables, keys)
    return [
        Lag(*each.at, each.offset, log.end) for each, log in zip(offsets, logs, strict=True)
    ]


async def describe_logs(
    ring: Ring, tables: TableTopics, keys: Sequence[bytes]
) -> list[commands.Reply]:
    """Read the bounds of some logs; a reply holds the refusal of a log that is gone."""

    async def describe(key: bytes) -> commands.Reply:
        run = tables.run if is_table_key(key) else partial(run_command, ring)
        return await run(key, commands.Describe())

    reads = [partial(describe, key) for key in keys]
    return await gather(ring.backend, reads, at_most=VIEW_READS_AT_ONCE)


async def measure(ring: Ring) -> list[Figure]:
    """Measure all groups; see `anel.doors.kit.backlog`."""
    groups, tables = await Groups(ring).listings(), TableTopics(ring)
    found = await for_each(ring, [each.group_id for each in groups], partial(lag_of, ring))
    figures = []
    for group, lags in zip(groups, found, strict=True):
        name, needs = group.group_id, [(Permission.DESCRIBE, Kind.GROUP.path(group.group_id))]
        if isinstance(lags, AnelError):
            figures.append(Figure("anel_consumer_members", (name,), None, needs))
            continue
        figures.append(Figure("anel_consumer_members", (name,), group.members, needs))
        by_topic = Counter[str]()
        for lag in lags:
            by_topic[lag.topic] += lag.offsets
        for topic, offsets in by_topic.items():
            of_topic = [(Permission.DESCRIBE, Kind.KAFKA_TOPIC.path(topic))]
            of_topic += tables.needs(tables.all()[topic]) if topic in tables.all() else []
            figures.append(
                Figure("anel_consumer_lag", (name, topic), offsets, needs + of_topic)
            )
    return figures
