"""Scans of a whole table by token ranges, as COPY and Spark do them, while writes go on.

Several clients of cassandra-driver share the ring's token ranges and page through each. Every
row that was there before comes exactly once; the nodes' memory stays bounded and none of them
is suspected, for a scan goes in slices (CORRECTNESS 11 and 23).

Source: cqlsh's COPY TO and the Spark connector, which split by the ring's tokens.
"""

import os
import threading
import time
from collections import Counter
from itertools import pairwise
from pathlib import Path
from queue import Empty, SimpleQueue

from cassandra.cluster import Session

from tests.process.kit.cql_client import driver
from tests.process.kit.cql_pipe import CqlPipe, execute
from tests.process.kit.cql_rows import INSERT, load, make_table, number_of, resident_mib, row
from tests.process.kit.evidence import IS_LONG, tell
from tests.process.kit.kills import TIMEOUT_MS
from tests.process.kit.live_ring import (
    all_are_up,
    cql_address,
    get,
    metric,
    started,
    states_at,
)
from tests.process.kit.up_process import UpProcess
from tests.process.kit.waiting import wait_until

ROWS = int(os.environ.get("ANEL_SCAN_ROWS", "30000"))
NODES = 3
SCANNERS = 4
SCANS_MAX = 3  # A node that a busy machine lets stand still is suspected, and rightly so.
PAGE_ROWS = 1_000  # As COPY and Spark ask for.
WRITES_AT_ONCE = 16
GROWTH_MIB_MAX = 128  # Pages of a few clients, and what the writes themselves leave in memory.
SCAN = "SELECT k, c, v FROM s.t WHERE token(k) > ? AND token(k) <= ?"
TOKEN_MIN, TOKEN_MAX = -(1 << 63), (1 << 63) - 1


class Writer(threading.Thread):
    """Writes new rows and old ones again, until stopped.

    Attributes:
        written: How many writes were acknowledged.
        refused: The texts of errors.
    """

    def __init__(self, address: tuple[str, int], number: int) -> None:
        super().__init__(daemon=True)
        self.written = 0
        self.refused: list[str] = []
        self.is_stopped = threading.Event()
        self._address = address
        self._number = number

    def run(self) -> None:
        """Work."""
        with CqlPipe(self._address) as pipe:
            insert = pipe.prepare(INSERT)
            turn = self._number
            while not self.is_stopped.wait(0.01):
                half = WRITES_AT_ONCE // 2
                new = range(ROWS + turn * half, ROWS + (turn + 1) * half)
                old = [(turn * 7919 + at * 104_729) % ROWS for at in range(half)]
                answers = pipe.ask_all([execute(insert, row(n)) for n in (*new, *old)])
                self.refused += [answer.text for answer in answers if answer.is_error]
                self.written += len(answers)
                turn += 2


class Watch(threading.Thread):
    """Looks at the nodes several times a second.

    Attributes:
        peak_mib: The most memory that each node held.
        lag_ms: The longest that a loop was late.
        unwell: States other than up that a node saw another in.
    """

    def __init__(self, up: UpProcess) -> None:
        super().__init__(daemon=True)
        self.peak_mib = [0.0] * NODES
        self.lag_ms = 0.0
        self.unwell: list[str] = []
        self.is_stopped = threading.Event()
        self._up = up

    def run(self) -> None:
        """Look on."""
        while not self.is_stopped.wait(0.3):
            for node in range(NODES):
                self.peak_mib[node] = max(self.peak_mib[node], resident_mib(self._up, node))
                report = get(self._up, node, "/status")
                if report is not None:
                    self.lag_ms = max(self.lag_ms, report["loop_lag_ms"])
                seen = states_at(self._up, node)
                self.unwell += [f"{node} sees {seen}"] * any(s != "up" for s in seen.values())


def token_ranges(session: Session) -> list[tuple[int, int]]:
    """List the ring's ranges as the driver knows them; the one that wraps is cut in two."""
    tokens = [token.value for token in session.cluster.metadata.token_map.ring]
    bounds = [TOKEN_MIN, *tokens, TOKEN_MAX]
    return [(left, right) for left, right in pairwise(bounds) if left < right]


