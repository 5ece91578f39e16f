"""What the sweeper does with a due log: trim it, close overdue transactions, move and compact."""

from weakref import WeakKeyDictionary

from anel.doors.kafka.logs.compaction import Compactor
from anel.doors.kafka.logs.keeper import Keeper
from anel.doors.kafka.tables import partition_key
from anel.doors.kafka.transactions.coordinator import Coordinator
from anel.doors.kit.backend import Backend, Table
from anel.doors.kit.ring import Ring
from anel.flow import Pace, Semaphore
from anel.limits import KAFKA_SLICE_RECORDS

# Of one node's compactions, since each may hold 64 MiB and takes a slice of every turn.
_UNPACKING_MAX = 4
_UNPACKING: WeakKeyDictionary[Backend, Semaphore] = WeakKeyDictionary()


async def clean_overdue(backend: Backend, table: Table, key: bytes, value: bytes) -> None:
    """Handle the due row of a log; see `Door.due_rows`."""
    await clean(Ring(backend), partition_key(key))


async def clean(ring: Ring, key: bytes) -> None:
    """Make one pass over a log. If that fails, its row is due again within a second."""
    keeper = Keeper(ring, key)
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
