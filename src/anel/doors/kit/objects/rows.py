"""How buckets are stored: the partitions and rows of table `anel_s3.objects`.

Part of this module runs at the leader.

::

    the catalog   bucket, name          one row for each bucket
    16 shards     bucket                the bucket without its documents, in every shard
                  documents             empty except in shard 0
                  event, stamp          an event to deliver; always due
                  history, key, stamp   the entry of a noncurrent version, the newest first
                  key                   the entry of a current version that is an object
                  lifecycle             how far the rules have been applied; always due
                  marker, key           the entry of a current version that is a delete marker
                  part, id, number      a part of an open upload
                  upload, key, id       an open upload; due once it is abandoned
                  value, key            the version `null`, which is the only one without versioning
                  watch                 no object was added since an attempt to delete the bucket
                  x, key, id            a version with an id

A key's shard follows from its folder. Parts sort before objects, so the sweeper's scan cannot miss
extents that move from the first to the second.

Source: CORRECTNESS 29; docs/design/s3.md#extents and docs/design/s3.md#buckets-and-listings.
"""

from zlib import crc32

from anel.data.clustering import decode_bytes
from anel.data.mutation import ROW, suffix_in
from anel.data.schema.schema_state import Column, TableDefinition
from anel.doors.kit.object_rows import object_in, suffix_of
from anel.doors.kit.objects.records import NULL, Entry, Object, UploadedPart
from anel.doors.kit.parts.store import PartStore, VersionFilter
from anel.files import rows as file_rows
from anel.files.rows import LISTS, PARTS, versions_of

# Everything below is on disk: never change it.
OBJECTS, TRANSACTIONS = "objects", "transactions"
TABLES = {
    OBJECTS: TableDefinition(
        (Column("shard", "blob", "partition"), Column("entry", "blob", "clustering")),
        serial=True,
    ),
    TRANSACTIONS: TableDefinition((Column("id", "blob", "partition"),), serial=True),
    LISTS: file_rows.TABLES[LISTS],
    PARTS: file_rows.TABLES[PARTS],
}
CATALOG = b"/"
SHARDS = 16
BUCKET, EVENT, ENTRY, PART, UPLOAD, OBJECT = b"b", b"e", b"k", b"p", b"u", b"v"
HISTORY, MARKER, VERSION = b"h", b"m", b"x"
HEAD, DOCUMENTS, LIFECYCLE = suffix_of(BUCKET), suffix_of(b"d"), suffix_of(b"l")
WATCH = suffix_of(b"w")
PAST = b"\xff"  # Sorts after all text, since UTF-8 never has this byte.


def shards_of(bucket: str) -> list[bytes]:
    """Return the partition keys of a bucket's shards."""
    return [b"%s/%d" % (bucket.encode(), number) for number in range(SHARDS)]


def shard_of(bucket: str, key: str) -> bytes:
    folder = key.rpartition("/")[0]
    return b"%s/%d" % (bucket.encode(), crc32(folder.encode()) % SHARDS)


def row_of(kind: bytes, name: str, rest: bytes = b"") -> bytes:
    """Return the suffix of the row of a kind and a name.

    With `rest=PAST`, the result sorts after all rows whose names start with `name`.
    """
    return suffix_of(kind + name.encode() + rest)


def upload_row(key: str, upload_id: str) -> bytes:
    return row_of(UPLOAD, f"{key}\0{upload_id}")


def part_row(upload_id: str, number: int) -> bytes:
    return row_of(PART, f"{upload_id}{number:05}")


def version_row(key: str, version_id: str) -> bytes:
    if version_id in ("", NULL):
        return row_of(OBJECT, key)
    return row_of(VERSION, f"{key}\0{version_id}")


def entry_row(entry: Entry) -> bytes:
    if entry.noncurrent_ms is not None:
        return history_row(entry.key, entry.stamp)
    return row_of(MARKER if entry.is_marker else ENTRY, entry.key)


def history_row(key: str, stamp: int) -> bytes:
    return row_at(place_of(key, stamp))


def place_of(key: str, stamp: int) -> bytes:
    """Return a version's *place*, which sorts by key and then from new to old.

    `row_of(HISTORY, name)` is a place too, and precedes the versions of that name.
    """
    return row_of(HISTORY, key) + b"%016x" % ((1 << 64) - 1 - stamp)


def row_at(place: bytes, kind: bytes = HISTORY) -> bytes:
    """Return the suffix at which the rows of HISTORY, ENTRY or MARKER reach a place."""
    return suffix_of(kind + (place[2:] if kind == HISTORY else decode_bytes(place, 2)[0]))


def place_at(suffix: bytes) -> bytes:
    """Return the first place that a row of HISTORY, ENTRY or MARKER can stand for."""
    is_history = kind_of(suffix) == HISTORY
    return ROW + HISTORY + (decode_bytes(suffix, 2)[0] if is_history else suffix[2:])


def kind_of(suffix: bytes) -> bytes:
    return suffix[1:2]


def versions_in(suffix: bytes, raw: bytes) -> list[bytes]:
    """Return the ids of the stored byte sequences (versions) that a row refers to."""
    kind = kind_of(suffix)
    if kind == PART and (part := object_in(raw, UploadedPart, 0)):
        return versions_of(part.extents)
    if kind in (OBJECT, VERSION) and (stored := object_in(raw, Object, 0)):
        torrent = [stored.torrent.info] if stored.torrent else []
        return versions_of((*stored.extents, *torrent))
    return []


async def versions_in_use(store: PartStore) -> VersionFilter:
    """Return the versions that objects and open uploads refer to."""
    found = VersionFilter(store.draw(16))

    def note(key: bytes, raw: bytes) -> None:
        for version in versions_in(suffix_in(key), raw):
            found.add(version)

    await store.scan(OBJECTS, note)
    return found
