"""After a start whose clock may be far ahead, deletions by age wait for NTP, and nothing else does."""

import json
import re

import pytest

from anel.runtime.host.start_doubt import DOUBT_MS, StartDoubt
from tests.kit.kafka import batch, first_partition, on_partition
from tests.simulation.test_clock_probation import HOUR_S, YEAR_S, one_machine, sqs, step
from tests.simulation.tuned_ring import Wire, kafka

pytestmark = pytest.mark.sim

DAY_S = 24 * HOUR_S
FIFO = "orders.fifo"


def restart(ring, offset_s):
    ring.run(1_500)
    ring.kill(0)
    step(ring, offset_s)
    ring.restart(0)


def count_messages(ring, name="orders"):
    answer = sqs(
        ring, "GetQueueAttributes", name, AttributeNames=["ApproximateNumberOfMessages"]
    )
    return int(answer.rpartition(b":")[2].strip(b' "}'))


@pytest.mark.parametrize("is_in_flight", [False, True])
def test_a_message_outlasts_a_wrong_time_that_is_corrected_after_the_start(is_in_flight):
    with one_machine(1) as ring:
        sqs(ring, "CreateQueue", QueueName="orders")
        sqs(ring, "SendMessage", MessageBody="a lamp")
        if is_in_flight:
            sqs(ring, "ReceiveMessage")
        restart(ring, YEAR_S)
        ring.run(DOUBT_MS - 2_000)
        step(ring, 0)
        ring.run(DOUBT_MS)
        assert b"a lamp" in sqs(ring, "ReceiveMessage")


@pytest.mark.parametrize("is_corrected_between", [False, True])
def test_a_second_start_with_the_same_wrong_clock_is_doubted_too(is_corrected_between):
    with one_machine(1) as ring:
        sqs(ring, "CreateQueue", QueueName="orders")
        sqs(ring, "SendMessage", MessageBody="a lamp")
        restart(ring, YEAR_S)
        if is_corrected_between:
            step(ring, 0)
            ring.run(DOUBT_MS + 1_000)
        restart(ring, YEAR_S)
        ring.run(3_000)
        step(ring, 0)
        ring.run(DOUBT_MS)
        assert b"a lamp" in sqs(ring, "ReceiveMessage")


def fill_queue(ring, name, *bodies):
    """Send messages to a new or existing queue, and return what receives their bodies."""
    is_fifo = name.endswith(".fifo")
    attributes = {"FifoQueue": "true", "ContentBasedDeduplication": "true"} if is_fifo else {}
    sqs(ring, "CreateQueue", QueueName=name, Attributes=attributes)
    for body in bodies:
        sqs(
            ring,
            "SendMessage",
            name,
            MessageBody=body,
            **{"MessageGroupId": "g"} if is_fifo else {},
        )

    def receive():
        response = sqs(ring, "ReceiveMessage", name, MaxNumberOfMessages=10)
        return re.findall(r'"Body":"(.*?)"', response.decode())

    return receive


@pytest.mark.parametrize("name", ["orders", "orders.fifo"])
def test_messages_outlast_a_receive_at_the_wrong_time(name):
    with one_machine(1) as ring:
        receive = fill_queue(ring, name, "a lamp", "a chair")
        restart(ring, YEAR_S)
        ring.run(2_000)
        assert receive() == []
        step(ring, 0)
        ring.run(DOUBT_MS)
        assert receive() == ["a lamp", "a chair"]


@pytest.mark.parametrize("name", ["orders", "orders.fifo"])
def test_after_a_long_stop_expired_messages_neither_arrive_nor_delay_new_ones(name):
    with one_machine(1) as ring:
        receive = fill_queue(ring, name, "a lamp", "a chair")
        restart(ring, YEAR_S)
        assert receive() == []
        fill_queue(ring, name, "a bed")
        assert receive() == ["a bed"]
        ring.run(DOUBT_MS + 2_000)
        assert count_messages(ring, name) == 1


@pytest.mark.parametrize("wait_ms", [0, DOUBT_MS])
def test_a_group_that_grows_at_the_wrong_time_keeps_its_messages_in_order(wait_ms):
    with one_machine(1) as ring:
        receive = fill_queue(ring, FIFO, "a lamp", "a chair")
        restart(ring, YEAR_S)
        assert receive() == []
        fill_queue(ring, FIFO, "a bed", "a desk")
        assert consume_one(ring) == "a bed"
        step(ring, 0)
        ring.run(wait_ms)
        assert (receive(), receive()) == (["a lamp", "a chair", "a desk"], [])


