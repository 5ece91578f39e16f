"""Buckets, and their keys, uploads and events, as objects of a backup (`anel.doors.kit.backups.objects`)."""

from collections.abc import Iterator

from msgspec.structs import replace

from anel.data.schema.schema import S3
from anel.doors.kit.backups.objects import Kind, Reader, Row, Small, Wanted
from anel.doors.kit.object_rows import object_in, object_row
from anel.doors.kit.objects.records import (
    ACL,
    BUCKET_NAME,
    OBJECT_ACLS,
    POLICY,
    PRIVATE,
    Bucket,
    Entry,
    Metadata,
    Object,
    PublicAccess,
    Upload,
)
from anel.doors.kit.objects.rows import (
    BUCKET,
    CATALOG,
    DOCUMENTS,
    ENTRY,
    EVENT,
    HEAD,
    LIFECYCLE,
    OBJECT,
    OBJECTS,
    PART,
    PAST,
    TRANSACTIONS,
    UPLOAD,
    WATCH,
    row_of,
    shard_of,
    shards_of,
    versions_in,
)
from anel.files.rows import LISTS, PARTS
from anel.limits import OBJECT_UPLOAD_IDLE_MS
from anel.storage.store import Record

_OBJECTS = f"{S3}.{OBJECTS}"


def _buckets(reader: Reader, wanted: Wanted | None) -> Iterator[tuple[Bucket, str]]:
    """Yield the backup's buckets, each with its name in the ring."""
    found = (object_in(raw, Bucket, 0) for _, raw in _rows(reader, CATALOG, BUCKET))
    buckets = {bucket.name: bucket for bucket in found if bucket}
    if wanted is None:
        return ((bucket, name) for name, bucket in buckets.items())
    if wanted.name not in buckets:
        raise Wanted(wanted.kind, wanted.name).missing()
    if not BUCKET_NAME.fullmatch(wanted.target):
        raise wanted.invalid("3 to 63 lowercase letters, digits, '.' and '-'")
    return iter([(buckets[wanted.name], wanted.target)])


def _rows(reader: Reader, shard: bytes, kind: bytes, start: str = "") -> Iterator[Record]:
    return reader.rows(_OBJECTS, shard, row_of(kind, start), row_of(kind, start, PAST))


def _shards(bucket: Bucket, name: str) -> Iterator[tuple[bytes, bytes]]:
    return zip(shards_of(bucket.name), shards_of(name), strict=True)


def _head(reader: Reader, bucket: Bucket, shard: bytes) -> Bucket:
    """Return a bucket with its rules and its public access, which the catalog lacks."""
    return object_in(reader.row(_OBJECTS, shard, HEAD), Bucket, 0) or bucket


def _find_buckets(reader: Reader, wanted: Wanted | None) -> Iterator[Small]:
    for bucket, name in _buckets(reader, wanted):
        entry = object_row(replace(bucket, name=name))
        rows = [Row(_OBJECTS, CATALOG, row_of(BUCKET, name), entry)]
        for old, new in _shards(bucket, name):
            head, documents = _head(reader, bucket, old), reader.row(_OBJECTS, old, DOCUMENTS)
            if old != new:
                head, documents = replace(head, name=name, public=None), _private(documents)
            rows += (
                Row(_OBJECTS, new, HEAD, object_row(head)),
                Row(_OBJECTS, new, DOCUMENTS, documents),
                Row(_OBJECTS, new, LIFECYCLE, reader.row(_OBJECTS, old, LIFECYCLE)),
            )
        yield Small(name, rows, remark=_remark(reader, bucket, name))


def _remark(reader: Reader, bucket: Bucket, name: str) -> str:
    public = _head(reader, bucket, shards_of(bucket.name)[0]).public
    if not (phrases := "; ".join((public or PRIVATE).described())):
        return ""
    return f"public: {phrases}" if name == bucket.name else f"private, unlike {bucket.name}"


def _private(raw: bytes) -> bytes:
    """Return a row of documents without those that make something public."""
    documents = object_in(raw, dict[str, bytes], 0) or {}
    for kind in (POLICY, ACL, OBJECT_ACLS):
        documents.pop(kind, None)
    return object_row(documents)


