"""The states that list a store's part files. They are written in the same batch as the stubs.

::

    v number(8) -> size(4) crc32c(4) key    a file in use; any other file is removed after a start
    w key       -> stub                     a lost part, whose record was removed
    u           -> Totals                   so that a start need not read the list
"""

from struct import Struct

import msgspec

from anel.data.mutation import TABLE_SIZE
from anel.storage.parts.stubs import PartFile

# On disk since format 3: never renumber.
TOTALS_STATE, FILE_STATE, LOST_STATE = b"u", b"v", b"w"
_ENTRY = Struct(">II")


class Totals(msgspec.Struct, array_like=True):
    """The sums over the list of files.

    Attributes:
        next_number: Is above the number of every file that was ever listed.
        tables: The ids of the tables that may have stubs.
        has_orphans: A table was cleared, so some listed files may have no stub.
    """

    next_number: int = 0
    count: int = 0
    size_bytes: int = 0
    tables: tuple[bytes, ...] = ()
    has_orphans: bool = False

    def add(self, file: PartFile, key: bytes) -> tuple[bytes, bytes]:
        """Count a file, and return the state that lists it."""
        self.next_number = max(self.next_number, file.number + 1)
        self.count += 1
        self.size_bytes += file.size_bytes
        if key[:TABLE_SIZE] not in self.tables:
            self.tables += (key[:TABLE_SIZE],)
        return entry_name(file.number), _ENTRY.pack(file.size_bytes, file.crc) + key

    def remove(self, file: PartFile) -> tuple[bytes, None]:
        """Stop counting a file, and return the change that takes it off the list."""
        self.count -= 1
        self.size_bytes -= file.size_bytes
        return entry_name(file.number), None

    def state(self) -> tuple[bytes, bytes]:
        return TOTALS_STATE, msgspec.msgpack.encode(self)


def entry_name(number: int) -> bytes:
    return FILE_STATE + number.to_bytes(8, "big")


def read_entry(name: bytes, value: bytes) -> tuple[PartFile, bytes]:
    """Return a listed file and the key of its record."""
    file = PartFile(int.from_bytes(name[1:], "big"), *_ENTRY.unpack_from(value))
    return file, value[_ENTRY.size :]
