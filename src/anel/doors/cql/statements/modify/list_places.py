"""Where a list's elements stand, and what a statement's next step finds in the list.

An element's path tells when it was added, by which node, and as which of several:

    path = time(8) node(8) sequence(2)

An element put in front of a list gets a time as far before a fixed one as it is after it now,
so that the later one comes first.

Source: Cassandra's `Lists`; CORRECTNESS 3.
"""

from typing import TypeAlias

from anel.data.row import BIAS, Entry, Kind

Cells: TypeAlias = dict[tuple[bytes, bytes], Entry]
"""Live cells by name and path."""

SEQUENCE_END = 1 << 16  # Elements of a list that one time tells apart.
_OF_CELLS = (Kind.CELL, Kind.EXPIRING, Kind.TOMBSTONE)
# As Cassandra: 2010-01-01.
_REFERENCE_US = 1_262_304_000_000_000


def list_path(time_us: int, node: bytes, sequence: int, *, is_front: bool = False) -> bytes:
    """Return the path of an element.

    Args:
        time_us: When it is added, microseconds.
        node: Eight bytes of the node that adds it.
        sequence: Its place among those of that time.
        is_front: It goes in front of all that are there.
    """
    time = 2 * _REFERENCE_US - time_us if is_front else time_us
    return b"%b%b%b" % ((time + BIAS).to_bytes(8, "big"), node, sequence.to_bytes(2, "big"))


def overlay(cells: Cells, entry: Entry) -> None:
    """Bring a row's cells up to date with an entry that the same statement has just written."""
    slot = entry.name, entry.path
    if entry.kind is Kind.COLLECTION_DELETION:
        for other in [other for other in cells if other[0] == entry.name]:
            if cells[other].timestamp <= entry.timestamp:
                del cells[other]
    elif entry.kind in _OF_CELLS and (slot not in cells or entry.rank > cells[slot].rank):
        if entry.kind is Kind.TOMBSTONE:
            cells.pop(slot, None)
        else:
            cells[slot] = entry


def elements(cells: Cells, name: bytes) -> list[Entry]:
    """Return the elements of a list in order."""
    return [cells[slot] for slot in sorted(slot for slot in cells if slot[0] == name)]
