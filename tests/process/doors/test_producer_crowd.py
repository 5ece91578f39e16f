"""Kafka's producers that send more at once than the client buffers hold wait, and lose nothing."""

import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

from confluent_kafka import Producer

from anel.doors.kafka import opening, request_pool
from anel.doors.kafka.broker import Broker
from anel.testing import cluster
from tests.kit.kafka import TIMEOUT_S, Wire, batch
from tests.process.kit.live_ring import LONG_NODE_TIMEOUTS, metric, started
from tests.process.kit.waiting import wait_until

BUFFER_BYTES = 8 << 20
PRODUCERS, RECORDS, VALUE_BYTES = 60, 2, 400_000
STALLED, STALLED_BYTES = 5, 900_000  # Together they keep the pool crowded.


def test_a_crowd_of_producers_without_acks_loses_nothing_beside_stalled_ones(tmp_path):
    variables = LONG_NODE_TIMEOUTS | {"ANEL_LIMITS_CLIENT_BUFFER_BYTES": str(BUFFER_BYTES)}
    with started(tmp_path / "ring", 1, variables=variables) as up, ExitStack() as stack:
        address = ("127.0.0.1", up.port(0, "kafka"))
        wire = stack.enter_context(Wire(address))
        topic = wire.create()
        for _ in range(STALLED):
            size = (STALLED_BYTES + 1).to_bytes(4)
            stack.enter_context(Wire(address)).socket.sendall(size + bytes(STALLED_BYTES))
        settings = {"bootstrap.servers": "{}:{}".format(*address), "acks": 0}
        producers = [Producer(settings) for _ in range(PRODUCERS)]
        for producer in producers:
            producer.list_topics(topic, TIMEOUT_S)

        def produce(producer):
            for _ in range(RECORDS):
                producer.produce(topic, os.urandom(VALUE_BYTES))
            return producer.flush(TIMEOUT_S)

        def closed():
            return metric(up, 0, "anel_client_buffers_relieved_total")

        with ThreadPoolExecutor(PRODUCERS) as threads:
            assert not any(threads.map(produce, producers))
        wait_until(lambda: closed() or wire.bounds(topic) == (0, PRODUCERS * RECORDS))
        assert closed() == 0


def test_a_batch_whose_client_leaves_while_it_waits_for_memory_is_dropped(monkeypatch):
    monkeypatch.setattr(request_pool, "KAFKA_RESERVATION_LOOK_MS", 1_000 * TIMEOUT_S)
    monkeypatch.setattr(request_pool, "ADMISSION_OVERDUE_MS", 0)
    brokers = []

    def small_broker(host):
        brokers.append(broker := Broker(host))
        broker.pool = request_pool.RequestPool(host.backend, BUFFER_BYTES)
        return broker

    monkeypatch.setattr(opening, "Broker", small_broker)
    with cluster(1) as ring, ExitStack() as stack:
        address = ring.nodes[0].address("kafka")
        wire, slow, impatient = (stack.enter_context(Wire(address)) for _ in range(3))
        topic, (broker,) = wire.create(), brokers
        slow.socket.sendall(BUFFER_BYTES.to_bytes(4) + bytes(BUFFER_BYTES * 5 // 8))
        wait_until(lambda: broker.pool._reserved)
        impatient.send_produce(topic, batch(bytes(40_000)))
        impatient.close()
        wait_until(lambda: broker.pool._waiting)
        wire.append(topic, b"later")
        slow.close()
        wait_until(lambda: broker.admission.dropped or wire.bounds(topic) != (0, 1))
        assert wire.bounds(topic) == (0, 1)
