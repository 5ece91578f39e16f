"""After a pause, fresh requests are served, and abandoned ones undo nothing.

`ANEL_STORM_SEEDS=0-199 pytest tests/simulation/test_pause_storms.py` plays more seeds.
"""

import logging
from functools import partial

import pytest

from anel.doors.cql.statements.lateness import Incrementer
from anel.programs.callers import OVERDUE
from anel.raft import groups
from anel.runtime.net import listener
from anel.runtime.net.held_input import HeldInput
from tests.kit.kafka import batch, first_partition, on_partition, request_frame
from tests.kit.streams.statements import Statements
from tests.simulation.pairs.aws import json_call
from tests.simulation.pairs.scenes.kafka import _APIS
from tests.simulation.pairs.scenes.sqs import sns
from tests.simulation.pause_storm import SAFE_TIMEOUT_MS, PauseStorm
from tests.simulation.seeds import seeds
from tests.simulation.tuned_ring import Wire, kafka, tuned_ring

pytestmark = pytest.mark.sim


@pytest.fixture(autouse=True)
def quiet():
    logging.disable(logging.CRITICAL)
    yield
    logging.disable(logging.NOTSET)


@pytest.mark.parametrize("seed", seeds(6))
def test_fresh_requests_are_served_and_abandoned_ones_undo_nothing(seed):
    storm = PauseStorm(seed)
    assert storm.run() == []
    assert storm.seen["fresh"]


@pytest.mark.parametrize("seed", range(3))
def test_increments_outlast_a_pause_of_four_seconds(seed):
    assert PauseStorm(seed, pause_ms=4_000).run() == []


@pytest.mark.parametrize("waits", [True, False])
def test_an_increment_under_way_outlasts_its_timeout(monkeypatch, waits):
    if not waits:
        monkeypatch.setattr(Incrementer, "keep_waiting", lambda _: None)
    increment = "UPDATE shop.n SET v = v + 1 WHERE k = 0"
    with tuned_ring() as ring:
        ring.insist(0, "CREATE TABLE shop.n (k int PRIMARY KEY, v counter)")
        ring.insist(0, increment)
        driver = Statements(ring.network, "client", ring.address(0, "cql"))
        ring.until(partial(getattr, driver.ask(increment), "has_come"))
        answer = driver.ask(increment)
        for server in ring.servers[1:]:
            server.pause()
        ring.run(4_000)
        for server in ring.servers[1:]:
            server.resume()
        ring.until(lambda: answer.has_come)
        assert answer.is_done == waits


def test_a_write_that_begins_after_a_pause_in_its_wait_for_new_groups_is_caught(monkeypatch):
    known = (24, 108, 118, 134, 142, 176, 180)
    assert PauseStorm(known[0]).run() == []
    monkeypatch.setattr(groups, "has_slept", lambda *_: False)
    assert any(
        "has undone shop.s" in fault for seed in known for fault in PauseStorm(seed).run()
    )


def _faults():
    return "\n".join(PauseStorm(0, pause_ms=12_000).run())


def test_a_node_that_takes_all_input_for_late_for_three_seconds_is_caught(monkeypatch):
    def take_all_for_late(held, pause):
        held.is_overflowing, held._late_bytes, held._first_ns = True, 1, pause.start_ns

    monkeypatch.setattr(HeldInput, "note_pause", take_all_for_late)
    monkeypatch.setattr(listener, "_OVERFLOW_STEP_S", 3)
    faults = _faults()
    assert "was refused as late" in faults
    assert "was dropped" in faults


def test_a_node_that_takes_no_input_for_late_is_caught(monkeypatch):
    monkeypatch.setattr(listener.Listener, "_on_pause", lambda *_: None)
    faults = _faults()
    assert all(
        f"has undone {name}" in faults for name in ("open", "new", "shop.s", "shop.anew")
    )


def test_an_increment_that_has_slept_in_its_wait_for_new_groups_is_refused():
    with tuned_ring("aaa", 1) as ring:
        ring.insist(0, "CREATE TABLE shop.n (k int PRIMARY KEY, v counter)")
        ring.run(500)
        driver = Statements(ring.network, "client", ring.address(0, "cql"))
        ring.until(partial(getattr, driver.ask("SELECT v FROM shop.t WHERE k = 0"), "has_come"))
        answer = driver.ask("UPDATE shop.n SET v = v + 1 WHERE k = 0")
        ring.run(1.2)
        ring.servers[0].pause()
        ring.run(11_000)
        ring.insist(1, "DELETE FROM shop.n WHERE k = 0")
        ring.run(3_000)
        ring.servers[0].resume()
        ring.until(lambda: answer.has_come)
        assert answer.message == OVERDUE.text


def _queue_behind_a_batch(ring, door, first, requests):
    """Return clients of node 0, whose requests wait behind `first` when it pauses."""
    wires = [Wire(ring, 0, door) for _ in range(1 + len(requests))]
    for wire in wires:
        wire.ask(first)
    for server in ring.servers[1:]:
        server.pause()
    for wire, request in zip(wires, [first, *requests], strict=True):
        wire.send(request)
        ring.run(10)
    ring.servers[0].pause()
    for server in ring.servers[1:]:
        server.resume()
    ring.run(SAFE_TIMEOUT_MS)
    return wires[1:]


