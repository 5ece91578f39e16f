"""How far a group is behind its topics, for dashboards. It needs no open door."""

from typing import NamedTuple

from anel.doors.kafka.groups.store import Groups
from anel.doors.kafka.logs import commands
from anel.doors.kafka.logs.access import log_program
from anel.doors.kafka.topics.catalog import read_topics
from anel.doors.kit.ring import Ring
from anel.errors import AnelError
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
    offsets = [
        each
        for at, each in sorted(committed.items())
        if at.topic in topics and topics[at.topic].id == each.topic_id
    ]
    found = []
    for first in range(0, len(offsets), KAFKA_PARTITIONS_AT_ONCE):
        some = offsets[first : first + KAFKA_PARTITIONS_AT_ONCE]
        keys = [topics[each.at.topic].log_key(each.at.partition) for each in some]
        programs = [log_program(ring.backend, key, [commands.Describe()]) for key in keys]
        for each, answer in zip(some, await ring.run_all(programs), strict=True):
            if isinstance(answer, AnelError):
                raise answer
            end = commands.decode_reply(commands.split_replies(answer)[0]).end
            found.append(Lag(*each.at, each.offset, end))
    return found
