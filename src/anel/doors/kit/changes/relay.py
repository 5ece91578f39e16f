"""Moves changes from outboxes to the shards of their streams."""

from collections.abc import Iterable, Sequence
from functools import partial
from typing import Protocol

import msgspec

from anel.data.mutation import TABLE_SIZE, prefix_of_key, suffix_in
from anel.data.schema.keyspace import Index
from anel.derived.due_index import DUE_INDEX_ID
from anel.derived.sorted_index import SortedRange
from anel.doors.kit.backend import Backend, Table
from anel.doors.kit.changes.outbox import ItemChange, Shard, decode_outbox, outbox_in
from anel.doors.kit.changes.shards import Append, Clear, shard_program, streams_table
from anel.doors.kit.changes.watches import shard_watches, watch_key
from anel.doors.kit.key_batcher import BatchDone, KeyBatcher, Request
from anel.doors.kit.ring import Ring, call, spawn
from anel.env import Callback
from anel.errors import AnelError, Overloaded
from anel.flow import Signal
from anel.programs.port import Ran
from anel.programs.program import Language, Program

_WAIT_MS = 500  # Long enough for the append, unless the shard's leader is being replaced.
_DUE_ROWS = Index(DUE_INDEX_ID, "of due rows", "")
_OLDEST = SortedRange(b"", b"", 32, is_fenced=True)  # They are relayed one after another.
_TIMEOUT_NS = 2_000_000_000  # No client gives up so soon.
_LOCKS_MS = 20  # A transaction whose coordinator lives takes about this long.


class Written(Protocol):
    """The result of a write program, which includes the outbox of the written row."""

    @property
    def outbox(self) -> list[ItemChange]:
        """The changes that wait in the outbox of the program's first row."""


class Relay:
    """Relays outboxes on one node, and batches the appends to each shard."""

    def __init__(self, ring: Ring) -> None:
        self._ring = ring
        self._batcher = KeyBatcher[Shard, Append](ring.backend.post)

    async def publish(self, written: Iterable[tuple[Program, Written]]) -> None:
        """Relay the outboxes that some writes have returned, and wait a little for the appends."""
        outboxes = [(program, result.outbox) for program, result in written if result.outbox]
        if not outboxes:
            return
        backend, left = self._ring.backend, len(outboxes)
        ended: Signal[None] = Signal()

        def appended() -> None:
            nonlocal left
            left -= 1
            if not left:
                ended.fire(None)

        for program, outbox in outboxes:
            key = program.prefix + program.suffixes[0]
            # After a failure the row stays due, and the sweeper relays it.
            spawn(partial(self.relay, key, outbox, appended), lambda _: None, backend)
        timer = backend.set_timer(_WAIT_MS, partial(ended.fire, None))
        await ended
        timer.cancel()

    async def relay(self, key: bytes, outbox: list[ItemChange], appended: Callback) -> None:
        """Append the changes in a row's outbox to their shards, then clear the outbox."""
        by_shard: dict[Shard, list[ItemChange]] = {}  # Two if the stream was re-enabled.
        for change in outbox:
            by_shard.setdefault(change.feed.shard, []).append(change)
        table = self._ring.backend.table_by_id(key[:TABLE_SIZE])
        restored_at = table.restored_at if table else 0
        try:
            for shard, changes in by_shard.items():
                await call(partial(self._submit, shard, Append(changes, restored_at)))
        finally:
            appended()
        await self.clear(key, outbox[-1].stamp)

    async def clear(self, key: bytes, up_to: int) -> list[ItemChange]:
        """Remove the changes up to a stamp from a row's outbox, and return the others."""
        table = self._ring.backend.table_by_id(key[:TABLE_SIZE])
        if table is None:
            return []
        suffix = suffix_in(key)
        payload = msgspec.msgpack.encode(Clear(suffix, up_to))
        program = Program(Language.STREAM, prefix_of_key(key), (suffix,), payload, writes=True)
        return decode_outbox(await self._ring.run(table, program))

    def _submit(self, shard: Shard, append: Append, done: Ran) -> None:
        size_bytes = sum(change.size_bytes for change in append.changes)
        self._batcher.submit(shard, Request(append, size_bytes, done), self._append)

    def _append(self, shard: Shard, batch: Sequence[Append], done: BatchDone) -> None:
        def ended(answer: bytes | AnelError) -> None:
            shard_watches(self._ring.backend).announce(watch_key(shard))
            done(answer if isinstance(answer, AnelError) else [answer] * len(batch))

        table = streams_table(self._ring)
        changes = [change for each in batch for change in each.changes]
        append = Append(changes, max(each.restored_at for each in batch))
        self._ring.submit(table, shard_program(table, shard, append), ended)


async def relay_overdue(backend: Backend, table: Table, key: bytes, value: bytes) -> None:
    """Relay an outbox that its writer has not cleared; see `Door.due_rows`."""
    relay = Relay(Ring(backend))
    # `value` may not be durable yet, so a program reads the outbox again.
    if outbox := await relay.clear(key, up_to=0):
        await relay.relay(key, outbox, lambda: None)


async def relay_all(ring: Ring, table: Table) -> None:
    """Empty the outboxes of a table that takes no more writes.

    A lock is a due row too, and its transaction may still fill an outbox.

    Raises:
        RequestFailed: Some are left.
    """
    backend = ring.backend
    deadline_ns = backend.now_ns() + _TIMEOUT_NS
    while True:
        page = await ring.read_sorted(table, _DUE_ROWS, _OLDEST)
        if not page.rows and page.resume is None:
            return
        waiting = [each for each in page.rows if outbox_in(each.value)]
        for each in waiting:
            await relay_overdue(backend, table, each.key, each.value)
        if backend.now_ns() >= deadline_ns:
            raise Overloaded("some changes of the table have not reached its stream yet")
        if not waiting:
            await ring.sleep(_LOCKS_MS)
