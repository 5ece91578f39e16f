"""A ring that agrees by groups grows, loses a node and shrinks while clients count and lock."""

import time
from functools import partial
from pathlib import Path

import anel
from tests.process.faults.test_conditional import has_counted
from tests.process.kit.cql_pipe import CqlPipe
from tests.process.kit.evidence import by_length, tell
from tests.process.kit.kills import TIMEOUT_MS, kill_and_return
from tests.process.kit.live_ring import addresses, all_are_up, cql_address, is_at_rest, started
from tests.process.kit.rivals import (
    COUNTER,
    KEYSPACE,
    TABLE,
    Rivals,
    flaws_of_counter,
    flaws_of_holds,
    flaws_of_numbers,
)
from tests.process.kit.up_process import UpProcess
from tests.process.kit.up_process import anel as command
from tests.process.kit.waiting import wait_until

NODES = 3
RIVALS = 4
MORE = by_length(50, 1_000)  # Counted between two changes.
REST_MS = 180_000


def order(up: UpProcess, *words: str) -> None:
    done = command(*words, "--data", str(up.data), within_s=300.0)
    assert done.returncode == 0, done.stderr


def test_nodes_join_die_and_leave_and_each_count_happens_once(tmp_path: Path) -> None:
    with started(tmp_path / "data", NODES, "--redis-groups", "many") as up:
        wait_until(lambda: all_are_up(up), within_ms=TIMEOUT_MS)
        with CqlPipe(cql_address(up, 0)) as pipe:
            pipe.run(KEYSPACE)
            pipe.run(TABLE)
        doors = list(
            zip(addresses(up), [cql_address(up, node) for node in range(NODES)], strict=True)
        )
        began = time.monotonic()
        with Rivals(RIVALS, doors) as rivals:

            def go_on() -> None:
                counted = sum(client.counts.done for client in rivals.clients)
                wait_until(partial(has_counted, rivals, counted + MORE), within_ms=TIMEOUT_MS)

            go_on()
            order(up, "add")
            kill_and_return(up, 1, by_command=False)  # While ranges are on their way.
            go_on()
            order(up, "leave", "3")
            go_on()
            wait_until(lambda: rivals.holds)
        seconds = time.monotonic() - began
        done, unknown = rivals.total(lambda client: client.counts)
        numbers = [number for client in rivals.clients for number in client.numbers]
        flaws = flaws_of_holds(rivals.holds)
        for (host, port), _ in doors:
            with anel.Client(f"{host}:{port}") as ring:
                value = int(ring.get(COUNTER) or b"0")
            flaws += flaws_of_counter(value, done, unknown) + flaws_of_numbers(numbers, value)
        assert not flaws, flaws[:5]
        wait_until(lambda: is_at_rest(up), within_ms=REST_MS)
    tell(
        f"groups that change: {seconds:.0f} s, {RIVALS} clients; INCR: {done} acknowledged, "
        f"{unknown} unknown; {len(rivals.holds)} holds of the lock"
    )
