"""The formats of a store. One number covers its rows, keys, states and side files.

A release refuses a store whose format it does not know. It reads all earlier formats, and writes
only `CURRENT_FORMAT`: a store gets that when it is opened for writing, and so does every backup,
twin and salvage, whatever its source says. docs/design/recipes.md has the steps for a new format.
"""

from enum import IntEnum


class StoreFormat(IntEnum):
    """The newest forms that a store may hold. On disk: never renumber."""

    FIRST = 1
    PENDING_CHANGES = 2  # Of large rows.
    PART_FILES_AND_PACKED_HASHES = 3
    EXPIRING_FIELDS = 4  # Of hashes; also a ring view that keeps Redis in one Raft group.
    RAFT_ONLY = 5  # Data format 9: only Raft decides serial writes; Redis strings in pieces.
    JOURNAL = 6  # Data format 10; also larger packed hashes, with patches.


CURRENT_FORMAT = max(StoreFormat)
