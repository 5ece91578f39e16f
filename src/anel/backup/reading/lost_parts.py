"""Derives the parts that a backup lacks, and finds them in another.

No record of a loss is read, so this works on backups of every format.

A backup's own check skips the small parts, which lie among the rows and are lost only as rows are.
A restore and a mend look at all.

Source: CORRECTNESS 28; docs/design/backups.md#pruning.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from itertools import islice
from typing import Protocol, runtime_checkable

from anel.backup.reading.copies import Copies
from anel.data.mutation import PREFIX_HEAD_SIZE
from anel.data.schema.schema import Table
from anel.doors.kit.backups.objects import Reader, Row, Wanted
from anel.doors.kit.backups.references import Reference, part_tables
from anel.doors.kit.backups.rows import living, partition_prefix
from anel.errors import CorruptData
from anel.files.rows import cells_of, crc_of
from anel.storage.rocks_options import BLOB_BYTES

_BATCH_SIZE = 256  # About as many keys as a node looks up for one answer.


@runtime_checkable
class PartIndex(Protocol):
    """A copy that can tell which parts it has without reading them; see `StoreCopy`."""

    def keys_of_part_files(self) -> Iterator[bytes]: ...

    def has_values(self, keys: Sequence[bytes]) -> Iterator[bool | None]: ...


def lacking_parts(
    backup: Copies, tables: Collection[str] | None = None, wanted: Wanted | None = None
) -> list[Reference]:
    """Return the references that no copy resolves, for some tables of parts or for all.

    No part file and no blob is fetched.
    """
    reader, found = Reader(backup, 0, 0), list[Reference]()
    for each in part_tables():
        if (tables is None or each.name in tables) and (table := reader.table(each.name)):
            found += _unresolved(backup, table, each.references(reader, wanted, 0))
    return found


def lacking_large_parts(backup: Copies) -> list[Reference]:
    """Like `lacking_parts`, but without fetching the bytes of small parts.

    Those are left out, because they lie among the rows, and are lost only as rows are.
    """
    reader, found = Reader(backup, 0, 0), list[Reference]()
    for each in part_tables():
        if table := reader.table(each.name):
            in_files = {
                key[PREFIX_HEAD_SIZE:]
                for index in ([] if backup.is_salvaged else _indexes(backup, table))
                for key in index.keys_of_part_files()
                if key.startswith(table.id)
            }
            references = each.references(reader, None, BLOB_BYTES)
            others = (it for it in references if it.part.key + it.part.suffix not in in_files)
            found += _unresolved(backup, table, others)
    return found


def references_to(backup: Copies, keys: Collection[bytes]) -> list[Reference]:
    """Return the references to the parts with some store keys."""
    reader = Reader(backup, 0, 0)
    return [
        reference
        for each in (part_tables() if keys else ())
        if (table := reader.table(each.name))
        for reference in each.references(reader, None, 0)
        if table.id + _key_of(reference.part) in keys
    ]


def with_origins(backup: Copies, references: Sequence[Reference]) -> list[Reference]:
    """Leave out the references whose `origin` is lost too, which a mend would take for deleted."""
    reader = Reader(backup, 0, 0)
    return [each for each in references if reader.row(*each.origin[:3])]


def supplied(backup: Copies, wanted: Sequence[Reference]) -> Iterator[tuple[Reference, bytes]]:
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


def _unresolved(
    backup: Copies, table: Table, references: Iterable[Reference]
) -> Iterator[Reference]:
    rest, indexes = iter(references), _indexes(backup, table)
    while batch := list(islice(rest, _BATCH_SIZE)):
        keys = [table.id + _key_of(each.part) for each in batch]
        answers = [index.has_values(keys) for index in indexes]
        for reference, *verdicts in zip(batch, *answers, strict=True):
            if not (reference.part.key and _has(backup, table, reference.part, verdicts)):
                yield reference


def _has(backup: Copies, table: Table, part: Row, verdicts: Collection[object]) -> bool:
    # A deletion or a patch may hide the value.
    if (True in verdicts and False in verdicts) or backup.is_salvaged:
        key = _key_of(part)
        return any(living(table, backup.records(table, key[:-1], key + b"\0"), 0))
    return True in verdicts


def _indexes(backup: Copies, table: Table) -> list[PartIndex]:
    return [it.store for it in backup.holders(table) if isinstance(it.store, PartIndex)]


def _key_of(part: Row) -> bytes:
    return partition_prefix(part.key) + part.suffix
