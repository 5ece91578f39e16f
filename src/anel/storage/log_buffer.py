"""The commit log goes to the kernel once a tick, where acknowledgements wait for no fsync.

With `periodic` and `none` an acknowledged write must outlive the process, so it has to be in the
kernel's hands. To spare each write a system call, RocksDB keeps the records, and whoever sends
bytes to a client or a peer calls `write_out` first.

Source: CORRECTNESS 5.
"""

from collections.abc import Callable

from anel.errors import DiskFailed
from anel.storage.ledger import Ledger


class LogBuffer:
    """What RocksDB has not written of its commit log.

    Args:
        ledger: Has the database.
        fatal: Told of a write that failed: rows have been applied that are in no log.
    """

    def __init__(self, ledger: Ledger, fatal: Callable[[BaseException], None]) -> None:
        self._ledger = ledger
        self._fatal = fatal
        self._written = 0  # RocksDB's number of the last change that the kernel has.
        self._is_closed = False

    @property
    def is_empty(self) -> bool:
        """Whether the kernel has all that was applied."""
        return not self._is_closed and (
            self._ledger.database.latest_sequence_number() == self._written
        )

    def write_out(self) -> bool:
        """Hand all that was applied to the kernel; False: nothing may leave the node any more."""
        if self._is_closed:
            return False
        database = self._ledger.database
        sequence = database.latest_sequence_number()
        if sequence != self._written:
            try:
                database.flush_wal(False)  # Without an fsync.
            except Exception as error:  # noqa: BLE001 - rocksdict's have no class of their own.
                self._is_closed = True
                self._fatal(DiskFailed(f"the disk refuses: {error}"))
                return False
            self._written = sequence
        return True

    def close(self) -> None:
        """Make `write_out` fail from now on: the store is closed."""
        self._is_closed = True
