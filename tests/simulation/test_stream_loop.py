"""Whole node processes over imagined TCP: storms keep every promise, and replay exactly.

`ANEL_STREAM_SEED=7 pytest tests/simulation/test_stream_loop.py` plays one seed and prints it.
"""

import logging
import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from dataclasses import replace

import pytest

from anel.limits import CQL_BYTES_UNDER_WAY_MAX, RESP_IN_FLIGHT_MAX
from anel.runtime.net import listener
from anel.runtime.net.listener import OUTPUT_BYTES_HIGH, Connection
from anel.simulation.checkers.history import History
from anel.storage.commit import GroupCommit
from tests.kit.streams.client import StreamClient
from tests.kit.streams.connection import Chunk, Endpoint
from tests.kit.streams.ring import StreamRing
from tests.kit.streams.speech import CqlSpeech, RespSpeech, Speech
from tests.kit.streams.storm import (
    StreamVerdict,
    create_table,
    draw_stream_options,
    play_streams,
)
from tests.process.kit.evidence import by_length

SEEDS = 16
PARTS = 4
PLANTED_SEEDS = 5
VALUE = b"x" * 50_000
QUESTIONS = 3_000
CLIENT = "10.9.0.1"
SPEECHES: dict[str, Callable[[], Speech]] = {"resp": RespSpeech, "cql": CqlSpeech}


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


@pytest.fixture
def ring() -> Iterator[StreamRing]:
    ring = StreamRing(1, 5)
    ring.start_all()
    create_table(ring)
    yield ring
    ring.close()
    assert ring.complaints() == []


@pytest.mark.parametrize("part", range(by_length(2, PARTS)))
def test_storms_over_processes_keep_every_promise(part: int) -> None:
    chosen = os.environ.get("ANEL_STREAM_SEED")
    seeds = [int(chosen)] if chosen else range(part, SEEDS, PARTS)
    verdicts = [play_streams(seed) for seed in seeds]
    if chosen:
        sys.stdout.writelines(f"{verdict}\n" for verdict in verdicts)
    assert not [str(verdict) for verdict in verdicts if verdict.complaints]
    assert chosen or sum(verdict.acknowledged for verdict in verdicts) >= 20 * len(verdicts)
    assert chosen or sum(verdict.killed for verdict in verdicts) > 0


def test_a_seed_replays_exactly_whatever_the_hash_seed() -> None:
    code = (
        "import logging; logging.disable(50)\n"
        "from tests.kit.streams.storm import play_streams\n"
        "played = [play_streams(seed) for seed in (0, 8)]\n"
        "print([(v.digest, v.bytes_delivered, v.acknowledged, v.failed) for v in played])"
    )
    runs = [
        subprocess.run(
            [sys.executable, "-c", code],
            env={**os.environ, "PYTHONHASHSEED": hash_seed},
            capture_output=True,
            text=True,
            check=True,
        ).stdout
        for hash_seed in ("0", "12345")
    ]
    assert runs[0] == runs[1]
    assert f"({play_streams(0).digest}, " in runs[0], "also after other tests, in one process"


def test_fifty_processes_serve_both_protocols_through_every_node() -> None:
    ring = StreamRing(3, 50)
    ring.start_all()
    create_table(ring)
    history = History()
    for door, speech in SPEECHES.items():
        for index in range(0, 50, 7):
            client = StreamClient(ring.network, f"10.9.1.{index}", speech, history)
            client.connect(ring.address(index, door))
            assert ring.loop.run(1_000, lambda client=client: client.is_ready)  # type: ignore[misc]
            if index == 0:
                client.write(door.encode(), b"told")
                assert ring.loop.run(1_000, lambda: history.writes[-1].acknowledged)
            client.read(door.encode())
            assert ring.loop.run(1_000, lambda client=client: not client.under_way)  # type: ignore[misc]
    assert [read.value for read in history.reads] == [b"told"] * 16
    ring.close()
    assert ring.complaints() == []


# Back-pressure.


