"""One partition of a topic outgrows its rows, while a node is killed and another is replaced.

With ANEL_LONG=1 it has 3 GiB; ANEL_LOG_MIB sets any other size.
"""

import os
import signal
import time
from collections import deque
from pathlib import Path
from random import Random

from anel.limits import KIB, MIB
from tests.kit.kafka import Wire, batch, checked, records_in, with_retries
from tests.process.kit.evidence import by_length, tell
from tests.process.kit.live_ring import get, is_at_rest, metric, started
from tests.process.kit.up_process import anel
from tests.process.kit.waiting import wait_until

SIZE = int(os.environ.get("ANEL_LOG_MIB", by_length(64, 3_072))) * MIB
GIB = 1_024 * MIB
BATCH = 256 * KIB
IN_FLIGHT = 5  # As an idempotent producer has.
RESIDENT_BYTES_MAX = 400e6
TIMEOUT_MS = 240_000 + 600_000 * SIZE // GIB
_NOISE = Random(1).randbytes(2 * BATCH)


def value_of(number):
    return b"%08d" % number + _NOISE[number % BATCH :][: BATCH - 100]


def fill(wire, topic, numbers):
    """Append batches; after a timeout, send again those that are in flight."""
    waiting = deque()

    def send(number):
        return wire.send_produce(topic, batch(value_of(number), producer=(7, 0, number)))

    def settle():
        number, receive = waiting.popleft()
        if (answer := receive())["error_code"]:
            for _, later in waiting:
                later()
            again, _ = [number, *(each for each, _ in waiting)], waiting.clear()
            for number in again:
                answer = with_retries(lambda number=number: checked(send(number)()))
        assert answer["base_offset"] == number

    for number in numbers:
        waiting.append((number, send(number)))
        if len(waiting) == IN_FLIGHT or number == 0:
            settle()
    while waiting:
        settle()


def of_process(pid, file, field):
    lines = Path(f"/proc/{pid}/{file}").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith(field))


def test_every_record_of_a_long_log_outlasts_a_kill_and_a_replacement(tmp_path):
    count, peaks = SIZE // BATCH, {}
    with started(tmp_path / "data", 3) as up:

        def command(*words):
            done = anel(*words, "--data", str(up.data), within_s=TIMEOUT_MS / 1000)
            assert done.returncode == 0, done.stderr

        def at(node):
            return [each["node"] for each in up.ring()["nodes"]].index(node)

        def note_peak(node):
            peaks[up.pid(at(node))] = (
                node,
                of_process(up.pid(at(node)), "status", "VmHWM") * KIB,
            )

        def kill(node):
            note_peak(node)
            up.signal(at(node), signal.SIGKILL)
            wait_until(lambda: not up.pid(at(node)))

        def is_whole(node):
            if not (status := get(up, at(node), "/status")):
                return False
            states = [(each["state"], each["in_sync"]) for each in status["nodes"]]
            return states == [("up", True)] * 3 and not (status["change"] or status["behind"])

        with Wire(("127.0.0.1", up.port(0, "kafka"))) as wire:
            topic, began = wire.create(retention_ms=-1), time.monotonic()
            fill(wire, topic, range(count - 8))
            kill(2)
            fill(wire, topic, range(count - 8, count))
        tell(f"a log of {SIZE // MIB} MiB was written in {time.monotonic() - began:.0f} s")

        command("start", "2")
        wait_until(lambda: is_at_rest(up), within_ms=TIMEOUT_MS)
        read_bytes = of_process(up.pid(2), "io", "rchar")
        tell(f"after kill -9 a node read {read_bytes // MIB} MiB until it was in sync")

        kill(0)
        command("replace", "0")
        wait_until(lambda: len(up.ring()["nodes"]) == 3, within_ms=TIMEOUT_MS)
        wait_until(lambda: all(map(is_whole, (1, 2, 3))), within_ms=TIMEOUT_MS)
        disks = [round(metric(up, at(node), "anel_disk_bytes") / MIB) for node in (1, 2, 3)]
        kill(1)  # What is left has been through a crash, or has come from the others.
        with Wire(("127.0.0.1", up.port(at(3), "kafka"))) as wire:
            offset = 0
            while offset < count:
                fetched = with_retries(lambda offset=offset: checked(wire.fetch(topic, offset)))
                for record in records_in(fetched["records"]):
                    assert (record.offset, record.value) == (offset, value_of(offset))
                    offset += 1
            assert wire.bounds(topic) == (0, count)
        for node in (2, 3):
            note_peak(node)

    megabytes = [(node, round(peak / 1e6)) for node, peak in peaks.values()]
    tell(f"disks: {disks} MiB; the most memory of each process, by node: {megabytes} MB")
    assert max(peak for _, peak in peaks.values()) < RESIDENT_BYTES_MAX
    assert read_bytes < SIZE / 20 or SIZE < 3 * GIB  # A start reads about 100 MB in any case.