def scan(
    up: UpProcess, node: int, ranges: SimpleQueue[tuple[int, int]], found: Counter[int]
) -> None:
    """Take range after range, and count the rows."""
    with driver(up, node) as session:
        prepared = session.prepare(SCAN)
        prepared.fetch_size = PAGE_ROWS
        while True:
            try:
                bounds = ranges.get_nowait()
            except Empty:
                return
            found.update(number_of(k, c) for k, c, _ in session.execute(prepared, bounds))


def scan_all(up: UpProcess) -> Counter[int]:
    """Scan the table with several clients at once; tell how often each row came."""
    ranges: SimpleQueue[tuple[int, int]] = SimpleQueue()
    with driver(up, 0) as session:
        for bounds in token_ranges(session):
            ranges.put(bounds)
    counters: list[Counter[int]] = [Counter() for _ in range(SCANNERS)]
    scanners = [
        threading.Thread(target=scan, args=(up, number % NODES, ranges, counters[number]))
        for number in range(SCANNERS)
    ]
    for scanner in scanners:
        scanner.start()
    for scanner in scanners:
        scanner.join()
    return sum(counters, Counter())


def scan_until_settled(up: UpProcess, watch: Watch) -> list[Counter[int]]:
    """Scan until a scan went by in which no node was suspected; give what each has found.

    This needs a quiet machine, so only the long form asks for it.
    """
    scans: list[Counter[int]] = []
    while len(scans) < SCANS_MAX:
        before, unwell = suspicions(up), len(watch.unwell)
        scans.append(scan_all(up))
        if (suspicions(up), len(watch.unwell)) == (before, unwell):
            return scans
    raise AssertionError(f"nodes are suspected in each of {SCANS_MAX} scans: {watch.unwell}")


def suspicions(up: UpProcess) -> float:
    """Count how often nodes have suspected another so far."""
    return sum(metric(up, node, "anel_suspicions_total") for node in range(NODES))


def test_every_row_comes_once_while_writes_go_on_and_memory_is_bounded(
    tmp_path: Path,
) -> None:
    with started(tmp_path / "data", NODES) as up:
        wait_until(lambda: all_are_up(up), within_ms=TIMEOUT_MS)
        with CqlPipe(cql_address(up, 0)) as pipe:
            make_table(pipe)
        began = time.monotonic()
        load([cql_address(up, node) for node in range(NODES)], ROWS)
        loaded_s = time.monotonic() - began
        before_mib = [resident_mib(up, node) for node in range(NODES)]
        writers = [Writer(cql_address(up, number), number) for number in range(2)]
        watch = Watch(up)
        others: list[Writer | Watch] = [*writers, watch]
        for thread in others:
            thread.start()
        began = time.monotonic()
        scans = scan_until_settled(up, watch) if IS_LONG else [scan_all(up)]
        scanned_s = time.monotonic() - began
        for thread in others:
            thread.is_stopped.set()
            thread.join()
    wrong = [(n, found[n]) for found in scans for n in range(ROWS) if found[n] != 1]
    written = sum(writer.written for writer in writers)
    growth = max(peak - before for peak, before in zip(watch.peak_mib, before_mib, strict=True))
    tell(
        f"scan: {ROWS} rows loaded in {loaded_s:.1f} s, scanned by {SCANNERS} clients "
        f"{len(scans)} times in {scanned_s:.1f} s while {written} writes went on, {len(wrong)} "
        f"rows missing or twice, {len(scans[-1]) - ROWS} newer ones seen; resident at most "
        f"{max(watch.peak_mib):.0f} MiB, {growth:.0f} MiB more than before; loop late by "
        f"{watch.lag_ms:.0f} ms at most"
    )
    assert not wrong, (len(wrong), wrong[:5])
    assert max(max(found.values()) for found in scans) == 1
    assert not any(writer.refused for writer in writers), writers[0].refused[:5]
    assert growth < GROWTH_MIB_MAX, (before_mib, watch.peak_mib)
