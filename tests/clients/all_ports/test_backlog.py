"""Queue depth, the age of the oldest message and consumer lag, as Prometheus and the console get them."""

import time
from itertools import product

import pytest
from msgspec.structs import replace
from prometheus_client.parser import text_string_to_metric_families

from anel.doors.aws.sqs import commands, evaluator
from anel.doors.aws.sqs import queue as stored_queue
from anel.flow import Flow
from anel.security.permissions import Kind
from anel.testing import cluster
from tests.kit import aws
from tests.kit.http import HttpClient
from tests.kit.kafka import Wire, checked
from tests.kit.kafka_groups import Member
from tests.kit.partition import Partition
from tests.kit.queues import Queue
from tests.process.kit.waiting import wait_until

GROUP = 'a "group"\\\n<b>'


def scrape(node, login=None):
    """Return the backlog's samples by (metric, labels' values in the order of their names)."""
    status, text = HttpClient(node, login).send("GET", "/metrics")
    assert status == 200
    return {
        (sample.name, *(value for _, value in sorted(sample.labels.items()))): sample.value
        for family in text_string_to_metric_families(text.decode())
        for sample in family.samples
        if sample.name.startswith(("anel_queue_", "anel_consumer_", "anel_backlog_"))
    }


def exporter_of(nodes, expected):
    """Wait until exactly one node exports the backlog, with these samples among its own."""

    def find():
        found = [(node, samples) for node in nodes if (samples := scrape(node))]
        return len(found) == 1 and expected.items() <= found[0][1].items() and found[0]

    return wait_until(find)


def test_one_node_exports_the_rings_figures_and_another_takes_over(long_node_timeouts) -> None:
    with cluster(3, store="memory") as ring:
        sqs = aws.connect(ring.nodes[1].url("aws"), "sqs")
        queue, empty = Queue(sqs), Queue(sqs, fifo=True)
        began_s = time.time()
        queue.fill([str(number) for number in range(7)])
        queue.send("later", DelaySeconds=900)
        queue.receive(2, VisibilityTimeout=900)
        with Wire(ring.nodes[1].address("kafka")) as wire:
            topic, member = wire.create(partitions=3), Member(wire, GROUP)
            for index, committed in enumerate((1, 4)):
                wire.append(topic, *[b"x"] * 10, index=index)
                checked(member.commit(topic, committed, index))
            wire.append(topic, *[b"x"] * 3, index=2)
        expected = {
            ("anel_queue_messages", queue.name, "waiting"): 5,
            ("anel_queue_messages", queue.name, "in_flight"): 2,
            ("anel_queue_messages", queue.name, "delayed"): 1,
            ("anel_queue_messages", empty.name, "waiting"): 0,
            ("anel_queue_oldest_age_seconds", empty.name): 0,
            ("anel_consumer_lag", GROUP, topic): 18,
            ("anel_consumer_uncommitted_lag", GROUP, topic): 3,
            ("anel_consumer_members", GROUP): 0,
            ("anel_backlog_unmeasured",): 0,
            ("anel_backlog_hidden",): 0,
        }
        exporter, samples = exporter_of(ring.nodes, expected)
        assert 0 < samples["anel_queue_oldest_age_seconds", queue.name] <= time.time() - began_s

        others = [node for node in ring.nodes if node is not exporter]

        def charted():
            depth, _, lag = HttpClient(others[0]).get("/backlog")["charts"]
            lines = depth["lines"] + lag["lines"]
            return [(line["path"], line["values"][-1]) for line in lines]

        drawn = [(["sqs", queue.name], 5), (["sqs", empty.name], 0), (["groups", GROUP], 18)]
        wait_until(lambda: charted() == drawn)

        exporter.kill()
        exporter, _ = exporter_of(others, expected)
        next(node for node in others if node is not exporter).kill()

        def is_unmeasured():
            samples = scrape(exporter)
            has_figures = any(not name.startswith("anel_backlog_") for name, *_ in samples)
            return samples.get(("anel_backlog_unmeasured",)) and not has_figures

        wait_until(is_unmeasured)


