"""Files as rows of keyspace `anel_files`.

::

    names   path                    serial   size, etag, type, modified, version, info_hash
    lists   (version, number)                part: SHA-256 of the bytes from number * 1 MiB
                                             crc: their CRC-32C; a row may lack it
    parts   SHA-256                          data: up to 1 MiB, kept once however often it occurs
    peers   (info_hash, address)             left: bytes that a client lacks; expires

Number -1 of a list is the version's torrent; info_hash is the SHA-1 of that part.

A version is one upload. Its list grows before its parts are written, so that a sweep of the
lists finds every part there is; its name comes last, so that a new version appears whole.

S3's objects have the tables `lists` and `parts` in their own keyspace, where a part's key is its
version and the timestamp of its upload (in the older form, its version and number). They refer to
versions by extents, and a copy rewrites number -2 of each list that it shares. Number -3 is the
sweeper's mark on a version that it has found unused.
"""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from anel.data import mutation, row
from anel.data.mutation import ROW
from anel.data.row import Entry, Kind
from anel.data.schema.schema import Table
from anel.data.schema.schema_state import Column, TableDefinition
from anel.data.token import murmur3_token
from anel.data.types.scalars import INT
from anel.limits import MIB

PART_BYTES = MIB  # On disk: every part of a version but the last has this size.
NAMES, LISTS, PARTS, PEERS = "names", "lists", "parts", "peers"
TORRENT_NUMBER, RENEWAL_NUMBER, MARK_NUMBER = -1, -2, -3
TABLES = {
    NAMES: TableDefinition(
        (
            Column("path", "text", "partition"),
            Column("etag", "blob"),
            Column("info_hash", "blob"),
            Column("modified", "timestamp"),
            Column("size", "bigint"),
            Column("type", "text"),
            Column("version", "blob"),
        ),
        serial=True,
    ),
    LISTS: TableDefinition(
        (
            Column("version", "blob", "partition"),
            Column("number", "int", "clustering"),
            Column("part", "blob"),
        )
    ),
    PARTS: TableDefinition((Column("hash", "blob", "partition"), Column("data", "blob"))),
    PEERS: TableDefinition(
        (
            Column("info_hash", "blob", "partition"),
            Column("path", "text", "static"),
            Column("address", "blob", "clustering"),
            Column("left", "bigint"),
        )
    ),
}
ONLY_ROW = ROW  # Of a partition without clustering columns.
_ROWS_END = bytes((ROW[0] + 1,))
_TIMESTAMP_SIZE = 8


class File(NamedTuple):
    """The metadata of a stored file.

    Attributes:
        size: The file's size in bytes.
        etag: The SHA-256 of its content.
        media_type: The content type that the uploader gave.
        modified_ms: When it was stored, in milliseconds since the Unix epoch.
        version: The id of the upload that stored it.
        info_hash: The info hash of its torrent, or empty if it has none.
    """

    size: int
    etag: bytes
    media_type: str
    modified_ms: int
    version: bytes
    info_hash: bytes = b""


class Part(NamedTuple):
    """A reference to one stored part, as a version's list of parts holds it.

    Attributes:
        digest: The part's key; for a file, the SHA-256 of its bytes.
        crc: The `crc_of` of its bytes, or b"". It is cheap enough to verify at each download.
    """

    digest: bytes
    crc: bytes = b""


class Extent(NamedTuple):
    """A byte range of a version (one upload). Its fields are an on-disk format.

    Attributes:
        version: Empty for an *inline* extent, whose bytes stand in place of its only part's key.
        only: The version's part if it has just one, which saves reading the list.
    """

    version: bytes
    start: int
    size: int
    only: Part | None = None

    @classmethod
    def inline(cls, data: bytes) -> Extent:
        """Return an extent that holds its few bytes itself. On disk since format 10."""
        return cls(b"", 0, len(data), Part(data))

    @property
    def inline_bytes(self) -> bytes | None:
        """The bytes of an inline extent, or None if they are in parts."""
        if self.version or self.only is None:
            return None
        return self.only.digest[self.start : self.start + self.size]


def versions_of(extents: Iterable[Extent]) -> list[bytes]:
    """Return the versions that some extents refer to."""
    return [extent.version for extent in extents if extent.version]


