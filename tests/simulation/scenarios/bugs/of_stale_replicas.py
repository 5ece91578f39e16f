"""Scenarios of replicas that lack plain rows: refills, reads and hints (CORRECTNESS 5, 6, 10, 11)."""

from typing import Any

from anel.coordinator import merged_page
from anel.coordinator.read_repair import ReadRepair
from anel.data.consistency import ConsistencyLevel
from anel.internode.messages import MessageType
from anel.repair import leaves, refill
from anel.repair.hint_replay import HintReplay
from anel.repair.hint_store import Hint, HintStore
from anel.repair.refill import Refill
from anel.simulation.ring import PLAIN
from anel.simulation.workloads.clients import PAGE_RECORDS
from tests.kit.links import of_kind
from tests.kit.ring import WAIT_MS
from tests.kit.schedules import Patch
from tests.simulation import plain_storms
from tests.simulation.scenarios.bugs.bug import Bug
from tests.simulation.scenarios.bugs.plain_ring import KEY, PlainRing

MUTATE = MessageType.MUTATE
ALL, ANY = ConsistencyLevel.ALL, ConsistencyLevel.ANY
GONE = "saw None, older than"
LOST = "saw b'v1', older than b'v2'"


def a_disk_is_lost_with_writes_that_one_other_replica_has(_):
    ring = PlainRing()
    ring.cut_off(2)
    ring.write(b"on 0 and 1")
    ring.cut_off(1)
    ring.write(b"on 0 and 2")
    ring.ring.lose_disk(0)  # Its hints are lost too.
    ring.heal()
    machine = ring.ring.machines[0]

    def counts_again():
        is_refilled = machine.serves and not machine.store.recovering
        return is_refilled and ring.ring.knows_plain_table(machine)

    assert ring.world.run(WAIT_MS, counts_again)
    # Each read is answered by the new disk and by the replica that missed the write.
    ring.loses = of_kind(MessageType.READ_ROW, to=1)
    ring.get(b"on 0 and 1", through=0)
    ring.loses = of_kind(MessageType.READ_ROW, to=2)
    ring.get(b"on 0 and 2", through=0)
    return ring.complaints()


def the_only_replica_with_a_write_dies_after_it_was_read(_):
    ring = PlainRing()
    ring.loses = of_kind(MUTATE)
    write = ring.begin_write(through=0)
    ring.await_copies(write, 0)
    ring.heal()
    assert ring.get(through=0) == write.value
    ring.lose_power(0)
    ring.get(through=1)
    return ring.complaints()


def replicas_differ_in_the_first_page_of_a_scan(_):
    ring = PlainRing()
    ring.ring.shared = True  # One partition, so that the rows lie in the order of their keys.
    first, *others = keys = [b"row %d" % number for number in range(2 * PAGE_RECORDS)]
    for key in others:
        ring.write(key, ALL)
    ring.loses = of_kind(MUTATE, to=1)
    ring.write(first)
    ring.heal()
    assert ring.ring.held(ring.ring.machines[1], first) is None
    ring.clients.scan(ring.ring.machines[1], keys, ConsistencyLevel.QUORUM)
    assert ring.world.run(WAIT_MS, lambda: bool(ring.clients.history.reads))
    return ring.complaints()


def the_only_replica_is_down_during_a_write_at_any(_):
    ring, replica = with_a_write_that_is_only_a_hint()
    ring.start(replica)
    return read_after_the_replay(ring, replica)


def the_first_replay_of_a_hint_is_lost(_):
    ring, replica = with_a_write_that_is_only_a_hint()
    ring.cut_off(replica)  # So that no replay begins before there is a link to carry it.
    ring.start(replica)
    ring.heal()
    ring.delays = of_kind(MUTATE, to=replica)
    assert ring.world.run(WAIT_MS, lambda: bool(ring.delayed))
    ring.delayed.clear()  # It is lost; later ones arrive.
    ring.deliver()
    return read_after_the_replay(ring, replica)


def with_a_write_that_is_only_a_hint():
    """Return a ring, and the only replica of `KEY`, which is down."""
    ring = PlainRing(replication=1)
    [machine] = ring.ring.replicas(KEY, PLAIN)
    ring.lose_power(machine.index)
    ring.write(level=ANY, through=ring.ring.living()[0].index)
    return ring, machine.index


def read_after_the_replay(ring, replica):
    assert ring.world.run(WAIT_MS, lambda: ring.ring.hints() == 0)
    ring.get(through=replica)
    return ring.complaints()


# The bugs.


def damaged_store_counts_at_once(patch: Patch) -> None:
    async def run(self: Refill) -> None:
        self._finish()

    patch.setattr(Refill, "_run", run)


def damaged_store_refilled_from_one_replica(patch: Patch) -> None:
    real = leaves.shared_spans

    def one(token_map: Any, node: Any, placement: Any, *, moving: bool) -> Any:
        return dict(sorted(real(token_map, node, placement, moving=moving).items())[:1])

    patch.setattr(refill, "shared_spans", one)


def read_repair_lost(patch: Patch) -> None:
    def start(self: ReadRepair, lacking: Any) -> None:
        self._parent.on_repaired()

    patch.setattr(ReadRepair, "start", start)


def short_read(patch: Patch) -> None:
    patch.setattr(merged_page, "bound_of", lambda replies, *, backward: None)


def hint_dropped(patch: Patch) -> None:
    def keep(self: HintStore, node: Any, data: bytes, *, for_any: bool, done: Any) -> None:
        if done is not None:
            done(True)

    patch.setattr(HintStore, "keep", keep)


def hint_removed_before_its_ack(patch: Patch) -> None:
    async def send_window(self: HintReplay, node: Any, hints: list[Hint]) -> bool:
        for hint in hints:
            _ = self._send(node, hint)
            self._remove(node, hint)
        return True

    patch.setattr(HintReplay, "_send_window", send_window)


BUGS = (
    Bug(
        damaged_store_counts_at_once,
        a_disk_is_lost_with_writes_that_one_other_replica_has,
        GONE,
        plain_storms.with_lost_disks,
    ),
    Bug(
        damaged_store_refilled_from_one_replica,
        a_disk_is_lost_with_writes_that_one_other_replica_has,
        GONE,
        plain_storms.with_lost_disks,
    ),
    Bug(
        read_repair_lost,
        the_only_replica_with_a_write_dies_after_it_was_read,
        "saw b'v1' although an earlier one saw b'v2'",
        plain_storms.ordinary,
    ),
    Bug(short_read, replicas_differ_in_the_first_page_of_a_scan, GONE, plain_storms.ordinary),
    Bug(
        hint_dropped,
        the_only_replica_is_down_during_a_write_at_any,
        LOST,
        plain_storms.ordinary,
    ),
    Bug(
        hint_removed_before_its_ack,
        the_first_replay_of_a_hint_is_lost,
        LOST,
        plain_storms.with_hints_alone,
    ),
)
