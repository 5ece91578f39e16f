"""What the sweeper does with the due rows of transactions and groups; see `Door.due_rows`.

The door may be closed on the node that runs these handlers.
"""

from collections.abc import Awaitable, Callable
from functools import partial

from anel.data.mutation import suffix_in
from anel.doors.kafka.errors import kafka_error
from anel.doors.kafka.groups.rows import HEAD, Producer
from anel.doors.kafka.groups.store import Groups
from anel.doors.kafka.tables import partition_key
from anel.doors.kafka.transactions.coordinator import Coordinator
from anel.doors.kit.backend import Backend, Table
from anel.doors.kit.object_rows import object_in
from anel.doors.kit.ring import Ring
from anel.env import Callback
from anel.flow import Flow


def recover_transaction(
    backend: Backend, table: Table, key: bytes, value: bytes, done: Callback
) -> None:
    """Abort a transaction that is overdue, or finish one whose deciding node has died."""
    _start(
        backend, partial(Coordinator(Ring(backend)).recover, partition_key(key).decode()), done
    )


def clean_group(
    backend: Backend, table: Table, key: bytes, value: bytes, done: Callback
) -> None:
    """Delete a group that nobody uses, or close a transaction that was left open in it."""
    ring, group_id = Ring(backend), partition_key(key).decode()

    async def clean() -> None:
        if suffix_in(key) == HEAD:
            await Groups(ring).delete(group_id, only_if_expired=True)
            return
        producer, coordinator = object_in(value, Producer, backend.now_ms()), Coordinator(ring)
        if (
            producer
            and producer.open
            and (ended := await coordinator.decision_on(producer.open))
        ):
            await coordinator.close_in_group(group_id, ended)

    _start(backend, clean, done)


def _start(backend: Backend, work: Callable[[], Awaitable[object]], done: Callback) -> None:
    async def run() -> None:
        try:
            await work()
        except Exception as error:  # noqa: BLE001 - The row stays due.
            kafka_error(error)  # Logs it if it is a bug.

    Flow(backend, run, done)
