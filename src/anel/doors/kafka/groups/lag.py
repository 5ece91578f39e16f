"""How far a group is behind its topics, for dashboards. It needs no open door.

A group's topics are those in which it has an offset, and those that its members subscribe to. All
their partitions count, since a consumer commits nothing in one from which it has not yet read.
"""

from collections.abc import Iterator, Sequence
from functools import partial
from itertools import batched, groupby
from operator import attrgetter
from typing import NamedTuple

from anel.doors.kafka.groups.commands import Offset, ReadTopics, TopicPartition
from anel.doors.kafka.groups.embedded import PROTOCOL_TYPE
from anel.doors.kafka.groups.store import Groups, Listing
from anel.doors.kafka.logs import commands
from anel.doors.kafka.logs.access import is_table_key, run_command
from anel.doors.kafka.topics.catalog import read_topics
from anel.doors.kafka.topics.table_topics import TableTopics
from anel.doors.kafka.topics.topic import Topic, is_valid_name
from anel.doors.kit.backlog import Figure
from anel.doors.kit.many_reads import for_each
from anel.doors.kit.ring import Ring
from anel.errors import AnelError
from anel.flow import gather
from anel.limits import VIEW_READS_AT_ONCE
from anel.security.permissions import Kind, Permission

# They share the reads of their logs. More would add to the lag what is produced while they are read.
_GROUPS_AT_ONCE = 256


class Lag(NamedTuple):
    """A group's place in one partition; `committed` is None if it has no offset there."""

    topic: str
    partition: int
    committed: int | None
    start: int
    end: int

    @property
    def offsets(self) -> int:
        """The offsets after the commit that the log still has; as in Kafka, markers count too."""
        return max(self.end - max(self.start, self.committed or 0), 0)


class _Places(NamedTuple):
    offsets: dict[TopicPartition, Offset]
    subscribed: list[str]


class _Bounds(NamedTuple):
    topic: Topic
    logs: list[commands.Reply]


def uncommitted(lags: Sequence[Lag]) -> int:
    """Return the part of the lag that is counted from the start of partitions."""
    return sum(each.offsets for each in lags if each.committed is None)


async def lags_of(
    ring: Ring, tables: TableTopics, groups: Sequence[Listing], only_topic: str = ""
) -> list[list[Lag] | AnelError]:
    """Return each group's lag, in order of topic and partition. Each log is read once."""

    async def places_of(group: Listing) -> _Places:
        store, subscribed = Groups(ring), []
        if group.members and group.protocol_type == PROTOCOL_TYPE:
            subscribed = (await store.run(group.group_id, ReadTopics())).topics
        offsets = (await store.committed(group.group_id)).offsets
        return _Places(offsets, list(filter(is_valid_name, subscribed)))

    def names_in(places: _Places) -> list[str]:
        names = dict.fromkeys((*places.subscribed, *(at.topic for at in places.offsets)))
        return sorted(name for name in names if only_topic in ("", name))

    async def bounds_of(name: str) -> _Bounds | None:
        topic = tables.all().get(name) or (await read_topics(ring, [name])).get(name)
        if topic is None:
            return None
        keys = [topic.log_key(number) for number in range(topic.partitions)]
        return _Bounds(topic, await describe_logs(ring, tables, keys))

    def compare(places: _Places) -> list[Lag] | AnelError:
        lags: list[Lag] = []
        for name in names_in(places):
            if isinstance(found := bounds[name], AnelError):
                return found
            lags += _lags_in(found, places) if found else ()
        return lags

    of_groups = await for_each(ring, groups, places_of)
    known = (each for each in of_groups if isinstance(each, _Places))
    names = list(dict.fromkeys(name for places in known for name in names_in(places)))
    bounds = dict(zip(names, await for_each(ring, names, bounds_of), strict=True))
    results = []
    for places in of_groups:
        results.append(places if isinstance(places, AnelError) else compare(places))
        await ring.let_others_run()
    return results


def _lags_in(bounds: _Bounds, places: _Places) -> list[Lag]:
    """Return the lag in each partition; nothing if the topic was re-created since the group read."""
    topic, lags = bounds.topic, []
    for number, log in enumerate(bounds.logs):
        offset = places.offsets.get(TopicPartition(topic.name, number))
        committed = offset.offset if offset and offset.topic_id == topic.id else None
        lags.append(Lag(topic.name, number, committed, log.start, log.end))
    has_commits = any(each.committed is not None for each in lags)
    return lags if has_commits or topic.name in places.subscribed else []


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
    figures: list[Figure] = []
    for some in batched(groups, _GROUPS_AT_ONCE, strict=False):
        found = await lags_of(ring, tables, some)
        for group, lags in zip(some, found, strict=True):
            figures += _figures_of(group, lags, tables)
            await ring.let_others_run()
    return figures


def _figures_of(
    group: Listing, lags: list[Lag] | AnelError, tables: TableTopics
) -> Iterator[Figure]:
    name, needs = group.group_id, [(Permission.DESCRIBE, Kind.GROUP.path(group.group_id))]
    if isinstance(lags, AnelError):
        yield Figure("anel_consumer_members", (name,), None, needs)
        return
    yield Figure("anel_consumer_members", (name,), group.members, needs)
    for topic, partitions in groupby(lags, attrgetter("topic")):
        in_topic = list(partitions)
        of_topic = [(Permission.DESCRIBE, Kind.KAFKA_TOPIC.path(topic))]
        of_topic += tables.needs(tables.all()[topic]) if topic in tables.all() else []
        labels, total = (name, topic), sum(each.offsets for each in in_topic)
        yield Figure("anel_consumer_lag", labels, total, needs + of_topic)
        if guessed := uncommitted(in_topic):
            yield Figure("anel_consumer_uncommitted_lag", labels, guessed, needs + of_topic)
