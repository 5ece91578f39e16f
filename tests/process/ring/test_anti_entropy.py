"""Rows that one replica alone has are found and mended, the others do not move; rot is found.

With ANEL_LONG=1 there are a million rows, 1 % of them on one node only.

Source: CORRECTNESS 7.
"""

import time
from pathlib import Path

from anel.data.mutation import one_row
from anel.data.schema.schema import REDIS_TABLE_ID
from anel.doors.resp.layout import place, string_row
from anel.storage.rocks import RocksStore
from anel.storage.syncer import ImmediateSyncer
from tests.process.faults.test_damaged_folders import TIMEOUT_MS, largest
from tests.process.kit.evidence import IS_LONG, by_length, tell
from tests.process.kit.live_ring import all_are_up, differences, is_at_rest, metric, started
from tests.process.kit.waiting import wait_until

NODES = 3
ROWS = by_length(20_000, 1_000_000)
VALUE = b"x" * 100
SCRUBBED_ROWS = 200_000
MEND_MS = by_length(120_000, 900_000)


def write(data: Path, node: int, numbers: range) -> int:
    """Write rows through the store port of a stopped node; give the size of its records."""
    store = RocksStore.open(
        data / f"node{node}" / "store",
        syncer=ImmediateSyncer(),
        now_ns=time.monotonic_ns,
        fatal=_broken,
        durability="none",
    )
    size = 0
    for number in numbers:
        prefix, suffix = place(REDIS_TABLE_ID, b"key:%d" % number)
        value = string_row(VALUE, number + 1)
        store.apply(one_row(number + 1, prefix, suffix, value), looks=False)
        size += len(prefix) + len(suffix) + len(value)
    store.close()
    return size


def _broken(error: BaseException) -> None:
    raise error


def test_one_per_cent_on_one_node_only_moves_less_than_five_per_cent(tmp_path: Path) -> None:
    data = tmp_path / "data"
    with started(data, NODES) as up:
        wait_until(lambda: all_are_up(up), within_ms=TIMEOUT_MS)
    extra = range(ROWS, ROWS + ROWS // 100)
    size = sum(write(data, node, range(ROWS)) for node in range(NODES))
    write(data, 0, extra)
    with started(data, NODES) as up:
        begun_s = time.monotonic()
        wait_until(
            lambda: (
                is_at_rest(up)
                and all(
                    metric(up, node, "anel_rows") >= ROWS + len(extra) for node in range(NODES)
                )
            ),
            within_ms=MEND_MS,
        )
        took_s = time.monotonic() - begun_s
        moved = sum(metric(up, node, "anel_repair_moved_bytes_total") for node in range(NODES))
        sent = sum(metric(up, node, "anel_repair_pushed_total") for node in range(NODES))
        sent += sum(metric(up, node, "anel_repair_pulled_total") for node in range(NODES))
    tell(
        f"{len(extra):,} of {ROWS:,} rows on one node of {NODES}: equal after {took_s:.0f} s; "
        f"{sent:,.0f} rows, {moved / 1e6:.2f} of {size / 1e6:.1f} MB moved: {moved / size:.2%}"
    )
    assert differences(data, NODES)[1:] == (0, 0)
    assert moved < 0.05 * size


if IS_LONG:  # It takes as long as the scrub.

    def test_bytes_that_changed_under_a_node_are_found_within_the_stated_period(
        tmp_path: Path,
    ) -> None:
        data = tmp_path / "data"
        with started(data, NODES) as up:
            wait_until(lambda: all_are_up(up), within_ms=TIMEOUT_MS)
        for node in range(NODES):
            write(data, node, range(SCRUBBED_ROWS))
        with started(data, NODES) as up:
            wait_until(lambda: is_at_rest(up), within_ms=TIMEOUT_MS)
            period_s = metric(up, 1, "anel_scrub_period_seconds")
            table = largest(data / "node1" / "store" / "live" / "db", "*.sst")
            with table.open("r+b") as file:
                file.seek(table.stat().st_size // 2)
                file.write(b"rot")
            begun_s = time.monotonic()
            log = data / "node1" / "anel.log"
            wait_until(
                lambda: "store damaged" in log.read_text(), within_ms=int(period_s * 2000)
            )
            took_s = time.monotonic() - begun_s
            tell(f"{SCRUBBED_ROWS:,} rows: rot found after {took_s:.0f} of {period_s:.0f} s")
            wait_until(lambda: is_at_rest(up), within_ms=MEND_MS)
        assert differences(data, NODES)[1:] == (0, 0)
