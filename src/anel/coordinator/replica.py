"""One replica: takes mutations and reads into its store, acks only what is durable.

Serves the messages MUTATE, READ_ROW, READ_PAGE and READ_INDEX, and the same calls from this node's own
coordinator without any bytes in between. Per CORRECTNESS:

     5  every ack waits for the sync that follows it, also of a merge that changed nothing
    10  a read of what is not durable yet answers once it is
     6  a recovering store takes mutations and acks them with RECOVERING, which counts nowhere
    12  mutations issued at or before the table's truncation are dropped
     8  those of before a purge are refused

It never talks to other replicas, and never looks at what a row means.
"""

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import TypeAlias

from anel.coordinator.fence import Fences
from anel.coordinator.ports import RingPort, SchemaPort
from anel.data.mutation import (
    KEY_TABLE,
    MUTATION_TABLE,
    PREFIX_HEAD_SIZE,
    STATIC,
    issued_of,
    prefix_of_key,
)
from anel.data.timestamp import HybridClock
from anel.derived.index_search import IndexSearch, Lookup, find
from anel.derived.indexes import Indexes
from anel.env import Callback, Env, NodeId
from anel.errors import CorruptData, DiskFailed, InvalidRequest, Overloaded
from anel.internode.messages import (
    MOVE,
    MUTATE,
    READ_ROW,
    Origin,
    PageRequest,
    Status,
    pack_mutate_reply,
    pack_read_page_reply,
    pack_read_row_reply,
    request_of,
    unpack_read_index,
    unpack_read_page,
)
from anel.limits import (
    FRAME_TARGET_BYTES,
    RANGE_BYTES_MAX,
    RANGE_RECORDS_MAX,
    SLICE_NS_MAX,
    TOMBSTONES_SCANNED_MAX,
)
from anel.repair.purge_bounds import PurgeBounds
from anel.storage.store import Record, Search, Store

Mutated: TypeAlias = Callable[[Status, int | None], None]
"""Called with the status and the timestamp that hides part of the mutation, if any."""

RowRead: TypeAlias = Callable[[Status, bytes], None]
"""Called with the status and the record as stored, b"" when absent."""

PageRead: TypeAlias = Callable[[Status, bool, list[Record]], None]
"""Called with the status, whether more may follow, and the records."""

_CLIENT = int(Origin.CLIENT)
_MOVED = int(Origin.MOVED)
# Looking up a member of an enum costs as much as the rest of a small function.
_OK = Status.OK
_RECOVERING = Status.RECOVERING

_ROOM_MS = 50  # A network of 1 Gb/s takes 6 MiB meanwhile.
_ROOM_TRIES_MAX = 40  # Two seconds: enough for a full queue; many have asked others by then.

_REFUSED = {
    InvalidRequest: Status.TOO_LARGE,
    CorruptData: Status.DAMAGED,
    DiskFailed: Status.DISK_FAILED,
    Overloaded: Status.OVERLOADED,
}


class ScanTurns:
    """Reads of pages, in the order in which they were asked for.

    Args:
        env: The node's world.
    """

    def __init__(self, env: Env) -> None:
        self._env = env
        self._waiting: deque[Callback] = deque()
        self._spent_ns = 0  # Since the last turn began.
        self._is_posted = False

    def run(self, read: Callback) -> None:
        """Read at once if this turn has time left, else when it is this read's turn."""
        if self._waiting or self._spent_ns >= SLICE_NS_MAX:
            self._waiting.append(read)
        else:
            self._run(read)

    def _run(self, read: Callback) -> None:
        now_ns = self._env.now_ns
        begun_ns = now_ns()
        read()
        self._spent_ns += now_ns() - begun_ns
        if self._spent_ns >= SLICE_NS_MAX and not self._is_posted:
            self._is_posted = True
            self._env.post(self._next_turn)

    def _next_turn(self) -> None:
        self._is_posted = False
        self._spent_ns = 0
        while self._waiting and self._spent_ns < SLICE_NS_MAX:
            self._run(self._waiting.popleft())


