"""A bug that all replicas meet on the same row stops no node, and the status names it."""

import os
import time
from contextlib import closing
from pathlib import Path

import pytest
from botocore.exceptions import BotoCoreError, ClientError
from redis import Redis

from anel.doors.cql.protocol import wire
from anel.limits import PART_FILE_BYTES_MIN
from tests.kit import aws
from tests.process.kit.cql_connection import CqlConnection
from tests.process.kit.live_ring import (
    LONG_NODE_TIMEOUTS,
    all_are_up,
    cql_address,
    get,
    started,
)
from tests.process.kit.up_process import anel, environment
from tests.process.kit.waiting import wait_until

PLANTED = Path(__file__).parents[1] / "kit" / "odd_rows"
PART_FILES = "node*/store/live/parts/*/*.part"
STATEMENTS = """
CREATE KEYSPACE k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}
CREATE TABLE k.plain (p int PRIMARY KEY, v text, e vector<float, 2>)
INSERT INTO k.plain (p, v, e) VALUES (1, 'ODD!', [1, 1])
INSERT INTO k.plain (p, v, e) VALUES (2, 'sound', [1, 1])
CREATE INDEX by_v ON k.plain (v)
CREATE INDEX near ON k.plain (e) USING 'sai'
CREATE TABLE k.s (p int PRIMARY KEY, v text) WITH serial = true
CREATE MATERIALIZED VIEW k.w AS SELECT * FROM k.s WHERE p IS NOT NULL AND v IS NOT NULL PRIMARY KEY (v, p)
INSERT INTO k.s (p, v) VALUES (1, 'ODD!')
INSERT INTO k.s (p, v) VALUES (2, 'sound')
CREATE TABLE k.told (p int PRIMARY KEY, v text) WITH serial = true AND change_topic = true
CREATE TABLE k.named (p int PRIMARY KEY, "ODD!" text)
CREATE INDEX by_name ON k.named ("ODD!")
CREATE TABLE k.late (p int PRIMARY KEY, "ODD!" text) WITH serial = true
"""
BY_VIEW = "SELECT * FROM k.w WHERE v = 'sound'"
QUERIES = (
    BY_VIEW,
    "SELECT * FROM k.plain WHERE v = 'sound'",
    "SELECT * FROM k.plain ORDER BY e ANN OF [1, 1] LIMIT 1",
    """SELECT * FROM k.named WHERE "ODD!" = 'sound'""",
)
NAMED = (
    "index k.by_v refuses",
    "index k.near has failed",
    "view k.w refuses",
    "index dynamodb.items_by_g",
    "keeps failing to expire DynamoDB's items",
    "keeps failing to evict Redis's keys",
    "the size of database 1 is not exact",
    "index k.by_name has failed",
    "keeps failing to enable streams",
    "keeps failing to erase dropped streams",
    "keeps failing to look for missing parts",
    "keeps failing to sweep objects",
    "keeps failing to repair lost parts",
    "keeps failing to recover transactions",
)


def run(cql, text):
    answer = cql.run(text)
    assert answer.opcode == wire.RESULT, (text, answer.error)
    return answer.body


def warnings(up):
    return " ".join(text for node in range(3) for text in get(up, node, "/status")["warnings"])


def put_expired(db, key):
    item = {"p": {"S": key}, "g": {"S": "g"}, "ends": {"N": str(int(time.time()) - 1)}}
    db.put_item(TableName="items", Item=item)


