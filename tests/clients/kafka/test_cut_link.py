"""Clients leave a broker that is alive, but does not reach the leader of its Raft group."""

from contextlib import closing, suppress

from confluent_kafka import Consumer, KafkaException, Producer
from confluent_kafka.admin import AdminClient

from anel.doors.kafka.groups.apis import FIND_COORDINATOR
from anel.testing.local_ring import LocalRing
from tests.kit.kafka import Wire
from tests.process.kit.waiting import wait_until

PATIENCE_S = 60


def test_clients_go_on_while_the_preferred_broker_is_cut_from_the_leader():
    def leaders():
        return [index for index in others if ring.nodes[index].server.node.groups.led]

    def is_known_as_detoured():
        views = [each.server.node for each in ring.nodes]
        return all(each.health.is_detoured(ring.nodes[preferred].id) for each in views)

    def relay(value):
        producer.produce("t", value, partition=0)
        assert not producer.flush(PATIENCE_S)
        message = consumer.poll(PATIENCE_S)
        assert message.value() == value
        wait_until(lambda: commit(message))

    def commit(message):
        with suppress(KafkaException):
            return not consumer.commit(message, asynchronous=False)[0].error

    with LocalRing(3, durability="none") as ring:
        with Wire(ring.nodes[0].address("kafka")) as wire:
            wait_until(lambda: wire.describe("t", creates=True)["partitions"])
            preferred = wire.ask(FIND_COORDINATOR, 3, key="g")["node_id"]
        others = {0, 1, 2} - {preferred}
        address = "{}:{}".format(*ring.nodes[preferred].address("kafka"))
        options = {"bootstrap.servers": address, "log_level": 0}
        producer, admin = Producer(options | {"enable.idempotence": True}), AdminClient(options)
        reader = {"group.id": "g", "auto.offset.reset": "earliest", "enable.auto.commit": False}
        with closing(Consumer(options | reader)) as consumer:
            consumer.subscribe(["t"])
            relay(b"before")
            ring.partition({preferred}, others)
            ring.partition({preferred}, wait_until(lambda: ring.call(leaders)))
            try:
                wait_until(lambda: ring.call(is_known_as_detoured))
                relay(b"after")
                admin.list_topics(timeout=PATIENCE_S)
                listed = admin.list_consumer_groups().result(PATIENCE_S)
                assert [group.group_id for group in listed.valid] == ["g"]
            finally:
                ring.heal()
