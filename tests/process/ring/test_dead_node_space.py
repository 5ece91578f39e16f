"""A ring of three frees space while a node is dead, and nothing deleted returns with that node.

Source: CORRECTNESS 33.
"""

import os
import signal
from contextlib import closing
from pathlib import Path

from redis import Redis

from anel.limits import DISK_QUOTA_BYTES_MIN, MIB
from tests.kit import aws
from tests.process.kit.evidence import by_length
from tests.process.kit.live_ring import (
    LONG_NODE_TIMEOUTS,
    addresses,
    get,
    is_at_rest,
    is_dead_for_all,
    metric,
    started,
)
from tests.process.kit.up_process import UpProcess, anel
from tests.process.kit.waiting import wait_until

TIMEOUT_MS = 60_000
ROUNDS = by_length(1, 8)
# Of each kind in a round. Together they make the nodes short of space, but not full.
GARBAGE_MIB = 20
SETTINGS = {"ANEL_DISK_QUOTA_BYTES": str(DISK_QUOTA_BYTES_MIN), "ANEL_HEAL_AFTER_S": "1"}


def is_freed(up: UpProcess, rounds: int) -> bool:
    """Tell whether the first two nodes have purged all expired values, and hold little but hints."""
    return all(
        metric(up, node, "anel_purge_removed_bytes_total") >= rounds * GARBAGE_MIB * MIB // 2
        and metric(up, node, "anel_disk_bytes") - metric(up, node, "anel_hints_bytes")
        < GARBAGE_MIB * MIB // 2
        for node in range(2)
    )


def test_space_comes_back_without_a_dead_node_which_then_returns(tmp_path: Path) -> None:
    with (
        started(tmp_path / "data", 3, variables=LONG_NODE_TIMEOUTS | SETTINGS) as up,
        Redis(*addresses(up)[0], socket_timeout=60) as redis,
        closing(aws.connect(f"http://127.0.0.1:{up.port(0, 'aws')}", "s3")) as s3,
    ):
        s3.create_bucket(Bucket="files")
        s3.put_object(Bucket="files", Key="gone", Body=b"old")
        redis.mset({"kept": "value", "gone": "value"})
        wait_until(lambda: is_at_rest(up))
        up.signal(2, signal.SIGKILL)
        wait_until(lambda: is_dead_for_all(up, 2))
        assert redis.delete("gone") == 1
        s3.delete_object(Bucket="files", Key="gone")
        for turn in range(ROUNDS):
            for number in range(GARBAGE_MIB):
                redis.set(f"session:{turn}:{number}", os.urandom(MIB), px=100)
            for _ in range(GARBAGE_MIB):
                s3.put_object(Bucket="files", Key="kept", Body=(body := os.urandom(MIB)))
            wait_until(lambda: is_freed(up, turn + 1), within_ms=TIMEOUT_MS)  # noqa: B023
        assert metric(up, 0, "anel_nodes_passed") == 1

        assert anel("start", "2", "--data", str(up.data)).returncode == 0
        wait_until(lambda: (get(up, 2, "/readyz") or {}).get("ready"), within_ms=TIMEOUT_MS)
        assert (
            metric(up, 2, "anel_nodes_passed") == metric(up, 2, "anel_serial_rows_lacking") == 0
        )
        with Redis(*addresses(up)[2], socket_timeout=60) as returned:
            assert returned.keys() == [b"kept"]
        assert [it["Key"] for it in s3.list_objects_v2(Bucket="files")["Contents"]] == ["kept"]
        assert s3.get_object(Bucket="files", Key="kept")["Body"].read() == body
