"""Lets the clients of `anel chaos` log in, as nodes that other hosts can reach demand."""

from contextlib import asynccontextmanager
from functools import partial
from types import SimpleNamespace

from botocore.auth import S3SigV4Auth, SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from anel.chaos.links import cql, kafka, resp
from anel.chaos.links.aws import AwsLink
from anel.chaos.links.link import Link
from anel.chaos.workloads import conditional
from anel.client.calls import Login
from anel.doors.cql.protocol import wire
from anel.doors.kafka.apis.sasl import SASL_AUTHENTICATE, SASL_HANDSHAKE
from tests.deployment.hosts.machines import PASSWORD, USER

PLAIN = f"\0{USER}\0{PASSWORD}".encode()


def log_in_everywhere(monkeypatch, access_key_id, secret_access_key):
    """Have every link log in as `USER` when it connects, or sign with that role's access key."""
    start_cql = cql.CqlLink._greet

    async def greet_cql(link, streams):
        await start_cql(link, streams)
        await cql._ask(streams, wire.AUTH_RESPONSE, wire.long_bytes(PLAIN))

    async def greet_redis(_, streams):
        streams[1].write(Login(USER, PASSWORD).call().request)
        await resp._reply(streams[0])

    async def greet_kafka(broker, _):
        await broker.send(SASL_HANDSHAKE, {"mechanism": "PLAIN"}, 0)
        await broker.send(SASL_AUTHENTICATE, {"token": PLAIN}, 0)

    @asynccontextmanager
    async def exchange_signed(link):
        keys = Credentials(access_key_id, secret_access_key)
        async with Link._exchange(link) as (reader, writer):
            yield reader, SimpleNamespace(write=lambda data: writer.write(_signed(data, keys)))

    monkeypatch.setattr(cql.CqlLink, "_greet", greet_cql)
    monkeypatch.setattr(resp.RespLink, "_greet", greet_redis)
    monkeypatch.setattr(kafka._Broker, "_greet", greet_kafka)
    monkeypatch.setattr(AwsLink, "_exchange", exchange_signed)
    client = partial(conditional.AsyncClient, user=USER, password=PASSWORD)
    monkeypatch.setattr(conditional, "AsyncClient", client)


def _signed(data, keys):
    head, _, body = data.partition(b"\r\n\r\n")
    first, *lines = head.decode().split("\r\n")
    headers = dict(
        line.split(": ", 1) for line in lines if not line.startswith("Authorization")
    )
    (method, path, _), target = first.split(), headers.get("X-Amz-Target")
    request = AWSRequest(method, f"http://{headers['Host']}{path}", headers, body)
    if target is None:
        S3SigV4Auth(keys, "s3", "us-east-1").add_auth(request)
    else:
        SigV4Auth(keys, "sqs" if "SQS" in target else "dynamodb", "us-east-1").add_auth(request)
    lines = [f"{name}: {value}" for name, value in request.headers.items()]
    return "\r\n".join([first, *lines, "", ""]).encode() + body
