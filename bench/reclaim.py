"""How soon a default ring frees the space of deleted data, without any command.

    python -m bench.reclaim [--mib 480]

Redis keys of two sizes, DynamoDB items, S3 objects and Kafka records get equal shares of the data.
Then two of every three are deleted. Whatever a store holds beyond the remaining values counts as not
yet free. The command fails unless nine tenths are free within fifteen minutes.
"""

import argparse
import os
import sys
import tempfile
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

import boto3
import redis
from botocore.config import Config
from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from anel.limits import MIB
from bench.servers import AWS_KEY, Server, ring

FREED_SHARE = 0.9
TIMEOUT_S = 15 * 60
SAMPLE_S = 15


class Kind(NamedTuple):
    """One kind of data: the size of its values, and how to write and delete them by number."""

    size_bytes: int
    put: Callable[[int, bytes], object]
    delete: Callable[[int], object]


def aws_client(server: Server, service: str) -> Any:
    host, port = server.aws[0]
    keys: dict[str, Any] = {"aws_access_key_id": AWS_KEY, "aws_secret_access_key": AWS_KEY}
    # boto3 would presign URLs with version 2, and MinIO refuses such a listing.
    config = Config(signature_version="s3v4") if service == "s3" else None
    url = f"http://{host}:{port}"
    return boto3.client(service, "us-east-1", endpoint_url=url, config=config, **keys)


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


def folder_mib(folder: Path) -> float:
    size = 0
    for file in folder.rglob("*"):
        with suppress(FileNotFoundError):  # RocksDB removes files meanwhile.
            size += file.stat().st_size
    return size / MIB


def kinds(server: Server) -> list[Kind]:
    s3, dynamodb = aws_client(server, "s3"), aws_client(server, "dynamodb")
    s3.create_bucket(Bucket="doomed")
    create_table(dynamodb, "doomed", "N")
    keys = redis.Redis(*server.addresses[0])
    admin, producer = create_topic(server, "doomed", {})
    trimmed = 0

    def produce(_: int, value: bytes) -> None:
        producer.produce("doomed", value)
        producer.flush()

    def trim(_: int) -> None:
        """Delete the oldest record, since a log can lose no other."""
        nonlocal trimmed
        trimmed += 1
        for future in admin.delete_records([TopicPartition("doomed", 0, trimmed)]).values():
            future.result()

    def item(number: int) -> dict[str, Any]:
        return {"id": {"N": str(number)}}

    return [
        Kind(16_384, lambda n, v: keys.set(f"small{n}", v), lambda n: keys.delete(f"small{n}")),
        Kind(MIB, lambda n, v: keys.set(f"large{n}", v), lambda n: keys.delete(f"large{n}")),
        Kind(
            200_000,  # Stored in Base64, which takes a third more.
            lambda n, v: dynamodb.put_item(
                TableName="doomed", Item=item(n) | {"v": {"B": v[:150_000]}}
            ),
            lambda n: dynamodb.delete_item(TableName="doomed", Key=item(n)),
        ),
        Kind(
            MIB,
            lambda n, v: s3.put_object(Bucket="doomed", Key=str(n), Body=v),
            lambda n: s3.delete_object(Bucket="doomed", Key=str(n)),
        ),
        Kind(500_000, produce, trim),
    ]


def run(server: Server, folder: Path, mib: int) -> bool:
    """Write and delete the data, and return whether its space came back in time."""

    def largest_mib() -> float:
        return max(map(folder_mib, folder.glob("*/node*/store")))

    all_kinds = kinds(server)
    counts = [(kind, mib * MIB // len(all_kinds) // kind.size_bytes) for kind in all_kinds]
    for kind, count in counts:
        for number in range(count):
            kind.put(number, os.urandom(kind.size_bytes))
    print(
        f"{mib} MiB were written, and the largest store has {largest_mib():.0f} MiB", flush=True
    )
    began = time.monotonic()
    live_mib = deleted_mib = 0.0
    for kind, count in counts:
        for number in range(count):
            if number % 3:
                kind.delete(number)
                deleted_mib += kind.size_bytes / MIB
            else:
                live_mib += kind.size_bytes / MIB
    while (seconds := time.monotonic() - began) < TIMEOUT_S:
        freed = 1 - ((size_mib := largest_mib()) - live_mib) / deleted_mib
        print(
            f"{seconds:.0f} s after the first deletion: {size_mib:.0f} MiB, {freed:.0%} free",
            flush=True,
        )
        if freed >= FREED_SHARE:
            return True
        time.sleep(SAMPLE_S)
    return False


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--mib", type=int, default=480)
    mib = parser.parse_args().mib
    with tempfile.TemporaryDirectory() as name, ring(Path(name), 3, replication=3) as server:
        is_in_time = run(server, Path(name), mib)
    sys.exit(not is_in_time)


if __name__ == "__main__":
    main()
