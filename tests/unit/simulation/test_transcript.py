"""A transcript tells what happened, in order, of the keys that are complained of."""

import logging
from collections.abc import Iterator
from dataclasses import replace

import pytest

from anel.data.consistency import ConsistencyLevel
from anel.simulation.script import Kind, Step, draw_script
from anel.simulation.scripted import Scripted, scripted
from anel.simulation.storm import Verdict
from anel.simulation.transcript import complained_of, transcript

BASE = draw_script(1, nodes=3, duration_ms=3_000, faults=(), level=ConsistencyLevel.QUORUM)
CRASH = Step(500, Kind.CRASH, 1 << 32, 1, (), 400)


@pytest.fixture(autouse=True)
def quiet() -> Iterator[None]:
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


@pytest.fixture(scope="module")
def played() -> tuple[Scripted, Verdict]:
    steps = sorted([*BASE.steps, CRASH], key=lambda step: step.at_ms)
    run = scripted(replace(BASE, steps=tuple(steps)))
    return run, run.run()


def test_every_line_has_its_time_and_they_are_in_order(
    played: tuple[Scripted, Verdict],
) -> None:
    lines = transcript(*played).splitlines()
    times = [float(line.split(" ms  ")[0]) for line in lines]
    assert times == sorted(times)


def test_faults_clients_and_the_liveness_phase_are_told(
    played: tuple[Scripted, Verdict],
) -> None:
    told = transcript(*played)
    assert "the storm begins" in told
    assert "  node 1 is killed, and starts again after 400 ms" in told
    assert "  node 1 starts" in told
    assert "the liveness phase begins" in told
    run, verdict = played
    assert told.count(": acknowledged after ") == verdict.acknowledged
    # What one scan saw of all keys is one line.
    reads = [(read.began, read.through) for read in run.clients.history.reads]
    assert told.count(" reads in ") == len(set(reads)) > 0


def test_a_run_of_few_steps_is_told_whole() -> None:
    run = scripted(replace(BASE, steps=BASE.steps[:6]))
    verdict = run.run()
    bad = replace(verdict, complaints=["key b'k29': every acknowledged write was lost"])
    told = transcript(run, bad)
    assert told.count("client at node") == transcript(run, verdict).count("client at node") == 6


def test_of_much_only_the_keys_complained_of_are_told(played: tuple[Scripted, Verdict]) -> None:
    run, verdict = played
    keys = [write.key for write in run.clients.history.writes]
    bad = replace(verdict, complaints=[f"key {keys[0]!r}: every acknowledged write was lost"])
    assert complained_of(bad) == [keys[0]]
    told = transcript(run, bad)
    assert f"writes {keys[0].decode()} = " in told
    assert f"of {keys[0].decode()}: node " in told
    assert not any(f" {key.decode()} " in told for key in keys if key != keys[0])
    assert told.splitlines()[-1].strip() == f"BAD  {bad.complaints[0]}"


def test_many_keys_without_a_value_are_counted(played: tuple[Scripted, Verdict]) -> None:
    run, verdict = played
    assert len({read.key for read in run.clients.history.reads}) > 20
    told = transcript(run, verdict)
    assert " others are nothing" in told or " keys are nothing" in told
    assert "is nothing, k" not in told.split(" others are nothing")[0].splitlines()[-1]


def test_cql_is_told_by_register_and_batches_are_told_whole() -> None:
    run = scripted(
        draw_script(
            4, cql=True, nodes=3, duration_ms=8_000, faults=(), level=ConsistencyLevel.ONE
        )
    )
    told = transcript(run, run.run())
    assert ": writes 0/" in told
    assert "a logged batch writes v" in told
    assert told.count("a logged batch") == len(run.cql.batches)  # type: ignore[attr-defined]
