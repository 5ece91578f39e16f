"""How a door declares what refers to its parts, so that a lost part can be derived from the data.

A part is lost if something refers to it and no copy has it. A reference holds the part's key and
checksum, and travels with its object through every ring change, backup and restore.

Source: CORRECTNESS 28; docs/design/backups.md#pruning.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from anel.doors.kit.backups.objects import Reader, Row, Wanted
from anel.registry import DOORS, load

_NUMBER = re.compile("[0-9]++")


class Reference(NamedTuple):
    """One use of a part.

    Attributes:
        user: Names the object, the file or the offsets that need the part.
        part: The place of the part. Its key is empty if the row that had it is lost too.
        crc: The `crc_of` its bytes; empty for a file whose list has no checksums.
        origin: The place of the row whose timestamp governs the part's deletion.
    """

    user: str
    part: Row
    crc: bytes
    origin: Row


def _in_same_places(_: Reader, wanted: Sequence[Reference]) -> Iterator[tuple[Reference, Row]]:
    return ((each, each.part) for each in wanted if each.part.key)


class PartTable(NamedTuple):
    """A table of parts; `Door.part_tables` names it.

    Attributes:
        sources: The tables that `references` reads, best in the order of their keys. Each has the
            first bytes of the clustering keys that matter, or none if all rows do.
        references: Yields a backup's references, or those of the wanted object. It may leave out
            the parts that it knows to be smaller than the given number of bytes.
        stamp: Takes the ring's raw row at `Reference.origin`, and returns the timestamp for a
            mended part, or None if that row no longer refers to it. With any later timestamp the
            part could outlive its deletion.
        places: Yields where another backup would have the wanted parts.
    """

    name: str
    sources: Mapping[str, bytes]
    references: Callable[[Reader, Wanted | None, int], Iterable[Reference]]
    stamp: Callable[[Reference, bytes], int | None]
    places: Callable[[Reader, Sequence[Reference]], Iterable[tuple[Reference, Row]]] = (
        _in_same_places
    )


def part_tables() -> list[PartTable]:
    return [load(place) for door in DOORS.values() for place in door.part_tables]


def users_of(references: Iterable[Reference]) -> list[str]:
    """List the names in order, with the numbers in them ordered by value."""
    names = {each.user for each in references}
    return sorted(names, key=lambda name: (_NUMBER.sub(lambda it: it[0].zfill(20), name), name))
