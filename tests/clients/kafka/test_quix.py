"""Quix Streams counts exactly once while its instances and the ring's nodes are killed with -9.

It installs Quix and waits out several timeouts, so it exists only with ANEL_LONG=1.
"""

import json
import subprocess
from contextlib import ExitStack, closing
from itertools import count
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition

from tests.acceptance.ring import Ring
from tests.clients.kit.installing import install_python
from tests.kit.kafka import Wire
from tests.process.kit.evidence import IS_LONG
from tests.process.kit.waiting import wait_until

__test__ = IS_LONG
HERE = Path(__file__).parent
PARTITIONS, KEYS, EVENTS_PER_ROUND = 4, 10, 500
TIMEOUT_MS = 180_000


class Counters(ExitStack):
    """Two instances; one that ends is replaced by a new one without any local state."""

    def __init__(self, python, brokers, folder):
        super().__init__()
        self._commands = (
            [python, HERE / "kit/quix_counter.py", brokers, folder / f"state-{n}"]
            for n in count()
        )
        self.running = []

    def keep_running(self):
        self.running = [each for each in self.running if each.poll() is None]
        while len(self.running) < 2:
            self.running.append(self.enter_context(subprocess.Popen(next(self._commands))))
            self.callback(self.running[-1].kill)


def reader(brokers, isolation):
    config = {"bootstrap.servers": brokers, "group.id": "test", "isolation.level": isolation}
    consumer = Consumer(config | {"enable.auto.commit": False})
    consumer.assign([TopicPartition("counts", index, 0) for index in range(PARTITIONS)])
    return closing(consumer)


def test_every_event_is_counted_exactly_once(tmp_path):
    python = (
        install_python(HERE.parents[2] / "examples/orders/requirements.txt", tmp_path)
        / "python"
    )
    with Ring(tmp_path / "data", 3, has_roles=False) as ring, ExitStack() as running:
        addresses = [ring.clients(node).address("kafka") for node in ring.members]
        brokers = ",".join("{}:{}".format(*each) for each in addresses)
        with Wire(addresses[0]) as wire:
            wire.create("events", PARTITIONS), wire.create("counts", PARTITIONS)
        producer = Producer({"bootstrap.servers": brokers, "enable.idempotence": True})
        counters = running.enter_context(Counters(python, brokers, tmp_path))
        seen = {"read_committed": [], "read_uncommitted": []}
        readers = {level: running.enter_context(reader(brokers, level)) for level in seen}

        def has_counted(events, level):
            counters.keep_running()
            records = readers[level].consume(1_000, 0.02)
            seen[level] += [json.loads(each.value()) for each in records if not each.error()]
            return len({each["number"] for each in seen[level]}) >= events

        for node in ring.members:
            first, end = node * EVENTS_PER_ROUND, (node + 1) * EVENTS_PER_ROUND
            for number in range(first, end):
                producer.produce(
                    "events", json.dumps({"number": number}), f"key{number % KEYS}"
                )
            assert producer.flush() == 0
            wait_until(
                lambda at=first: has_counted(at + 150, "read_uncommitted"),
                within_ms=TIMEOUT_MS,
            )
            counters.running[0].kill()
            ring.kill(node)
            wait_until(lambda at=end: has_counted(at, "read_committed"), within_ms=TIMEOUT_MS)
            ring.start(node)
        wait_until(lambda: has_counted(end, "read_uncommitted"), within_ms=TIMEOUT_MS)

    committed = sorted((each["number"], each["count"]) for each in seen["read_committed"])
    assert committed == [(number, number // KEYS + 1) for number in range(end)]
    assert len(seen["read_uncommitted"]) > end, "no transaction was aborted"