class Replica:
    """This node as a replica.

    Args:
        env: The node's world.
        store: Where the rows are.
        ring: The ring view whose epoch every request must share.
        schema: Which tables there are.
        clock: The node's; a truncation asks for it.
        indexes: Tell which indexes can be read.

    Attributes:
        store: As given.
        has_tombstones: Tells whether a table may hold partition or range tombstones here.
        fences: What holds requests back while a truncation chooses its instant.
        bounds: What is refused because purges have gone past it.
    """

    def __init__(
        self,
        env: Env,
        store: Store,
        ring: RingPort,
        schema: SchemaPort,
        *,
        clock: HybridClock,
        indexes: Indexes,
    ) -> None:
        self.fences = Fences(env, store, ring, schema, clock=clock)
        self.has_tombstones = store.has_tombstones
        self._fenced = self.fences.standing
        self.bounds = self._bounds = PurgeBounds(clock)
        self._env = env
        self.store = store
        self._ring = ring
        self._table_by_id = schema.table_by_id
        self._indexes = indexes
        self._scans = ScanTurns(env)
        self.mutations = 0
        self.reads = 0
        self.pages = 0
        self.dropped_truncated = 0
        self.waited_for_sync = 0

    @property
    def is_recovering(self) -> bool:
        """The store is being refilled after damage: it counts in no W and no R."""
        return self.store.recovering

    def when_durable(self, callback: Callable[[], None]) -> None:
        """Call back once all that this node keeps by now is on disk, hints too."""
        self.store.when_durable(callback, forced=True)

    # ------------------------------------------------------------------ from other nodes

    def on_mutate(self, peer: NodeId, message: bytes) -> None:
        """Serve MUTATE."""
        _, request, epoch, origin = MUTATE.unpack_from(message)
        send = self._env.send

        def reply(status: Status, dominant: int | None) -> None:
            send(peer, pack_mutate_reply(request, status, dominant))

        if epoch > self._ring.epoch:
            self._ring.pull(peer)
        self.mutate(epoch, origin, message[MUTATE.size :], reply)

    def on_move(self, peer: NodeId, message: bytes) -> None:
        """Serve MOVE."""
        _, request, epoch, read_at = MOVE.unpack_from(message)

        def reply(status: Status, dominant: int | None) -> None:
            del dominant  # Nobody raises timestamps of old rows.
            self._env.send(peer, pack_mutate_reply(request, status, None))

        if epoch > self._ring.epoch:
            self._ring.pull(peer)
        if self._bounds.lets_pass(read_at):
            self.mutate(epoch, Origin.MOVED, message[MOVE.size :], reply)
        else:
            self._bounds.refused += 1
            reply(self._bounds.refusal, None)

    def on_read_row(self, peer: NodeId, message: bytes, tries: int = 0) -> None:
        """Serve READ_ROW."""
        _, request, epoch = READ_ROW.unpack_from(message)
        send = self._env.send
        key = message[READ_ROW.size :]
        if epoch == self._ring.epoch and (found := self.read_now(key)) is not None:
            if not send(peer, pack_read_row_reply(request, _OK, found)):
                self._try_later(self.on_read_row, peer, message, (len(found), tries))
            return

        def reply(status: Status, value: bytes) -> None:
            if not send(peer, pack_read_row_reply(request, status, value)):
                self._try_later(self.on_read_row, peer, message, (len(value), tries))

        if epoch > self._ring.epoch:
            self._ring.pull(peer)
        self.read_row(epoch, key, reply)

    def on_truncate(self, peer: NodeId, message: bytes) -> None:
        """Serve TRUNCATE."""
        self.fences.on_truncate(peer, message)

    def on_read_page(self, peer: NodeId, message: bytes, tries: int = 0) -> None:
        """Serve READ_PAGE."""
        self._serve_page(peer, message, unpack_read_page(message), None, tries)

    def on_read_index(self, peer: NodeId, message: bytes, tries: int = 0) -> None:
        """Serve READ_INDEX."""
        index, values, page = unpack_read_index(message)
        self._serve_page(peer, message, page, Lookup(index, *values), tries)

    def _serve_page(
        self, peer: NodeId, message: bytes, page: PageRequest, lookup: Lookup | None, tries: int
    ) -> None:
        request = request_of(message)
        send = self._env.send
        serve = self.on_read_page if lookup is None else self.on_read_index

        def reply(status: Status, more: bool, records: list[Record]) -> None:
            answer = pack_read_page_reply(request, status, more=more, records=records)
            if not send(peer, answer):
                self._try_later(serve, peer, message, (len(answer), tries))

        if page.epoch > self._ring.epoch:
            self._ring.pull(peer)
        self.read_page(page, reply, lookup)

    def _try_later(
        self,
        serve: Callable[[NodeId, bytes, int], None],
        peer: NodeId,
        message: bytes,
        refused: tuple[int, int],
    ) -> None:
        """Serve a read again whose large answer found no room in the peer's queue.

        Args:
            serve: Serves it.
            peer: Who asks.
            message: The question.
            refused: The answer's size, and how often it had been refused before.
        """
        size, tries = refused
        if size > FRAME_TARGET_BYTES and tries < _ROOM_TRIES_MAX:
            self._env.set_timer(_ROOM_MS, partial(serve, peer, message, tries + 1))

    # ------------------------------------------------------------------ from this node

    def takes(self, table: bytes, stamp: int) -> bool:
        """Return whether rows issued at a stamp may be written now, without `mutate`."""
        known = self._table_by_id(table)
        return (
            known is not None
            and known.truncated_at < stamp
            and not (self.store.recovering or self._fenced)
            and self._bounds.lets_pass(stamp)
        )

    def read_now(self, key: bytes) -> bytes | None:
        """Read one record, b"" when absent, at the present epoch, if it needs no waiting.

        The short way of `read_row`, with no callback. None: `read_row` has to be asked.
        """
        store = self.store
        table = key[KEY_TABLE]
        if (
            store.recovering
            or self._fenced
            or self._table_by_id(table) is None
            or not store.can_read_alone(key)
        ):
            return None
        try:
            value = store.get(key)
        except CorruptData:
            return None  # `read_row` meets it again, and says so.
        self.reads += 1
        return value or b""

    def mutate(self, epoch: int, origin: Origin, mutation: bytes, done: Mutated) -> None:
        """Merge a mutation and ack it once durable; `done` may run before this returns."""
        if epoch != self._ring.epoch:
            done(Status.WRONG_EPOCH, None)
            return
        table = self._table_by_id(mutation[MUTATION_TABLE])
        if table is None:
            done(Status.UNKNOWN_TABLE, None)
            return
        truncated_at = table.truncated_at
        store = self.store
        if self._fenced and mutation[MUTATION_TABLE] in self._fenced:
            again = partial(self.mutate, epoch, origin, mutation, done)
            if not self.fences.hold(mutation[MUTATION_TABLE], again):
                done(Status.OVERLOADED, None)
            return
        if (truncated_at or mutation < self._bounds.key) and self._is_past(
            mutation, origin, truncated_at, done
        ):
            return
        self.mutations += 1
        try:
            dominant = store.apply(mutation, origin == _CLIENT)
        except (InvalidRequest, CorruptData, DiskFailed, Overloaded) as error:
            done(_REFUSED[type(error)], None)
        else:
            status = _RECOVERING if store.recovering else _OK
            if dominant is not None and not isinstance(dominant, int):
                self._look_on(dominant, status, done)
            elif store.waits:
                store.when_durable(partial(done, status, dominant))
            else:
                done(status, dominant)

    def _is_past(
        self, mutation: bytes, origin: Origin, truncated_at: int, done: Mutated
    ) -> bool:
        """Answer a mutation that a truncation or a purge has gone past; tell whether so."""
        if mutation < self._bounds.key and origin != _MOVED:
            self._bounds.refused += 1
            done(self._bounds.refusal, None)
            return True
        if truncated_at and issued_of(mutation) <= truncated_at:
            # Told as dominant, so that a server-stamped write concurrent with the truncation
            # is issued again above it and is not half there.
            self.dropped_truncated += 1
            self.store.when_durable(lambda: done(Status.OK, truncated_at))
            return True
        return False

    def read_row(self, epoch: int, key: bytes, done: RowRead) -> None:
        """Read one record; `done` may run before this returns, later when it is not durable."""
        store = self.store
        table = key[KEY_TABLE]
        if epoch != self._ring.epoch or store.recovering or self._table_by_id(table) is None:
            done(self._refusal(epoch, key), b"")
            return
        if self._fenced and table in self._fenced:
            self._hold_read(
                table,
                partial(self.read_row, epoch, key, done),
                lambda status: done(status, b""),
            )
            return
        self.reads += 1
        try:
            if store.has_tombstones(table) and self._is_overlaid(key):
                done(Status.OVERLAID, b"")
                return
            value = store.get(key) or b""
        except CorruptData:
            done(Status.DAMAGED, b"")
            return
        if not store.waits or store.is_durable(key):
            done(_OK, value)
        else:
            self.waited_for_sync += 1
            store.when_durable(partial(done, _OK, value))

    def read_page(
        self, page: PageRequest, done: PageRead, lookup: Lookup | None = None
    ) -> None:
        """Read a run of records, with the tombstones over its cut partition put in front.

        Those are the partition's whose rows lie before the page: of `start`, or of the last
        record where a page going backward ends before it.

        Args:
            page: Which.
            done: Takes them.
            lookup: Only rows that an index has (`anel.derived.index_search.find`).
        """
        self._scans.run(partial(self._read_page, page, done, lookup))

    def _read_page(self, page: PageRequest, done: PageRead, lookup: Lookup | None) -> None:
        store = self.store
        table = page.start[KEY_TABLE]
        if (
            page.epoch != self._ring.epoch
            or store.recovering
            or self._table_by_id(table) is None
        ):
            done(self._refusal(page.epoch, table), False, [])
            return
        if self._fenced and table in self._fenced:
            self._hold_read(
                table,
                partial(self._read_page, page, done, lookup),
                lambda status: done(status, False, []),
            )
            return
        self.pages += 1
        if lookup is not None:
            self._read_index(page, done, lookup)
            return
        try:
            records, more = self._page(page)
        except CorruptData:
            done(Status.DAMAGED, False, [])
            return
        if len(records) > TOMBSTONES_SCANNED_MAX:
            done(Status.TOO_MANY_TOMBSTONES, False, [])
            return
        is_durable = store.is_durable
        if not store.waits or all(is_durable(record[0]) for record in records):
            done(_OK, more, records)
        else:
            self.waited_for_sync += 1
            store.when_durable(lambda: done(_OK, more, records))

    def _read_index(self, page: PageRequest, done: PageRead, lookup: Lookup) -> None:
        store = self.store
        entries = self._indexes.whole(page.start[KEY_TABLE], lookup.index_id)
        if entries is None:
            done(Status.NOT_INDEXED, False, [])
            return
        most = min(page.records_max, RANGE_RECORDS_MAX), min(page.bytes_max, RANGE_BYTES_MAX)
        try:
            records, more = find(
                store, entries, IndexSearch(lookup, page.start, page.end, *most)
            )
        except CorruptData:
            done(Status.DAMAGED, False, [])
            return
        # A row that is missing here may come back too, if what changed it is lost.
        if store.is_synced:
            done(_OK, more, records)
        else:
            self.waited_for_sync += 1
            store.when_durable(lambda: done(_OK, more, records))

    # ------------------------------------------------------------------ how

    def _look_on(self, search: Search, status: Status, done: Mutated) -> None:
        """Ack a tombstone once all rows under it have been looked at, in slices (rule 23)."""
        store, env = self.store, self._env

        def go_on() -> None:
            try:
                if search.go_on(env.now_ns() + SLICE_NS_MAX):
                    env.post(go_on)
                    return
            except CorruptData:
                done(Status.DAMAGED, None)
                return
            store.when_durable(lambda: done(status, search.hidden))

        env.post(go_on)

    def _hold_read(
        self, table: bytes, again: Callback, refuse: Callable[[Status], None]
    ) -> None:
        """Keep a read behind a fence; a table emptied meanwhile has it begin anew everywhere.

        Other replicas may have answered before: what they held and what is left here together
        would be a state that never was.
        """
        found = self._table_by_id(table)
        truncated_at = 0 if found is None else found.truncated_at

        def go_on() -> None:
            found = self._table_by_id(table)
            if found is not None and found.truncated_at != truncated_at:
                refuse(Status.WRONG_EPOCH)
            else:
                again()

        if not self.fences.hold(table, go_on):
            refuse(Status.OVERLOADED)

    def _refusal(self, epoch: int, key: bytes) -> Status:
        """Say why a read is not served."""
        if epoch != self._ring.epoch:
            return Status.WRONG_EPOCH
        if self._table_by_id(key[KEY_TABLE]) is None:
            return Status.UNKNOWN_TABLE
        return Status.RECOVERING

    def _is_overlaid(self, key: bytes) -> bool:
        prefix = prefix_of_key(key)
        return bool(self.store.page(prefix, prefix + STATIC, 1, RANGE_BYTES_MAX).records)

    def _page(self, page: PageRequest) -> tuple[list[Record], bool]:
        read = self.store.page_back if page.backward else self.store.page
        records, more = read(
            page.start,
            page.end,
            min(page.records_max, RANGE_RECORDS_MAX),
            min(page.bytes_max, RANGE_BYTES_MAX),
        )
        if not self.store.has_tombstones(page.start[KEY_TABLE]):
            return records, more
        # A page that reaches its start speaks for the partition there, also without a row.
        cut = records[-1][0] if page.backward and more else page.start
        return [*self._tombstones_before(cut), *records], more

    def _tombstones_before(self, key: bytes) -> list[Record]:
        """Read the tombstones of a key's partition that lie before the key itself."""
        if len(key) <= PREFIX_HEAD_SIZE:
            return []
        prefix = prefix_of_key(key)
        end = min(key, prefix + STATIC)
        tombstones: list[Record] = []
        start = prefix
        more = start < end
        while more and len(tombstones) <= TOMBSTONES_SCANNED_MAX:
            page = self.store.page(start, end, RANGE_RECORDS_MAX, RANGE_BYTES_MAX)
            tombstones += page.records
            more = page.more
            start = tombstones[-1][0] + b"\0" if tombstones else end
        return tombstones
