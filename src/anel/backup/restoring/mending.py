"""Writes lost parts back into a running ring, and changes no object, file or log.

A part is written with the timestamp of its reference, as the ring has that now. Whoever deletes the
part uses that timestamp or a later one, so a mend brings nothing back, however late it arrives.

Source: CORRECTNESS 28; docs/design/backups.md#pruning.
"""

from anel.backup.restoring.link import Link
from anel.data import row
from anel.doors.kit.backups.objects import Row
from anel.doors.kit.backups.references import Reference, part_tables
from anel.doors.kit.backups.rows import partition_prefix
from anel.files.rows import cells_of


def mend_part(link: Link, reference: Reference, raw: bytes) -> bool:
    """Write a part; return whether the ring can now read it, or has ceased to refer to it."""
    (table,) = (each for each in part_tables() if each.name == reference.part.table)

    def read(place: Row) -> bytes:
        return next(link.get([(place.table, _key_of(place))]))

    if (stamp := table.stamp(reference, read(reference.origin))) is None:
        return True
    link.put(table.name, [(_key_of(reference.part), row.restamp(raw, stamp))])
    if cells_of(read(reference.part), 0) == cells_of(raw, 0):
        return True
    return table.stamp(reference, read(reference.origin)) is None


def _key_of(place: Row) -> bytes:
    return partition_prefix(place.key) + place.suffix
