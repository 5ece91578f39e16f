"""Keeps the snapshot of the ring's log small enough for the one row that holds it.

The snapshot has the schema, the roles and the ring's view. If it does not fit when the next one is
due, the log takes no further entry, not even one that would make it smaller. So growth is refused
earlier, in three steps, and the rest of the row is left to ring changes.

A new password or key may use half of the reserve: it may replace a leaked one, but many must not
block withdrawals. A restore is never refused, so it can still outgrow the row.

Source: docs/design/health.md#foreseeable-outages.
"""

from enum import Enum, auto

from anel import manual
from anel.errors import InvalidRequest
from anel.limits import KIB, MIB, ROW_BYTES_MAX
from anel.printable import bytes_text

WARNING_BYTES = 12 * MIB
GROWTH_BYTES_MAX = 15 * MIB
# A removal can add a few bytes, such as the record of a dropped column or a rule that forbids.
REMOVAL_BYTES_MAX = ROW_BYTES_MAX - 128 * KIB
SNAPSHOT_BYTES_MAX = ROW_BYTES_MAX - 128  # The headers of the row and the states take less.

MAKE_ROOM = "drop unused tables and roles"
OUTGROWN = "the schema and the roles have outgrown the ring's log"
RESTORE_ANEW = f"restore a backup into a new ring, as {manual.FULL_SCHEMA} describes"


class Purpose(Enum):
    """Why a change adds bytes, which decides how much of the reserve it may use."""

    GROWTH = auto()
    CREDENTIAL = auto()  # It may replace a leaked password or key that was removed just before.
    REMOVAL = auto()  # It drops something, or withdraws access.


def check_growth(snapshot_bytes: int, added_bytes: int, purpose: Purpose) -> None:
    """Refuse a change that would leave too little room in the snapshot."""
    bytes_max = {
        Purpose.GROWTH: GROWTH_BYTES_MAX,
        Purpose.CREDENTIAL: (GROWTH_BYTES_MAX + REMOVAL_BYTES_MAX) // 2,
        Purpose.REMOVAL: REMOVAL_BYTES_MAX,
    }[purpose]
    if added_bytes > 0 and snapshot_bytes + added_bytes > bytes_max:
        raise InvalidRequest(
            f"the schema and the roles would take more than the {bytes_text(bytes_max)} that "
            f"are allowed: {MAKE_ROOM}"
        )