def test_a_role_sees_only_the_figures_of_what_it_may_read(long_node_timeouts) -> None:
    with cluster(1, store="memory", roles={"root": "secret"}) as ring:
        (node,), root = ring.nodes, ("root", "secret")
        with Wire(node.address("kafka"), root) as wire:
            names = [wire.create(name) for name in ("mine", "other")]
            for group, topic in product(names, names):
                checked(Member(wire, group).commit(topic, 0))
        HttpClient(node, root).get("/data", path="sqs")  # It opens the AWS door.

        async def create_queues():
            for name in names:
                await node.server.running.sources["aws"].broker.ask(
                    name, commands.Create({}, {})
                )

        def prepare():
            Flow(node.server.running.env, create_queues)
            roles = node.server.node.roles
            role = replace(
                roles.get("root"), name="monitor", is_superuser=False, permissions={}
            )
            for kind in (Kind.QUEUE, Kind.GROUP, Kind.KAFKA_TOPIC):
                role = role.granted(kind.path("mine"), "DESCRIBE")
            roles.take({"monitor": role})

        ring.call(prepare)
        wait_until(lambda: ("anel_queue_oldest_age_seconds", "other") in scrape(node, root))
        login = ("monitor", "secret")
        mine = {
            ("anel_consumer_lag", "mine", "mine"),
            ("anel_queue_messages", "mine", "waiting"),
        }
        samples = wait_until(lambda: mine <= (found := scrape(node, login)).keys() and found)
        assert samples["anel_backlog_hidden",] == 1
        assert not [key for key in samples if "other" in key]
        charts = HttpClient(node, login).get("/backlog")["charts"]
        assert [(chart["count"], len(chart["lines"])) for chart in charts] == [(1, 1)] * 3
        for view in ("sqs", "topics"):
            assert HttpClient(node, login).send("GET", "/data", path=[view, "mine"])[0] == 403


class StoredQueue(Partition):
    """A queue without a node, whose messages are sent a second apart."""

    def __init__(self, count):
        super().__init__(evaluator.evaluate)
        self.ask(commands.Create({}, {}))
        self.send(count)

    def ask(self, command):
        answer = self.run(commands.encode(("q", [command])))
        return commands.decode_reply(commands.decode_replies(answer)[0])

    def send(self, count):
        for _ in range(count):
            self.ask(commands.Send([commands.Entry(commands.Message("", {}, ""))]))
            self.now_ms += 1000

    def receive(self, count):
        return [each.receipt for each in self.ask(commands.Receive(count, 900, "")).deliveries]

    def search(self, start=0):
        """Return the oldest message's age, where the search ended, and how many programs it took."""
        writes = self.writes
        for programs in range(1, 100):
            oldest = self.ask(commands.Describe(start)).oldest
            start = oldest.number
            if oldest.age_ms is not None:
                assert self.writes == writes
                return oldest.age_ms / 1000, start, programs
        pytest.fail("the search does not end")


def test_the_oldest_message_is_found_in_any_state_and_behind_any_deletions(monkeypatch) -> None:
    monkeypatch.setattr(stored_queue, "SQS_SKIPPED_ROWS_MAX", 9)
    queue = StoredQueue(100)
    first, *later = queue.receive(36)
    queue.ask(commands.Delete(later))
    assert queue.search()[::2] == (100, 1)
    queue.ask(commands.ChangeVisibility([(first, 0)]))  # It is now last in the ready list.
    assert queue.search()[::2] == (100, 1)
    queue.ask(commands.Delete([first]))
    age_s, position, programs = queue.search()
    assert (age_s, programs) == (64, 4)
    assert queue.search(position) == (64, position, 1)


def test_purged_messages_have_no_age() -> None:
    queue = StoredQueue(100)
    queue.ask(commands.Purge(deletes_queue=False))
    assert queue.search()[::2] == (0, 1)
    queue.send(3)
    assert queue.search()[0] == 3
