"""Opens the Kafka door, and lists the requests that it serves."""

from functools import partial

from anel.doors.kafka.apis import (
    acls,
    configs,
    fetch,
    inventory,
    metadata,
    offsets,
    produce,
    producers,
    sasl,
    topics,
)
from anel.doors.kafka.apis.groups import (
    admin_requests,
    consumer_requests,
    member_requests,
    offset_requests,
)
from anel.doors.kafka.apis.transactions import admin_requests as transaction_admin_requests
from anel.doors.kafka.apis.transactions import requests as transaction_requests
from anel.doors.kafka.broker import Broker
from anel.doors.kafka.cluster import DOOR
from anel.doors.kafka.session import KafkaSession
from anel.doors.kit.door import Host, OpenDoor
from anel.limits import KAFKA_CONNECTIONS_MAX
from anel.registry import DOORS

HANDLERS = [
    *metadata.HANDLERS,
    *sasl.HANDLERS,
    *produce.HANDLERS,
    *producers.HANDLERS,
    *fetch.HANDLERS,
    *offsets.HANDLERS,
    *topics.HANDLERS,
    *configs.HANDLERS,
    *inventory.HANDLERS,
    *acls.HANDLERS,
    *member_requests.HANDLERS,
    *consumer_requests.HANDLERS,
    *offset_requests.HANDLERS,
    *admin_requests.HANDLERS,
    *transaction_requests.HANDLERS,
    *transaction_admin_requests.HANDLERS,
]


def open_door(host: Host) -> OpenDoor:
    broker = Broker(host)
    broker.handlers = {handler.api.key: handler for handler in HANDLERS}
    return OpenDoor(
        session=partial(KafkaSession, broker),
        session_at=partial(KafkaSession, broker),
        connections_max=KAFKA_CONNECTIONS_MAX,
        sizes_reads=True,
        admissions=(broker.admission,),
        measures=lambda: [(name, "", broker.counts[name]) for name in DOORS[DOOR].metrics],
        sources=broker,
        shared=broker,
    )
