"""The wide requests of each door, and the data that they read.

A function here fills one server, and returns its requests. Each request checks its answer.
"""

import socket
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import replace
from functools import partial
from hashlib import shake_128
from itertools import count
from typing import Any, NamedTuple
from urllib.parse import urlsplit

from redis import Redis

from bench import cql_load, dynamodb_load
from bench.load import REPLY_WAIT_S
from bench.reclaim import aws_client
from bench.s3 import request
from bench.servers import Server

_WAIT_S = 6 * REPLY_WAIT_S
_QUORUM = b"\0\4\0"  # The level, and no flags.
_SET_ROWS = 60


class Request(NamedTuple):
    """One kind of request.

    Attributes:
        elements: The rows, items, keys or elements that it reads.
        send: Sends it to the node with this number.
    """

    what: str
    elements: int
    send: Callable[[int], object]


def _text(number: int) -> str:
    return shake_128(b"%d" % number).hexdigest(20)


def _batches(size: int, step: int) -> list[range]:
    return [range(size)[at : at + step] for at in range(0, size, step)]


def _expect(found: int, wanted: int) -> None:
    if found != wanted:
        raise RuntimeError(f"the answer has {found} elements instead of {wanted}")


def cql(server: Server, size: int, stack: ExitStack) -> list[Request]:
    links = [
        stack.enter_context(socket.create_connection(each, _WAIT_S)) for each in server.cql
    ]
    for link in links:
        cql_load.start(link)

    def run(text: str, node: int = 0) -> bytes:
        return cql_load.ask(links[node], cql_load.QUERY, cql_load.long_string(text) + _QUORUM)

    def select(text: str, wanted: bytes, times: int, node: int) -> None:
        _expect(run(text, node).count(wanted), times)

    cql_load.create(server.cql[0], len(links), ())
    run(
        "CREATE TABLE bench.events (p int, c int, a text, b bigint, t text, PRIMARY KEY (p, c))"
    )
    run("CREATE TABLE bench.bags (p int, c int, t text, s set<int>, PRIMARY KEY (p, c))")
    run("CREATE TABLE bench.flows (k int PRIMARY KEY, step int, pending map<int, text>)")
    for partition, using in enumerate(("", "USING TTL 86400")):
        for some in _batches(size, 50):
            inserts = (
                "INSERT INTO bench.events (p, c, a, b, t) "
                f"VALUES ({partition}, {n}, '{_text(n)}', {n}, 'marked') {using};"
                for n in some
            )
            run(f"BEGIN UNLOGGED BATCH {' '.join(inserts)} APPLY BATCH")
    for n in range(_SET_ROWS):
        run(
            f"INSERT INTO bench.bags (p, c, t, s) VALUES (0, {n}, 'marked', {set(range(size // 2))})"
        )
    run("INSERT INTO bench.flows (k, step) VALUES (0, 0) IF NOT EXISTS")
    for some in _batches(2 * size, 500):
        entries = {n: 7 * _text(n) for n in some}
        run(f"UPDATE bench.flows SET pending = pending + {entries} WHERE k = 0 IF EXISTS")
    steps = count()

    def advance(node: int) -> None:
        step = next(steps)
        answer = run(
            f"UPDATE bench.flows SET step = {step + 1} WHERE k = 0 IF step = {step}", node
        )
        _expect(answer.endswith(b"\0\0\0\1\1"), 1)

    def rows(what: str, table: str, partition: int, found: int, each: int = 1) -> Request:
        text = f"SELECT * FROM bench.{table} WHERE p = {partition}"
        return Request(what, found * each, partial(select, text, b"marked", found))

    return [
        rows("CQL: a slice", "events", 0, size),
        rows("CQL: a slice with a time to live", "events", 1, size),
        rows(f"CQL: {_SET_ROWS} rows with a set each", "bags", 0, _SET_ROWS, size // 2),
        Request(f"CQL: IF beside a map of {2 * size:,}", 1, advance),
    ]


def dynamodb(server: Server, size: int, _: ExitStack) -> list[Request]:
    def call(operation: str, node: int = 0, **parameters: Any) -> Any:
        return dynamodb_load.call(server.aws[node], operation, parameters)

    def read(operation: str, wanted: int, node: int, **more: Any) -> None:
        _expect(
            call(operation, node, TableName="orders", ConsistentRead=True, **more)["Count"],
            wanted,
        )

    call(
        "CreateTable",
        TableName="orders",
        BillingMode="PAY_PER_REQUEST",
        AttributeDefinitions=[{"AttributeName": name, "AttributeType": "S"} for name in "ps"],
        KeySchema=[
            {"AttributeName": "p", "KeyType": "HASH"},
            {"AttributeName": "s", "KeyType": "RANGE"},
        ],
    )
    for some in _batches(size, dynamodb_load.BATCH_ITEMS):
        items = (
            {"p": {"S": "user"}, "s": {"S": f"order{n:06}"}, "n": {"N": str(n)}}
            | {f"text{at}": {"S": _text(n + at)} for at in range(6)}
            for n in some
        )
        call(
            "BatchWriteItem",
            RequestItems={"orders": [{"PutRequest": {"Item": each}} for each in items]},
        )
    query = partial(
        read,
        "Query",
        size,
        KeyConditionExpression="p = :p",
        ExpressionAttributeValues={":p": {"S": "user"}},
    )
    scan = partial(
        read, "Scan", 1, FilterExpression="n = :n", ExpressionAttributeValues={":n": {"N": "0"}}
    )
    return [
        Request("DynamoDB: Query", size, query),
        Request("DynamoDB: Scan with a filter", size, scan),
    ]


def redis(server: Server, size: int, stack: ExitStack) -> list[Request]:
    clients = [
        stack.enter_context(Redis(*address, socket_timeout=_WAIT_S))
        for address in server.addresses
    ]
    keys, first = [f"key:{n}" for n in range(size)], clients[0]
    first.flushall()
    first.mset({key: _text(n) for n, key in enumerate(keys)})
    first.hset("hash", mapping={f"field{n}": _text(n) for n in range(size)})
    for some in _batches(10 * size, 1_000):
        first.zadd("ranking", {f"member{n}": n for n in some})

    def counted(what: str, wanted: int, read: Callable[[Any], Sequence[object]]) -> Request:
        return Request(
            f"Redis: {what}", wanted, lambda node: _expect(len(read(clients[node])), wanted)
        )

    some_keys = keys[: size // 10]
    return [
        counted("SCAN", size, lambda client: list(client.scan_iter("key:*", 1_000))),
        counted(
            "MGET", len(some_keys), lambda client: list(filter(None, client.mget(some_keys)))
        ),
        counted("HGETALL", size, lambda client: client.hgetall("hash")),
        counted(
            "ZRANGE", 10 * size, lambda client: client.zrange("ranking", 0, -1, withscores=True)
        ),
    ]


def s3(server: Server, size: int, _: ExitStack) -> list[Request]:
    clients = [aws_client(replace(server, aws=[address]), "s3") for address in server.aws]
    clients[0].create_bucket(Bucket="photos")
    for n in range(size):
        clients[0].put_object(Bucket="photos", Key=f"{n // 2:05}/{n}.jpg", Body=_text(n))

    def listing(what: str, wanted: int, element: bytes, **more: str) -> Request:
        # boto3 only signs it: while it parsed an answer, the idle nodes would use as much CPU again.
        urls = [
            urlsplit(
                client.generate_presigned_url("list_objects_v2", {"Bucket": "photos", **more})
            )
            for client in clients
        ]

        def send(node: int) -> None:
            path = f"{urls[node].path}?{urls[node].query}"
            _expect(request(server.aws[node], "GET", path, None, {}).count(element), wanted)

        return Request(f"S3: {what}", wanted, send)

    return [
        listing("list objects", size, b"<Contents>"),
        listing("list folders", size // 2, b"<CommonPrefixes>", Delimiter="/"),
    ]
