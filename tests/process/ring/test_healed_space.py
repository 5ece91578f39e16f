"""A ring that has lost a node for good goes on freeing space, although nobody comes.

All settings but the quota are the defaults. The test waits ten minutes for the healing, so it
exists only with ANEL_LONG=1.

Source: CORRECTNESS 31 to 33.
"""

import os
import signal
import time
from collections import Counter
from functools import partial
from pathlib import Path

from redis import Redis
from redis.exceptions import OutOfMemoryError

from anel.limits import HEAL_AFTER_S, MIB
from tests.process.kit.evidence import IS_LONG, tell
from tests.process.kit.live_ring import addresses, get, is_at_rest, metric, started
from tests.process.kit.up_process import UpProcess
from tests.process.kit.waiting import wait_until

__test__ = IS_LONG
NODES, QUOTA_MIB = 5, 200
DEAD = NODES - 1  # The others are `range(DEAD)`.
KEPT_MIB, EXPIRING_MIB = 40, 2 * NODES * QUOTA_MIB
TIMEOUT_MS = 300_000


def has_healed(up: UpProcess) -> bool:
    time.sleep(5)  # The wait is long, and a status is expensive.
    report = get(up, 0, "/status") or {"nodes": []}
    out = [each["node"] for each in report["nodes"] if each["is_out"]]
    return out == [DEAD] and not metric(up, 0, "anel_ring_changing")


def test_a_healed_ring_takes_twice_its_disks_in_values_that_expire(tmp_path: Path) -> None:
    quota = {"ANEL_DISK_QUOTA_BYTES": str(QUOTA_MIB * MIB)}
    kept = {f"kept:{number}": os.urandom(MIB) for number in range(KEPT_MIB)}
    refused = Counter[int]()
    with (
        started(tmp_path / "data", NODES, variables=quota) as up,
        Redis(*addresses(up)[0], retry=None, socket_timeout=60) as redis,
    ):

        def is_taken(number: int) -> bool:
            try:
                return bool(redis.set(f"session:{number}", os.urandom(MIB), ex=1))
            except OutOfMemoryError:  # This writer is faster than purges are.
                refused[number] += 1
                time.sleep(1)
                return False

        for key, value in kept.items():
            redis.set(key, value)
        wait_until(lambda: is_at_rest(up))
        up.signal(DEAD, signal.SIGKILL)
        killed_s = time.monotonic()
        wait_until(lambda: has_healed(up), within_ms=1_000 * HEAL_AFTER_S + TIMEOUT_MS)
        healed_s = time.monotonic()
        tell(f"the ring has healed {healed_s - killed_s:.0f} s after the kill")

        fullest = 0.0
        for number in range(EXPIRING_MIB):
            wait_until(partial(is_taken, number), within_ms=TIMEOUT_MS)
            if number % 20 == 0:
                sizes = (metric(up, node, "anel_disk_bytes") for node in range(DEAD))
                fullest = max(fullest, *sizes)
        tell(
            f"it took {EXPIRING_MIB} MiB in {time.monotonic() - healed_s:.0f} s; {len(refused)} "
            f"writes were refused at first, none more than {max(refused.values(), default=0)} "
            f"times; the fullest disk had {fullest / MIB:.0f} MiB"
        )
        assert fullest <= QUOTA_MIB * MIB
        assert metric(up, 0, "anel_nodes_passed") == 1
        assert [key for key, value in kept.items() if redis.get(key) != value] == []
