"""A node whose disk was damaged decides conditional writes again, with nobody's help.

Source: CORRECTNESS 6 and 17.
"""

import signal
from functools import partial
from pathlib import Path

import redis

from tests.process.faults.test_damaged_folders import (
    AT_ONCE,
    TIMEOUT_MS,
    cut_log,
    start_node,
    stop_node,
)
from tests.process.kit.live_ring import all_are_up, is_at_rest, is_dead_for_all, metric, started
from tests.process.kit.redis_client import redis_client
from tests.process.kit.up_process import UpProcess
from tests.process.kit.waiting import wait_until

COUNTERS = [b"counter:%d" % k for k in range(200)]
DAMAGED, OTHER, WHOLE = 1, 0, 2


def add_to_all(up: UpProcess, nodes: list[int]) -> list[int]:
    """Add one to every counter, each at another node."""
    doors = [redis_client(up, node) for node in nodes]
    found = [int(doors[k % len(doors)].incr(key)) for k, key in enumerate(COUNTERS)]
    for door in doors:
        door.close()
    return found


def is_served(up: UpProcess, node: int) -> bool:
    """Whether a node has noticed who is away: until then it refuses some."""
    with redis_client(up, node) as door:
        try:
            door.mget(COUNTERS)
        except redis.RedisError:
            return False
    return True


def test_a_damaged_node_is_refilled_and_votes_again(tmp_path: Path) -> None:
    data = tmp_path / "data"
    with started(data, 3) as up:
        wait_until(lambda: all_are_up(up), within_ms=TIMEOUT_MS)
        assert add_to_all(up, [0, 1, 2]) == [1] * len(COUNTERS)
        stop_node(up, DAMAGED, AT_ONCE)
        cut_log(data / f"node{DAMAGED}" / "store" / "live" / "db")
        start_node(up, DAMAGED)
        wait_until(
            lambda: is_at_rest(up) and metric(up, DAMAGED, "anel_store_recovering") == 0,
            within_ms=TIMEOUT_MS,
        )
        stop_node(up, OTHER, signal.SIGKILL)  # Now nothing is decided without its vote.
        wait_until(lambda: is_dead_for_all(up, OTHER), within_ms=TIMEOUT_MS)
        for node in (DAMAGED, WHOLE):
            wait_until(partial(is_served, up, node), within_ms=TIMEOUT_MS)
        assert add_to_all(up, [DAMAGED, WHOLE]) == [2] * len(COUNTERS)
