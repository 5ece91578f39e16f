"""Reads all that a ring holds for a service, through clients of its own."""

from collections.abc import Callable, Collection, Iterator
from importlib import import_module
from typing import Any, NamedTuple

from anel.testing.local_node import LocalNode
from anel.testing.races.hooks import unnoted
from anel.testing.races.requests import Request
from anel.testing.races.values import Plain, plain

_OBJECT_BYTES_MAX = 1 << 20  # A larger object is compared by its size.
_MESSAGES_MAX = 10  # What one receive returns. A longer queue is compared by its length.
_REDIS_READS: dict[bytes, Callable[[Any, bytes], Any]] = {
    b"string": lambda redis, key: redis.get(key),
    b"hash": lambda redis, key: redis.hgetall(key),
    b"list": lambda redis, key: redis.lrange(key, 0, -1),
    b"set": lambda redis, key: sorted(redis.smembers(key)),
    b"zset": lambda redis, key: dict(redis.zrange(key, 0, -1, withscores=True)),
    b"stream": lambda redis, key: [entry for _, entry in redis.xrange(key)],
}


class Fact(NamedTuple):
    """Something that is stored, as in "the table stock" and one of its items.

    Attributes:
        is_remark: The value is no data, but words about it, such as "an expiry".
    """

    place: str
    value: Plain
    is_remark: bool = False


class Stores:
    """The databases, regions and keyspaces of rings that the requests of one run have reached."""

    def __init__(self, aws_clients: dict[tuple[str, ...], Any]) -> None:
        self._aws_clients = aws_clients
        self._reached: dict[tuple[str, object], tuple[Request, LocalNode]] = {}

    def note(self, request: Request, node: LocalNode) -> None:
        if request.service == "redis":
            scope = request.client.connection_pool.connection_kwargs.get("db") or 0
        elif request.service == "cql":
            assert isinstance(request.content, dict)
            scope = request.content["in"]
        else:
            scope = request.client.meta.region_name
        self._reached[request.service, str(scope)] = request, node

    def read(self, services: Collection[str]) -> list[Fact]:
        facts: list[Fact] = []
        with unnoted():
            for (service, scope), (request, node) in list(self._reached.items()):
                if service not in services:
                    continue
                if service == "redis":
                    facts += _keys(request.client, node)
                elif service == "cql":
                    facts += _rows(request.client, str(scope))
                elif service in _AWS_READS:
                    facts += _AWS_READS[service](
                        self._aws(service, str(scope), node.url("aws"))
                    )
        return facts

    def _aws(self, service: str, region: str, url: str) -> Any:
        if (service, region, url) not in self._aws_clients:
            session = self._aws_clients.setdefault(
                (), import_module("botocore.session").Session()
            )
            self._aws_clients[service, region, url] = session.create_client(
                service,
                region,
                endpoint_url=url,
                aws_access_key_id="anel",
                aws_secret_access_key="anel",
                config=import_module("botocore.config").Config(proxies={}),
            )
        return self._aws_clients[service, region, url]


def _keys(used: Any, node: LocalNode) -> Iterator[Fact]:
    settings = used.connection_pool.connection_kwargs
    own = {name: settings[name] for name in ("db", "username", "password") if name in settings}
    is_valkey = any(each.__module__.startswith("valkey") for each in type(used).__mro__)
    module = import_module("valkey.client" if is_valkey else "redis.client")
    host, port = node.address("resp")
    redis = (module.Valkey if is_valkey else module.Redis)(host, port, **own)
    try:
        for key in sorted(redis.keys()):
            kind, ttl = redis.pipeline(transaction=False).type(key).ttl(key).execute()
            value = _REDIS_READS[kind](redis, key) if kind in _REDIS_READS else redis.dump(key)
            place = f"the key {key.decode(errors='replace')}"
            yield Fact(place, plain(value))
            if ttl is not None and ttl >= 0:
                yield Fact(place, "an expiry", is_remark=True)
    finally:
        redis.connection_pool.disconnect()


def _rows(session: Any, keyspace: str) -> Iterator[Fact]:
    tables = "SELECT table_name FROM system_schema.tables WHERE keyspace_name = %s"
    for row in session.execute(tables, [keyspace]):
        (table,) = row.values() if isinstance(row, dict) else row
        for each in session.execute(f'SELECT * FROM "{keyspace}"."{table}"'):
            yield Fact(f"the table {table}", plain(each))


def _pages(client: Any, operation: str, name: str, **parameters: str) -> Iterator[Any]:
    for page in client.get_paginator(operation).paginate(**parameters):
        yield from page.get(name, ())


def _items(dynamodb: Any) -> Iterator[Fact]:
    for table in _pages(dynamodb, "list_tables", "TableNames"):
        for item in _pages(dynamodb, "scan", "Items", TableName=table):
            yield Fact(f"the table {table}", plain(item))


def _objects(s3: Any) -> Iterator[Fact]:
    for bucket in (each["Name"] for each in s3.list_buckets()["Buckets"]):
        for each in _pages(s3, "list_objects_v2", "Contents", Bucket=bucket):
            content = f"{each['Size']} bytes"
            if each["Size"] <= _OBJECT_BYTES_MAX:
                content = s3.get_object(Bucket=bucket, Key=each["Key"])["Body"].read()
            yield Fact(f"the object {bucket}/{each['Key']}", plain(content))


def _messages(sqs: Any) -> Iterator[Fact]:
    for url in _pages(sqs, "list_queues", "QueueUrls"):
        place = f"the queue {url.rpartition('/')[2]}"
        attributes = sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["All"])[
            "Attributes"
        ]
        waiting, *hidden = (
            int(attributes[f"ApproximateNumberOfMessages{state}"])
            for state in ("", "NotVisible", "Delayed")
        )
        count = waiting + sum(hidden)
        yield Fact(place, f"{count} message{'' if count == 1 else 's'}", is_remark=True)
        if 0 < waiting <= _MESSAGES_MAX and not url.endswith(".fifo"):
            answer = sqs.receive_message(
                QueueUrl=url, MaxNumberOfMessages=_MESSAGES_MAX, VisibilityTimeout=0
            )
            yield from (Fact(place, plain(each["Body"])) for each in answer.get("Messages", ()))


_AWS_READS = {"dynamodb": _items, "s3": _objects, "sqs": _messages}
