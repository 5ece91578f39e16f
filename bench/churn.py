"""A small live set keeps changing on a default ring: its folders, rows and memory must level off.

    python -m bench.churn [--minutes 40]

Each round sends, receives and deletes a message, sets a Redis key that expires, overwrites an item
and an object, and produces to a topic with a short retention. About 4 MiB are alive. The command
fails if a peak of the last quarter is more than a fifth above that of the second quarter.
"""

import argparse
import os
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import suppress
from itertools import count
from pathlib import Path
from typing import Any

import boto3
import redis
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from bench.processes import cpu_s, resident_mb
from bench.servers import Server, metric, ring

MIB = 1 << 20
ROUNDS_PER_S = 5
OBJECTS, OBJECT_BYTES = 32, 100_000
ITEMS = 200
LIFE_S = 60
SAMPLE_S = 5
GROWTH_MAX = 1.2
FIGURES = ("folder MiB", "rows", "resident MB")


def aws_client(server: Server, service: str) -> Any:
    host, port = server.aws[0]
    keys: dict[str, Any] = {"aws_access_key_id": "bench", "aws_secret_access_key": "bench"}
    return boto3.client(service, "us-east-1", endpoint_url=f"http://{host}:{port}", **keys)


def create_table(dynamodb: Any, name: str, id_type: str) -> None:
    """Create a DynamoDB table whose key is the attribute `id`."""
    dynamodb.create_table(
        TableName=name,
        BillingMode="PAY_PER_REQUEST",
        KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "id", "AttributeType": id_type}],
    )


def create_topic(
    server: Server, name: str, settings: dict[str, str]
) -> tuple[AdminClient, Producer]:
    """Create a topic with one partition, and return clients for it."""
    kafka: dict[str, Any] = {"bootstrap.servers": "{}:{}".format(*server.kafka[0])}
    admin = AdminClient(kafka)
    admin.create_topics([NewTopic(name, 1, config=settings)])[name].result()
    return admin, Producer(kafka)


def prepare(server: Server) -> Callable[[int], None]:
    """Create what the clients use, and return the function that runs one round."""
    sqs, s3, dynamodb = (aws_client(server, name) for name in ("sqs", "s3", "dynamodb"))
    queue = sqs.create_queue(QueueName="churn")["QueueUrl"]
    s3.create_bucket(Bucket="churn")
    create_table(dynamodb, "churn", "S")
    keys = redis.Redis(*server.addresses[0])
    _, producer = create_topic(server, "churn", {"retention.ms": str(1_000 * LIFE_S)})

    def run(number: int) -> None:
        value = os.urandom(500).hex()
        sqs.send_message(QueueUrl=queue, MessageBody=value)
        for message in sqs.receive_message(QueueUrl=queue).get("Messages", []):
            sqs.delete_message(QueueUrl=queue, ReceiptHandle=message["ReceiptHandle"])
        keys.set(f"key{number}", value, ex=LIFE_S)
        item = {"id": {"S": str(number % ITEMS)}, "value": {"S": value}}
        dynamodb.put_item(TableName="churn", Item=item)
        s3.put_object(Bucket="churn", Key=str(number % OBJECTS), Body=os.urandom(OBJECT_BYTES))
        producer.produce("churn", value.encode())
        producer.flush()

    return run


def folder_mib(folder: Path) -> float:
    size = 0
    for file in folder.rglob("*"):
        with suppress(FileNotFoundError):  # RocksDB removes files meanwhile.
            size += file.stat().st_size
    return size / MIB


def sample(server: Server, folder: Path) -> tuple[float, ...]:
    """Return the `FIGURES`, each of the node that has the most."""
    return (
        max(map(folder_mib, folder.glob("*/node*"))),
        max(metric(address, "anel_rows") for address in server.http),
        max(map(resident_mb, server.pids)),
    )


def peaks(samples: list[tuple[float, ...]]) -> tuple[float, ...]:
    return tuple(map(max, zip(*samples, strict=True)))


def churn(server: Server, folder: Path, minutes: int) -> list[tuple[float, ...]]:
    """Run the rounds, and return the peaks of each minute."""
    run, numbers, by_minute = prepare(server), count(), []
    due = time.monotonic()
    for minute in range(1, minutes + 1):
        samples, used_s = [], cpu_s(server.pids)
        for _ in range(60 // SAMPLE_S):
            for _ in range(SAMPLE_S * ROUNDS_PER_S):
                run(next(numbers))
                due += 1 / ROUNDS_PER_S
                time.sleep(max(0, due - time.monotonic()))
            samples.append(sample(server, folder))
        by_minute.append(peaks(samples))
        figures = (f"{x:,.0f} {name}" for x, name in zip(by_minute[-1], FIGURES, strict=True))
        cpu_ms = 1_000 * (cpu_s(server.pids) - used_s) / (60 * ROUNDS_PER_S)
        late_s = time.monotonic() - due
        print(
            f"minute {minute}: {', '.join(figures)}, {cpu_ms:.1f} ms of CPU a round, "
            f"{late_s:.0f} s late",
            flush=True,
        )
    return by_minute


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=int, default=40)
    minutes = parser.parse_args().minutes
    with tempfile.TemporaryDirectory() as name, ring(Path(name), 3, replication=3) as server:
        found = churn(server, Path(name), minutes)
    quarter = minutes // 4
    pairs = list(zip(peaks(found[quarter : 2 * quarter]), peaks(found[-quarter:]), strict=True))
    for figure, (early, late) in zip(FIGURES, pairs, strict=True):
        print(f"{figure}: {early:,.0f} in the second quarter, {late:,.0f} in the last")
    sys.exit(any(late > GROWTH_MAX * early for early, late in pairs))


if __name__ == "__main__":
    main()
