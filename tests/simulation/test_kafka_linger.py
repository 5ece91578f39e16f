"""The appends to a busy log share programs, and a lone producer of small batches never waits."""

from functools import partial

import pytest

from anel.doors.kafka.logs import linger
from anel.doors.kafka.logs.appends import Appends
from anel.flow import gather
from anel.simulation.workloads.client_flows import Try
from tests.simulation.kafka_scenario import FIRST, Scenario
from tests.simulation.test_kafka_bugs import wrap

BATCHES = 40


def play(producers, batches=BATCHES):
    """Return the number of appends in each program, and how long each wait took in ms."""
    sizes, waits_ms = [], []

    async def count(original, self, key, appends):
        sizes.append(len(appends))
        return await original(self, key, appends)

    async def measure(original, *arguments):
        began_ns = run.world.now_ns
        await original(*arguments)
        waits_ms.append((run.world.now_ns - began_ns) / 1e6)

    async def produce(producer):
        for _ in range(batches):
            await producer.produce(FIRST, [run.recorder.new_name("v")])

    async def scenario(run):
        clients = [run.producer() for _ in range(producers)]
        for client in clients:
            await client.init()
        run.tries = [Try(0, delay_ms=0.5)]
        await gather(run.wire, [partial(produce, client) for client in clients])

    with pytest.MonkeyPatch.context() as patch:
        wrap(patch, Appends, "_run", count)
        wrap(patch, linger.Linger, "wait", measure)
        run = Scenario(scenario, patch)
        assert run.run().complaints == []
    assert sum(sizes) == producers * batches
    return sizes, waits_ms


def test_steady_producers_share_one_program_and_wait_for_a_bounded_time(monkeypatch):
    sizes, waits_ms = play(5)
    assert len(sizes) <= BATCHES + linger.BUSY_PROGRAMS
    assert 0 < max(waits_ms) < linger.WAIT_MS_MAX + 1
    monkeypatch.setattr(linger, "BUSY_PROGRAMS", 1 << 30)
    assert len(play(5)[0]) > 1.8 * BATCHES


@pytest.mark.parametrize(("producers", "batches"), [(1, BATCHES), (5, 3)])
def test_a_lone_producer_and_a_short_burst_never_wait(producers, batches):
    assert not any(play(producers, batches)[1])


def test_small_overlapping_appends_of_one_connection_never_wait(monkeypatch):
    append = Appends.append
    monkeypatch.setattr(Appends, "append", lambda *given: append(*given[:3], "one connection"))
    sizes, waits_ms = play(5)
    assert max(sizes) > 1
    assert not any(waits_ms)
