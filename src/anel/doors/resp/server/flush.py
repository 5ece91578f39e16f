"""FLUSHALL and FLUSHDB: every key at once."""

from collections.abc import Sequence
from functools import partial

from anel.coordinator.fault import guarded
from anel.doors.kit.backend import Page
from anel.doors.kit.fanout import Done, Fanout
from anel.doors.resp.client import Acknowledgement, Client, Operation
from anel.doors.resp.commands.command import DELETE, Command
from anel.doors.resp.databases import Database
from anel.doors.resp.plan import Plan, Spread, plan_of
from anel.doors.resp.protocol.failure import SYNTAX, failure
from anel.doors.resp.protocol.reply import OK
from anel.doors.resp.running import run_planned
from anel.doors.resp.server.scan import Walk
from anel.errors import AnelError


def _plan_deletion(words: list[bytes], database: Database) -> Plan:
    return plan_of(words, words[1:], writes=True, spread=Spread.PIECEMEAL, database=database)


class _Flushing(Acknowledgement):
    """FLUSHALL under way."""

    def done(self, reason: AnelError | None) -> None:
        """Take what came of it."""
        if reason is None:
            door = self.client.door
            door.events.emptied()
            door.watches.notify(door.watches.subscribers)  # Consumer groups are gone.
        super().done(reason)


class _Emptying(Walk):
    """FLUSHDB under way, beside other databases that stay: page by page."""

    def begin(self) -> None:
        """End the leases first, lest an element be pushed back behind the walk."""
        leases = self.client.door.leases
        if leases is None or self._database.tag is None:
            self.read()
        else:
            leases.flush(self._database, self._flushed)

    def _flushed(self, answer: bytes | AnelError) -> None:
        self._deleted(answer if isinstance(answer, bytes) else failure(answer), is_last=False)

    def _arrived(self, page: Page | AnelError) -> None:
        if isinstance(page, AnelError):
            self.fail(page)
            return
        self._go_on_after(page)
        found = (self._database.key_of(store_key) for store_key, _ in page.rows)
        keys = [key for key in found if key is not None]
        is_last = page.resume is None
        if not keys:
            self._deleted(b"", is_last=is_last)
            return
        reply = run_planned(_plan_deletion, self.client, [b"del", *keys])
        if isinstance(reply, bytes):
            self._deleted(reply, is_last=is_last)
        else:
            reply.when_done = partial(self._deleted, is_last=is_last)

    def _deleted(self, reply: bytes, *, is_last: bool) -> None:
        if reply.startswith(b"-"):
            self.finish(reply)
        elif is_last:
            self.finish(OK)
        else:
            self.client.backend.post(guarded(self.read, self.fail))


class _FlushingOne(_Flushing):
    """FLUSHDB under way: at once where the other databases are empty."""

    def __init__(self, client: Client, others: Sequence[Database]) -> None:
        super().__init__(client)
        self._others = others
        self._is_alone = True

    def begin(self) -> None:
        """Look whether another database holds anything."""
        backend = self.client.backend
        Fanout(backend, self._others, self._look, self._take, done=self._end).start()

    def _look(self, database: Database, done: Done) -> None:
        client = self.client
        start, end = database.bounds(client.table.id)
        end += b"\xff"  # Leases count, too.
        client.backend.read_page(
            client.table, start, end, client.read_level, done, records_max=1
        )

    def _take(self, index: int, page: Page) -> AnelError | None:
        self._is_alone = self._is_alone and not page.rows
        return None

    def _end(self, reason: AnelError | None) -> None:
        if reason is not None:
            self.finish(failure(reason))
        elif self._is_alone:
            self.client.backend.truncate(self.client.table, self.done)
        else:
            emptying = _Emptying(self.client)
            emptying.begin()
            if emptying.reply is not None:
                self.finish(emptying.reply)
            else:
                emptying.when_done = self.finish


def flushall(client: Client, words: list[bytes]) -> bytes | Operation:
    """FLUSHALL [ASYNC | SYNC]."""
    if not _is_right(words):
        return SYNTAX
    operation = _Flushing(client)
    client.backend.truncate(client.table, operation.done)
    return operation.reply or operation


def flushdb(client: Client, words: list[bytes]) -> bytes | Operation:
    """FLUSHDB [ASYNC | SYNC]."""
    if not _is_right(words):
        return SYNTAX
    others = [each for each in client.door.databases if each is not client.database]
    is_amid_spread = any(each.tag is None for each in others)  # Its keys are around this one's.
    operation = _Emptying(client) if is_amid_spread else _FlushingOne(client, others)
    operation.begin()
    return operation.reply or operation


def _is_right(words: list[bytes]) -> bool:
    return len(words) == 1 or (len(words) == 2 and words[1].upper() in (b"ASYNC", b"SYNC"))


COMMANDS = tuple(
    Command(
        name,
        "[ASYNC | SYNC]",
        -1,
        run,
        DELETE,
        "server",
        "1.0.0",
        summary,
        is_barrier=True,
        note=note,
        extra_categories=("@keyspace", "@dangerous"),
    )
    for name, run, summary, note in (
        (
            "flushdb",
            flushdb,
            "Delete every key of the database.",
            "At once, and with every node up, only where the other databases are empty; else key "
            "by key.",
        ),
        (
            "flushall",
            flushall,
            "Delete every key.",
            "Requires every node of the ring to be up.",
        ),
    )
)
