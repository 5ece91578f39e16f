"""Reads logs backward, for people who want to see the newest records first."""

from collections.abc import Sequence
from typing import Literal, NamedTuple

from anel.doors.kafka.logs import batches, records
from anel.doors.kafka.logs.access import Logs, stable_batches
from anel.doors.kafka.logs.commands import Read, Reply
from anel.limits import KIB, VIEW_READS_MAX, VIEW_ROWS

READ_BYTES = 64 * KIB
_FIRST_SPAN = 4  # Offsets; few, because each record may need a read of its own.


class Found(NamedTuple):
    """A record, and why consumers of committed records do not get it, if they do not.

    Attributes:
        mark: `pending` if its transaction, or an earlier one in its log, is still open.
    """

    record: records.Record
    mark: Literal["", "aborted", "pending"]

    @property
    def offset(self) -> int:
        return self.record.offset


async def read_from(
    logs: Logs, key: bytes, offset: int, enough: int = 2 * VIEW_ROWS
) -> tuple[list[Found], int]:
    """Read whole batches from the one around an offset on; also return where they end."""
    reply = (await logs.run(key, Read(offset, READ_BYTES, is_committed=True))).checked()
    is_unstable = not reply.records and reply.stable <= offset < reply.end
    if is_unstable:
        reply = (await logs.run(key, Read(offset, READ_BYTES))).checked()
    found: list[Found] = []
    for header, batch, is_aborted in stable_batches(reply):
        is_pending = is_unstable and header.attributes & batches.TRANSACTIONAL
        if not header.attributes & batches.CONTROL:
            found += (
                Found(each, "pending" if is_pending else "aborted" if is_aborted else "")
                for each in await records.unpack_in_slices(batch, logs.pace)
            )
        if len(found) > enough and header.last_offset >= offset:
            return found, header.last_offset + 1
    return found, reply.offset


class Tail:
    """Reads a log's records backward from an offset, including uncommitted ones.

    A log can only be read forward, so this reads ever longer spans, each before the last one.

    Attributes:
        reads: How many reads it has made.
    """

    def __init__(self, logs: Logs, key: bytes, bounds: Reply, end: int) -> None:
        self._logs = logs
        self._key = key
        self._bounds = bounds
        self._end = min(end, bounds.end)  # Of the records that are not read yet.
        self._span = _FIRST_SPAN
        self._read: list[Found] = []
        self.reads = 0

    @property
    def position(self) -> int | None:
        """The offset after the newest record not yet popped, or None if none is left."""
        if self._read:
            return self._read[-1].offset + 1
        return self._end if self._end > self._bounds.start else None

    @property
    def next_ms(self) -> int:
        """The next record's timestamp; until that is read, the greatest in the log."""
        return self._read[-1].record.timestamp if self._read else self._bounds.time_ms

    @property
    def has_record(self) -> bool:
        """Whether a record is buffered, so that `pop` needs no `read` first."""
        return bool(self._read)

    def pop(self) -> Found:
        return self._read.pop()

    async def read(self) -> None:
        """Read the span before the records that were popped; it may turn out to be empty."""
        offset = start = max(self._end - self._span, self._bounds.start)
        found: list[Found] = []
        for _ in range(VIEW_READS_MAX):
            some, offset = await read_from(self._logs, self._key, offset)
            self.reads += 1
            found += (each for each in some if self._bounds.start <= each.offset < self._end)
            if offset >= self._end:
                self._read = found[-VIEW_ROWS:]
                is_whole = 0 < len(found) <= VIEW_ROWS
                first = self._read[0].offset if found else start
                self._end = min(start, first) if is_whole else first
                self._span = min(4 * self._span, VIEW_ROWS) if found else 4 * self._span
                return
        self._span = max(1, self._span // 8)  # Large records; the span's end was not reached.


async def newest(tails: Sequence[Tail], reads_max: int) -> list[tuple[int, Found]]:
    """Return a page of the logs' newest records, each with its log's position in `tails`."""
    found: list[tuple[int, Found]] = []
    while len(found) < VIEW_ROWS:
        left = [index for index, tail in enumerate(tails) if tail.position is not None]
        if not left:
            break
        index = max(left, key=lambda each: tails[each].next_ms)
        if tails[index].has_record:
            found.append((index, tails[index].pop()))
        elif sum(tail.reads for tail in tails) < reads_max:
            await tails[index].read()
        else:
            break
    return found
