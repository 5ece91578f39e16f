"""A ring on one machine outlasts a brief step of its clock, and no TTL comes from a wrong clock.

`ANEL_STORM_SEEDS=0-199 pytest tests/simulation/test_clock_probation.py -k storm` plays more seeds.
"""

from random import Random

import pytest

from anel.data.consistency import ConsistencyLevel
from anel.doors.kafka.errors import RETRIABLE_CODES
from anel.runtime.host.clock_agreement import ClockAgreement
from anel.runtime.host.clock_probation import PROBATION_MS_MAX, ClockProbation
from anel.runtime.host.shared_clock import SharedClock
from anel.runtime.server import NodeServer
from tests.kit.kafka import _settings, batch, first_partition, on_partition
from tests.simulation.pairs.aws import json_call
from tests.simulation.seeds import seeds
from tests.simulation.tuned_ring import BOOTSTRAPPING, Wire, kafka, tuned_ring

pytestmark = pytest.mark.sim

HOUR_S, YEAR_S = 3_600, 365 * 86_400
ALL = ConsistencyLevel.ALL
OK = b"+OK\r\n"


def one_machine(count, seed=0):
    return tuned_ring("a" * count, seed, boot_ids="x" * count)


def step(ring, offset_s, nodes=None):
    for node in nodes or range(len(ring.machines)):
        ring.machines[node].skew_us = offset_s * 10**6


def count_links_lost(ring):
    lost = []
    for node in ring.nodes():
        node.when_link_changed.append(lost.append)
    return lost


def sqs(ring, operation, queue="orders", **members):
    url = f"http://localhost/000000000000/{queue}"
    request = json_call("sqs", "AmazonSQS", operation, QueueUrl=url, **members)
    response = Wire(ring, 0, "aws").ask(request[0])
    assert response.startswith(b"HTTP/1.1 200"), response
    return response


def brief_steps(seed):
    """Step a machine's clock and back beside writes, and list what is wrong afterwards."""
    random = Random(f"probation {seed}")
    count = random.choice((1, 2, 3, 3, 5))
    with one_machine(count, seed) as ring:
        wires = [Wire(ring, node, "resp") for node in range(count)]
        ring.run(1_500)
        assert wires[0].ask("RPUSH cart 0") + wires[0].ask("EXPIRE cart 600") == b":1\r\n" * 2
        lost, length = count_links_lost(ring), 1
        for _ in range(2):
            ring.run(random.uniform(0, 1_000))
            step(ring, random.choice((1, -1)) * random.choice((HOUR_S, YEAR_S)))
            ring.run(random.choice((0, 1, 300)))
            for wire in wires:
                command = random.choice(("RPUSH cart 1", "EXPIRE cart 600"))
                length += command.startswith("RPUSH")
                wire.send(command)
            ring.run(random.uniform(1, PROBATION_MS_MAX - 500))
            step(ring, 0)
            ring.until(lambda: all(wire.heard for wire in wires))
        wrong = ["a link broke"] if lost else []
        if wires[0].ask("LLEN cart") != b":%d\r\n" % length:
            wrong.append("the list was lost")
        if any(node.clock.lead_us > 10**6 for node in ring.nodes()):
            wrong.append("timestamps lead")
        return wrong


@pytest.mark.parametrize("seed", seeds(4))
def test_in_a_storm_of_brief_steps_a_ring_on_one_machine_loses_nothing(seed):
    assert brief_steps(seed) == []


def test_a_ring_that_believes_at_once_is_caught(monkeypatch):
    monkeypatch.setattr(SharedClock, "is_majority", lambda _: False)
    assert any("the list was lost" in brief_steps(seed) for seed in range(6))


