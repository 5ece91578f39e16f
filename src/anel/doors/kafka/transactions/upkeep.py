"""What the sweeper does with the due rows of transactions and groups; see `Door.due_rows`.

The door may be closed on the node that runs these handlers.
"""

from anel.data.mutation import suffix_in
from anel.doors.kafka.groups.rows import HEAD, Producer
from anel.doors.kafka.groups.store import Groups
from anel.doors.kafka.tables import partition_key
from anel.doors.kafka.transactions.coordinator import Coordinator
from anel.doors.kit.backend import Backend, Table
from anel.doors.kit.object_rows import object_in
from anel.doors.kit.ring import Ring


async def recover_transaction(backend: Backend, table: Table, key: bytes, value: bytes) -> None:
    """Abort a transaction that is overdue, or finish one whose deciding node has died."""
    await Coordinator(Ring(backend)).recover(partition_key(key).decode())


async def clean_group(backend: Backend, table: Table, key: bytes, value: bytes) -> None:
    """Delete a group that nobody uses, or close a transaction that was left open in it."""
    ring, group_id = Ring(backend), partition_key(key).decode()
    if suffix_in(key) == HEAD:
        await Groups(ring).delete(group_id, only_if_expired=True)
        return
    producer, coordinator = object_in(value, Producer, backend.now_ms()), Coordinator(ring)
    if producer and producer.open and (ended := await coordinator.decision_on(producer.open)):
        await coordinator.close_in_group(group_id, ended)
