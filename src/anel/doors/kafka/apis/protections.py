"""Refuses the requests for a safer topic than the ring provides."""

from collections.abc import Collection

from anel.doors.kafka.broker import Broker
from anel.doors.kafka.errors import Code, KafkaError
from anel.doors.kafka.topics.topic import Topic
from anel.notices import Notice

_SYNCS_ALWAYS = {"flush.messages": "1", "flush.ms": "0"}


def check_copies(broker: Broker, wanted: int) -> None:
    """Refuse new partitions that would get fewer copies than were asked for."""
    if wanted > (copies := broker.cluster().copies):
        raise KafkaError(
            Code.INVALID_REPLICATION_FACTOR,
            f"the replication factor of all topics is {copies}, not {wanted}: ask for -1, or "
            "raise that of anel_kafka with `anel keyspace alter`",
        )


def check_protections(broker: Broker, topic: Topic, old: Topic | None = None) -> None:
    """Refuse settings that promise a safer write, except those that the topic already has."""
    new = [
        name for name in topic.settings if not old or topic.setting(name) != old.setting(name)
    ]
    if "min.insync.replicas" in new:
        wanted, copies = topic.setting("min.insync.replicas"), broker.cluster().copies
        majority = copies // 2 + 1
        if topic.wants_more_than_majority(copies):
            raise KafkaError(
                Code.INVALID_CONFIG,
                f"min.insync.replicas is {wanted}, but a write waits for {majority} of the "
                f"{copies} copies: lower it, or give anel_kafka more with `anel keyspace alter`",
            )
    if broker.backend.logins.passwords == "required" and _lacks_fsync(broker, topic, new):
        raise KafkaError(
            Code.INVALID_CONFIG,
            "flush.messages=1 and flush.ms=0 ask for an fsync that this node does not wait for: "
            'omit them, or set durability = "group" on every node',
        )


def note_protections(broker: Broker, topic: Topic, given: Collection[str]) -> None:
    """Record a notice if a request has asked for an fsync that `check_protections` let pass."""
    if _lacks_fsync(broker, topic, given):
        broker.backend.notices.give(Notice.KAFKA_FLUSH, topic.name)


def _lacks_fsync(broker: Broker, topic: Topic, names: Collection[str]) -> bool:
    return not broker.backend.waits_for_fsync and any(
        name in names and topic.setting(name) == value for name, value in _SYNCS_ALWAYS.items()
    )
