"""Remembers which rows a group changes while a member is away, so that its snapshot reads no others.

The keys are only in memory, and only a hint (`anel.raft.snapshot`). Every member collects them, since
any may lead when the other returns.
"""

from anel.limits import GROUP_ENTRY_BYTES_MAX, GROUP_LOG_BYTES_MAX, KIB, MIB
from anel.raft.log import GroupLog
from anel.raft.messages import items_in, step_in

MEMORY_BYTES_MAX = 4 * MIB  # Some 30,000 short keys.
_KEY_BYTES = 90  # What Python keeps for a key, besides its bytes.
# A busy group does not go on reading its entries twice.
_READ_BYTES_MAX = 4 * GROUP_LOG_BYTES_MAX
_STEP_BYTES = 128 * KIB  # Of entries in one step: about 2 ms.


class MissedKeys:
    """The keys that a log's applied entries have changed, from its oldest present entry on.

    Attributes:
        stamp: That of the last entry which has been read.
    """

    def __init__(self, log: GroupLog) -> None:
        self._log = log
        self._index = log.compacted
        self._since = self.stamp = log.compacted_stamp
        # Of each key's last change; None after giving up.
        self._stamps: dict[bytes, int] | None = {}
        self._memory_bytes = self._read_bytes = 0

    @property
    def is_current(self) -> bool:
        return self._index == self._log.applied

    def follow(self) -> None:
        """Read the next entries; give up for good if they are gone, too long or too many."""
        log, until_bytes = self._log, self._read_bytes + _STEP_BYTES
        while (
            self._stamps is not None and not self.is_current and self._read_bytes < until_bytes
        ):
            self._index += 1
            if not (log.compacted < self._index <= log.applied and self._read(self._stamps)):
                self._stamps = None

    def _read(self, stamps: dict[bytes, int]) -> bool:
        entry, self.stamp = self._log.entry(self._index), self._log.stamp_at(self._index)
        if len(entry) > 2 * GROUP_ENTRY_BYTES_MAX:
            return False
        self._read_bytes += len(entry)
        for _, _, prefix, records in items_in(entry) if step_in(entry) is None else ():
            for key in (prefix + suffix for suffix, _ in records):
                self._memory_bytes += 0 if key in stamps else _KEY_BYTES + len(key)
                stamps[key] = self.stamp
        return self._memory_bytes <= MEMORY_BYTES_MAX and self._read_bytes <= _READ_BYTES_MAX

    def after(self, stamp: int, table: bytes) -> list[bytes] | None:
        """List a table's keys that have changed after a stamp; None if they are not all known."""
        if self._stamps is None or stamp < self._since:
            return None
        return [key for key, at in self._stamps.items() if at > stamp and key.startswith(table)]