def cut(extents: Iterable[Extent], start: int, stop: int) -> list[Extent]:
    """Slice concatenated extents: return those that cover the bytes [start, stop)."""
    found = []
    at = 0
    for each in extents:
        if at >= stop:
            break
        if at + each.size > start:
            first, end = max(start - at, 0), min(stop - at, each.size)
            if first < end:
                found.append(Extent(each.version, each.start + first, end - first, each.only))
        at += each.size
    return found


def crc_of(data: bytes) -> bytes:
    """Return the CRC-32C of a part."""
    import google_crc32c  # Not at the start of a node.

    crc: int = google_crc32c.value(data)
    return crc.to_bytes(4, "big")


def stamped_key(version: bytes, timestamp: int) -> bytes:
    """Return the key of an object's part whose two rows are written with this timestamp."""
    return version + timestamp.to_bytes(_TIMESTAMP_SIZE, "big")


def uploaded_at(key: bytes) -> int:
    """Return the timestamp in a `stamped_key`."""
    return int.from_bytes(key[-_TIMESTAMP_SIZE:], "big")


def is_as_uploaded(raw: bytes) -> bool:
    """Return whether a row of a list names a part, and was not written again since its upload."""
    key = cells_of(raw, 0).get(b"part")
    return key is not None and uploaded_at(key) == row.stamp_of(raw)


def file_cells(file: File) -> dict[bytes, bytes]:
    """Return the cells of a file's row in the table `names`."""
    return {
        b"etag": file.etag,
        b"info_hash": file.info_hash,
        b"modified": file.modified_ms.to_bytes(8, "big"),
        b"size": file.size.to_bytes(8, "big"),
        b"type": file.media_type.encode(),
        b"version": file.version,
    }


def read_file(raw: bytes, now_ms: int) -> File | None:
    """Decode a row of the table `names`; return None if it holds no file."""
    cells = cells_of(raw, now_ms)
    if b"version" not in cells:
        return None
    return File(
        int.from_bytes(cells.get(b"size", b""), "big"),
        cells.get(b"etag", b""),
        cells.get(b"type", b"").decode(),
        int.from_bytes(cells.get(b"modified", b""), "big"),
        cells[b"version"],
        cells.get(b"info_hash", b""),
    )


def cells_of(raw: bytes, now_ms: int) -> dict[bytes, bytes]:
    """Return the values of a row's live cells, by column name."""
    return {
        name: cell.value for (name, _), cell in row.live(row.decode(raw), now_ms).cells.items()
    }


def written(cells: Mapping[bytes, bytes], at: int) -> bytes:
    """Encode a row of these cells, all with the write timestamp `at`."""
    return row.encode(row.cell(name, value, at) for name, value in cells.items())


def written_for(cells: Mapping[bytes, bytes], at: int, ttl_s: int, now_ms: int) -> bytes:
    """Encode a row whose cells expire after `ttl_s` seconds."""
    expiry_ms = now_ms + ttl_s * 1000
    return row.encode(
        Entry(Kind.EXPIRING, name, b"", at, value, expiry_ms, ttl_s, at)
        for name, value in cells.items()
    )


def prefix_of(table: Table, key: bytes) -> bytes:
    """Return the store prefix of a partition whose key is one column."""
    return mutation.prefix_of(table.id, murmur3_token(key), key)


def list_suffix(number: int) -> bytes:
    """Return the suffix of the row for a part number in a version's list."""
    return ROW + INT.sort_key(number.to_bytes(4, "big", signed=True))


def list_range(prefix: bytes, start: int) -> tuple[bytes, bytes]:
    """Return the range of store keys that holds a version's list from part `start` on."""
    return prefix + list_suffix(start), prefix + _ROWS_END


def read_list(
    prefix: bytes, rows: Iterable[tuple[bytes, bytes]], now_ms: int
) -> dict[int, Part]:
    """Decode rows of a version's list, and return the parts by number."""
    found = {}
    for key, raw in rows:
        cells = cells_of(raw, now_ms)
        if b"part" in cells:
            number, _ = INT.from_sort_key(key, len(prefix) + len(ROW))
            part = Part(cells[b"part"], cells.get(b"crc", b""))
            found[int.from_bytes(number, "big", signed=True)] = part
    return found
