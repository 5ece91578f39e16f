"""Buckets and their objects after damage (`anel.doors.kit.backups.mending`).

Rows that others repeat are written again: a bucket's heads, its place in the catalog, and the entry
of a version. If a key has lost its current version, a delete marker keeps the older ones noncurrent.
"""

from msgspec.structs import replace

from anel.data.clustering import decode_bytes
from anel.data.mutation import ROW
from anel.data.schema.schema import S3
from anel.doors.kit.backups.mending import Check, Mender, Remains, quoted, rows_of
from anel.doors.kit.objects import rows
from anel.doors.kit.objects.records import (
    Bucket,
    Entry,
    Metadata,
    Object,
    Upload,
    UploadedPart,
    version_id_of,
)
from anel.doors.kit.objects.rows import (
    BUCKET,
    CATALOG,
    DOCUMENTS,
    ENTRY,
    HEAD,
    HISTORY,
    LIFECYCLE,
    MARKER,
    OBJECT,
    PART,
    UPLOAD,
    VERSION,
    entry_row,
    history_row,
    row_of,
    version_row,
)
from anel.doors.kit.parts.salvaged import byte_tables, has_bytes
from anel.storage.damaged.key_ranges import KeyRanges

_OBJECTS = f"{S3}.{rows.OBJECTS}"


def _bucket_of(shard: bytes) -> str:
    return shard.rpartition(b"/")[0].decode()


def _name(shard: Remains, suffix: bytes) -> str:
    if shard.table != _OBJECTS:
        return ""
    bucket, kind = f"bucket {_bucket_of(shard.key)}", rows.kind_of(suffix)
    if suffix[:1] != ROW:
        return "the list of buckets" if shard.key == CATALOG else f"objects of {bucket}"
    name = decode_bytes(suffix, 2)[0]
    if shard.key == CATALOG:
        return f"bucket {name.decode()}"
    if kind in (VERSION, UPLOAD):
        key, _, id_ = name.rpartition(b"\0")
        noun = "version" if kind == VERSION else "upload"
        return f"{noun} {id_.decode()} of object {quoted(key)} of {bucket}"
    if kind in (ENTRY, MARKER, OBJECT):
        return f"object {quoted(name)} of {bucket}"
    return f"the settings of {bucket}" if suffix in (HEAD, DOCUMENTS) else ""


def _mend(mender: Mender) -> None:
    for shard, suffix in mender.lost_rows(_OBJECTS):
        if suffix[:1] == ROW and rows.kind_of(suffix) in (OBJECT, VERSION, UPLOAD):
            mender.report(_name(shard, suffix))
    catalog = mender.remains(_OBJECTS, CATALOG)
    listed = [bucket.name for _, bucket in catalog.objects(rows_of(BUCKET), Bucket)]
    for name in filter(None, dict.fromkeys((*listed, *map(_bucket_of, mender.keys(_OBJECTS))))):
        shards = [mender.remains(_OBJECTS, key) for key in rows.shards_of(name)]
        if (bucket := _mend_bucket(catalog, name, shards)) is None:
            continue
        for shard in shards:
            if shard.is_hit() or mender.is_hit(*byte_tables(S3)):
                _mend_versions(shard, bucket)
                _mend_uploads(shard)


def _mend_bucket(catalog: Remains, name: str, shards: list[Remains]) -> Bucket | None:
    """Return a bucket's head, or None if the bucket is gone."""
    mender, listing = catalog.mender, row_of(BUCKET, name)
    head = next(filter(None, (shard.get(HEAD, Bucket) for shard in shards)), None)
    if head is None:
        if all(shard.is_hit(HEAD) for shard in shards):
            catalog.remove(listing)
            for shard in shards:
                shard.remove()
            mender.report(f"bucket {name}, with all its objects")
        return None
    if catalog.lacks(listing):
        catalog.put(listing, Bucket(name, head.created_ms, head.region))
    if lacks_settings := shards[0].lacks(DOCUMENTS):
        # Nothing may stay public, or go on expiring, by a document that nobody can see.
        head = Bucket(
            name, head.created_ms, head.region, versioning=head.versioning, creator=head.creator
        )
        mender.report(f"the settings of bucket {name}, such as its policy and lifecycle rules")
    for shard in shards:
        if lacks_settings or shard.lacks(HEAD):
            shard.put(HEAD, head)
        if shard.lacks(DOCUMENTS):
            shard.put(DOCUMENTS, {})
        if lacks_settings:
            shard.remove(LIFECYCLE)
        elif head.rules and shard.lacks(LIFECYCLE):
            shard.put(LIFECYCLE, row_of(UPLOAD, ""), due_ms=mender.now_ms)
    return head


