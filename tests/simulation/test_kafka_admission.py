"""A Produce whose client leaves while it waits for its turn is dropped, unless it has acks=0."""

from types import SimpleNamespace

import pytest

from anel.doors.kafka.apis.metadata import METADATA
from anel.doors.kafka.apis.produce import PRODUCE
from anel.errors import Overloaded
from anel.limits import ADMISSION_WINDOW_MIN
from anel.simulation.checkers.kafka import SOURCE
from tests.kit.kafka import batch, request_frame
from tests.simulation.kafka_scenario import Scenario


def produce(acks):
    partitions = [{"index": 0, "records": batch(b"value")}]
    return {"acks": acks, "topics": [{"name": SOURCE, "partitions": partitions}]}


@pytest.mark.parametrize(
    ("acks", "has_left", "stored"), [(1, True, 0), (0, True, 2), (1, False, 2)]
)
def test_only_a_producer_that_has_given_up_loses_its_batches(
    monkeypatch, acks, has_left, stored
):
    seen = []

    async def scenario(run):
        async def next_offset():
            *_, response = await run.wire.call(PRODUCE, produce(1), run.tries, [])
            return response["topics"][0]["partitions"][0]["base_offset"]

        first = await next_offset()
        door = run.wire._doors[run.ring.machines[0].env]
        (admission,) = door.admissions
        admission.enter(10 * ADMISSION_WINDOW_MIN)  # It stops counting after a second.
        connection = SimpleNamespace(
            client="h:1",
            write=len,
            close=bool,
            before_logout=bool,
            pause_if_away=bool,
            has_client_left=lambda: has_left,
        )
        frame = request_frame(PRODUCE, PRODUCE.usual_version, produce(acks))
        door.session(connection).receive(2 * frame)
        await run.wire.sleep(2_000)
        seen.extend((await next_offset() - first - 1, admission.dropped))

    Scenario(scenario, monkeypatch).run()
    assert seen == [stored, int(not stored)]


@pytest.mark.parametrize(
    ("was_paused", "acks", "stored"),
    [
        (True, (0, 0), 3),
        (True, (-1, -1), 1),
        (False, (0, 0), 3),
        (False, (-1, -1), 1),
        (False, (-1, 0), 2),
    ],
)
def test_only_batches_without_acks_outlive_an_abandoned_request_before_them(
    monkeypatch, was_paused, acks, stored
):
    """The node finds its client gone either after a pause, or while it stores a batch."""
    seen = []

    async def scenario(run):
        async def next_offset():
            *_, response = await run.wire.call(PRODUCE, produce(1), run.tries, [])
            return response["topics"][0]["partitions"][0]["base_offset"]

        first = await next_offset()
        connection = SimpleNamespace(
            client="h:1",
            write=len,
            close=bool,
            before_logout=bool,
            pause_if_away=bool,
            has_client_left=lambda: True,
        )
        session = run.wire._doors[run.ring.machines[0].env].session(connection)
        frame = request_frame(PRODUCE, PRODUCE.usual_version, produce(0))
        refresh = request_frame(METADATA, METADATA.usual_version, {"topics": []})
        later = [request_frame(PRODUCE, PRODUCE.usual_version, produce(each)) for each in acks]
        session.late_since_ns = int(was_paused)
        session.receive(frame + refresh + b"".join(later))
        if not was_paused:
            session.closed()
        await run.wire.sleep(2_000)
        seen.append(await next_offset() - first - 1)

    Scenario(scenario, monkeypatch).run()
    assert seen == [stored]


def test_a_connection_that_the_node_closes_holds_no_batch_while_it_waits(monkeypatch):
    seen = []

    async def scenario(run):
        await run.wire.call(PRODUCE, produce(1), run.tries, [])
        door = run.wire._doors[run.ring.machines[0].env]
        (admission,) = door.admissions
        admission.enter(10 * ADMISSION_WINDOW_MIN)
        connection = SimpleNamespace(
            client="h:1",
            write=len,
            close=bool,
            before_logout=bool,
            pause_if_away=bool,
            has_client_left=bool,
        )
        session = door.session(connection)
        session.receive(request_frame(PRODUCE, PRODUCE.usual_version, produce(1)))
        session.give_up(Overloaded("the client buffers are full"))
        session.closed()
        seen.extend((admission.waiting, session.unfinished_bytes))

    Scenario(scenario, monkeypatch).run()
    assert seen == [1, 0]