def test_a_skipped_message_returns_although_its_group_has_become_idle():
    with one_machine(1) as ring:
        receive = fill_queue(ring, FIFO, "a lamp")
        restart(ring, YEAR_S)
        fill_queue(ring, FIFO, "a bed")
        assert consume_one(ring) == "a bed"
        step(ring, 0)
        ring.run(DOUBT_MS)
        assert receive() == ["a lamp"]


def consume_one(ring):
    response = sqs(ring, "ReceiveMessage", FIFO)
    (message,) = json.loads(response.partition(b"\r\n\r\n")[2])["Messages"]
    sqs(ring, "DeleteMessage", FIFO, ReceiptHandle=message["ReceiptHandle"])
    return message["Body"]


def fill_topic(ring, records):
    wire = Wire(ring, 0, "kafka")
    topic = {"name": "orders", "wanted_partitions": 1, "wanted_replication_factor": -1}
    kafka(wire, "CreateTopics", topics=[topic], timeout_ms=5_000)
    now_ms = ring.servers[0].node.env.wall_ms()
    topics = on_partition("orders", records=batch(b"a", time_ms=now_ms))
    for _ in range(records):
        kafka(wire, "Produce", acks=1, timeout_ms=500, topics=topics)
    return wire


def first_offset(ring):
    topics = on_partition("orders", wanted_timestamp=-2)
    reply = kafka(Wire(ring, 0, "kafka"), "ListOffsets", topics=topics)
    return first_partition(reply)["offset"]


def test_a_log_that_was_overdue_at_the_stop_waits_too():
    with one_machine(1) as ring:
        wire = fill_topic(ring, 3)
        ring.servers[0].node.sweeper.stop()
        kafka(wire, "DeleteRecords", topics=on_partition("orders", offset=1), timeout_ms=500)
        ring.run(2_000)
        sqs(ring, "CreateQueue", QueueName="orders")  # The last timestamp.
        restart(ring, YEAR_S)
        ring.run(5_000)
        assert first_offset(ring) == 1


def test_records_are_removed_only_once_the_time_of_the_start_has_lasted():
    with one_machine(1) as ring:
        fill_topic(ring, 1)
        restart(ring, YEAR_S)
        ring.run(DOUBT_MS - 2_000)
        assert (first_offset(ring), ring.servers[0].node.purging.is_delayed()) == (0, True)
        ring.run(5_000)
        assert (first_offset(ring), ring.servers[0].node.purging.is_delayed()) == (1, False)
        restart(ring, YEAR_S)
        assert not ring.servers[0].node.purging.is_delayed()


def test_after_a_weekend_hidden_messages_become_ready_at_once():
    with one_machine(1) as ring:
        sqs(ring, "CreateQueue", QueueName="orders")
        sqs(ring, "SendMessage", MessageBody="a lamp")
        sqs(ring, "ReceiveMessage")
        sqs(ring, "SendMessage", MessageBody="a chair", DelaySeconds=900)
        restart(ring, 3 * DAY_S)
        ring.run(2_000)
        assert count_messages(ring) == 2


class Clocks:
    """Those of a node whose last timestamp was at the second 1."""

    def __init__(self, stop_s):
        self.wall_s, self.up_s = 1 + stop_s, 50
        self.doubt = StartDoubt(lambda: self.wall_s * 1_000, lambda: self.up_s * 10**9, 1_000)

    def doubts(self, *, after_s=0, step_s=0):
        self.up_s += after_s
        self.wall_s += after_s + step_s
        return self.doubt.is_in_doubt()


def test_the_doubt_counts_from_readiness():
    clocks = Clocks(YEAR_S)
    assert clocks.doubts(after_s=100)
    clocks.doubt.on_ready()
    assert clocks.doubts(after_s=29, step_s=3)
    assert not clocks.doubts(after_s=1)


def test_only_what_is_due_at_the_start_waits_after_a_long_stop():
    assert not Clocks(DAY_S).doubts(after_s=100)
    clocks = Clocks(YEAR_S)
    assert clocks.doubts(after_s=5, step_s=2 * DAY_S - YEAR_S)
    due_s = (1, 2, 2 * DAY_S, 2 * DAY_S + 3)
    assert [clocks.doubt.may_be_early(it * 1_000) for it in due_s] == [True, True, True, False]
    assert not clocks.doubts(step_s=-2 * DAY_S)
