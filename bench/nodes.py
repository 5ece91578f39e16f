"""What SET and GET cost as a ring grows, in the simulation: twenty processes need twenty cores.

Commands go to the nodes in turn, each to one that does not lead its key. One client alone shows
what an operation costs when it shares nothing. Twenty at every node share entries, frames and
fsyncs, the more the fewer groups and peers a node has. What nodes do at rest is measured apart,
and taken off. CPU is that of the whole simulation, with the store in memory: compare it between
sizes only.
"""

import argparse
import time
from collections.abc import Callable, Iterator
from functools import partial
from itertools import product
from pathlib import Path
from random import Random
from typing import Any

from anel.data.schema.schema import REDIS_TABLE_ID
from anel.doors.resp.layout import prefix_of_tag
from anel.raft.election import HEARTBEAT_MS
from anel.simulation.ring import SYNC_MS_MIN, Machine, SimulatedRing
from anel.simulation.workloads.conditional_collections import DoorCalls
from anel.simulation.world import Weather, World, uncollected
from bench.measuring import least

SIZES = (3, 6, 12, 20)
CROWD = 20  # Clients of each node.
KEYS = 5_000
OPERATIONS = 3_000
SETTLE_MS = 11_000  # Until logs have forgotten their entries.
REST_MS = 2_000
WAIT_MS = 60_000
NEAR = Weather(delay_ms_min=0.02, delay_ms_max=0.1)  # One rack.


class Crowd:
    """Clients at every node of a simulated ring that agrees by groups, with three copies."""

    def __init__(self, nodes: int) -> None:
        self.world = World(seed=5)
        self.ring = SimulatedRing(self.world, nodes, vnodes=16)
        self.ring.sync_ms_max = SYNC_MS_MIN
        self.world.weather = NEAR
        self.ring.start_all()
        self.world.run(SETTLE_MS)
        self._keys = [_led_elsewhere(machine) for machine in self.ring.machines]
        self._doors = DoorCalls()
        self._random = Random(5)
        self._unsent = self._unanswered = 0
        self._at_rest: dict[str, float] = {}

    def rest(self) -> dict[str, float]:
        """Return what a node uses in a second without clients."""
        self.world.run(SETTLE_MS)
        before = self._used()
        with uncollected():  # The collector would charge one ring for the objects of all.
            self.world.run(REST_MS)
        self._at_rest = {
            name: (used - before[name]) / REST_MS for name, used in self._used().items()
        }
        nodes = len(self.ring.machines)
        return {name: used * 1000 / nodes for name, used in self._at_rest.items()}

    def measure(self, operation: str, *, is_crowded: bool) -> dict[str, float]:
        """Send commands; return what each cost over all nodes."""
        self._unsent = self._unanswered = OPERATIONS
        before, began_ns = self._used(), self.world.now_ns
        with uncollected():
            for _ in range(CROWD * len(self.ring.machines) if is_crowded else 1):
                self._send(operation)
            if not self.world.run(WAIT_MS, lambda: not self._unanswered):
                raise TimeoutError(f"{self._unanswered} commands were not answered")
            self.world.run(HEARTBEAT_MS)  # Followers apply the last entries.
        took_ms = (self.world.now_ns - began_ns) / 1e6
        return {
            name: max(0, used - before[name] - self._at_rest[name] * took_ms) / OPERATIONS
            for name, used in self._used().items()
        }

    def _used(self) -> dict[str, float]:
        return {
            "messages": self.world.delivered,
            "fsyncs": self.ring.syncs,
            "cpu_us": time.process_time() * 1e6,
        }

    def _send(self, operation: str) -> None:
        if self._unsent:
            self._unsent -= 1
            machine = self.ring.machines[self._unsent % len(self.ring.machines)]
            words = [operation.encode(), self._random.choice(self._keys[machine.index])]
            words += [b"v" * 100] if operation == "SET" else []
            self._doors.run(machine, words, partial(self._take, operation))

    def _take(self, operation: str, reply: bytes) -> None:
        if reply.startswith(b"-"):
            raise RuntimeError(f"{operation} was answered {reply!r}")
        self._unanswered -= 1
        self.world.schedule(0, partial(self._send, operation))


def _led_elsewhere(machine: Machine) -> list[bytes]:
    """List the keys that a node forwards; else small rings would forward fewer."""
    node = machine.node
    assert node is not None
    keys = (b"key:%d" % number for number in range(KEYS))
    owners = ((key, node.groups.owner_of(prefix_of_tag(REDIS_TABLE_ID, key))) for key in keys)
    return [key for key, owner in owners if owner is None or owner.lead is None]


def by_nodes(_: Path, options: argparse.Namespace) -> Iterator[dict[str, Any]]:
    """Measure rings of each size in turns; of each the cheapest round counts."""
    crowds = {nodes: Crowd(nodes) for nodes in SIZES}
    loads: dict[str, Callable[[Crowd], dict[str, float]]] = {
        "at rest, a node a second": Crowd.rest
    }
    for is_crowded, operation in product((False, True), ("SET", "GET")):
        name = f"{operation}, {CROWD} clients a node" if is_crowded else f"{operation}, alone"
        loads[name] = partial(Crowd.measure, operation=operation, is_crowded=is_crowded)
    for name, load in loads.items():
        rounds = [
            {nodes: load(crowd) for nodes, crowd in crowds.items()}
            for _ in range(options.rounds)
        ]
        for nodes in SIZES:
            yield {"load": name, "nodes": nodes, **least([each[nodes] for each in rounds])}
