"""How far a group is behind its topics, for dashboards. It needs no open door."""

from collections import Counter
from collections.abc import Iterator, Sequence
from functools import partial
from typing import NamedTuple

from anel.doors.kafka.groups.commands import Offset
from anel.doors.kafka.groups.store import Groups, Listing
from anel.doors.kafka.logs import commands
from anel.doors.kafka.logs.access import is_table_key, run_command
from anel.doors.kafka.topics.catalog import read_topics
from anel.doors.kafka.topics.table_topics import TableTopics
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
    [lags] = await _lags_of(ring, TableTopics(ring), [group_id])
    if isinstance(lags, AnelError):
        raise lags
    return lags


async def _lags_of(
    ring: Ring, tables: TableTopics, group_ids: Sequence[str]
) -> list[list[Lag] | AnelError]:
    """Read the offsets of some groups, and then each of their topics and logs once."""
    wanted: dict[tuple[str, bytes], set[int]] = {}  # Partitions, by their topic's name and id.

    async def offsets_of(group_id: str) -> list[Offset]:
        committed = (await Groups(ring).committed(group_id)).offsets
        offsets = [each for _, each in sorted(committed.items())]
        for each in offsets:
            wanted.setdefault((each.at.topic, each.topic_id), set()).add(each.at.partition)
        return offsets

    async def ends_of(name_and_id: tuple[str, bytes]) -> dict[int, int]:
        name, topic_id = name_and_id
        topic = tables.all().get(name) or (await read_topics(ring, [name])).get(name)
        if topic is None or topic.id != topic_id:
            return {}
        partitions = sorted(wanted[name_and_id])
        logs = await describe_logs(ring, tables, list(map(topic.log_key, partitions)))
        return {number: log.end for number, log in zip(partitions, logs, strict=True)}

    def compare(offsets: list[Offset]) -> list[Lag] | AnelError:
        lags = []
        for each in offsets:
            found = ends[each.at.topic, each.topic_id]
            if isinstance(found, AnelError):
                return found
            if found:
                lags.append(Lag(*each.at, each.offset, found[each.at.partition]))
        return lags

    committed = await for_each(ring, group_ids, offsets_of)
    ends = dict(zip(wanted, await for_each(ring, list(wanted), ends_of), strict=True))
    results = []
    for offsets in committed:
        results.append(offsets if isinstance(offsets, AnelError) else compare(offsets))
        await ring.let_others_run()
    return results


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
    for start in range(0, len(groups), _GROUPS_AT_ONCE):
        some = groups[start : start + _GROUPS_AT_ONCE]
        found = await _lags_of(ring, tables, [each.group_id for each in some])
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
    by_topic = Counter[str]()
    for lag in lags:
        by_topic[lag.topic] += lag.offsets
    for topic, offsets in by_topic.items():
        of_topic = [(Permission.DESCRIBE, Kind.KAFKA_TOPIC.path(topic))]
        of_topic += tables.needs(tables.all()[topic]) if topic in tables.all() else []
        yield Figure("anel_consumer_lag", (name, topic), offsets, needs + of_topic)
