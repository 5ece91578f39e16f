"""A request that waits for an object ends with it, and gets nothing of a successor of its name."""

from functools import partial

import pytest

from anel.doors.kafka.apis.fetch import FETCH
from anel.doors.kafka.apis.produce import PRODUCE
from anel.doors.kafka.apis.topics import CREATE_TOPICS, DELETE_TOPICS
from anel.doors.kafka.errors import Code
from anel.simulation.workloads.aws_sdk import Sdk
from anel.simulation.workloads.client_flows import Try
from anel.simulation.workloads.kafka_wire import Wire, error_in
from tests.kit.kafka import batch, on_partition
from tests.kit.redis_doors import Doors

pytestmark = pytest.mark.sim


def begin(clients, *call):
    responses = []

    async def run():
        responses.extend(await clients.call(*call))

    clients.start(run)
    return responses


@pytest.mark.parametrize("hears_late", [False, True])
def test_long_polls_end_with_their_queue(hears_late):
    town = Doors()
    sdk = Sdk(town.ring)

    def ask(operation, **request):
        return sdk.wait(partial(sdk.call, operation, request, [Try(town.indexes[0])], []))[-1]

    url = ask("CreateQueue", QueueName="work")["QueueUrl"]
    wait = {"QueueUrl": url, "WaitTimeSeconds": 20}
    polls = [
        begin(sdk, "ReceiveMessage", wait, [Try(town.indexes[2], 30_000)], []) for _ in "ab"
    ]
    town.world.run(1_000)
    town.delays = lambda _, peer, message: hears_late and peer == 2
    ask("DeleteQueue", QueueUrl=url)
    if hears_late:
        ask("CreateQueue", QueueName="work")
        ask("SendMessage", QueueUrl=url, MessageBody="new")
        town.deliver()
    assert town.world.run(3_000, lambda: all(polls))
    assert [poll[0].code for poll in polls] == ["QueueDoesNotExist"] * 2
    if hears_late:
        assert len(ask("ReceiveMessage", QueueUrl=url)["Messages"]) == 1


@pytest.mark.parametrize("hears_late", [False, True])
def test_a_fetch_ends_with_its_topic(hears_late):
    town = Doors()
    wire = Wire(town.ring)

    def ask(api, version, **request):
        tries = [Try(town.indexes[0], 30_000)] * 5
        assert not error_in(wire.wait(partial(wire.call, api, request, tries, [], version))[-1])

    topic = {"name": "work", "wanted_partitions": 1, "wanted_replication_factor": -1}
    ask(CREATE_TOPICS, 5, topics=[topic])
    topics = on_partition("work", 0, fetch_offset=0, max_bytes=1 << 20)
    wait = {"topics": topics, "min_bytes": 1, "max_bytes": 1 << 20, "max_wait_ms": 25_000}
    fetch = begin(wire, FETCH, wait, [Try(town.indexes[2], 30_000)], [], 12)
    town.world.run(1_000)
    assert not fetch
    town.delays = lambda _, peer, message: hears_late and peer == 2
    ask(DELETE_TOPICS, 5, topics=["work"])
    if hears_late:
        ask(CREATE_TOPICS, 5, topics=[topic])
        ask(PRODUCE, 9, acks=-1, topics=on_partition("work", 0, records=batch(b"new")))
        town.deliver()
    assert town.world.run(3_000, lambda: bool(fetch))
    assert error_in(fetch[0]) == Code.UNKNOWN_TOPIC_OR_PARTITION


@pytest.mark.parametrize("removal", ["DEL s", "XGROUP DESTROY s g", "FLUSHALL", "FLUSHDB"])
def test_blocked_consumers_end_with_their_group(removal):
    town = Doors()
    town.ask(0, "XGROUP CREATE s g $ MKSTREAM")
    readers = [town.begin(2, f"XREADGROUP GROUP g {name} BLOCK 0 STREAMS s >") for name in "ab"]
    town.ask(0, removal)
    assert ["NOGROUP" in str(reader.reply(3_000)) for reader in readers] == [True, True]
