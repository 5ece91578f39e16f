"""Nodes are killed and stand still under clients that count, lock and put first: each once.

Source: CORRECTNESS 15 to 18; issue of every system whose locks were held twice (Jepsen on
Redis-Raft, etcd, Hazelcast).
"""

import time
from functools import partial
from pathlib import Path

import pytest

import anel
from tests.process.kit.cql_pipe import CqlPipe
from tests.process.kit.evidence import by_length, tell
from tests.process.kit.kills import TIMEOUT_MS, kill_and_return, stand_still
from tests.process.kit.live_ring import (
    addresses,
    all_are_up,
    cql_address,
    differences,
    is_at_rest,
    started,
)
from tests.process.kit.rivals import (
    COUNTER,
    KEYSPACE,
    TABLE,
    Hold,
    Rivals,
    cql_count,
    flaws_of_counter,
    flaws_of_firsts,
    flaws_of_holds,
    flaws_of_numbers,
    flaws_of_reads,
)
from tests.process.kit.waiting import wait_until

NODES = 3
RIVALS = 8
SECONDS = by_length(0, 60)
KILLS_MIN = by_length(2, 6)
REST_MS = by_length(120_000, 180_000)


def has_counted(rivals: Rivals, count: int) -> bool:
    return sum(client.counts.done for client in rivals.clients) >= count


def has_done_everything(rivals: Rivals) -> bool:
    return all(
        any(map(has_done, rivals.clients))
        for has_done in (
            lambda client: client.holds,
            lambda client: client.reads,
            lambda client: True in client.firsts.values(),
        )
    )


def test_each_count_lock_and_first_put_happens_once_whoever_is_killed(tmp_path: Path) -> None:
    with started(tmp_path / "data", NODES) as up:
        wait_until(lambda: all_are_up(up), within_ms=TIMEOUT_MS)
        with CqlPipe(cql_address(up, 0)) as pipe:
            pipe.run(KEYSPACE)
            pipe.run(TABLE)
        redis_doors = addresses(up)
        cql_doors = [cql_address(up, node) for node in range(NODES)]
        began = time.monotonic()
        kills = 0
        with Rivals(RIVALS, list(zip(redis_doors, cql_doors, strict=True))) as rivals:
            while time.monotonic() - began < SECONDS or kills < KILLS_MIN:
                counted = sum(client.counts.done for client in rivals.clients)
                more = partial(has_counted, rivals, counted + 50)
                wait_until(more, within_ms=TIMEOUT_MS)
                kill_and_return(up, kills % NODES, by_command=kills % 2 == 1)
                wait_until(partial(has_counted, rivals, counted + 100), within_ms=TIMEOUT_MS)
                stand_still(up, (kills + 1) % NODES)
                kills += 1
            wait_until(partial(has_done_everything, rivals))
        seconds = time.monotonic() - began
        reads = [read for client in rivals.clients for read in client.reads]
        flaws = flaws_of_holds(rivals.holds) + flaws_of_reads(reads)
        done, unknown = rivals.total(lambda client: client.counts)
        added, unsure = rivals.total(lambda client: client.adds)
        winners = rivals.winners()
        value = -1
        numbers = [number for client in rivals.clients for number in client.numbers]
        for (host, port), cql_door in zip(redis_doors, cql_doors, strict=True):
            with anel.Client(f"{host}:{port}") as ring:
                value = int(ring.get(COUNTER) or b"0")
                values = {
                    round_: int(ring.get(b"rivals:first:%d" % round_) or b"-1")
                    for round_ in winners
                }
            flaws += flaws_of_counter(value, done, unknown)
            flaws += flaws_of_numbers(numbers, value)
            flaws += flaws_of_firsts(winners, values)
            flaws += flaws_of_counter(cql_count(cql_door), added, unsure)
        assert not flaws, flaws[:5]
        wait_until(lambda: is_at_rest(up), within_ms=REST_MS)
    records, leaves, rows = differences(up.data, NODES)
    tokens = sum(hold.token is not None for hold in rivals.holds)
    tell(
        f"conditional: {seconds:.0f} s, {kills} kills and stops, {RIVALS} clients; INCR: {done} "
        f"acknowledged, {unknown} unknown, value {value}; {len(reads)} GETs; "
        f"CQL counter: {added} acknowledged, {unsure} unknown; {len(rivals.holds)} holds of the lock, {tokens} tokens; "
        f"{len(winners)} first puts, {sum(map(bool, winners.values()))} with a winner; "
        f"{records} records on each, {leaves} leaves and {rows} records differ"
    )
    assert (leaves, rows) == (0, 0)


@pytest.mark.parametrize(
    ("flaws", "count"),
    [
        (flaws_of_counter(7, 5, 2), 0),
        (flaws_of_counter(8, 5, 2), 1),
        (flaws_of_counter(4, 5, 2), 1),
        (flaws_of_reads([(3, 3), (3, 4), (4, 3)]), 1),
        (flaws_of_numbers([1, 3, 2], 3), 0),
        (flaws_of_numbers([1, 2, 2], 3), 1),
        (flaws_of_numbers([1, 4], 3), 1),
        (flaws_of_holds([Hold(0, 1.0, 2.0, 5), Hold(1, 2.5, 3.0, 6)]), 0),
        (flaws_of_holds([Hold(0, 1.0, 2.0, 5), Hold(1, 1.5, 3.0, 6)]), 1),
        (flaws_of_holds([Hold(0, 1.0, 2.0, 5), Hold(1, 2.5, 3.0, 5)]), 1),
        (flaws_of_firsts({0: [1], 1: []}, {0: 1, 1: 3}), 0),
        (flaws_of_firsts({0: [1, 2]}, {0: 1}), 1),
        (flaws_of_firsts({0: [1]}, {0: 2}), 1),
    ],
)
def test_the_judges_see_what_must_not_be(flaws: list[str], count: int) -> None:
    assert len(flaws) == count
