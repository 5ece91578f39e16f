"""Storms in which disks fill and empty, while purges and sweeps start early.

Besides the promises of `ObjectStorm`, a write that is refused for lack of space must have done
nothing, and a download that outlasts its object must end whole while its lease holds. In the
storms with CQL clients, logged batches must stay whole although exhausted nodes get no hints.

    python -m tools.soak disks --seeds 500
    python -m tools.soak disk-batches --seeds 500

Source: CORRECTNESS 29 and 31.
"""

from collections.abc import Awaitable
from dataclasses import replace
from functools import partial

from anel.data.consistency import ConsistencyLevel
from anel.doors.kit.objects.records import Condition
from anel.doors.kit.objects.store import ObjectStore
from anel.errors import NoSpace
from anel.node.node import Node
from anel.simulation.checkers.sequential import Get
from anel.simulation.ring import Machine
from anel.simulation.script import Script, draw_script, with_changes
from anel.simulation.scripted import Scripted, ScriptedCql
from anel.simulation.storms.object_storm import AGE_MS, LEASE_MS, ObjectStorm
from anel.simulation.world import MS

DURATION_MS = 9_000
HEADROOM = 1_000
# Free bytes of a disk that is roomy, short, full or exhausted, with their odds.
SPACES = {1 << 30: 3, 2 * HEADROOM: 1, HEADROOM - 1: 2, 0: 3}
SLOW_DOWNLOAD_MS = 2 * (LEASE_MS + AGE_MS)


class FillingDisks(Scripted):
    """Fills and empties disks. No purge has its turn within a run, so each is an early one."""

    def __init__(self, script: Script) -> None:
        super().__init__(script)
        self.free_bytes: dict[bytes, int] = {}
        self._nodes: list[Node] = []
        self.ring.own_settings = lambda _: {"disk_headroom_bytes": HEADROOM}
        self.ring.preparations.append(self._prepare)

    def _prepare(self, node: Node) -> None:
        node.purging.settle_us = 0
        free_bytes = partial(self.free_bytes.get, node.settings.node, max(SPACES))
        node.store.free_bytes = free_bytes  # type: ignore[method-assign]
        self._nodes.append(node)

    def _begin(self) -> None:
        super()._begin()
        for at_ms in range(0, self.script.duration_ms, 1_500):
            self.world.schedule(at_ms * MS, self._change_disks)

    def _change_disks(self) -> None:
        random, machines = self._random, self.ring.machines
        for machine in random.sample(machines, random.choice((1, 1, 1, len(machines)))):
            [space] = random.choices(list(SPACES), list(SPACES.values()))
            self.free_bytes[machine.settings.node] = space
        machine = random.choice(machines)
        if machine.node is not None and machine.serves and random.random() < 0.5:
            self.world.schedule(0, machine.node.disk_space.reclaim, machine.env)

    def _play_liveness_phase(self) -> float:
        self.free_bytes.clear()
        return super()._play_liveness_phase()


class BatchStorm(FillingDisks, ScriptedCql):
    """Every second write is a logged batch."""

    def _change(self, machine: Machine) -> None:
        if self._random.random() < 0.5:
            self.cql.batch(machine)
        else:
            super()._change(machine)


class DiskStorm(FillingDisks, ObjectStorm):
    """Its clients also download slowly."""

    def _client(self) -> None:
        super()._client()
        if self._random.random() < 0.3:
            key = self._random.choice(self.object_keys)
            self.flows.start(
                partial(self.call, partial(self.download, key=key, pause_ms=SLOW_DOWNLOAD_MS))
            )

    async def put(self, store: ObjectStore, key: str, condition: Condition) -> None:
        data = self._random.randbytes(64)  # Large enough to be erased ahead of a purge.
        await self._name(store, key, await store.write(data), data, condition)

    async def _record_write(
        self, key: str, etag: str | None, condition: Condition, request: Awaitable[object]
    ) -> None:
        index = len(self.history)
        try:
            await super()._record_write(key, etag, condition, request)
        except NoSpace:
            if etag is None:
                self.ring.complaints.append(f"the deletion of {key} was refused")
            self.history[index] = replace(self.history[index], action=Get())
            self._counts["no space"] += 1
            raise

    def counts(self) -> dict[str, int]:
        return super().counts() | {
            "no space": self._counts["no space"],
            "purges": max(node.purging.rounds for node in self._nodes),
        }


def batch_storm(seed: int) -> BatchStorm:
    """Draw a storm with CQL clients; one ring in four changes."""
    script = draw_script(seed, cql=True, duration_ms=DURATION_MS, level=ConsistencyLevel.QUORUM)
    script = replace(script, options=replace(script.options, anti_entropy=True))
    return BatchStorm(with_changes(script) if seed % 4 == 3 else script)


def disk_storm(seed: int) -> DiskStorm:
    """Draw a storm; one ring in seven changes."""
    changes = seed % 7 == 6
    nodes = 3 + (seed % 3 == 2) + changes
    script = DiskStorm.draw_script(seed, nodes=nodes, duration_ms=DURATION_MS)
    return DiskStorm(with_changes(script) if changes else script)