def _find_keys(reader: Reader, wanted: Wanted | None) -> Iterator[Small]:
    is_missing = True
    for bucket, name in _buckets(reader, wanted):
        public = _public_access(reader, bucket, name)
        for old, new in _shards(bucket, name):
            for found, records in _in_shard(reader, old, wanted, is_renamed=old != new):
                is_missing = False
                is_public = public.may_read(
                    found.key, has_public_acl=found.metadata.has_public_acl
                )
                yield Small(
                    name,
                    [Row(_OBJECTS, new, *record) for record in records],
                    needs=HEAD,
                    versions=[one for record in records for one in versions_in(*record)],
                    size_bytes=found.size if isinstance(found, Object) else 0,
                    remark="public" if is_public else "",
                    own_name=f"object {found.key} of bucket {name}",
                )
            if wanted is None:
                for event in _rows(reader, old, EVENT):
                    yield Small("", [Row(_OBJECTS, new, *event)], needs=HEAD)
    if is_missing and wanted is not None and wanted.is_part:
        raise wanted.missing()


def _public_access(reader: Reader, bucket: Bucket, name: str) -> PublicAccess:
    """Return what is public after the restore, which keeps the settings of the ring's bucket."""
    head = object_in(reader.in_ring(Row(_OBJECTS, shards_of(name)[0], HEAD)), Bucket, 0)
    if head is None and name == bucket.name:
        head = _head(reader, bucket, shards_of(name)[0])
    return (head and head.public) or PRIVATE


def _in_shard(
    reader: Reader, shard: bytes, wanted: Wanted | None, *, is_renamed: bool
) -> Iterator[tuple[Object | Upload, list[Record]]]:
    """Yield each object and each open upload with its rows, the root first.

    A copy has no public ACL, and no torrent, which would name the original's bucket.
    """
    for suffix, raw in _objects(reader, shard, wanted):
        stored = object_in(raw, Object, 0)
        assert stored is not None
        listed = row_of(ENTRY, stored.key)
        entry = reader.row(_OBJECTS, shard, listed)
        if is_renamed:
            stored = replace(stored, metadata=_without_acl(stored.metadata), torrent=None)
            raw = object_row(stored)
            if found := object_in(entry, Entry, 0):
                entry = object_row(replace(found, has_public_acl=False))
        yield stored, [(suffix, raw), (listed, entry), (WATCH, b"")]
    for suffix, raw in () if wanted and wanted.is_part else _rows(reader, shard, UPLOAD):
        upload = object_in(raw, Upload, 0)
        assert upload is not None
        if is_renamed and upload.metadata.has_public_acl:
            upload = replace(upload, metadata=_without_acl(upload.metadata))
            raw = object_row(upload, due_ms=reader.taken_ms + OBJECT_UPLOAD_IDLE_MS)
        yield upload, [(suffix, raw), *_rows(reader, shard, PART, upload.id)]


def _objects(reader: Reader, shard: bytes, wanted: Wanted | None) -> Iterator[Record]:
    """Yield the root rows of a shard's objects, or of the wanted ones, each once."""
    if wanted is None or not wanted.is_part:
        yield from _rows(reader, shard, OBJECT)
        return
    prefixes: tuple[str, ...] = ()
    for prefix in sorted(wanted.prefixes):
        if not prefix.startswith(prefixes):
            prefixes += (prefix,)
            yield from _rows(reader, shard, OBJECT, prefix)
    for key in dict.fromkeys(wanted.keys):
        if shard_of(wanted.name, key) == shard and not key.startswith(prefixes):
            suffix = row_of(OBJECT, key)
            if raw := reader.row(_OBJECTS, shard, suffix):
                yield suffix, raw


def _without_acl(metadata: Metadata) -> Metadata:
    return replace(metadata, has_public_acl=False)


BUCKETS = Kind(
    "bucket",
    (_OBJECTS, f"{S3}.{TRANSACTIONS}"),
    _find_buckets,
    option="bucket",
)
KEYS = Kind(
    "keys of bucket", (_OBJECTS, f"{S3}.{LISTS}", f"{S3}.{PARTS}"), _find_keys, option="bucket"
)
