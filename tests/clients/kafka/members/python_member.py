"""A producer or a member of a group, with one of Python's clients; see `test_group_clients.py`.

    python_member.py CLIENT produce|transact BROKERS TOPIC     sends the lines of its input
    python_member.py CLIENT consume BROKERS TOPIC              prints values until SIGTERM
    python_member.py CLIENT relay BROKERS TOPIC                copies to TOPIC-copy, exactly once
    python_member.py CLIENT watch[-pattern|-classic] BROKERS TOPIC   see `watch`

Lines are spread over six partitions. `transact` first sends them in a transaction that it aborts.
The group and the transactional id have the topic's name. Intervals are short so that the test is;
all else is the default.
"""

import asyncio
import signal
import sys
import threading
import time

PARTITIONS = 6
QUICK = {"heartbeat_interval_ms": 200, "auto_commit_interval_ms": 200}
READING = {"auto_offset_reset": "earliest", "isolation_level": "read_committed", **QUICK}
RELAYING = READING | {"enable_auto_commit": False, "session_timeout_ms": 120_000}
stopped = threading.Event()


def kafka_python(action, brokers, topic, values):
    import kafka

    if action == "consume":
        consumer = kafka.KafkaConsumer(
            topic, bootstrap_servers=brokers, group_id=topic, **READING
        )
        # A leader that assigns before it knows the partitions can hang (docs/howto/troubleshoot.md).
        consumer.partitions_for_topic(topic)
        while not stopped.is_set():
            for records in consumer.poll(200).values():
                for record in records:
                    print(record.value.decode(), flush=True)
        consumer.close()
        return

    if action == "relay":
        consumer = kafka.KafkaConsumer(
            topic, bootstrap_servers=brokers, group_id=topic, **RELAYING
        )
        consumer.partitions_for_topic(topic)
        # A timeout ends its transaction, and on a busy machine the tests' nodes wait for 36 s.
        producer = kafka.KafkaProducer(
            bootstrap_servers=brokers, transactional_id=topic, request_timeout_ms=60_000
        )
        producer.init_transactions()
        for record in consumer:
            producer.begin_transaction()
            producer.send(f"{topic}-copy", record.value, partition=record.partition).get()
            position = kafka.OffsetAndMetadata(record.offset + 1, "", record.leader_epoch)
            offsets = {kafka.TopicPartition(topic, record.partition): position}
            producer.send_offsets_to_transaction(offsets, topic)
            producer.commit_transaction()

    def send():
        for sent in [producer.send(topic, value, partition=at) for at, value in values]:
            sent.get()

    if action == "produce":
        producer = kafka.KafkaProducer(bootstrap_servers=brokers)
        send()
    else:
        producer = kafka.KafkaProducer(bootstrap_servers=brokers, transactional_id=topic)
        producer.init_transactions()
        for end in (producer.abort_transaction, producer.commit_transaction):
            producer.begin_transaction()
            send()
            end()
    producer.close()


async def aiokafka(action, brokers, topic, values):
    from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition

    if action == "consume":
        consumer = AIOKafkaConsumer(topic, bootstrap_servers=brokers, group_id=topic, **READING)
        async with consumer:
            while not stopped.is_set():
                for records in (await consumer.getmany(timeout_ms=200)).values():
                    for record in records:
                        print(record.value.decode(), flush=True)
        return

    if action == "relay":
        consumer = AIOKafkaConsumer(
            topic, bootstrap_servers=brokers, group_id=topic, **RELAYING
        )
        producer = AIOKafkaProducer(bootstrap_servers=brokers, transactional_id=topic)
        async with consumer, producer:
            async for record in consumer:
                async with producer.transaction():
                    at = record.partition
                    await producer.send_and_wait(f"{topic}-copy", record.value, partition=at)
                    offsets = {TopicPartition(topic, at): record.offset + 1}
                    await producer.send_offsets_to_transaction(offsets, topic)

    async def send():
        await asyncio.gather(*[await producer.send(topic, v, partition=at) for at, v in values])

    name = topic if action == "transact" else None
    async with AIOKafkaProducer(bootstrap_servers=brokers, transactional_id=name) as producer:
        if action == "produce":
            await send()
            return
        for end in (producer.abort_transaction, producer.commit_transaction):
            await producer.begin_transaction()
            await send()
            await end()


def confluent_kafka(action, brokers, topic, values):
    from confluent_kafka import Consumer, Producer

    config = {"bootstrap.servers": brokers}
    if action == "consume":
        config |= {name.replace("_", "."): value for name, value in READING.items()}
        config |= {"group.id": topic, "partition.assignment.strategy": "cooperative-sticky"}
        consumer = Consumer(config)
        consumer.subscribe([topic])
        while not stopped.is_set():
            if (record := consumer.poll(0.2)) is not None:
                assert not record.error(), record.error()
                print(record.value().decode(), flush=True)
        consumer.close()
        return

    if action == "relay":
        reading = {name.replace("_", "."): value for name, value in RELAYING.items()}
        consumer = Consumer(config | reading | {"group.id": topic})
        consumer.subscribe([topic])
        producer = Producer(config | {"transactional.id": topic})
        producer.init_transactions()
        while True:
            record = consumer.poll()
            assert not record.error(), record.error()
            producer.begin_transaction()
            producer.produce(f"{topic}-copy", record.value(), partition=record.partition())
            offsets = consumer.position(consumer.assignment())
            producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata())
            producer.commit_transaction()

    def send():
        for at, value in values:
            producer.produce(topic, value, partition=at)
        assert producer.flush() == 0

    if action == "produce":
        producer = Producer(config)
        send()
        return
    producer = Producer(config | {"transactional.id": topic})
    producer.init_transactions()
    for end in (producer.abort_transaction, producer.commit_transaction):
        producer.begin_transaction()
        send()
        end()


def watch(action, brokers, topic):
    """Consume with librdkafka, and print each record and each change of the assignment.

    It uses the consumer protocol, unless the action says "classic".
    """
    from confluent_kafka import Consumer

    def report(kind):
        def changed(consumer, partitions):
            for each in partitions:
                print(kind, each.partition, time.monotonic_ns(), flush=True)

        return changed

    config = {"bootstrap.servers": brokers, "group.id": topic, "log_level": 0}
    config |= {"auto.offset.reset": "earliest", "auto.commit.interval.ms": 200}
    if action == "watch-classic":
        config |= {"partition.assignment.strategy": "cooperative-sticky"}
        config |= {"heartbeat.interval.ms": 200}
    else:
        config |= {"group.protocol": "consumer"}
    consumer = Consumer(config)
    consumer.subscribe(
        [f"^{topic}x*" if action == "watch-pattern" else topic],
        on_assign=report("assigned"),
        on_revoke=report("revoked"),
        on_lost=report("lost"),
    )
    while not stopped.is_set():
        if (record := consumer.poll(0.2)) is not None and not record.error():
            print("read", record.value().decode(), 0, flush=True)
    consumer.close()


def main(client, action, brokers, topic):
    lines = []
    if action.startswith(("consume", "watch")):
        signal.signal(signal.SIGTERM, lambda *_: stopped.set())
    elif action != "relay":
        lines = sys.stdin.buffer.read().splitlines()
    arguments = action, brokers, topic, [(n % PARTITIONS, line) for n, line in enumerate(lines)]
    if action.startswith("watch"):
        watch(action, brokers, topic)
    elif client == "aiokafka":
        asyncio.run(aiokafka(*arguments))
    else:
        {"kafka-python": kafka_python, "confluent-kafka": confluent_kafka}[client](*arguments)


if __name__ == "__main__":
    main(*sys.argv[1:])
