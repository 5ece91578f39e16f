"""confluent-kafka produces jobs, and consumes them in a group."""

import os

import jobs
from confluent_kafka import Consumer, KafkaException, Producer

options = {
    "bootstrap.servers": ",".join(f"{host}:{os.environ['KAFKA_PORT']}" for host in jobs.HOSTS),
    "security.protocol": "SASL_SSL",
    "ssl.ca.location": jobs.AUTHORITY,
    "sasl.mechanism": "PLAIN",
    "sasl.username": jobs.LOGIN["username"],
    "sasl.password": jobs.LOGIN["password"],
    "socket.timeout.ms": 10_000,
    "socket.connection.setup.timeout.ms": 5_000,
}
producer = Producer(options | {"enable.idempotence": True})
consumer = Consumer(options | {"group.id": jobs.QUEUE, "auto.offset.reset": "earliest"})
consumer.subscribe([jobs.QUEUE])


def send(number):
    errors = []
    producer.produce(jobs.QUEUE, str(number), on_delivery=lambda error, _: errors.append(error))
    producer.flush()
    if errors != [None]:
        raise KafkaException(*errors)


jobs.run(send, lambda: [each.value() for each in consumer.consume(100, 1) if not each.error()])
