"""A large log: a node that was away is sent what it missed, and retention gives the space back.

An open transaction keeps all its batches in rows. With ANEL_LONG=1 the partition has 1 GiB, and the node is away for a minute.
"""

import signal
import time
from contextlib import suppress
from random import Random

from anel.doors.kafka.errors import KafkaError
from anel.limits import GROUP_LOG_BYTES_MAX, KIB, MIB
from tests.kit.kafka import Wire
from tests.kit.kafka_groups import Producer
from tests.process.kit.evidence import by_length, tell
from tests.process.kit.live_ring import is_at_rest, is_dead_for_all, metric, started
from tests.process.kit.up_process import anel
from tests.process.kit.waiting import wait_until

SIZE = by_length(48, 1_024) * MIB
MISSED = GROUP_LOG_BYTES_MAX + by_length(2, 16) * MIB  # More than the Raft log keeps.
AWAY_S = by_length(0, 60)
BATCH = 256 * KIB
TIMEOUT_MS = 240_000


def test_a_node_catches_up_by_what_it_missed_and_retention_frees_all_disks(tmp_path):
    with started(tmp_path / "data", 3) as up, Wire(("127.0.0.1", up.port(0, "kafka"))) as wire:
        topic = wire.create(retention_ms=-1)
        Producer(wire, "open").init().write(topic, b"first")

        def append(number):
            with suppress(
                KafkaError
            ):  # A slow disk or an election; the producer is idempotent.
                value = Random(number).randbytes(BATCH)
                return wire.append(topic, value, producer=(7, 0, number)) == number + 1

        def fill(start, end):
            for number in range(start // BATCH, end // BATCH):
                wait_until(lambda number=number: append(number), within_ms=TIMEOUT_MS)

        def total(name, nodes=(0, 1)):
            return sum(metric(up, node, name) for node in nodes)

        def disks():
            return [round(metric(up, node, "anel_disk_bytes") / MIB) for node in range(3)]

        fill(0, SIZE)
        wait_until(lambda: not total("anel_debt_writes", range(3)), within_ms=TIMEOUT_MS)
        up.signal(2, signal.SIGKILL)
        killed = time.monotonic()
        wait_until(lambda: is_dead_for_all(up, 2), within_ms=TIMEOUT_MS)
        fill(SIZE, SIZE + MISSED)
        time.sleep(max(0, killed + AWAY_S - time.monotonic()))

        before, began = total("anel_link_bytes_sent_total"), time.monotonic()
        assert total("anel_debt_writes")
        assert anel("start", "2", "--data", str(up.data)).returncode == 0
        wait_until(lambda: not total("anel_debt_writes"), within_ms=TIMEOUT_MS)
        took_s = time.monotonic() - began
        wait_until(lambda: is_at_rest(up), within_ms=TIMEOUT_MS)
        sent = total("anel_link_bytes_sent_total") - before
        tell(
            f"a log of {SIZE // MIB} MiB: a node missed {MISSED // MIB} MiB, had them after "
            f"{took_s:.0f} s, and was sent {sent / MIB:.0f} MiB"
        )
        assert MISSED <= sent < 3 * MISSED  # Anti-entropy may bring the same rows meanwhile.

        full, began = disks(), time.monotonic()
        wire.configure(topic, retention_bytes=MIB)
        # What stays is RocksDB's commit log, and that of Raft.
        wait_until(lambda: max(disks()) < 48, within_ms=TIMEOUT_MS)
        tell(f"retention: from {full} to {disks()} MiB in {time.monotonic() - began:.0f} s")
        assert min(full) > SIZE // MIB
        end = 1 + (SIZE + MISSED) // BATCH
        assert wire.bounds(topic) == (end - MIB // BATCH, end)
