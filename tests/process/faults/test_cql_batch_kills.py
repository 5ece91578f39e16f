"""Logged batches through a coordinator that is killed with -9 again and again.

Afterwards each batch is whole or absent, on every replica; an acknowledged one is whole, one
that was refused with nothing done is absent.

Source: CORRECTNESS 5 and 13; Cassandra's batch log.
"""

import os
import signal
import threading
import time
from collections import Counter
from functools import partial
from pathlib import Path
from random import Random

from tests.process.kit.cql_pipe import ALL, ONE, CqlPipe, batch, execute, int4
from tests.process.kit.evidence import by_length, tell
from tests.process.kit.kills import TIMEOUT_MS
from tests.process.kit.live_ring import (
    all_are_up,
    cql_address,
    is_at_rest,
    metric,
    started,
)
from tests.process.kit.load import NOTHING_WAS_DONE
from tests.process.kit.up_process import UpProcess, anel
from tests.process.kit.waiting import wait_until

KILLS = int(os.environ.get("ANEL_BATCH_KILLS", by_length(2, 30)))
NODES = by_length(3, 5)
PARTITIONS = 10  # Of one batch.
WRITERS = 3
SEED = int(os.environ.get("ANEL_SEED", "1"))
INSERT = "INSERT INTO p.t (k, b) VALUES (?, ?)"
ACKNOWLEDGED, REFUSED, UNKNOWN = "acknowledged", "refused", "unknown"


class Writer(threading.Thread):
    """Sends batch after batch to one node, and keeps what it was told of each.

    Attributes:
        outcomes: By number of the batch.
        unexpected: Errors that no kill explains.
    """

    def __init__(self, up: UpProcess, number: int, is_stopped: threading.Event) -> None:
        super().__init__(daemon=True)
        self.outcomes: dict[int, str] = {}
        self.unexpected: list[str] = []
        self._up = up
        self._next = number
        self._is_stopped = is_stopped

    def run(self) -> None:
        """Work on, on a new connection whenever one is lost."""
        while not self._is_stopped.is_set():
            try:
                with CqlPipe(cql_address(self._up, 0)) as pipe:
                    self._write(pipe, pipe.prepare(INSERT))
            except OSError:
                self._is_stopped.wait(0.02)

    def _write(self, pipe: CqlPipe, insert: bytes) -> None:
        while not self._is_stopped.is_set():
            number = self._next
            self._next += WRITERS
            self.outcomes[number] = UNKNOWN
            answer = pipe.ask(batch(insert, [(int4(k), int4(number)) for k in keys_of(number)]))
            if not answer.is_error:
                self.outcomes[number] = ACKNOWLEDGED
            elif answer.code in NOTHING_WAS_DONE:
                self.outcomes[number] = REFUSED
            elif answer.code != "X6":
                self.unexpected.append(f"{answer.code} {answer.text}")


def keys_of(number: int) -> list[int]:
    """Give the partitions of a batch."""
    return [number * PARTITIONS + part for part in range(PARTITIONS)]


def held(pipe: CqlPipe, numbers: list[int], level: int) -> dict[int, int]:
    """Count the rows that there are of each batch."""
    select = pipe.prepare("SELECT b FROM p.t WHERE k = ?")
    found = {}
    for number in numbers:
        answers = pipe.ask_all([execute(select, (int4(k),), level) for k in keys_of(number)])
        rows = [row for answer in answers for row in answer.rows()]
        assert all(row == [int4(number)] for row in rows), rows
        found[number] = len(rows)
    return found


def batches_kept(up: UpProcess) -> float:
    """Count the batches that nodes have still to write."""
    return sum(metric(up, node, "anel_batches_kept") for node in range(NODES))


def test_every_batch_is_whole_or_absent_though_its_coordinator_was_killed(
    tmp_path: Path,
) -> None:
    random = Random(SEED)
    is_stopped = threading.Event()
    with started(tmp_path / "data", NODES) as up:
        wait_until(lambda: all_are_up(up), within_ms=TIMEOUT_MS)
        with CqlPipe(cql_address(up, 0)) as pipe:
            pipe.run(
                "CREATE KEYSPACE p WITH replication = "
                "{'class': 'SimpleStrategy', 'replication_factor': 3}"
            )
            pipe.run("CREATE TABLE p.t (k int PRIMARY KEY, b int)")
        writers = [Writer(up, number, is_stopped) for number in range(WRITERS)]
        for writer in writers:
            writer.start()
        kill_again_and_again(up, writers, random)
        is_stopped.set()
        for writer in writers:
            writer.join()
        assert not any(writer.unexpected for writer in writers), writers[0].unexpected[:5]
        wait_until(lambda: is_at_rest(up) and not batches_kept(up), within_ms=TIMEOUT_MS)
        replayed = sum(metric(up, node, "anel_batches_replayed_total") for node in range(NODES))
        outcomes = {n: told for writer in writers for n, told in writer.outcomes.items()}
        judge(up, outcomes)
        with CqlPipe(cql_address(up, 1)) as pipe:
            whole = Counter(
                outcomes[number]
                for number, count in held(pipe, sorted(outcomes), ALL).items()
                if count
            )
    told = Counter(outcomes.values())
    tell(
        f"batches: {NODES} nodes, {KILLS} kills of the coordinator, {len(outcomes)} logged "
        f"batches of {PARTITIONS} partitions: {told[ACKNOWLEDGED]} acknowledged and whole, "
        f"{told[REFUSED]} refused and absent, {told[UNKNOWN]} of unknown outcome, of which "
        f"{whole[UNKNOWN]} whole and the rest absent; {replayed:.0f} written from the log"
    )


def written(writers: list[Writer]) -> int:
    return sum(len(writer.outcomes) for writer in writers)


def has_written(writers: list[Writer], count: int) -> bool:
    return written(writers) >= count


def kill_again_and_again(up: UpProcess, writers: list[Writer], random: Random) -> None:
    """Kill node 0 at random moments while batches go through it."""
    for _ in range(KILLS):
        enough = written(writers) + 2 * WRITERS
        wait_until(partial(has_written, writers, enough), within_ms=TIMEOUT_MS)
        time.sleep(random.random() * 0.3)
        up.signal(0, signal.SIGKILL)
        wait_until(lambda: not up.pid(0))
        back = anel("start", "0", "--data", str(up.data))
        assert back.returncode == 0, back.stderr


def judge(up: UpProcess, outcomes: dict[int, str]) -> None:
    """Check every batch as every node serves it."""
    allowed = {
        ACKNOWLEDGED: (PARTITIONS,),
        REFUSED: (0,),
        UNKNOWN: (0, PARTITIONS),
    }
    for node in range(NODES):
        for level in (ALL, ONE):
            with CqlPipe(cql_address(up, node)) as pipe:
                wrong = [
                    f"node {node}, level {level}: batch {number}, {outcomes[number]}: {count}"
                    for number, count in held(pipe, sorted(outcomes), level).items()
                    if count not in allowed[outcomes[number]]
                ]
            assert not wrong, wrong[:5]
