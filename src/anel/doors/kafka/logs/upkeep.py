"""What the sweeper does with a log that is due: trim it, close overdue transactions, compact it.

Compaction reads the log outside of any program, so that appends go on meanwhile::

    1. map each key in the dirty part to its last offset
    2. walk the log from its start, and rewrite the batches that have earlier records of those keys

Records keep their offsets. A pass may stop at any point, and the log stays correct.
"""

from contextlib import suppress
from hashlib import blake2b

from anel.coordinator.fault import fault
from anel.doors.kafka.errors import KafkaError
from anel.doors.kafka.logs import batches, commands, records
from anel.doors.kafka.logs.access import run_command, stable_batches
from anel.doors.kafka.logs.batches import Header
from anel.doors.kafka.logs.commands import Command, Compaction, Reply
from anel.doors.kafka.logs.records import Record
from anel.doors.kafka.tables import partition_key
from anel.doors.kafka.transactions.coordinator import Coordinator
from anel.doors.kit.backend import Backend, Table
from anel.doors.kit.ring import Ring
from anel.env import Callback
from anel.errors import AnelError, NotReady
from anel.flow import Flow
from anel.limits import KAFKA_COMPACTED_KEYS_MAX

_READ_BYTES = 64 * 1024  # Unpacked before other work runs: about 2 ms of small records.


def clean_overdue(
    backend: Backend, table: Table, key: bytes, value: bytes, done: Callback
) -> None:
    """Handle the due row of a log; see `Door.due_rows`. The door may be closed on this node."""
    Flow(backend, Cleaner(Ring(backend), partition_key(key)).run, done)


class Cleaner:
    """One pass over one log."""

    def __init__(self, ring: Ring, key: bytes) -> None:
        self._ring = ring
        self._key = key
        self._last_offsets: dict[bytes, int] = {}
        self._has_unread_batch = False  # It may hold older values of any key.

    async def run(self) -> None:
        try:
            while (reply := await self._ask(commands.Trim())).is_unfinished:
                pass
            for transaction in reply.overdue:
                coordinator = Coordinator(self._ring)
                if decision := await coordinator.decision_on(transaction):
                    await coordinator.close_in_log(self._key, decision)
            if reply.compaction is not None:
                end = await self._map_keys(reply.compaction)
                await self._rewrite(reply.compaction, reply.start, end)
        except (AnelError, KafkaError):
            return  # The row is due again in a second.
        except Exception as error:  # noqa: BLE001 - A bug must not end the node.
            fault(error)

    async def _ask(self, command: Command) -> Reply:
        await self._ring.let_others_run()
        if not self._ring.backend.ready:
            raise NotReady("the node is stopping")
        return (await run_command(self._ring, self._key, command)).checked()

    async def _read(
        self, offset: int, until_ms: int | None = None
    ) -> tuple[list[tuple[Header, bytes, bool]], int]:
        """Return the next stable batches, each with whether it was aborted, and where to go on."""
        reply = await self._ask(commands.Read(offset, _READ_BYTES, True, until_ms))
        return stable_batches(reply), reply.offset

    async def _map_keys(self, task: Compaction) -> int:
        """Find the last offset of each dirty key; return the offset up to which that was done."""
        offset = task.dirty
        end = (await self._ask(commands.Describe())).stable
        while offset < end and len(self._last_offsets) < KAFKA_COMPACTED_KEYS_MAX:
            found, following = await self._read(offset, task.appended_until_ms)
            if following == offset:
                break
            offset = following
            for header, batch, is_aborted in found:
                if not (is_aborted or header.attributes & batches.CONTROL):
                    for record in _records_of(batch) or ():
                        if record.key is not None:
                            self._last_offsets[_digest(record.key)] = record.offset
        return offset

    async def _rewrite(self, task: Compaction, offset: int, end: int) -> None:
        kept_bytes = 0
        has_tombstones = False
        writing: set[int] = set()  # The producers with records left since their last marker.
        while offset < end:
            found, offset = await self._read(offset)
            changes = []
            for header, batch, is_aborted in found:
                if header.last_offset >= end:
                    break
                is_expired = header.last_offset < task.tombstones_before
                if header.attributes & batches.CONTROL:
                    is_needed = header.producer_id in writing
                    writing.discard(header.producer_id)
                    new = batch if is_needed or not is_expired else b""
                    has_tombstones |= bool(new) and not is_needed
                else:
                    new, has_nulls = (
                        (b"", False) if is_aborted else self._thinned(header, batch, is_expired)
                    )
                    has_tombstones |= has_nulls
                    if new:
                        writing.add(header.producer_id)
                kept_bytes += len(new)
                if new is not batch:
                    changes.append((header.last_offset, header.crc, new))
            if changes:
                await self._ask(commands.Rewrite(changes))
        await self._ask(commands.EndCompaction(task, end, kept_bytes, has_tombstones))

    def _thinned(self, header: Header, batch: bytes, is_expired: bool) -> tuple[bytes, bool]:
        """Return what is left of a batch, and whether that has null values."""
        before = _records_of(batch)
        if before is None:
            self._has_unread_batch = True
            return batch, False
        is_expired = is_expired and not self._has_unread_batch
        kept = [
            record
            for record in before
            if record.key is not None
            and record.offset >= self._last_offsets.get(_digest(record.key), 0)
            and not (is_expired and record.value is None)
        ]
        if len(kept) < len(before):
            batch = records.pack(header, kept) if kept else b""
        return batch, any(record.value is None for record in kept)


def _records_of(batch: bytes) -> list[Record] | None:
    """Unpack a batch. One from before the topic was compacted may be too large, and is kept."""
    with suppress(KafkaError):
        return records.unpack(batch)
    return None


def _digest(key: bytes) -> bytes:
    return blake2b(key, digest_size=16).digest()
