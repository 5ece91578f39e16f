"""A runaway cache and a runaway bucket stay within their limits, and stop nobody else.

The long form writes ten times the disks' quota, and the short one four times the cache's limit.
"""

import os
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from itertools import count
from threading import Event

from botocore.exceptions import ClientError
from redis import Redis

from anel.limits import KIB, MIB
from tests.kit import aws
from tests.kit.kafka import Wire
from tests.process.kit.evidence import by_length, tell
from tests.process.kit.live_ring import LONG_NODE_TIMEOUTS, addresses, get, metric, started
from tests.process.kit.up_process import anel
from tests.process.kit.waiting import wait_until

LIMIT = by_length(2, 8) * MIB
# Room for both limits, the headroom, and up to 80 MiB of logs and values that await a compaction.
QUOTA = 192 * MIB
WRITTEN = by_length(4 * LIMIT, 10 * QUOTA)
VALUE_BYTES, PIPELINED = 64 * KIB, 8
PAUSE_S = 0.1


def test_a_cache_and_a_bucket_keep_to_their_limits_also_after_the_leader_is_killed(tmp_path):
    variables = LONG_NODE_TIMEOUTS | {"ANEL_DISK_QUOTA_BYTES": str(QUOTA)}
    with started(tmp_path / "data", 3, variables=variables) as up:
        wait_until(lambda: sum(metric(up, it, "anel_groups_led") > 0 for it in range(3)) == 1)
        leader = max(range(3), key=lambda node: metric(up, node, "anel_groups_led"))
        node = (leader + 1) % 3
        url, address = f"http://127.0.0.1:{up.port(node, 'aws')}", addresses(up)[node]
        with (
            Redis(*address, db=1, retry=None, socket_timeout=60) as cache,
            Redis(*address, db=2, retry=None, socket_timeout=60) as tasks,
            closing(aws.connect(url, "s3")) as s3,
            closing(aws.connect(url)) as db,
            Wire(("127.0.0.1", up.port(node, "kafka"))) as kafka,
            ThreadPoolExecutor() as pool,
        ):
            s3.create_bucket(Bucket="runaway")
            table, topic = aws.create_table(db), kafka.create()
            assert cache.config_set("maxmemory", LIMIT, "maxmemory-policy", "allkeys-lru")
            limited = anel("limit", "bucket", "runaway", str(LIMIT), "--data", str(up.data))
            assert limited.returncode == 0, limited.stderr
            has_ended, used, levels, refusals = Event(), [], [], []

            def serve_others():
                for number in count():
                    assert tasks.rpush("jobs", number) == 1
                    assert tasks.lpop("jobs") == b"%d" % number
                    db.put_item(TableName=table, Item={"p": {"S": str(number)}})
                    kafka.append(topic, b"record")
                    used.extend(each["used_bytes"] for each in get(up, node, "/limits"))
                    if has_ended.wait(PAUSE_S):
                        return number

            def fill_bucket():
                for number in count():
                    try:
                        body = os.urandom(LIMIT // 8)
                        s3.put_object(Bucket="runaway", Key=f"{number}/key", Body=body)
                    except ClientError as error:
                        refusals.append(error.response["Error"]["Code"])
                    if has_ended.is_set() and refusals:
                        return

            def fill_cache(keys):
                for first in keys:
                    pipeline = cache.pipeline(transaction=False)
                    for key in range(first, first + PIPELINED):
                        pipeline.set(key, os.urandom(VALUE_BYTES))
                    pipeline.execute()
                    if first % (32 * PIPELINED) == 0:
                        levels.append(metric(up, node, "anel_disk_bytes"))

            others, bucket = pool.submit(serve_others), pool.submit(fill_bucket)
            try:
                keys = range(0, WRITTEN // VALUE_BYTES, PIPELINED)
                fill_cache(keys[: len(keys) // 2])
                up.signal(leader, signal.SIGKILL)
                fill_cache(keys[len(keys) // 2 :])
            finally:
                has_ended.set()
            rounds = others.result()
            bucket.result()
            objects = s3.list_objects_v2(Bucket="runaway")["Contents"]
            assert set(refusals) == {"QuotaExceeded"}
            assert 0.8 * LIMIT < sum(each["Size"] for each in objects) <= LIMIT
            assert 0.8 * LIMIT < cache.dbsize() * VALUE_BYTES < 1.2 * LIMIT
            assert max(used) < 1.2 * LIMIT
            tell(
                f"size limits: {WRITTEN // MIB} MiB went through a cache of {LIMIT // MIB} MiB; "
                f"at most {max(used) / LIMIT:.0%} of a limit and {max(levels) / MIB:.0f} MiB of "
                f"disk were used, and none of {rounds} rounds of other clients failed"
            )
