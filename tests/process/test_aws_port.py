"""The AWS port of `anel up`, with real nodes."""

import socket
from contextlib import closing

from tests.kit import aws
from tests.process.up_process import UpProcess, anel

ITEM = {"p": {"S": "k"}}


def client(up):
    return closing(aws.connect(f"http://127.0.0.1:{up.port(0, 'aws')}"))


def test_a_taken_aws_port_moves_alone_and_items_outlive_a_restart(tmp_path):
    data = tmp_path / "data"
    with UpProcess(data, "--nodes", "1") as up, client(up) as db:
        table = aws.create_table(db)
        db.put_item(TableName=table, Item=ITEM)
        aws_port, offset = up.port(0, "aws"), up.ring()["port_offset"]
    with (
        socket.create_server(("127.0.0.1", aws_port)),
        UpProcess(data, "--protocols", "aws") as up,
        client(up) as db,
    ):
        assert f"the AWS ports start at {up.port(0, 'aws')} instead" in up.output or (
            up.ring()["port_offset"]
            != offset  # Another test has taken the ring's ports meanwhile.
        )
        assert up.port(0, "aws") != aws_port
        assert "redis" not in up.output.replace(str(data), "")
        assert db.get_item(TableName=table, Key=ITEM)["Item"] == ITEM


def test_an_unknown_protocol_is_refused_with_the_choices(tmp_path):
    said = anel("up", "--data", str(tmp_path / "data"), "--protocols", "redis,mongo")
    assert "unknown protocol 'mongo'; choose from redis, cql, aws" in said.stderr
    assert not (tmp_path / "data" / "ring.json").exists()
