"""Clients of the ring, and what the tests store in."""

import boto3
import pytest
from redis import Redis


@pytest.fixture
def redis_url(anel_ring):
    return anel_ring.nodes[0].url("resp")


@pytest.fixture
def redis(redis_url):
    with Redis.from_url(redis_url) as client:
        yield client


@pytest.fixture
def create_table(anel_aws):
    def create(name, *keys):
        return boto3.resource("dynamodb").create_table(
            TableName=name,
            KeySchema=[
                {"AttributeName": key, "KeyType": kind}
                for key, kind in zip(keys, ("HASH", "RANGE"), strict=False)
            ],
            AttributeDefinitions=[{"AttributeName": key, "AttributeType": "S"} for key in keys],
            BillingMode="PAY_PER_REQUEST",
        )

    return create


@pytest.fixture
def s3(anel_aws):
    client = boto3.client("s3")
    client.create_bucket(Bucket="club")
    return client
