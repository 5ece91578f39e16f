"""A node's access to the logs: runs commands and reads, and caches each log's end offset."""

from collections.abc import Sequence
from functools import partial
from typing import Protocol

from msgspec.structs import replace

from anel.doors.kafka.logs import batches, commands, records
from anel.doors.kafka.logs.commands import Command, Read, Reply
from anel.doors.kafka.logs.parts import LogParts
from anel.doors.kafka.logs.rows import HEAD
from anel.doors.kafka.news import News
from anel.doors.kafka.tables import own_table, partition_prefix
from anel.doors.kit.backend import Backend, Table
from anel.doors.kit.ring import Ring
from anel.flow import Pace, Semaphore
from anel.limits import KAFKA_PART_CACHE_BYTES, KAFKA_PARTITIONS_MAX, KAFKA_SLICE_RECORDS
from anel.programs.program import Language, Program

LOGS = "logs"
TABLE_MARK = (
    b"\0table\0\0"  # The first half of the id of a table's topic; other ids are random.
)
END_KEPT_NS = 500_000_000  # The longest that a lost notification hides an append.


class TableLogs(Protocol):
    """Runs commands on the logs that show a table's changes (`topics.table_topics`)."""

    async def run(self, key: bytes, command: Command) -> Reply: ...


def is_table_key(key: bytes) -> bool:
    """Return whether a topic's id, or the key of a log, is that of a table."""
    return key.startswith(TABLE_MARK)


def log_program(
    backend: Backend, key: bytes, batch: Sequence[Command]
) -> tuple[Table, Program]:
    table = own_table(backend, LOGS)
    writes = not all(isinstance(command, commands.READ_ONLY) for command in batch)
    prefix = partition_prefix(table, key)
    return table, Program(Language.KAFKA_LOG, prefix, (HEAD,), commands.encode(batch), writes)


async def run_command(ring: Ring, key: bytes, command: Command) -> Reply:
    """Run one command in a program of its own. The caller announces what it has changed."""
    answer = await ring.run(*log_program(ring.backend, key, [command]))
    return commands.decode_replies(answer)[0]


def stable_batches(reply: Reply) -> list[tuple[batches.Header, bytes, bool]]:
    """Split the reply to a committed read into batches, each with whether it was aborted."""
    begins = sorted(reply.aborted, key=lambda each: -each[1])
    aborting: set[int] = set()
    found = []
    for header, batch in batches.split(reply.records):
        while begins and begins[-1][1] <= header.last_offset:
            aborting.add(begins.pop()[0])
        if header.attributes & batches.CONTROL:
            aborting.discard(header.producer_id)
        is_transactional = bool(header.attributes & batches.TRANSACTIONAL)
        found.append((header, batch, is_transactional and header.producer_id in aborting))
    return found


async def committed_records(
    reply: Reply, offset: int, pace: Pace
) -> list[tuple[records.Record, int]]:
    """Return a read's committed records from `offset` on, each with its batch's attributes."""
    found: list[tuple[records.Record, int]] = []
    for header, batch, is_aborted in stable_batches(reply):
        if not (is_aborted or header.attributes & batches.CONTROL):
            unpacked = await records.unpack_in_slices(batch, pace)
            found += [(each, header.attributes) for each in unpacked if each.offset >= offset]
    return found


class Logs:
    """Runs this node's commands on logs, except appends. A log's key is `Topic.log_key`.

    Attributes:
        pace: For all who unpack the batches that they have read here.
        searching: Held by the search that has a batch unpacked, which may take 64 MiB.
    """

    def __init__(self, ring: Ring, news: News, tables: TableLogs) -> None:
        self.pace = Pace(ring.backend, KAFKA_SLICE_RECORDS)
        self.searching = Semaphore(1)
        self._tables = tables
        self._ring = ring
        self._news = news
        self._parts = LogParts(ring, KAFKA_PART_CACHE_BYTES)
        # The bounds of each log and when they were asked for; or a token, while a read is under way.
        self._ends: dict[bytes, tuple[Reply, int] | object] = {}
        news.watches.listeners.append(self._forget_end)

    async def run(self, key: bytes, command: Command) -> Reply:
        """Run a command; if it may write, wake the log's readers."""
        if is_table_key(key):
            return await self._tables.run(key, command)
        try:
            return await self._run(key, command)
        finally:
            if not isinstance(command, commands.READ_ONLY):
                self._news.notify(key)

    def known_end(self, key: bytes, command: Read, age_ns_max: int = 0) -> Reply | None:
        """Answer a read at the end of a log from the cached bounds, or else return None.

        The cache entry is dropped when a change to the log is announced.

        Args:
            age_ns_max: Accept cached bounds up to this age, if that exceeds `END_KEPT_NS`.
        """
        known = self._ends.get(key)
        if isinstance(known, tuple):
            reply, at_ns = known
            is_recent = self._ring.backend.now_ns() - at_ns < max(END_KEPT_NS, age_ns_max)
            if (
                is_recent
                and reply.visible_end(is_committed=command.is_committed) == command.offset
            ):
                return Reply(
                    0, None, reply.start, reply.end, reply.stable, offset=command.offset
                )
        return None

    def last_read(self, key: bytes) -> tuple[Reply, int] | None:
        """Return a log's cached bounds and when they were asked for, however long ago."""
        known = self._ends.get(key)
        return known if isinstance(known, tuple) else None

    async def read(self, key: bytes, command: Read) -> Reply:
        """Read batches, past any gap that compaction has left."""
        if is_table_key(key):
            return await self._tables.run(key, command)
        if len(self._ends) >= KAFKA_PARTITIONS_MAX:
            self._ends.clear()
        self._news.watches.subscribe([key])
        token = self._ends[key] = object()
        begun_ns = self._ring.backend.now_ns()
        reply = await self._run(key, command)
        while (
            not (reply.code or reply.records or reply.next_records)
            and reply.offset > command.offset
        ):
            command = replace(command, offset=reply.offset)
            reply = await self._run(key, command)
        if not reply.code and self._ends.get(key) is token:
            self._ends[key] = Reply(0, None, reply.start, reply.end, reply.stable), begun_ns
        return reply

    async def _run(self, key: bytes, command: Command) -> Reply:
        return await self._parts.answer(key, command, partial(run_command, self._ring, key))

    def _forget_end(self, key: bytes) -> None:
        self._ends.pop(key, None)
