"""Checks and creates the declared Kafka topics."""

from collections.abc import Iterator
from functools import partial

from anel.config import NodeConfig
from anel.config.declaration import Declaration, as_texts
from anel.doors.kafka.broker import Broker
from anel.doors.kafka.errors import Code, KafkaError
from anel.doors.kafka.topics.table_topics import is_table_name, read_only
from anel.doors.kafka.topics.topic import check_name, checked_settings
from anel.doors.kit.door import Wanted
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
        yield Wanted(f"Kafka topic {name}", partial(_create, name, partitions, settings))


def _check_name(name: str) -> None:
    check_name(name)
    if is_table_name(name):
        raise read_only()


async def _create(name: str, partitions: int, settings: dict[str, str], broker: Broker) -> bool:
    broker.check_ring()
    try:
        if await broker.topics.find([name], fresh=True):
            return False
        await broker.topics.create(name, partitions, settings)
    except KafkaError as error:
        if error.code != Code.TOPIC_ALREADY_EXISTS:
            raise InvalidRequest(str(error)) from error
        return False
    return True