def _resume_timers_first(ring):
    """A process that was stopped may run its timers and callbacks before it reads its sockets."""
    ring.servers[0]._running.env.resume()
    ring.run(1)
    ring.servers[0].resume()


@pytest.mark.parametrize(
    "command", ["GETSET k 1", "SET k 1\r\nSET k 1", "MULTI\r\nSET k 1\r\nEXEC"]
)
def test_a_write_that_has_waited_for_its_batch_through_a_pause_undoes_nothing(command):
    with tuned_ring() as ring:
        leaves, stays = _queue_behind_a_batch(
            ring, "resp", "INCR first", [command, "INCR other"]
        )
        leaves.close()
        witness = Wire(ring, 1, "resp")
        assert witness.ask("SET k 2") == b"+OK\r\n"
        _resume_timers_first(ring)
        ring.run(5_000)
        assert (witness.ask("GET k"), stays.heard) == (b"$1\r\n2\r\n", b":1\r\n")


@pytest.mark.parametrize("mode", ["OFF", "SKIP"])
def test_a_write_that_awaits_no_reply_outlasts_a_pause_and_its_client(mode):
    with tuned_ring() as ring:
        command = f"CLIENT REPLY {mode}\r\nINCR k"
        [leaves] = _queue_behind_a_batch(ring, "resp", "INCR first", [command])
        leaves.close()
        ring.run(10)
        _resume_timers_first(ring)
        ring.run(5_000)
        assert Wire(ring, 1, "resp").ask("GET k") == b"$1\r\n1\r\n"


def _sqs(operation, queue="orders", **members):
    url = f"http://localhost/000000000000/{queue}"
    return json_call("sqs", "AmazonSQS", operation, QueueUrl=url, **members)[0]


def test_a_purge_that_has_waited_for_its_batch_through_a_pause_deletes_nothing():
    with tuned_ring() as ring:
        witness = Wire(ring, 1, "aws")
        witness.ask(_sqs("CreateQueue", QueueName="orders"))
        first, chair = (_sqs("SendMessage", MessageBody=it) for it in ("a bed", "a chair"))
        leaves, stays = _queue_behind_a_batch(ring, "aws", first, [_sqs("PurgeQueue"), chair])
        leaves.close()
        witness.ask(_sqs("SendMessage", MessageBody="a lamp"))
        _resume_timers_first(ring)
        ring.until(lambda: stays.heard)
        received = witness.ask(_sqs("ReceiveMessage", MaxNumberOfMessages=10))
        assert (b"a lamp" in received, b"a chair" in received) == (True, True)


@pytest.mark.parametrize(
    ("acks", "has_left", "stored"), [(1, True, 0), (0, True, 1), (1, False, 1)]
)
def test_a_record_that_has_waited_through_a_pause_is_dropped_only_if_its_client_gave_up(
    acks, has_left, stored
):
    with tuned_ring() as ring:
        witness, api = Wire(ring, 1, "kafka"), _APIS["Produce"]
        topic = {"name": "orders", "wanted_partitions": 1, "wanted_replication_factor": -1}
        kafka(witness, "CreateTopics", topics=[topic], timeout_ms=5_000)
        records = batch(b"a", time_ms=ring.servers[0].node.env.wall_ms())
        request = {
            "acks": 1,
            "timeout_ms": 500,
            "topics": on_partition("orders", records=records),
        }
        first, late = (
            request_frame(api, api.usual_version, request | {"acks": it}) for it in (1, acks)
        )
        [producer] = _queue_behind_a_batch(ring, "kafka", first, [late])
        if has_left:
            producer.close()
        before = first_partition(kafka(witness, "Produce", **request))["base_offset"]
        _resume_timers_first(ring)
        ring.run(5_000)
        after = first_partition(kafka(witness, "Produce", **request))["base_offset"]
        assert after - before - 1 == stored


def test_a_publish_that_has_waited_for_its_round_through_a_pause_follows_no_later_one():
    topic = "arn:aws:sns:us-east-1:000000000000:orders.fifo"

    def publish(text):
        ids = {"MessageGroupId": "all", "MessageDeduplicationId": text}
        return sns("Publish", TopicArn=topic, Message=text, **ids)[0]

    with tuned_ring() as ring:
        witness, queue = Wire(ring, 1, "aws"), topic.replace("sns", "sqs")
        witness.ask(
            _sqs("CreateQueue", QueueName="orders.fifo", Attributes={"FifoQueue": "true"})
        )
        fifo = {"Attributes.entry.1.key": "FifoTopic", "Attributes.entry.1.value": "true"}
        witness.ask(sns("CreateTopic", Name="orders.fifo", **fifo)[0])
        witness.ask(sns("Subscribe", TopicArn=topic, Protocol="sqs", Endpoint=queue)[0])
        first, leaves = Wire(ring, 0, "aws"), Wire(ring, 0, "aws")
        first.ask(publish("a-bed"))
        first.send(publish("a-desk"))
        leaves.send(publish("a-chair"))
        ring.run(3)
        ring.servers[0].pause()
        ring.run(SAFE_TIMEOUT_MS)
        leaves.close()
        witness.ask(publish("a-lamp"))
        _resume_timers_first(ring)
        ring.run(5_000)
        received = witness.ask(_sqs("ReceiveMessage", "orders.fifo", MaxNumberOfMessages=10))
        assert (b"a-lamp" in received, b"a-chair" in received) == (True, False)
