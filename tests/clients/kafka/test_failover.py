"""Real clients leave a broker that dies or is cut off, as producers, consumers and in transactions.

Each client copies a topic exactly once (`relay` in `members/`). The broker that is lost leads some
of its partitions, and coordinates its group and its transactions.
"""

import os
import subprocess
import sys
from contextlib import ExitStack
from itertools import count
from pathlib import Path

import pytest

from anel.doors.kafka.apis.topics import CREATE_TOPICS
from anel.doors.kafka.groups.apis import FIND_COORDINATOR
from anel.testing.local_ring import LocalRing
from tests.kit.kafka import Wire, with_retries
from tests.process.kit.waiting import wait_until

MEMBER = Path(__file__).parent / "members" / "python_member.py"
LOST, KEPT = 1, 0


@pytest.fixture(scope="module")
def programs(request):
    """The command that starts each client."""
    names = ("confluent-kafka", "kafka-python", "aiokafka")
    found = {name: [sys.executable, MEMBER, name] for name in names}
    if os.environ.get("ANEL_JAVA"):
        found["java"] = [*request.getfixturevalue("java_program"), "java"]
    return found


class Relay:
    """The topics of one client, as the test sees them through the node that stays."""

    def __init__(self, wire, client):
        self._wire = wire
        names = (f"{client}-{number}" for number in count())
        self.topic = next(name for name in names if self._coordinator(name) == LOST)
        self.copy = f"{self.topic}-copy"
        self.partitions = sorted({self._led_by_lost(name) for name in (self.topic, self.copy)})

    def feed(self, value):
        for index in self.partitions:
            with_retries(lambda: [self._wire.append(self.topic, value, index=index)])  # noqa: B023

    def has_copied_all(self):
        """Return whether the copy is complete, and its last transaction has ended."""
        return all(
            self._values(self.copy, index) == self._values(self.topic, index)
            and self._wire.list_offset(self.copy, -1, index, isolation_level=1)["offset"]
            == self._wire.list_offset(self.copy, -1, index)["offset"]
            > 0
            for index in self.partitions
        )

    def _values(self, topic, index):
        return with_retries(lambda: [[each.value for each in self._wire.read(topic, index)]])

    def _coordinator(self, name):
        return self._wire.ask(FIND_COORDINATOR, 3, key=name)["node_id"]

    def _led_by_lost(self, topic):
        """Create a topic, and return a partition that the lost broker leads."""

        def partitions():
            self._wire.ask(CREATE_TOPICS, topics=[wanted])  # It may exist from the last try.
            return self._wire.describe(topic)["partitions"]

        wanted = {"name": topic, "wanted_partitions": 48, "wanted_replication_factor": -1}
        return next(
            each["index"] for each in wait_until(partitions) if each["leader_id"] == LOST
        )


@pytest.mark.parametrize("fault", ["cut", "kill"])
def test_clients_move_to_the_nodes_that_serve(fault, programs):
    # It drops a transaction's request if its coordinator refuses the connection.
    programs = {n: p for n, p in programs.items() if (n, fault) != ("kafka-python", "kill")}
    with ExitStack() as stack:
        ring = stack.enter_context(LocalRing(3, durability="none", group_layout="per-primary"))
        wire = stack.enter_context(Wire(ring.nodes[KEPT].address("kafka")))
        wait_until(lambda: wire.describe("first", creates=True)["partitions"])
        relays = {name: Relay(wire, name) for name in programs}
        bootstrap = "{}:{}".format(*ring.nodes[LOST].address("kafka"))
        running = {}
        for name, relay in relays.items():
            command = [*programs[name], "relay", bootstrap, relay.topic]
            running[name] = stack.enter_context(subprocess.Popen(command))
            stack.callback(running[name].kill)

        def relay_through_all(value):
            def have_copied():
                assert [name for name in running if running[name].poll() is not None] == []
                behind[:] = [name for name in behind if not relays[name].has_copied_all()]
                return not behind

            for relay in relays.values():
                relay.feed(value)
            behind = list(relays)
            wait_until(have_copied, showing=lambda: behind)

        relay_through_all(b"before")
        if fault == "cut":
            ring.partition({LOST}, {0, 1, 2} - {LOST})
        else:
            ring.nodes[LOST].kill()
        relay_through_all(b"after")
