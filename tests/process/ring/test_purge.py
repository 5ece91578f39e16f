"""What is written and then deleted, or expires, leaves every node's disk again, and stays away.

Source: CORRECTNESS 8.
"""

import os
from contextlib import suppress
from functools import partial
from pathlib import Path

from anel.storage.space import reserve
from tests.process.kit.evidence import by_length, tell
from tests.process.kit.kills import TIMEOUT_MS
from tests.process.kit.live_ring import (
    LONG_NODE_TIMEOUTS,
    addresses,
    all_are_up,
    metric,
    started,
)
from tests.process.kit.up_process import UpProcess
from tests.process.kit.waiting import wait_until
from tests.process.kit.wire import Wire

MEGABYTES = by_length(20, 1_000)
VALUE_BYTES = 100_000
PURGED_MS = by_length(
    240_000, 900_000
)  # A purge waits for a minute after the ring came to rest.
LEFT_BYTES_MAX = by_length(10_000_000, 100_000_000)


def disk_bytes(up: UpProcess, node: int) -> int:
    size = 0
    for file in (up.data / f"node{node}").rglob("*"):
        with suppress(FileNotFoundError):  # RocksDB removes files meanwhile.
            size += 0 if file.name == reserve.NAME else file.stat().st_size
    return size


def are_gone(up: UpProcess, before: list[int]) -> bool:
    return all(
        metric(up, node, "anel_rows") == 0
        and disk_bytes(up, node) <= before[node] + LEFT_BYTES_MAX
        for node in range(3)
    )


def test_disk_space_returns_after_everything_was_deleted_or_has_expired(tmp_path: Path) -> None:
    variables = LONG_NODE_TIMEOUTS | {"ANEL_PURGE_INTERVAL_S": "1"}
    with started(tmp_path / "data", 3, variables=variables) as up:
        wait_until(lambda: all_are_up(up), within_ms=TIMEOUT_MS)
        before = [disk_bytes(up, node) for node in range(3)]
        keys = [b"k%d" % number for number in range(MEGABYTES * 1_000_000 // VALUE_BYTES)]
        with Wire(addresses(up)[0]) as wire:
            for turn, key in enumerate(keys):
                ends = (b"EX", b"1") if turn % 2 else ()
                assert wire.ask(b"SET", key, os.urandom(VALUE_BYTES), *ends) == b"OK"
            full = [disk_bytes(up, node) for node in range(3)]
            for key in keys:
                assert wire.ask(b"DEL", key) in {0, 1}
        wait_until(partial(are_gone, up, before), within_ms=PURGED_MS)
        after = [disk_bytes(up, node) for node in range(3)]
        tell(f"{MEGABYTES} MB written and deleted; bytes a node: {before}, {full}, {after}")
        with Wire(addresses(up)[1]) as wire:
            assert all(wire.ask(b"GET", key) is None for key in keys[:100])
