"""Writes large appends as parts, so that their bytes pass through no program and no row.

::

    Reserve -> write the parts -> AppendParts -> write the parts -> AppendParts -> ...

On a busy log, each `AppendParts` reserves the names for the next. The parts have the offsets that
their batches are expected to get. If they would get others, the log takes none of them. The batches
are then appended as rows, and the parts are deleted like any unused ones.

Source: CORRECTNESS 27; docs/design/kafka.md#large-appends.
"""

import logging
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from anel.doors.kafka.errors import KafkaError
from anel.doors.kafka.logs import batches, parts
from anel.doors.kafka.logs.access import run_command
from anel.doors.kafka.logs.commands import Append, AppendParts, Part, PartName, Reply, Reserve
from anel.doors.kafka.logs.keeper import Keeper
from anel.doors.kit.ring import Ring
from anel.errors import AnelError
from anel.limits import (
    KAFKA_LARGE_BYTES,
    KAFKA_LARGE_STREAK,
    KAFKA_MOVED_PARTS_MAX,
    KAFKA_PARTITIONS_MAX,
    KAFKA_SLICE_BYTES,
)

_log = logging.getLogger("anel.kafka")

# How often older rows are moved into parts before an append. One move may take out no more than the
# largest append adds, so it takes two to catch up.
_MOVES_MAX = 2
# A log is busy while its programs are no further apart. The names that one of them has reserved
# must be used well before `Trim` may cancel them, which is after 500 ms.
_BUSY_NS = 200_000_000
# The longest streak, as a multiple of the one that begins the parts. A small program takes one such
# off and, after a long streak, is written as a part too: that is cheaper than moving it later.
_STREAKS_MAX = 4

type _Run = Sequence[Append]  # The appends of one part.


class _Reservation(NamedTuple):
    """The names for a log's next parts, its end, and when the program that gave them began."""

    names: list[PartName]
    end: int
    at_ns: int


@dataclass(slots=True)
class _Streak:
    length: int = 0  # In programs.
    reservation: _Reservation | None = None


