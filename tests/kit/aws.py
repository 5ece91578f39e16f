"""boto3 clients that can reach only the loopback endpoint they are given, and sample tables."""

import os
from contextlib import contextmanager
from functools import cache
from itertools import count
from unittest import mock
from urllib.parse import urlsplit

import boto3
import botocore.session
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError

ISOLATED = {
    "AWS_EC2_METADATA_DISABLED": "true",
    "AWS_CONFIG_FILE": os.devnull,
    "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
}
# No retries and no checks in the client: tests see the server's first answer.
CONFIG = Config(
    retries={"total_max_attempts": 1}, parameter_validation=False, proxies={}, read_timeout=30
)
_numbers = count()


@cache
def _models():
    return botocore.session.get_session().get_component("data_loader")


def new_session(key=("dummy", "dummy")):
    """Return a session that shares the models of the services, which are slow to read."""
    core = botocore.session.get_session()
    core.register_component("data_loader", _models())
    return boto3.Session(*key, region_name="us-east-1", botocore_session=core)


def connect(url, service="dynamodb", *, kind="client", key=("dummy", "dummy"), **options):
    """Return a client or a resource; `key` is an access key's id and secret."""
    assert urlsplit(url).hostname in ("127.0.0.1", "localhost")
    with mock.patch.dict(os.environ, ISOLATED):
        return getattr(new_session(key), kind)(
            service, endpoint_url=url, **{"config": CONFIG, **options}
        )


def key_schema(partition, sort=""):
    """Return a KeySchema; several attributes are separated by spaces."""
    return [
        {"AttributeName": name, "KeyType": kind}
        for kind, names in (("HASH", partition), ("RANGE", sort))
        for name in names.split()
    ]


def attribute_definitions(**types):
    return [{"AttributeName": name, "AttributeType": kind} for name, kind in types.items()]


def index(name, partition, sort="", projection="ALL", include=()):
    shown = {"ProjectionType": projection} | ({"NonKeyAttributes": include} if include else {})
    return {"IndexName": name, "KeySchema": key_schema(partition, sort), "Projection": shown}


def definition(name=None, *, types=None, **more):
    """Return CreateTable's parameters. The key is `p`, and `s` too if `types` has it."""
    types = types or {"p": "S"}
    return {
        "TableName": name or f"table{next(_numbers)}",
        "KeySchema": key_schema("p", "s" if "s" in types else ""),
        "AttributeDefinitions": attribute_definitions(**types),
        "BillingMode": "PAY_PER_REQUEST",
        **more,
    }


def create_table(client, name=None, **options):
    return client.create_table(**definition(name, **options))["TableDescription"]["TableName"]


def fill(client, table, items):
    for start in range(0, len(items), 25):
        puts = [{"PutRequest": {"Item": item}} for item in items[start : start + 25]]
        assert client.batch_write_item(RequestItems={table: puts})["UnprocessedItems"] == {}


def pages(call, **request):
    """Return all responses of a Query or a Scan."""
    found = [call(**request)]
    while "LastEvaluatedKey" in found[-1]:
        found.append(call(**request, ExclusiveStartKey=found[-1]["LastEvaluatedKey"]))
    return found


def all_items(call, **request):
    return [item for page in pages(call, **request) for item in page["Items"]]


@contextmanager
def refused(message="", code="ValidationException"):
    """Expect an error with this code, whose message contains `message`."""
    with pytest.raises(ClientError) as caught:
        yield caught
    error = caught.value.response["Error"]
    assert (error["Code"], message in error["Message"]) == (code, True), error
