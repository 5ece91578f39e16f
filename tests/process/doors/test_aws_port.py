"""The AWS port of `anel up`, with real nodes."""

import base64
import json
import os
import re
import socket
from contextlib import closing
from datetime import UTC, datetime
from unittest import mock

from tests.clients.s3.kit.raw import send
from tests.kit import aws
from tests.process.kit.live_ring import LONG_NODE_TIMEOUTS, started
from tests.process.kit.up_process import UpProcess, anel

ITEM = {"p": {"S": "k"}}


def client(up, **options):
    return closing(aws.connect(f"http://127.0.0.1:{up.port(0, 'aws')}", **options))


def test_a_taken_aws_port_moves_alone_and_items_outlive_a_restart(tmp_path):
    data = tmp_path / "data"
    with started(data, 1) as up, client(up) as db:
        table = aws.create_table(db)
        db.put_item(TableName=table, Item=ITEM)
        aws_port, offset = up.port(0, "aws"), up.ring()["port_offset"]
    with (
        socket.create_server(("127.0.0.1", aws_port)),
        UpProcess(data, "--protocols", "aws", "--port-offset", str(offset)) as up,
        client(up) as db,
    ):
        assert f"the AWS ports start at {up.port(0, 'aws')} instead" in up.output
        assert up.port(0, "aws") != aws_port
        assert "redis" not in up.output.replace(str(data), "")
        assert db.get_item(TableName=table, Key=ITEM)["Item"] == ITEM


def test_an_unknown_protocol_is_refused_with_the_choices(tmp_path):
    said = anel("up", "--data", str(tmp_path / "data"), "--protocols", "redis,mongo")
    assert "unknown protocol 'mongo'; choose from redis, cql, aws" in said.stderr
    assert not (tmp_path / "data" / "ring.json").exists()


def test_with_passwords_a_request_needs_a_signature_and_its_role_a_permission(tmp_path):
    (tmp_path / "keys").write_bytes(base64.b64encode(os.urandom(32)))
    (tmp_path / "password").write_text("secret")
    variables = {"ANEL_PASSWORDS": "required", "ANEL_ENCRYPTION_KEYS": str(tmp_path / "keys")}

    def role(*words):
        done = anel("role", *words, "--data", str(tmp_path / "data"))
        assert done.returncode == 0, done.stderr
        return done.stdout

    def new_key(name, *options):
        role("add", name, "--password-file", str(tmp_path / "password"), *options)
        made = json.loads(role("add-key", name, "--json"))
        return made["access_key_id"], made["secret_access_key"]

    with started(tmp_path / "data", 1, variables=LONG_NODE_TIMEOUTS | variables) as up:
        root_key, ana_key = new_key("root", "--superuser"), new_key("ana")
        long_ago = datetime(2020, 1, 1, tzinfo=UTC)
        with (
            client(up, key=(root_key[0], "wrong")) as db,
            aws.refused(code="UnrecognizedClientException"),
        ):
            db.list_tables()
        with (
            client(up, key=root_key) as db,
            mock.patch("botocore.auth.get_current_datetime", return_value=long_ago),
            aws.refused("behind this node's clock", "InvalidSignatureException"),
        ):
            db.list_tables()
        with client(up, key=root_key) as db:
            table, other = aws.create_table(db), aws.create_table(db)
        role("grant", "ana", "MODIFY", "--on", f"dynamodb.{table}")
        with client(up, key=ana_key) as db:
            db.put_item(TableName=table, Item=ITEM)
            assert db.describe_table(TableName=table)["Table"]["TableName"] == table
            assert db.list_tables()["TableNames"] == [table]
            for attempt in (
                lambda: db.describe_table(TableName=other),
                lambda: db.get_item(TableName=table, Key=ITEM),
                lambda: db.put_item(TableName=table, Item=ITEM, ReturnValues="ALL_OLD"),
                lambda: db.delete_item(TableName=table, Key=ITEM, ConditionExpression="a = b"),
                lambda: db.batch_get_item(RequestItems={table: {"Keys": [ITEM]}}),
                lambda: db.delete_table(TableName=table),
                lambda: aws.create_table(db),
            ):
                with aws.refused("user/ana is not authorized", "AccessDeniedException"):
                    attempt()


def test_clients_reach_a_node_by_the_name_of_its_service(tmp_path):
    variables = LONG_NODE_TIMEOUTS | {"ANEL_HOST_NAMES": "Store,s3.example.org"}
    with started(tmp_path / "data", 1, variables=variables) as up:
        port = up.port(0, "aws")

        def by_name(request, **_):  # As if the name resolved to loopback.
            request.headers["Host"] = f"store:{port}"

        with client(up, service="s3") as s3, client(up, service="sqs") as sqs:
            for each in (s3, sqs):
                each.meta.events.register("before-sign", by_name)
            s3.create_bucket(Bucket="photos")
            s3.put_object(Bucket="photos", Key="a", Body=b"lamp")
            queue = sqs.create_queue(QueueName="jobs")["QueueUrl"]
        assert queue.startswith(f"http://store:{port}/")
        for name in ("store", "s3.example.org"):
            assert send("GET", f"http://{name}:{port}/photos/a").body == b"lamp"
            assert send("GET", f"http://photos.{name}:{port}/a").body == b"lamp"
            assert send("GET", f"http://{name}:{port}/minio/health/ready").status == 200
            assert send("GET", f"http://{name}:{up.port(0, 'http')}/status").status == 200
        for name in ("other", "store.example.org", "example.org"):
            assert b"host_names" in send("GET", f"http://{name}:{port}/photos/a").body
            assert send("GET", f"http://{name}:{up.port(0, 'http')}/status").status == 421


def test_items_get_more_copies_as_a_ring_grows(tmp_path):
    where = ("--data", str(tmp_path / "data"))
    with started(tmp_path / "data", 1) as up, client(up) as db:
        table = aws.create_table(db)
        db.put_item(TableName=table, Item=ITEM)
        assert anel("add", *where).returncode == 0
        listed = anel("keyspace", "list", *where).stdout
        assert re.search(r"dynamodb +2\b", listed), listed
        with closing(aws.connect(f"http://127.0.0.1:{up.port(1, 'aws')}")) as other_db:
            assert other_db.get_item(TableName=table, Key=ITEM)["Item"] == ITEM