class LargeAppends:
    """Decides which appends of this node are written as parts, and appends those.

    Args:
        counts: The door's counters, by metric.
    """

    def __init__(self, ring: Ring, counts: Counter[str]) -> None:
        self._ring = ring
        self._counts = counts
        self._streaks: dict[bytes, _Streak] = {}

    def parts_max(self, key: bytes) -> int:
        """Return for how many parts the log's next program is likely to have room."""
        return KAFKA_MOVED_PARTS_MAX if key in self._streaks else 1

    def end_streak(self, key: bytes) -> None:
        self._streaks.pop(key, None)

    async def append(self, key: bytes, appends: Sequence[Append]) -> list[Reply] | None:
        """Append the first appends as parts, and return the replies to those.

        Returns:
            None if nothing was appended, so that the caller must use rows.

        Raises:
            AnelError: They may have been appended, and so must not be sent as rows.
        """
        if not (key in self._streaks or _is_large(appends)):
            return None
        runs = self._runs(appends)
        streak = self._extend_streak(key, runs)
        if streak is None:
            return None
        # Each name is written once, whatever becomes of this attempt.
        last, streak.reservation = streak.reservation, None
        if last is not None and self._ring.backend.now_ns() - last.at_ns >= _BUSY_NS:
            last = None
        try:
            written = await self._write_parts(key, runs, last)
        except (AnelError, KafkaError) as error:
            _log.warning(
                "large batches are appended as rows, since their part failed: %s", error
            )
            self._counts["anel_kafka_append_part_failures_total"] += 1
            self.end_streak(key)
            return None
        if not written:
            return None
        heads = [_without_records(each) for run in runs[: len(written)] for each in run]
        # A name that is never used costs a deletion, so only a busy log gets its next ones.
        wanted = 0 if last is None else KAFKA_MOVED_PARTS_MAX if len(runs) > 1 else 1
        began_ns = self._ring.backend.now_ns()
        reply = await run_command(self._ring, key, AppendParts(heads, written, wanted))
        if reply.code:
            self.end_streak(key)
            return None
        streak.reservation = _Reservation(reply.reserved, reply.end, began_ns)
        return _replies(heads, written[0].first_offset, reply.start)

    def _runs(self, appends: Sequence[Append]) -> list[_Run]:
        """Cut the first appends into parts, of which only the first may be small."""
        policy = appends[0].policy
        if (
            policy.compacts  # Each reservation would cancel that of a compaction.
            or not self._ring.backend.waits_for_fsync  # The write of a part always does.
        ):
            return []
        runs: list[_Run] = []
        while appends and len(runs) < KAFKA_MOVED_PARTS_MAX:
            run = next_run(appends, policy.active_bytes // 4)
            if any(map(_is_transactional, run)) or (runs and not _is_large(run)):
                break
            runs.append(run)
            appends = appends[len(run) :]
        return runs

    def _extend_streak(self, key: bytes, runs: Sequence[_Run]) -> _Streak | None:
        """Count a program; return the log's streak if that is long enough for parts."""
        streak = self._streaks.pop(key, None) or _Streak()
        if not runs:
            return None
        if _is_large(runs[0]):
            is_long = streak.length >= KAFKA_LARGE_STREAK
            streak.length = min(streak.length + 1, _STREAKS_MAX * KAFKA_LARGE_STREAK)
        else:
            streak.length -= KAFKA_LARGE_STREAK
            if not (is_long := streak.length > KAFKA_LARGE_STREAK):
                return None
        if len(self._streaks) >= KAFKA_PARTITIONS_MAX:
            self._streaks.clear()
        self._streaks[key] = streak
        return streak if is_long else None

    async def _write_parts(
        self, key: bytes, runs: Sequence[_Run], last: _Reservation | None
    ) -> list[Part]:
        """Store the first runs as the log's next parts; none if older batches must move first."""
        keeper = Keeper(self._ring, key)
        if last is not None and last.names:
            names, offset = last.names, last.end
        else:
            reply = await _reserve(keeper, len(runs))
            names, offset = reply.reserved, reply.end
        written, contents = [], []
        for run, name in zip(runs, names, strict=False):
            part, pieces = parts.placed([each.batch for each in run], offset, name)
            written.append(part)
            contents.append((name, pieces))
            offset = part.last_offset + 1
        await keeper.parts.write(key, contents)
        self._counts["anel_kafka_append_parts_total"] += len(written)
        return written


def _is_large(appends: Sequence[Append]) -> bool:
    """Return whether some batches are worth a part of their own."""
    return sum([len(each.batch) for each in appends]) >= KAFKA_LARGE_BYTES


def next_run(appends: Sequence[Append], bytes_max: int) -> Sequence[Append]:
    """Return the first appends that fit into one part, or one program's rows; at least one."""
    weight = size_bytes = 0
    for count, each in enumerate(appends):
        weight += batches.weight(len(each.batch))
        size_bytes += len(each.batch)
        if count and (weight > KAFKA_SLICE_BYTES or size_bytes > bytes_max):
            return appends[:count]
    return appends


async def _reserve(keeper: Keeper, count: int) -> Reply:
    """Reserve names, which a log gives out only once its rows have moved into parts."""
    command = Reserve(count, needs_no_rows=True)
    reply = await keeper.ask(command)
    for _ in range(_MOVES_MAX):
        if reply.reserved or reply.stable < reply.end or not keeper.may_move_at_once:
            break
        await keeper.move_some(keeps_newest=False)
        reply = await keeper.ask(command)
    return reply


def _is_transactional(command: Append) -> bool:
    return bool(batches.header_of(command.batch).attributes & batches.TRANSACTIONAL)


def _without_records(command: Append) -> Append:
    return Append(command.batch[: batches.HEADER_SIZE], command.policy, command.may_begin)


def _replies(appends: Sequence[Append], offset: int, log_start: int) -> list[Reply]:
    """Return the replies to appends that have taken consecutive offsets."""
    replies = []
    for each in appends:
        replies.append(Reply(start=log_start, offset=offset))
        offset += batches.header_of(each.batch).last_offset_delta + 1
    return replies
