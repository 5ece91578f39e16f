"""What a MiB costs a ring of three in programs and bytes, and how long a lone producer waits."""

from collections import Counter, deque
from functools import partial
from statistics import mean
from types import SimpleNamespace

import pytest

from anel.doors.kafka.apis.fetch import FETCH
from anel.doors.kafka.apis.produce import PRODUCE
from anel.doors.kafka.logs import linger
from anel.doors.kit.ring import Ring
from anel.flow import Signal
from anel.limits import KIB, MIB
from anel.simulation.world import MS, World
from tests.kit.kafka import batch, first_partition, on_partition, records_in, request_frame
from tests.simulation.kafka_scenario import Scenario
from tests.simulation.test_kafka_bugs import wrap

TOPIC = "measured"
WINDOW = 5  # The requests that Java's producer has in flight.


async def produce(run, batch_bytes, count, round_trip_ms=0.2):
    """Send batches over one connection, a window at a time; return how long each waited in ms."""
    request = {"acks": -1, "topics": on_partition(TOPIC, records=batch(bytes(batch_bytes)))}
    frame = request_frame(PRODUCE, PRODUCE.usual_version, request)
    sent_ns, waits_ms, ended = deque(), [], Signal()
    later = partial(run.world.schedule, int(round_trip_ms * MS / 2))

    def send():
        sent_ns.append(run.world.now_ns)
        later(partial(session.receive, frame))

    def receive(answer):
        response = PRODUCE.response.decode(PRODUCE.usual_version, answer, 9)
        assert first_partition(response)["error_code"] == 0
        waits_ms.append((run.world.now_ns - sent_ns.popleft()) / MS)
        if len(waits_ms) + len(sent_ns) < count:
            send()
        elif not sent_ns:
            ended.fire(None)

    connection = SimpleNamespace(
        client="h:1",
        write=lambda answer: answer and later(partial(receive, answer)),
        close=bool,
        before_logout=bool,
        pause_if_away=bool,
        has_client_left=bool,
    )
    session = run.wire._doors[run.ring.machines[0].env].session(connection)
    for _ in range(WINDOW):
        send()
    await ended
    return waits_ms


def play(work):
    """Run a coroutine function on a ring whose tables exist, and return its result."""
    results = []

    async def scenario(run):
        await run.create(TOPIC)
        for _ in range(2):  # The nodes learn of the parts' table in between.
            await produce(run, 200 * KIB, 3 * WINDOW)
            await run.wire.sleep(1_000)
        results.append(await work(run))

    with pytest.MonkeyPatch.context() as patch:
        assert Scenario(scenario, patch).run().complaints == []
    return results[0]


def count_costs(run):
    costs = Counter()

    def transmit(original, world, source, peer, message):
        costs["sent bytes"] += len(message)
        original(world, source, peer, message)

    def submit(original, ring, table, program, done):
        costs.update({"programs": 1, "program bytes": len(program.payload)})
        original(ring, table, program, done)

    wrap(run.patch, World, "transmit", transmit)
    wrap(run.patch, Ring, "submit", submit)
    return costs


def costs_of_a_mib(batch_bytes):
    async def work(run):
        await produce(run, batch_bytes, 12 * WINDOW)
        costs, count = count_costs(run), 20 * WINDOW
        await produce(run, batch_bytes, count)
        return {name: cost * MIB / (count * batch_bytes) for name, cost in costs.items()}

    return play(work)


def test_large_batches_reach_each_replica_once_and_pass_through_no_program():
    costs = costs_of_a_mib(255 * KIB)
    assert costs["programs"] <= 1.5
    assert costs["program bytes"] < 0.01 * MIB
    assert 2 * MIB < costs["sent bytes"] < 2.1 * MIB


def test_a_window_of_small_batches_shares_one_program():
    assert costs_of_a_mib(16 * KIB)["programs"] <= 1.1 * MIB / (WINDOW * 16 * KIB)


def test_one_program_fetches_a_mib_of_small_parts():
    async def work(run):
        await produce(run, 48 * KIB, 20 * WINDOW)
        costs = count_costs(run)
        topics = on_partition(TOPIC, fetch_offset=90, max_bytes=MIB)
        request = {"max_bytes": MIB, "topics": topics}
        *_, response = await run.wire.call(FETCH, request, run.tries, [])
        return costs["programs"], first_partition(response)["records"]

    programs, data = play(work)
    offsets = [each.offset for each in records_in(data)]
    assert programs == 1
    assert 0.7 * MIB < len(data) <= MIB
    assert offsets == list(range(90, 90 + len(offsets)))


@pytest.mark.parametrize("round_trip_ms", [0.2, 30])
@pytest.mark.parametrize("batch_bytes", [200, 16 * KIB, 200 * KIB])
def test_a_lone_producer_waits_no_longer_than_if_no_log_lingered(
    batch_bytes, round_trip_ms, monkeypatch
):
    async def work(run):
        return mean(await produce(run, batch_bytes, 20 * WINDOW, round_trip_ms))

    wait_ms = play(work)
    monkeypatch.setattr(linger, "BUSY_PROGRAMS", 1 << 30)
    assert wait_ms <= play(work)
