"""Checks, creates and compares the declared Kafka topics."""

from collections.abc import Iterator
from functools import partial

from msgspec.structs import replace

from anel.config import NodeConfig
from anel.config.declaration import Declaration, as_texts
from anel.doors.kafka.apis.protections import check_protections, note_protections
from anel.doors.kafka.broker import Broker
from anel.doors.kafka.errors import Code, KafkaError
from anel.doors.kafka.topics.table_topics import is_table_name, read_only
from anel.doors.kafka.topics.topic import Topic, check_name, checked_settings
from anel.doors.kit.declared import changed_values
from anel.doors.kit.door import Difference, Wanted
from anel.errors import ConfigurationError, InvalidRequest


def wanted(declaration: Declaration, config: NodeConfig) -> Iterator[Wanted]:
    """Implement `anel.registry.Door.declared`."""
    for name, topic in declaration.kafka_topic.items():
        partitions = topic.partitions or config.kafka.partitions
        try:
            _check_name(name)
            settings = checked_settings(as_texts(topic.settings))
        except KafkaError as error:
            raise ConfigurationError(f"the declared Kafka topic {name}: {error}") from error
        yield Wanted(
            f"Kafka topic {name}",
            partial(_create, name, partitions, settings),
            partial(_compare, name, topic.partitions, settings),
        )


def _check_name(name: str) -> None:
    check_name(name)
    if is_table_name(name):
        raise read_only()


async def _create(name: str, partitions: int, settings: dict[str, str], broker: Broker) -> bool:
    broker.check_ring()
    try:
        if await broker.topics.find([name], fresh=True):
            return False
        check_protections(broker, broker.topics.draft(name, partitions, settings))
        note_protections(
            broker, await broker.topics.create(name, partitions, settings), settings
        )
    except KafkaError as error:
        if error.code != Code.TOPIC_ALREADY_EXISTS:
            raise InvalidRequest(str(error)) from error
        return False
    return True


async def _compare(
    name: str, partitions: int, settings: dict[str, str], broker: Broker
) -> list[Difference] | None:
    topic = (await broker.topics.find([name], fresh=True)).get(name)
    if topic is None:
        return None
    alter = partial(_alter, name, partitions, settings, broker)
    texts = changed_values({each: topic.setting(each) for each in settings}, settings)
    found = [Difference(" and ".join(texts.values()), alter)] if texts else []
    if partitions not in (0, topic.partitions):
        advice = "you would have to delete the topic with its records"
        text = f"its number of partitions is {topic.partitions}, not {partitions}"
        found.append(Difference(text, alter if partitions > topic.partitions else advice))
    return found


async def _alter(name: str, partitions: int, settings: dict[str, str], broker: Broker) -> None:
    def changed(topic: Topic) -> Topic:
        joined = topic.with_settings(checked_settings(topic.own_settings | settings))
        check_protections(broker, joined, topic)
        return replace(joined, partitions=max(partitions, topic.partitions))

    try:
        note_protections(broker, await broker.topics.change(name, changed), settings)
    except KafkaError as error:
        raise InvalidRequest(str(error)) from error
