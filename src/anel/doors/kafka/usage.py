"""Kafka's topics in `anel top` (`anel.doors.kit.usage`)."""

from collections.abc import Mapping

from anel.data.schema.keyspace import Table
from anel.doors.kafka.broker import Broker
from anel.doors.kafka.groups.lag import describe_logs
from anel.doors.kafka.logs.access import LOGS, is_table_key
from anel.doors.kafka.topics.topic import Topic
from anel.doors.kit.console.table_survey import Stored
from anel.doors.kit.many_reads import for_each
from anel.doors.kit.usage import Place, Size, Usage, sizes_or_unknown
from anel.security.permissions import Kind


class TopicUsage(Usage):
    door: Broker
    _visible: list[Topic] | None = None

    async def place_of(self, table: Table, key: bytes) -> Place | None:
        if table.name != LOGS:
            return await super().place_of(table, key)
        partition = int.from_bytes(key[-4:], "big")
        topics = (each for each in await self._topics() if each.log_key(partition) == key)
        return next(
            (Place("topic", each.name, f"partition {partition}") for each in topics), None
        )

    def tables(self) -> list[Table]:
        return []

    async def sizes(self, stored: Mapping[bytes, Stored]) -> list[Size]:
        del stored
        # The changes of a table are stored with it.
        topics = [each for each in await self._topics() if not is_table_key(each.id)]
        found = await for_each(self.request.ring, topics, self._size)
        return sizes_or_unknown("topic", [each.name for each in topics], found)

    async def _topics(self) -> list[Topic]:
        if self._visible is None:
            self._visible = [
                each
                for name, each in (await self.door.topics.all()).items()
                if self.request.may_read(Kind.KAFKA_TOPIC.path(name))
            ]
        return self._visible

    async def _size(self, topic: Topic) -> Size:
        keys = [topic.log_key(number) for number in range(topic.partitions)]
        logs = await describe_logs(self.door.ring, self.door.tables, keys)
        return Size(
            "topic", topic.name, sum(each.checked().size_bytes for each in logs), "exact"
        )