@pytest.mark.parametrize("offset_s", [8 * HOUR_S, -8 * HOUR_S, 3])
@pytest.mark.parametrize("count", [1, 3])
def test_a_lasting_step_is_believed_by_all_at_once_and_cuts_no_life_short(count, offset_s):
    with one_machine(count) as ring:
        wire, lost = Wire(ring, count - 1, "resp"), count_links_lost(ring)
        ring.run(1_500)
        step(ring, offset_s)
        began_ns = ring.loop.now_ns
        assert wire.ask("SET session 1 EX 3600") == OK
        waited_ms = (ring.loop.now_ns - began_ns) / 1e6
        assert 0 <= waited_ms - min(abs(offset_s) * 1_000 - 1, PROBATION_MS_MAX - 1) < 500
        assert wire.ask("TTL session") == b":3600\r\n"
        ring.run(1_000)
        assert [node.env.wall_us() for node in ring.nodes()] == [
            ring.machines[0].wall_ns() // 1_000
        ] * count
        assert not lost


def test_nodes_that_end_their_probations_separately_are_caught(monkeypatch):
    monkeypatch.setattr(ClockProbation, "_on_peers_end", lambda *_: b"")
    with one_machine(3) as ring:
        ring.run(1_500)
        lost = count_links_lost(ring)
        step(ring, HOUR_S, [0])
        ring.servers[0].node.env.wall_us()
        ring.run(200)
        step(ring, HOUR_S)
        wire = Wire(ring, 0, "resp")
        wire.ask("SET k 1")
        assert lost


@pytest.mark.parametrize("first_s", [3, HOUR_S, -HOUR_S])
@pytest.mark.parametrize("count", [1, 3])
def test_a_brief_step_at_the_end_of_a_probation_deletes_nothing(count, first_s):
    with one_machine(count) as ring:
        wire, lost = Wire(ring, 0, "resp"), count_links_lost(ring)
        ring.run(1_500)
        assert wire.ask("RPUSH cart 0") + wire.ask("EXPIRE cart 86400") == b":1\r\n" * 2
        step(ring, first_s)
        wire.send("RPUSH cart 1")
        ring.run(min(abs(first_s) * 1_000, PROBATION_MS_MAX) - 500)
        step(ring, YEAR_S)
        ring.run(PROBATION_MS_MAX - 500)
        step(ring, 0)
        ring.until(lambda: wire.heard)
        assert (wire.heard, lost) == (b":2\r\n", [])


def test_a_second_step_that_lasts_is_believed_by_all_at_once():
    with one_machine(3) as ring:
        wire, lost = Wire(ring, 2, "resp"), count_links_lost(ring)
        ring.run(1_500)
        step(ring, 3)
        ring.run(1_000)
        step(ring, 8 * HOUR_S)
        assert wire.ask("SET session 1 EX 3600") == OK
        ring.run(1_000)
        assert (wire.ask("EXISTS session"), lost) == (b":1\r\n", [])