def slow_reader(ring: StreamRing, door: str) -> tuple[StreamClient, int]:
    """Ask for far more than a window and read nothing: give what the server kept at most."""
    client = StreamClient(ring.network, CLIENT, SPEECHES[door], History())
    client.connect(ring.address(0, door))
    assert ring.loop.run(1_000, lambda: client.is_ready)
    client.write(b"key", VALUE)
    assert ring.loop.run(1_000, lambda: client.heard == 1)
    client.read_on(reads=False)
    for _ in range(QUESTIONS):
        client.read(b"key")
    most = 0
    for _ in range(500):
        ring.loop.run(1)
        ends = ring.network.ends_of(ring.machines[0].host)
        kept = [end.get_write_buffer_size() for end in ends if end.peer[0] == CLIENT]
        most = max([most, *kept])
    client.read_on(reads=True)
    ring.loop.run(10_000, lambda: client.under_way == 0)
    return client, most


@pytest.mark.parametrize(
    ("door", "bytes_max"),
    [
        ("resp", OUTPUT_BYTES_HIGH + RESP_IN_FLIGHT_MAX * len(VALUE)),  # They end together.
        ("cql", OUTPUT_BYTES_HIGH + 2 * CQL_BYTES_UNDER_WAY_MAX),
    ],
)
def test_a_client_that_does_not_read_fills_a_bound_and_gets_all_once_it_reads(
    ring: StreamRing, door: str, bytes_max: int
) -> None:
    client, most = slow_reader(ring, door)
    assert OUTPUT_BYTES_HIGH < most <= bytes_max < QUESTIONS * len(VALUE)
    assert (client.heard, client.under_way, client.complaints) == (QUESTIONS + 1, 0, [])


# Planted bugs.


def caught(
    change: Callable[[StreamVerdict], bool] = lambda verdict: bool(verdict.complaints),
) -> int:
    """Tell how many seeds it takes until a planted bug is seen; 0 when none sees it."""
    for number in range(PLANTED_SEEDS):
        options = draw_stream_options(number)
        # Answers must be larger than what connections take at once.
        options = replace(options, burst=0.1, value_bytes_max=60_000)
        if change(play_streams(number, options=options)):
            return number + 1
    return 0


def test_the_seeds_that_catch_planted_bugs_are_good_without_them() -> None:
    assert caught() == 0


def test_a_chunk_delivered_twice_is_caught_also_by_clients(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    take: Callable[[Endpoint, Chunk], None] = Endpoint.take

    def sometimes_twice(end: Endpoint, chunk: Chunk) -> None:
        take(end, chunk)
        if chunk.data and end.own[0].startswith("10.9.") and chunk.crc % 16 == 0:
            take(end, chunk)

    monkeypatch.setattr(Endpoint, "take", sometimes_twice)
    assert caught() == 1

    def is_seen_by_clients(verdict: StreamVerdict) -> bool:
        return any("out of order" not in complaint for complaint in verdict.complaints)

    assert 1 <= caught(is_seen_by_clients) <= 5


def test_a_shell_that_drops_output_while_its_client_does_not_read_is_caught(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    class Dropping(Connection):
        def flush(self) -> None:
            if self.is_stalled:
                self._output.clear()
            else:
                super().flush()

    monkeypatch.setattr(listener, "Connection", Dropping)
    assert 1 <= caught() <= 5


def test_an_acknowledgement_before_the_sync_is_caught(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def at_once(
        commit: GroupCommit, callback: Callable[[], None], *, forced: bool = False
    ) -> None:
        del commit, forced
        callback()

    def complaints(seed: int) -> list[str]:
        """Play a storm in which several nodes die within the time of one slow sync."""
        options = replace(draw_stream_options(seed), keys=20, value_bytes_max=10, cut=0.0)
        options = replace(options, kill=0.15, restart=0.15, down_max=5, sync_ms=400)
        return play_streams(seed, options=options).complaints

    monkeypatch.setattr(GroupCommit, "when_durable", at_once)
    seed = next(filter(complaints, range(20)), None)
    assert seed is not None, "20 seeds did not notice"
    monkeypatch.undo()
    assert complaints(seed) == []
