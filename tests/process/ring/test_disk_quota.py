"""A node with a quota refuses to grow, and gets the space of deleted data back.

`tests/deployment/hosts/test_full_disks.py` does more, on real small file systems.
"""

import os
from contextlib import closing
from functools import partial
from itertools import count

import pytest
from botocore.exceptions import ClientError
from redis import Redis
from redis.exceptions import OutOfMemoryError

from anel.limits import DISK_QUOTA_BYTES_MIN, MIB
from anel.node.disk_space import Level
from tests.kit import aws
from tests.kit.kafka import Wire
from tests.process.kit.live_ring import LONG_NODE_TIMEOUTS, addresses, metric, started
from tests.process.kit.up_process import anel
from tests.process.kit.waiting import wait_until

TIMEOUT_MS = 240_000
ITEMS = 50


def test_writing_resumes_by_itself_after_deletions(tmp_path):
    variables = LONG_NODE_TIMEOUTS | {"ANEL_DISK_QUOTA_BYTES": str(DISK_QUOTA_BYTES_MIN)}
    with (
        started(tmp_path / "data", 1, variables=variables) as up,
        Redis(*addresses(up)[0], retry=None, socket_timeout=60) as client,
        closing(aws.connect(f"http://127.0.0.1:{up.port(0, 'aws')}", "s3")) as s3,
    ):
        s3.create_bucket(Bucket="full")
        keys = count()

        def fill(write):
            for _ in range(2 * DISK_QUOTA_BYTES_MIN // MIB):
                write(next(keys), os.urandom(MIB))

        with pytest.raises(OutOfMemoryError, match="Q12"):
            fill(client.set)
        with pytest.raises(OutOfMemoryError, match="Q12"):
            fill(partial(client.eval, "redis.call('set', KEYS[1], ARGV[1])", 1))
        with pytest.raises(ClientError, match="InsufficientStorage"):
            fill(lambda key, value: s3.put_object(Bucket="full", Key=str(key), Body=value))
        status = anel("status", "--data", str(up.data))
        assert status.returncode == 1
        assert "delete data" in status.stdout
        assert client.eval("return redis.call('del', KEYS[1])", 1, "1") == 1
        assert client.strlen("0") == MIB
        assert client.delete(*client.keys())
        wait_until(lambda: metric(up, 0, "anel_disk_level") < Level.FULL, within_ms=TIMEOUT_MS)
        assert client.set("new", "value")


def test_a_restore_that_cannot_fit_is_refused_before_it_writes(tmp_path):
    backup = str(tmp_path / "backup")
    with started(tmp_path / "old", 1) as up, Redis(*addresses(up)[0]) as client:
        for key in range(100):
            client.set(key, os.urandom(MIB))
        assert anel("backup", "--data", str(up.data), "--to", backup).returncode == 0
    variables = LONG_NODE_TIMEOUTS | {"ANEL_DISK_QUOTA_BYTES": str(DISK_QUOTA_BYTES_MIN)}
    with started(tmp_path / "new", 1, variables=variables) as up:
        refused = anel("restore", backup, "--data", str(up.data))
        assert refused.returncode == 1
        assert "would get about 103.1 MiB of data, and has room for 9" in refused.stderr
        assert metric(up, 0, "anel_rows") == 0
        one_key = anel("restore", backup, "--data", str(up.data), "--key", "1")
        assert one_key.returncode == 0, one_key.stderr


def test_a_deleted_table_queue_or_topic_leaves_none_of_its_data(tmp_path):
    with started(tmp_path / "data", 1) as up:
        url = f"http://127.0.0.1:{up.port(0, 'aws')}"
        with (
            closing(aws.connect(url)) as db,
            closing(aws.connect(url, "sqs")) as sqs,
            Wire(("127.0.0.1", up.port(0, "kafka"))) as kafka,
        ):
            stream = {"StreamEnabled": True, "StreamViewType": "NEW_IMAGE"}
            table = aws.create_table(db, StreamSpecification=stream)
            queue, topic = sqs.create_queue(QueueName="q")["QueueUrl"], kafka.create()
            for number in range(ITEMS):
                db.put_item(TableName=table, Item={"p": {"S": str(number)}})
                sqs.send_message(QueueUrl=queue, MessageBody="m")
                kafka.append(topic, b"r")
            assert metric(up, 0, "anel_rows") > 4 * ITEMS
            db.delete_table(TableName=table)
            sqs.delete_queue(QueueUrl=queue)
            kafka.delete(topic)

        def reclaim():
            """Wait for one purge; the next may find more, since deletions go on in the background."""
            before = metric(up, 0, "anel_purge_rounds_total")
            assert anel("reclaim", "--data", str(up.data)).returncode == 0
            wait_until(
                lambda: metric(up, 0, "anel_purge_rounds_total") > before, within_ms=TIMEOUT_MS
            )
            return metric(up, 0, "anel_rows")

        kept = 2 * ITEMS  # For a day, the stream has a record and a mark of each item.
        wait_until(lambda: reclaim() < kept + ITEMS // 5, within_ms=TIMEOUT_MS)
