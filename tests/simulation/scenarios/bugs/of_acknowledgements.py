"""Plain writes that are acknowledged, or read, before they are safe (CORRECTNESS 5, 10)."""

from collections.abc import Callable
from typing import Any

from anel.coordinator.write import WriteOperation
from anel.data.consistency import ConsistencyLevel
from anel.internode.messages import MUTATE_REPLY, REPLY, MessageType, Status
from anel.internode.requests import Requests
from anel.storage.commit import GroupCommit
from anel.storage.memory import MemoryStore
from anel.storage.records import RecordStore
from tests.kit.links import of_kind
from tests.kit.ring import WAIT_MS
from tests.kit.schedules import Patch
from tests.simulation import plain_storms
from tests.simulation.scenarios.bugs.bug import Bug
from tests.simulation.scenarios.bugs.plain_ring import PlainRing

MUTATE, ACK = MessageType.MUTATE, MessageType.MUTATE | REPLY
BURST = 20  # More than the requests that a node makes of its own while it starts.
LOST = "older than b'v"  # An early acknowledgement may lose v1 as well.


def acks_for_a_coordinator_arrive_after_its_restart(_):
    ring = PlainRing()
    # Both bursts follow a start, so ids that begin at one number would overlap.
    ring.lose_power(0)
    ring.start(0)
    ring.delays = of_kind(ACK, source=1, to=0)
    ring.loses = of_kind(ACK, source=2, to=0)
    for _ in range(BURST):
        ring.begin_write(b"another key")
    assert ring.world.run(WAIT_MS, lambda: len(ring.delayed) == BURST)

    ring.lose_power(0)
    ring.start(0)
    ring.loses = of_kind(MUTATE, source=0)
    writes = [ring.begin_write() for _ in range(BURST)]
    ring.await_copies(writes[-1], 0)
    ring.deliver()
    ring.await_outcome(*writes)

    ring.lose_power(0)
    ring.get(through=1)
    return ring.complaints()


def the_power_fails_while_two_disks_hang(_):
    ring = with_two_hanging_disks()
    write = ring.begin_write()
    ring.await_copies(write, 1, 2)
    ring.await_outcome(write)
    return read_after_a_power_cut(ring)


def a_write_arrives_twice_while_two_disks_hang(_):
    ring = with_two_hanging_disks()
    ring.delays = of_kind(MUTATE)
    write = ring.begin_write()
    assert ring.world.run(WAIT_MS, lambda: len(ring.delayed) == 2)
    ring.deliver_twice()
    ring.await_copies(write, 1, 2)
    ring.await_outcome(write)
    return read_after_a_power_cut(ring)


def a_write_is_read_while_two_disks_hang(_):
    ring = with_two_hanging_disks()
    ring.await_copies(ring.begin_write(), 1, 2)
    ring.lose_power(0)
    ring.try_get(through=1)
    return read_after_a_power_cut(ring)


def with_two_hanging_disks():
    ring = PlainRing()
    ring.ring.hang_disk(1)
    ring.ring.hang_disk(2)
    return ring


def read_after_a_power_cut(ring):
    """Only the two nodes whose disks hung come back."""
    ring.lose_power(0, 1, 2)
    ring.ring.mend_disk(1)
    ring.ring.mend_disk(2)
    ring.start(1, 2)
    ring.get(through=1)
    return ring.complaints()


def one_ack_arrives_twice_and_another_replica_misses_the_write(_):
    ring = PlainRing()
    ring.loses = of_kind(MUTATE, to=2)
    ring.delays = of_kind(ACK, source=1)
    write = ring.begin_write(level=ConsistencyLevel.ALL)
    assert ring.world.run(WAIT_MS, lambda: bool(ring.delayed))
    ring.deliver_twice()
    ring.await_outcome(write)
    ring.get(level=ConsistencyLevel.ONE, through=2)
    return ring.complaints()


# The bugs.


def request_ids_begin_again_after_a_restart(patch: Patch) -> None:
    real = Requests.__init__

    def init(self: Requests, env: Any) -> None:
        real(self, env)
        self._next_id = 1

    patch.setattr(Requests, "__init__", init)


def ack_before_sync(patch: Patch) -> None:
    real = GroupCommit.when_durable

    def early(self: GroupCommit, callback: Callable[[], None], *, forced=False) -> None:
        if not forced:
            real(self, lambda: None, forced=False)
            callback()
        else:
            real(self, callback, forced=True)

    patch.setattr(GroupCommit, "when_durable", early)


def merge_that_changed_nothing_acked_early(patch: Patch) -> None:
    real_apply, real_wait = RecordStore.apply, RecordStore.when_durable
    changed: dict[int, bool] = {}

    def apply(self: MemoryStore, data: bytes, looks: bool) -> int | None:
        before = len(self.undo)
        hidden = real_apply(self, data, looks)
        changed[id(self)] = len(self.undo) > before
        return hidden

    def wait(self: MemoryStore, callback: Callable[[], None], *, forced: bool = False) -> None:
        if changed.pop(id(self), True):
            real_wait(self, callback, forced=forced)
        else:
            callback()

    patch.setattr(MemoryStore, "apply", apply)
    patch.setattr(MemoryStore, "when_durable", wait)


def read_before_sync(patch: Patch) -> None:
    patch.setattr(GroupCommit, "is_durable", lambda self, key: True)


def repeated_ack_counted_twice(patch: Patch) -> None:
    real = WriteOperation.on_reply

    def on_reply(self: WriteOperation, peer: Any, message: bytes) -> None:
        _, request, status = MUTATE_REPLY.unpack_from(message)
        if request == self._round and status == Status.OK and peer not in self._waiting:
            self._waiting.append(peer)
        real(self, peer, message)

    patch.setattr(WriteOperation, "on_reply", on_reply)


BUGS = (
    Bug(
        request_ids_begin_again_after_a_restart,
        acks_for_a_coordinator_arrive_after_its_restart,
        LOST,
        plain_storms.with_late_messages,
    ),
    Bug(ack_before_sync, the_power_fails_while_two_disks_hang, LOST, plain_storms.ordinary),
    Bug(
        merge_that_changed_nothing_acked_early,
        a_write_arrives_twice_while_two_disks_hang,
        LOST,
        plain_storms.ordinary,
    ),
    Bug(
        read_before_sync,
        a_write_is_read_while_two_disks_hang,
        "saw b'v1' although an earlier one saw b'v2'",
        plain_storms.ordinary,
    ),
    Bug(
        repeated_ack_counted_twice,
        one_ack_arrives_twice_and_another_replica_misses_the_write,
        LOST,
        plain_storms.ordinary,
    ),
)
