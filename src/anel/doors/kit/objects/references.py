"""What objects and files need of their parts (`anel.doors.kit.backups.references`).

A list alone is no reference, because it is written before its parts and deleted after them.
"""

from collections.abc import Collection, Iterable, Iterator
from itertools import groupby
from typing import NamedTuple

from anel.data import row
from anel.data.schema.schema import FILES, S3
from anel.doors.kit.backups.objects import Reader, Row, Small, Wanted
from anel.doors.kit.backups.references import PartTable, Reference
from anel.doors.kit.backups.rows import partition_prefix
from anel.doors.kit.object_rows import object_in
from anel.doors.kit.objects import rows
from anel.doors.kit.objects.part_users import file_name, object_name
from anel.doors.kit.objects.records import Object, UploadedPart
from anel.doors.kit.objects.restored import KEYS, VERSIONS
from anel.files.rows import (
    LISTS,
    NAMES,
    ONLY_ROW,
    PART_BYTES,
    PARTS,
    TORRENT_NUMBER,
    Extent,
    Part,
    cells_of,
    list_suffix,
    read_file,
)
from anel.files.torrent import PIECE_BYTES_MIN

_OBJECTS = f"{S3}.{rows.OBJECTS}"
_REFERRING = rows.PART + rows.OBJECT + rows.VERSION
_SOUGHT_LISTS_MAX = 1_000  # Beyond that, one scan of all lists costs less than a seek for each.
_FIRST_PART = list_suffix(0)
_TORRENT_SHARE = PIECE_BYTES_MIN // 20  # A torrent has one SHA-1 for each piece of its file.


class _Use(NamedTuple):
    """The parts of one version that something needs."""

    user: str
    version: bytes
    numbers: range
    only: Part | None = None

    @classmethod
    def of(cls, user: str, extent: Extent) -> _Use:
        stop = -(-(extent.start + extent.size) // PART_BYTES)
        return cls(user, extent.version, range(extent.start // PART_BYTES, stop), extent.only)


def _object_uses(reader: Reader, wanted: Wanted | None, bytes_min: int) -> Iterator[_Use]:
    for _, shard, suffix, raw in _object_rows(reader, wanted):
        kind, extents = rows.kind_of(suffix), list[Extent]()
        stored = object_in(raw, Object, 0) if kind in (rows.OBJECT, rows.VERSION) else None
        if stored:
            # Only a multipart upload can take a small slice of a large part.
            extents = [it if stored.parts else _large(it, bytes_min) for it in stored.extents]
            extents += [stored.torrent.info] if stored.torrent else []
        elif kind == rows.PART and (part := object_in(raw, UploadedPart, 0)):
            extents = [*part.extents]
        for extent in extents:
            if extent.size and extent.inline_bytes is None:
                yield _Use.of(object_name(shard, stored), extent)


def _large(whole: Extent, bytes_min: int) -> Extent:
    """Return the extent of a whole version without its last part, if that is small."""
    tail_bytes = (whole.start + whole.size) % PART_BYTES
    return (
        whole._replace(size=max(0, whole.size - tail_bytes))
        if tail_bytes < bytes_min
        else whole
    )


def _object_rows(reader: Reader, wanted: Wanted | None) -> Iterator[Row]:
    if wanted is not None:
        for found in (each for kind in (KEYS, VERSIONS) for each in kind.find(reader, wanted)):
            assert isinstance(found, Small)
            yield from found.rows
        return
    yield from reader.all_rows(_OBJECTS)


def _file_uses(reader: Reader, bytes_min: int) -> Iterator[_Use]:
    for _, path, _, raw in reader.all_rows(f"{FILES}.{NAMES}"):
        if file := read_file(raw, 0):
            if (extent := _large(Extent(file.version, 0, file.size), bytes_min)).size:
                yield _Use.of(file_name(path), extent)
            if file.info_hash and file.size >= bytes_min * _TORRENT_SHARE:
                yield _Use(file_name(path), file.version, range(TORRENT_NUMBER, 0))


def _references(reader: Reader, keyspace: str, uses: Iterable[_Use]) -> Iterator[Reference]:
    lists, parts = f"{keyspace}.{LISTS}", f"{keyspace}.{PARTS}"

    def reference(use: _Use, suffix: bytes, part: Part) -> Reference:
        origin = Row(lists, use.version, suffix)
        return Reference(use.user, Row(parts, part.digest, ONLY_ROW), part.crc, origin)

    def listed(some: list[_Use], raws: dict[bytes, bytes]) -> Iterator[Reference]:
        for use in some:
            for suffix in map(list_suffix, use.numbers):
                cells = cells_of(raws.get(suffix, b""), 0)
                yield reference(
                    use, suffix, Part(cells.get(b"part", b""), cells.get(b"crc", b""))
                )

    by_version: dict[bytes, list[_Use]] = {}
    for use in uses:
        if use.only is None:
            by_version.setdefault(use.version, []).append(use)
        else:
            yield reference(use, _FIRST_PART, use.only)
    for version, raws in _lists(reader, lists, list(by_version)):
        yield from listed(by_version.pop(version, []), raws)
    for some in by_version.values():
        yield from listed(some, {})


def _lists(
    reader: Reader, table: str, versions: Collection[bytes]
) -> Iterator[tuple[bytes, dict[bytes, bytes]]]:
    """Yield at least those of some versions that have a list, with its rows by suffix."""
    if len(versions) <= _SOUGHT_LISTS_MAX:
        for version in sorted(versions, key=partition_prefix):
            yield version, dict(reader.rows(table, version))
        return
    for version, some in groupby(reader.all_rows(table), lambda each: each.key):
        yield version, {each.suffix: each.raw for each in some}


def _of_objects(reader: Reader, wanted: Wanted | None, bytes_min: int) -> Iterator[Reference]:
    return _references(reader, S3, _object_uses(reader, wanted, bytes_min))


def _of_files(reader: Reader, _: Wanted | None, bytes_min: int) -> Iterator[Reference]:
    return _references(reader, FILES, _file_uses(reader, bytes_min))


def _stamp(reference: Reference, origin: bytes) -> int | None:
    is_listed = cells_of(origin, 0).get(b"part") == reference.part.key
    return row.stamp_of(origin) if is_listed else None


OBJECT_PARTS = PartTable(
    f"{S3}.{PARTS}", {_OBJECTS: _REFERRING, f"{S3}.{LISTS}": b""}, _of_objects, _stamp
)
FILE_PARTS = PartTable(
    f"{FILES}.{PARTS}", {f"{FILES}.{NAMES}": b"", f"{FILES}.{LISTS}": b""}, _of_files, _stamp
)
