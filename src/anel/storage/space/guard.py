"""Keeps RocksDB from running out of disk space, after which it could not go on.

Three things take space: the commit log, flushes, and compactions, which free their inputs only
when they end. On a disk that is nearly full, compactions are kept small, and are paused if even
those would not fit. A write is refused unless all three would still fit after it.

Source: RocksDB 9.8 (advanced_options.h, error_handler.cc); CORRECTNESS 31;
docs/design/space.md#full-disks.
"""

from collections.abc import Callable, Sequence

from anel.errors import Overloaded
from anel.limits import KIB, MIB
from anel.storage.binding.classes import Rdict
from anel.storage.rocks_options import BUFFER_BYTES, SHORT_DISK_BYTES, Compactions

_LOG_BYTES = 5 * MIB  # A new commit log allocates nearly so much at once.
_RESERVE_BYTES = _LOG_BYTES + MIB  # Writes always leave this beside their flush.
_COMPACTION_BYTES = 20 * MIB  # A small one: a table, and two of the usual size below it.
MOVING_BYTES = 2 * BUFFER_BYTES  # Writes that can wait leave this too, to move large values.
_UNMEASURED_BYTES_MAX = MIB  # Written between two measurements of the free space.
_DELETIONS_BYTES = 256 * KIB  # Taken from the room of compactions, if they cannot free more.
_NO_ROOM = "the disk has no room until it is compacted; retry shortly"


class SpaceGuard:
    """Decides which writes and compactions fit on a store's disk.

    Args:
        families: Returns the store's column families.
        compactions: How the database was opened.

    Attributes:
        compactions: How the database compacts now.
        is_compacting: Whether the store's own compactions are under way.
        written_bytes: What was written since they last began.
        wants_compaction: A write did not fit, and a compaction may change that.
    """

    def __init__(
        self,
        families: Callable[[], Sequence[Rdict]],
        free_bytes: Callable[[], int],
        compactions: Compactions,
    ) -> None:
        self._families = families
        self._free_bytes = free_bytes
        self._budget_bytes = 0
        self.compactions = compactions
        self.written_bytes = 0
        self.is_compacting = self.wants_compaction = False

    def charge(self, size_bytes: int) -> None:
        """Account for a write, or raise Overloaded if the disk has no room for it."""
        if size_bytes > self._budget_bytes:
            if (spare := self._spare_bytes(size_bytes)) < 0:
                raise Overloaded(_NO_ROOM)
            self._budget_bytes = size_bytes + min(spare // 4, _UNMEASURED_BYTES_MAX)
        self._budget_bytes -= size_bytes
        self.written_bytes += size_bytes

    def expire(self) -> None:
        """Measure again before the next write, since compactions and other programs take space."""
        self._budget_bytes = 0

    def has_room(self, size_bytes: int) -> bool:
        """Return whether the disk has room for a write that could as well wait."""
        return self._spare_bytes(size_bytes, MOVING_BYTES) >= 0

    def check_move(self, size_bytes: int) -> None:
        """Raise Overloaded unless large values can be written again and then be compacted."""
        if self.compactions is Compactions.PAUSED or self._spare_bytes(size_bytes) < 0:
            raise Overloaded(_NO_ROOM)

    def can_flush(self) -> bool:
        """Return whether a flush fits, with the new commit log that it begins."""
        return self._free_bytes() >= self._unflushed_bytes() + _LOG_BYTES

    def affordable_compactions(self) -> Compactions:
        """Return how the database should compact. Any thread may call this."""
        is_usual = self.compactions is Compactions.USUAL
        if (free_bytes := self._free_bytes()) > SHORT_DISK_BYTES * (1 if is_usual else 2):
            return Compactions.USUAL
        if not is_usual and self._number("num-running-compactions"):
            return self.compactions  # Its output is not gone for good.
        needed = self._unflushed_bytes() + self._compaction_bytes() + _RESERVE_BYTES
        return Compactions.SMALL if free_bytes >= needed else Compactions.PAUSED

    def _spare_bytes(self, size_bytes: int, kept_bytes: int = 0) -> int:
        """Return what a write would leave. It is on disk twice until its flush has ended."""
        spare = self._free_bytes() - 2 * size_bytes - kept_bytes
        if spare > SHORT_DISK_BYTES:
            return spare
        unflushed = self._unflushed_bytes()
        is_paused = self.compactions is Compactions.PAUSED
        # A small store starts on a small reserve, and needs no new commit log before a flush.
        has_no_flush = is_paused and unflushed + size_bytes < BUFFER_BYTES // 4
        spare -= unflushed + (0 if has_no_flush else _RESERVE_BYTES)
        is_running = self._number("num-running-compactions") > 0
        is_last_chance = not (is_running or self.is_compacting) and (
            self.written_bytes + size_bytes <= _DELETIONS_BYTES
        )
        if not (is_paused or is_last_chance):
            spare -= self._compaction_bytes()
        self.wants_compaction |= spare < 0 < self.written_bytes
        return spare

    def _unflushed_bytes(self) -> int:
        return self._number("cur-size-all-mem-tables")

    def _compaction_bytes(self) -> int:
        """Estimate the largest output of the next compaction; only one runs at a time."""
        return max(map(_compaction_bytes, self._families()))

    def _number(self, name: str) -> int:
        return sum(each.property_int_value(f"rocksdb.{name}") or 0 for each in self._families())


def _compaction_bytes(family: Rdict) -> int:
    lines = (family.property_value("rocksdb.levelstats") or "").splitlines()[2:]
    levels = [int(line.split()[2]) * MIB for line in lines]  # Level, files and size in MiB.
    base = family.property_int_value("rocksdb.base-level") or 1
    # No option limits the compaction of level 0, whose files overlap all of the next level.
    unflushed = family.property_int_value("rocksdb.cur-size-all-mem-tables") or 0
    return max(unflushed + levels[0] + levels[base], min(sum(levels), _COMPACTION_BYTES))
