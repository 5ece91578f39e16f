"""What SET and GET cost as a ring grows, in the simulation: twenty processes need twenty cores.

Every node has as many clients, each of which waits for its reply: one, whose commands share
nothing, or twenty, whose commands share log entries where a node leads few groups. What the nodes
do at rest counts too. CPU is that of the whole simulation, with the store in memory: compare it
between sizes only.
"""

import argparse
import time
from collections.abc import Iterator
from functools import partial
from itertools import product
from pathlib import Path
from random import Random
from typing import Any

from anel.simulation.paxos_collections import DoorCalls
from anel.simulation.ring import Machine, SimulatedRing
from anel.simulation.world import World, uncollected

SIZES = (3, 6, 12, 20)
CLIENTS = (1, 20)  # Of each node.
KEYS = 5_000
OPERATIONS = 300  # For each node.
SETTLE_MS = 8_000
WAIT_MS = 60_000


class Crowd:
    """Clients at every node of a simulated ring that agrees by groups, with three copies."""

    def __init__(self, nodes: int) -> None:
        self.world = World(seed=5)
        self.ring = SimulatedRing(self.world, nodes, vnodes=16)
        self.ring.agreement = "groups"
        self.ring.start_all()
        self.world.run(SETTLE_MS)
        self._doors = DoorCalls()
        self._random = Random(5)
        self._unsent = self._unanswered = 0

    def measure(self, operation: str, clients: int) -> dict[str, float]:
        """Send commands; return what each cost over all nodes."""
        machines = self.ring.machines
        self._unsent = self._unanswered = count = OPERATIONS * len(machines)
        before = self._used()
        with uncollected():  # The collector would charge one ring for the objects of all.
            for machine in machines * clients:
                self._send(machine, operation)
            if not self.world.run(WAIT_MS, lambda: not self._unanswered):
                raise TimeoutError(f"{self._unanswered} commands were not answered")
        return {name: (used - before[name]) / count for name, used in self._used().items()}

    def _used(self) -> dict[str, float]:
        return {
            "messages": self.world.delivered,
            "fsyncs": self.ring.syncs,
            "cpu_us": time.process_time() * 1e6,
        }

    def _send(self, machine: Machine, operation: str) -> None:
        if self._unsent:
            self._unsent -= 1
            words = [operation.encode(), b"key:%d" % self._random.randrange(KEYS)]
            words += [b"v" * 100] if operation == "SET" else []
            self._doors.run(machine, words, partial(self._take, machine, operation))

    def _take(self, machine: Machine, operation: str, reply: bytes) -> None:
        if reply.startswith(b"-"):
            raise RuntimeError(f"{operation} was answered {reply!r}")
        self._unanswered -= 1
        self.world.schedule(0, partial(self._send, machine, operation))


def by_nodes(_: Path, options: argparse.Namespace) -> Iterator[dict[str, Any]]:
    """Measure rings of each size in turns; of each the cheapest round counts."""
    crowds = {nodes: Crowd(nodes) for nodes in SIZES}
    for operation, clients in product(("SET", "GET"), CLIENTS):
        rounds = [
            {nodes: crowd.measure(operation, clients) for nodes, crowd in crowds.items()}
            for _ in range(options.rounds)
        ]
        for nodes in SIZES:
            least = min((each[nodes] for each in rounds), key=lambda used: used["cpu_us"])
            yield {"operation": operation, "clients": clients, "nodes": nodes, **least}