def _mend_versions(shard: Remains, bucket: Bucket) -> None:
    mender, gone = shard.mender, set()
    for kind in (HISTORY, ENTRY, MARKER):
        for suffix, entry in shard.objects(rows_of(kind), Entry):
            version = shard.get(place := version_row(entry.key, entry.version_id), Object)
            if version is None or not has_bytes(mender, S3, version.extents):
                gone.add(suffix)
                shard.remove(suffix)
                mender.report(_name(shard, place))
    without_current: dict[str, list[Entry]] = {}
    for kind in (OBJECT, VERSION):
        for suffix, version in shard.objects(rows_of(kind), Object):
            if not has_bytes(mender, S3, version.extents):
                shard.remove(suffix)
                mender.report(_name(shard, suffix))
                continue
            if version.torrent and not has_bytes(mender, S3, [version.torrent.info]):
                shard.put(
                    suffix, replace(version, torrent=None)
                )  # It is made again on request.
            key = version.key
            current = shard.get(row_of(ENTRY, key), Entry) or shard.get(
                row_of(MARKER, key), Entry
            )
            if current is None or entry_row(current) in gone:
                without_current.setdefault(key, []).append(version.entry())
            elif current.stamp != version.stamp:
                _list_noncurrent(shard, version.entry())
    for entries in without_current.values():
        _choose_current(shard, bucket, sorted(entries, key=lambda entry: entry.stamp))


def _list_noncurrent(shard: Remains, entry: Entry) -> None:
    if not shard.row(suffix := history_row(entry.key, entry.stamp)):
        shard.put(suffix, replace(entry, noncurrent_ms=shard.mender.now_ms))


def _choose_current(shard: Remains, bucket: Bucket, entries: list[Entry]) -> None:
    """List the versions of a key that has no current entry; the newest comes last."""
    newest, now_ms = entries[-1], shard.mender.now_ms
    key, place = newest.key, history_row(newest.key, newest.stamp)
    later = (
        version_row(key, version_id_of(key, newest.stamp + 1)[:16]),
        row_of(VERSION, f"{key}\1"),
    )
    may_lack_newer = shard.is_hit(later) or shard.lacks(row_of(OBJECT, key))
    if bucket.versioning and (shard.row(place) or (shard.is_hit(place) and may_lack_newer)):
        stamp = max(now_ms * 1000, newest.stamp + 1)
        marker = Object(key, 0, "", now_ms, "", Metadata(), (), stamp=stamp, is_marker=True)
        marker = replace(marker, version_id=version_id_of(key, stamp))
        shard.put(version_row(key, marker.version_id), marker)
        entries.append(marker.entry())
        shard.mender.report(
            f"the current version of {_name(shard, row_of(OBJECT, key))}; a delete marker hides "
            "its other versions"
        )
    for entry in entries[:-1]:
        _list_noncurrent(shard, entry)
    shard.put(entry_row(entries[-1]), entries[-1])


def _mend_uploads(shard: Remains) -> None:
    """Abort the uploads that lack a part, and remove the parts that lack their upload."""
    kept = KeyRanges()
    for suffix, upload in shard.objects(rows_of(UPLOAD), Upload):
        parts = rows_of(PART + upload.id.encode())
        extents = [
            one for _, part in shard.objects(parts, UploadedPart) for one in part.extents
        ]
        if len(extents) >= upload.extent_count and has_bytes(shard.mender, S3, extents):
            kept.add(*parts)
        else:
            shard.remove(suffix)
            shard.mender.report(_name(shard, suffix))
    for suffix, _ in shard.rows(rows_of(PART)):
        if suffix not in kept:
            shard.remove(suffix)


OBJECTS = Check(
    {
        _OBJECTS: "S3 objects, uploads and undelivered events",
        **dict.fromkeys(byte_tables(S3), ""),
    },
    _name,
    _mend,
)
