"""Derives the parts that a backup lacks, and finds them in another.

No record of a loss is read, so this works on the backups of every release.

Source: CORRECTNESS 28; decision 0153.
"""

from collections.abc import Collection, Iterator, Sequence

from anel.backup.reading.backup_set import BackupSet
from anel.data.mutation import PREFIX_HEAD_SIZE
from anel.data.schema.schema import Table
from anel.doors.kit.backups.objects import Reader, Row, Wanted
from anel.doors.kit.backups.references import Reference, part_tables
from anel.doors.kit.backups.rows import partition_prefix
from anel.errors import CorruptData
from anel.files.rows import cells_of, crc_of
from anel.storage.rocks_options import BLOB_BYTES


def lacking_parts(
    backup: BackupSet, tables: Collection[str] | None = None, wanted: Wanted | None = None
) -> list[Reference]:
    """Return the references that no copy resolves, for some tables of parts or for all.

    No part file and no blob is fetched.
    """
    reader, found = Reader(backup, 0, 0), list[Reference]()
    for each in part_tables():
        if (tables is None or each.name in tables) and (table := reader.table(each.name)):
            references = each.references(reader, wanted, 0)
            found += (it for it in references if not _has(backup, table, it.part))
    return found


def lacking_large_parts(backup: BackupSet) -> list[Reference]:
    """Like `lacking_parts`, but without fetching the bytes of small parts.

    Those are left out, because they lie among the rows, and are lost only as rows are.
    """
    reader, found = Reader(backup, 0, 0), list[Reference]()
    for each in part_tables():
        if table := reader.table(each.name):
            in_files = {key[PREFIX_HEAD_SIZE:] for key in backup.keys_of_part_files(table)}
            found += (
                it
                for it in each.references(reader, None, BLOB_BYTES)
                if it.part.key + it.part.suffix not in in_files
                and not _has(backup, table, it.part)
            )
    return found


def with_origins(backup: BackupSet, references: Sequence[Reference]) -> list[Reference]:
    """Leave out the references whose `origin` is lost too, which a mend would take for deleted."""
    reader = Reader(backup, 0, 0)
    return [each for each in references if reader.row(*each.origin[:3])]


def supplied(
    backup: BackupSet, wanted: Sequence[Reference]
) -> Iterator[tuple[Reference, bytes]]:
    """Yield the row of each wanted part that a backup has, with the right checksum.

    Raises:
        CorruptData: At the end, if some of the parts could not be read.
    """
    reader, damage = Reader(backup, 0, 0), ""
    for table in part_tables():
        own = [each for each in wanted if each.part.table == table.name]
        for reference, place in table.places(reader, own) if own else ():
            try:
                raw = reader.row(*place[:3])
            except CorruptData as error:  # One bad chunk must not cost the other parts.
                damage = error.text
                continue
            if any(reference.crc in (b"", crc_of(data)) for data in cells_of(raw, 0).values()):
                yield reference, raw
    if damage:
        raise CorruptData(damage)


def _has(backup: BackupSet, table: Table, part: Row) -> bool:
    return bool(part.key) and backup.has_part(table, partition_prefix(part.key) + part.suffix)