def test_a_clock_that_keeps_stepping_stops_no_ring():
    with one_machine(1) as ring:
        wire = Wire(ring, 0, "resp")
        ring.run(1_500)
        step(ring, HOUR_S)
        wire.send("SET k 1")
        for second in range(2 * PROBATION_MS_MAX // 1_000 + 2):
            ring.run(1_000)
            step(ring, HOUR_S + 60 * (second % 2))
        assert wire.heard == OK


def test_a_message_outlasts_a_step_that_is_undone_after_it_was_believed():
    with one_machine(1) as ring:
        sqs(ring, "CreateQueue", QueueName="orders")
        sqs(ring, "SendMessage", MessageBody="a lamp")
        step(ring, 5 * 24 * HOUR_S)
        ring.run(3 * PROBATION_MS_MAX)
        step(ring, 0)
        assert b"a lamp" in sqs(ring, "ReceiveMessage")


@pytest.mark.parametrize("offset_s", [HOUR_S, -HOUR_S])
def test_a_step_that_was_never_believed_holds_no_due_rows(offset_s):
    with one_machine(1) as ring:
        ring.run(1_500)
        node = ring.servers[0].node
        due_ms = node.env.wall_us() // 1_000 + 2_000
        step(ring, offset_s)
        ring.run(PROBATION_MS_MAX // 2)
        step(ring, 0)
        ring.run(1_500)
        assert not node.sweeper.may_be_early(due_ms)


@pytest.mark.parametrize(("boot_ids", "is_faked"), [("xyz", False), ("xxx", True)])
def test_nothing_waits_on_several_machines_or_under_a_faked_time(
    monkeypatch, boot_ids, is_faked
):
    monkeypatch.setattr(NodeServer, "is_time_faked", is_faked)
    with tuned_ring(boot_ids=boot_ids) as ring:
        wire = Wire(ring, 0, "resp")
        ring.run(1_500)
        step(ring, HOUR_S)
        wire.send("SET k 1")
        ring.run(200)
        assert wire.heard == OK


def expiring_writes(seed):
    """Write with a TTL through a node whose clock is wrong, and list the rows that are misdated."""
    random = Random(f"ttl {seed}")
    with tuned_ring("a" * random.choice((3, 3, 5)), seed) as ring:
        ring.insist(0, "ALTER TABLE shop.t WITH default_time_to_live = 600")
        ring.insist(1, "INSERT INTO shop.t (k, v) VALUES (0, 0)")
        ring.run(random.uniform(0, 1_000))
        step(ring, random.choice((HOUR_S, -HOUR_S)), [1])
        acknowledged = []
        for key in range(1, 7):
            write = f"INSERT INTO shop.t (k, v) VALUES ({key}, 1)"
            form = random.choice(
                ("{}", "{} USING TTL 600", "BEGIN UNLOGGED BATCH {} APPLY BATCH")
            )
            answer = ring.cql(1, form.format(write))
            acknowledged += [key] * answer.is_done
            ring.run(random.choice((1, 30, 300, 3_000)))
        step(ring, 0)
        ring.insist(1, "INSERT INTO shop.t (k, v) VALUES (9, 1)", ALL)
        ttls = {
            key: ring.insist(0, f"SELECT TTL(v) FROM shop.t WHERE k = {key}", ALL).rows
            for key in (*acknowledged, 9)
        }
        return [
            key
            for key, rows in ttls.items()
            if not (rows and int.from_bytes(rows[0][0]) <= 600)
        ]


@pytest.mark.parametrize("seed", seeds(4))
def test_in_a_storm_no_row_gets_its_expiry_from_a_wrong_clock(seed):
    assert expiring_writes(seed) == []


@pytest.mark.parametrize("bug", ["ignores steps", "ignores refused links"])
def test_a_node_that_trusts_its_clock_is_caught(monkeypatch, bug):
    if bug == "ignores steps":
        monkeypatch.setattr(ClockAgreement, "look", lambda _: None)
    else:
        monkeypatch.setattr(
            "anel.runtime.net.transport.Transport.clock_conflicts", lambda _: []
        )
    assert any(expiring_writes(seed) for seed in range(6))


def test_only_writes_with_a_ttl_are_refused_and_only_by_the_wrong_node():
    with tuned_ring() as ring:
        ring.insist(0, "ALTER TABLE shop.t WITH default_time_to_live = 600")
        step(ring, -HOUR_S, [1])
        ring.run(6_000)
        write = "UPDATE shop.t {} SET v = 1 WHERE k = 1"
        assert ring.cql(1, write.format("")).error == BOOTSTRAPPING
        assert ring.cql(1, write.format("USING TTL 0")).is_done
        assert ring.cql(1, "DELETE FROM shop.t WHERE k = 2").is_done
        assert ring.cql(0, write.format("")).is_done
        assert ring.cql(2, write.format("")).is_done


def test_kafka_takes_no_append_time_from_a_wrong_clock():
    with tuned_ring() as ring:
        wire = Wire(ring, 1, "kafka")
        topic = {"name": "orders", "wanted_partitions": 1, "wanted_replication_factor": -1}
        topic["settings"] = _settings({"message_timestamp_type": "LogAppendTime"})
        kafka(wire, "CreateTopics", topics=[topic], timeout_ms=5_000)

        def produce():
            topics = on_partition("orders", records=batch(b"a"))
            return first_partition(
                kafka(wire, "Produce", acks=1, timeout_ms=500, topics=topics)
            )

        assert not produce()["error_code"]
        step(ring, -HOUR_S, [1])
        refusal = produce()
        assert refusal["error_code"] in RETRIABLE_CODES
        assert "sets no LogAppendTime" in refusal["error_message"]
