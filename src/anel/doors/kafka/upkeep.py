"""What the sweeper does with a due log: trim it, close overdue transactions, move and compact."""

from functools import partial
from weakref import WeakKeyDictionary

from anel.coordinator.fault import fault
from anel.doors.kafka.errors import KafkaError
from anel.doors.kafka.logs.compaction import Compactor
from anel.doors.kafka.logs.keeper import Keeper
from anel.doors.kafka.tables import partition_key
from anel.doors.kafka.transactions.coordinator import Coordinator
from anel.doors.kit.backend import Backend, Table
from anel.doors.kit.ring import Ring
from anel.env import Callback
from anel.errors import AnelError
from anel.flow import Flow, Pace, Semaphore
from anel.limits import KAFKA_SLICE_RECORDS

# Of one node's compactions, since each may hold 64 MiB and takes a slice of every turn.
_UNPACKING_MAX = 4
_UNPACKING: WeakKeyDictionary[Backend, Semaphore] = WeakKeyDictionary()


def clean_overdue(
    backend: Backend, table: Table, key: bytes, value: bytes, done: Callback
) -> None:
    """Handle the due row of a log; see `Door.due_rows`. The door may be closed on this node."""
    Flow(backend, partial(clean, Ring(backend), partition_key(key)), done)


async def clean(ring: Ring, key: bytes) -> None:
    """Make one pass over a log."""
    keeper = Keeper(ring, key)
    try:
        reply = await keeper.trim()
        for transaction in reply.overdue:
            coordinator = Coordinator(ring)
            if decision := await coordinator.decision_on(transaction):
                await coordinator.close_in_log(key, decision)
        await keeper.move(reply)
        if reply.compaction is not None:
            pace = Pace(ring.backend, KAFKA_SLICE_RECORDS)
            unpacking = _UNPACKING.setdefault(ring.backend, Semaphore(_UNPACKING_MAX))
            await Compactor(keeper, reply.compaction, pace, unpacking).run()
    except (AnelError, KafkaError):
        return  # The row is due again in a second.
    except Exception as error:  # noqa: BLE001 - A bug must not end the node.
        fault(error)
