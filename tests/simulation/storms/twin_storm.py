"""The backup storms, with a twin that starts on the backup's copies in place of a restored ring.

Source: CORRECTNESS 28.
"""

from typing import Any

from anel.backup.reading.copies import Copies
from anel.backup.twin import twin_nodes
from anel.node.settings import NodeSettings
from anel.simulation.ring import TIMING, SimulatedRing
from anel.simulation.world import MS
from anel.storage.sorted_map import SortedMap
from tests.simulation.storms.backup_storm import (
    RESTORED_AFTER_MS,
    BackedUp,
    MemoryCopy,
    backup_script,
    kind_of,
)

TWIN_ID = b"the ring's twin!"
SETTLE_MS_MAX = 120_000


def start_twin(ring: SimulatedRing, backup: Copies) -> None:
    """Replace the machines of a ring that has not begun by those of a backup's twin."""
    nodes = twin_nodes(backup, TWIN_ID)
    seeds = tuple(("twin", 7000 + index) for index in range(len(nodes)))
    ring.machines = []
    for index, node in enumerate(nodes):
        member = node.member
        settings = NodeSettings(
            node=member.node,
            generation=0,
            address=seeds[index],
            seeds=seeds,
            location=member.location,
            machine=member.machine,
            timing=TIMING,
        )
        ring.machines.append(machine := ring._make(index, settings))
        machine.generation = node.generation
        if node.copy is None:
            machine.store.start_recovering("the backup has no copy of it")
        else:
            assert isinstance(node.copy.store, MemoryCopy)
            records, states = (SortedMap(dict(each)) for each in node.copy.store.files)
            machine.store.disk.files = dict(node.copy.store.part_files)
            machine.store.adopt(records, states, set())
            machine.store.put_metas(list(node.metas.items()))
    ring.watchers.append(lambda node: ring.complaints.extend(_traces_of_parent(node)))
    for machine in ring.machines:
        ring.start(machine.index)


def settle_twin(ring: SimulatedRing) -> None:
    """Wait until the twin has refilled its nodes and ended its ring change, and check its views."""

    def nodes() -> list[Any]:
        return [machine.node for machine in ring.present]

    def serves() -> bool:
        return all(machine.serves for machine in ring.present)

    def is_whole() -> bool:
        return serves() and not any(
            node.store.recovering or node.ring.view.change for node in nodes()
        )

    ring.world.run(SETTLE_MS_MAX, serves)
    refilled = [node for node in nodes() if node.store.recovering]
    if len(refilled) > 1:  # As `anel branch` advises.
        ring.world.run(5_000)
        for node in refilled:
            node.refill.accept_loss()
            node.groups.accept_loss()
    if not ring.world.run(SETTLE_MS_MAX, is_whole):
        waits = [(node.refill.waiting_for, node.ring_changes.waiting_for) for node in nodes()]
        ring.complaints.append(f"the twin has not come to rest: {waits}")
    for node in nodes():
        ring.complaints += _traces_of_parent(node)
        if node.ring.conflicts or node.log.halted:
            ring.complaints.append("a node of the twin has refused a view or an entry")


def _traces_of_parent(node: Any) -> list[str]:
    view = node.ring.view
    has_trace = view.ring_id != TWIN_ID or any(it.address[0] == "node" for it in view.everyone)
    return [f"the view of epoch {view.epoch} is the parent's"] if has_trace else []


class Branched(BackedUp):
    """To be put before a kind of `BackedUp`."""

    def _restored(self, backup: Copies) -> BackedUp:
        self._figures["taken while moving"] = backup.view.change is not None
        twin = type(self)(self.script)
        twin.world.now_ns = self.world.now_ns + RESTORED_AFTER_MS * MS
        twin.backup = backup
        start_twin(twin.ring, backup)
        settle_twin(twin.ring)
        return twin


def twin_storm(seed: int) -> BackedUp:
    kind: type[BackedUp] = type("Twin", (Branched, kind_of(seed)), {})
    return kind(backup_script(seed))