def fill(up, cql, db, redis):
    for text in STATEMENTS.strip().splitlines():
        run(cql, text)
    indexes, types = [aws.index("by_g", "g")], {"p": "S", "g": "S"}
    aws.create_table(db, "items", types=types, GlobalSecondaryIndexes=indexes)
    expiry = {"Enabled": True, "AttributeName": "ends"}
    db.update_time_to_live(TableName="items", TimeToLiveSpecification=expiry)
    put_expired(db, "ODD!")
    limit = ("database", "1", "1MiB", "--policy", "allkeys-lru", "--data", str(up.data))
    assert anel("limit", *limit).returncode == 0
    redis.set("ODD!", "", ex=100_000)
    cql.run("ALTER TABLE k.late WITH change_topic = true")  # It fails, so a job takes over.
    with closing(aws.connect(f"http://127.0.0.1:{up.port(1, 'aws')}", "s3")) as s3:
        s3.create_bucket(Bucket="photos")
        s3.put_object(Bucket="photos", Key="lost", Body=os.urandom(PART_FILE_BYTES_MIN))
        wait_until(lambda: len(list(up.data.glob(PART_FILES))) == 3)
        for file in list(up.data.glob(PART_FILES)):
            file.unlink()
        with pytest.raises((BotoCoreError, ClientError)):  # The read finds the loss.
            s3.get_object(Bucket="photos", Key="lost")["Body"].read()
    with Redis("127.0.0.1", up.port(0), socket_timeout=60) as spread:
        spread.mset({"a": 1, "b": 2})


def check_contained(up, cql, db, redis):
    redis.info("keyspace")
    for key in range(30):  # More than the limit.
        redis.set(str(key), bytes(50_000))
    assert redis.get("ODD!") == b""
    put_expired(db, "sound")
    run(
        cql,
        "CREATE TABLE k.gone (p int PRIMARY KEY) WITH serial = true AND change_topic = true",
    )
    run(cql, "DROP TABLE k.gone")
    assert anel("reclaim", "--data", str(up.data)).returncode == 0  # It starts a sweep.
    wait_until(lambda: db.scan(TableName="items")["Count"] == 1)
    wait_until(lambda: all(map(warnings(up).__contains__, NAMED)), showing=lambda: warnings(up))
    for text in QUERIES:
        wait_until(lambda text=text: b"has failed, see anel status" in cql.run(text).body)
    with aws.refused("has failed", "InternalServerError"):
        db.scan(TableName="items", IndexName="by_g")
    assert cql.run("INSERT INTO k.told (p, v) VALUES (1, 'ODD!')").opcode == wire.ERROR
    for table in ("plain", "s", "told"):
        run(cql, f"INSERT INTO k.{table} (p, v) VALUES (3, 'later')")
        assert (b"ODD!" in run(cql, f"SELECT v FROM k.{table}")) is (table != "told")


def follow_the_advice(up, cql, db, redis):
    for index in ("by_v", "near", "by_name"):
        run(cql, f"DROP INDEX k.{index}")
    run(cql, "DELETE FROM k.s WHERE p = 1")
    db.update_table(
        TableName="items", GlobalSecondaryIndexUpdates=[{"Delete": {"IndexName": "by_g"}}]
    )
    assert anel("reclaim", "--data", str(up.data)).returncode == 0
    wait_until(lambda: "build indexes" not in warnings(up), showing=lambda: warnings(up))
    assert b"sound" in run(cql, BY_VIEW)


def test_three_nodes_serve_beside_odd_rows_also_after_a_restart(tmp_path):
    variables = LONG_NODE_TIMEOUTS | {
        "PYTHONPATH": f"{PLANTED}{os.pathsep}{environment()['PYTHONPATH']}",
        "ANEL_BUNDLES": "false",  # So transactions take locks.
    }
    for steps in (fill, check_contained), (check_contained, follow_the_advice):
        with (
            started(tmp_path / "ring", 3, variables=variables) as up,
            CqlConnection(cql_address(up, 0)) as cql,
            closing(aws.connect(f"http://127.0.0.1:{up.port(1, 'aws')}")) as db,
            Redis("127.0.0.1", up.port(2), db=1, socket_timeout=60) as redis,
        ):
            wait_until(lambda: all_are_up(up))
            pids = list(map(up.pid, range(3)))
            for step in steps:
                step(up, cql, db, redis)
            assert list(map(up.pid, range(3))) == pids
            wait_until(lambda: all_are_up(up))
