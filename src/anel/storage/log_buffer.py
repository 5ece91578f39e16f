"""Writes the commit log to the kernel once per tick, when writes do not wait for an fsync.

With `periodic` and `none`, an acknowledged write must survive a crash of the process, so it
must have reached the kernel. To save a system call per write, RocksDB buffers the records, and
any code that sends bytes to a client or a peer calls `write_out` first.

Source: CORRECTNESS 5.
"""

from collections.abc import Callable

from anel.errors import DiskFailed
from anel.storage.sync_marker import SyncMarker


class LogBuffer:
    """The part of RocksDB's commit log that is still buffered.

    Args:
        fatal: Called if writing fails, which leaves applied rows that are in no log.
    """

    def __init__(self, marker: SyncMarker, fatal: Callable[[BaseException], None]) -> None:
        self._marker = marker
        self._fatal = fatal
        self._written = 0  # RocksDB's number of the last change that the kernel has.
        self._is_closed = False

    @property
    def is_empty(self) -> bool:
        """Whether all applied writes have been handed to the kernel."""
        return not self._is_closed and (
            self._marker.database.latest_sequence_number() == self._written
        )

    def write_out(self) -> bool:
        """Write the buffer to the kernel. After False, the node must send nothing more."""
        if self._is_closed:
            return False
        database = self._marker.database
        sequence = database.latest_sequence_number()
        if sequence != self._written:
            try:
                database.flush_wal(False)  # Without an fsync.
            except Exception as error:  # noqa: BLE001 - rocksdict's have no class of their own.
                self._is_closed = True
                self._fatal(DiskFailed(f"the disk refuses writes: {error}"))
                return False
            self._written = sequence
        return True

    def close(self) -> None:
        """Make `write_out` fail from now on: the store is closed."""
        self._is_closed = True
