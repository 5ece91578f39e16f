"""S3's buckets in the console (`anel.doors.kit.views`).

A path is a bucket, then folders, which end in a slash, and then the rest of a key. A further name
leads to the key's torrent, to its history and on to one version, or to all versions in its folder.
"""

from collections.abc import Sequence
from functools import partial
from shlex import quote

from anel.doors.aws.door import AwsDoor
from anel.doors.kit.objects.records import (
    NULL,
    PRIVATE,
    VERSION_ID,
    Bucket,
    Entry,
    MarkerError,
    Object,
    ObjectError,
)
from anel.doors.kit.objects.store import ObjectStore
from anel.doors.kit.objects.torrents import torrent_of
from anel.doors.kit.views import (
    Browse,
    Crumb,
    Document,
    Row,
    Sheet,
    bytes_in,
    cell,
    document,
    link_to,
    name_bytes,
    name_text,
    page_of,
    size_text,
    time_text,
)
from anel.env import address_text
from anel.files.torrent import read_torrent
from anel.flow import gather
from anel.limits import VIEW_DOCUMENT_BYTES_MAX, VIEW_ROWS
from anel.security.permissions import Kind

_NO_BUCKETS = "There are no buckets yet. Create one with `aws s3 mb s3://NAME`."
_ITSELF = "."  # Stands for the empty rest of a key that ends in a slash.
_TORRENT, _HISTORY, _ALL_VERSIONS = "torrent", "history", "versions"
_READS_AT_ONCE = 16
_FOLDERS_MAX = 16  # In a path; more are joined, since a query has few fields.


async def browse(door: AwsDoor, request: Browse) -> Sheet:
    request.require_some(Kind.S3_BUCKET)
    store, path = door.objects, request.path
    if not path:
        return await _buckets(store, request)
    request.require(Kind.S3_BUCKET.path(path[0]))
    depth = 1 + next(
        (n for n, name in enumerate(path[1:]) if not name.endswith("/")), len(path)
    )
    folders, rest = path[1:depth], path[depth:]
    if not store.is_in_use:
        raise request.not_found()
    try:
        if not rest:
            return await _folder(store, request, await store.get_bucket(path[0]), folders)
        key, further = _key([*folders, "" if rest[0] == _ITSELF else rest[0]]), list(rest[1:])
        if further in ([], [_TORRENT]):
            stored = await store.get(path[0], key)
            return await (_torrent if further else _object)(store, path, stored)
        if further in ([_HISTORY], [_ALL_VERSIONS]):
            only = key if further == [_HISTORY] else None
            return await _versions(store, request, folders, only)
        if len(further) == 2 and further[0] == _HISTORY and VERSION_ID.fullmatch(further[1]):
            return await _object(store, [], await store.get(path[0], key, further[1]))
        raise request.not_found()
    except MarkerError:
        raise request.not_found() from None
    except ObjectError as error:
        if not error.reason.startswith("NoSuch"):
            raise
        raise request.not_found() from None


async def _buckets(store: ObjectStore, request: Browse) -> Sheet:
    buckets = await store.list_buckets() if store.is_in_use else []
    shown = [
        each
        for each in buckets
        if each.name.startswith(request.filter)
        and request.may_read(Kind.S3_BUCKET.path(each.name))
    ]
    page, cursor = page_of(shown, request.cursor)

    async def row(listed: Bucket) -> Row:
        try:
            public = _public_text(await store.get_bucket(listed.name))
        except ObjectError:  # It was deleted meanwhile.
            public = ""
        return Row([listed.name, time_text(listed.created_ms), public], [listed.name])

    return Sheet(
        ["Bucket", "Created", "Public"],
        await gather(
            store.backend, [partial(row, each) for each in page], at_most=_READS_AT_ONCE
        ),
        filter="Name prefix",
        cursor=cursor,
        note="" if buckets else _NO_BUCKETS,
    )


def _public_text(bucket: Bucket) -> str:
    return cell("; ".join((bucket.public or PRIVATE).described()))


async def _folder(
    store: ObjectStore, request: Browse, bucket: Bucket, folders: Sequence[str]
) -> Sheet:
    folder, after = _key(folders), bytes_in(request.cursor).decode(errors="replace")
    listing = await store.list_objects(
        bucket.name, prefix=folder + request.filter, delimiter="/", after=after, limit=VIEW_ROWS
    )

    def row(key: str, *details: str) -> Row:
        *above, name = _path_of(folders, key)
        return Row([cell(name), *details], link_to(bucket.name, *above, name))

    public = bucket.public or PRIVATE
    rows = [row(each, "", "", "yes" * public.may_read_all(each)) for each in listing.prefixes]
    for entry in listing.entries:
        is_public = public.may_read(entry.key, has_public_acl=entry.has_public_acl)
        size, modified = size_text(entry.size), time_text(entry.modified_ms)
        rows.append(row(entry.key, size, modified, "yes" * is_public))
    facts = [("Created", time_text(bucket.created_ms))]
    facts += [("Versioning", bucket.versioning.lower())] * bool(bucket.versioning)
    facts += (("Public", cell(each)) for each in public.described())
    facts += (("Events", f"{', '.join(n.events)} to {n.target}") for n in bucket.notifications)
    return Sheet(
        ["Name", "Size", "Modified", "Public"],
        rows,
        [] if folders else facts,
        filter="Name prefix",
        cursor=(listing.next or "").encode().hex(),
        links=[Crumb("All versions", [*request.path, _ITSELF, _ALL_VERSIONS])]
        * bool(bucket.versioning),
    )


def _path_of(folders: Sequence[str], key: str) -> list[str]:
    """Return the path, below its bucket, of a key or a folder that is directly in some folder."""
    rest = key[len(_key(folders)) :]
    name = name_text(rest.encode(), _ITSELF if rest == _ITSELF else "") or _ITSELF
    return [*(["".join(folders)] if len(folders) >= _FOLDERS_MAX else folders), name]


async def _versions(
    store: ObjectStore, request: Browse, folders: Sequence[str], only: str | None
) -> Sheet:
    """List the versions of one key, or those in a folder, even of its deleted objects."""
    bucket_name = request.path[0]
    after_id, _, after = bytes_in(request.cursor).decode(errors="replace").partition(" ")
    listing = await store.list_versions(
        bucket_name,
        prefix=_key(folders) + request.filter if only is None else only,
        delimiter="/",
        after=after,
        after_id=after_id if VERSION_ID.fullmatch(after_id) else "",
        limit=VIEW_ROWS,
    )

    def folder_row(prefix: str) -> Row:
        path = _path_of(folders, prefix)
        link = link_to(bucket_name, *path, _ITSELF, _ALL_VERSIONS)
        return Row([cell(path[-1]), "", "", "", ""], link)

    def row(entry: Entry) -> Row:
        path, version_id = _path_of(folders, entry.key), entry.version_id or NULL
        size = "delete marker" if entry.is_marker else size_text(entry.size)
        state = "yes" * (entry.noncurrent_ms is None)
        link = None if entry.is_marker else link_to(bucket_name, *path, _HISTORY, version_id)
        return Row(
            [cell(path[-1]), version_id, size, time_text(entry.modified_ms), state], link
        )

    rows = [folder_row(each) for each in listing.prefixes if only is None]
    rows += (row(each) for each in listing.entries if only in (None, each.key))
    cursor = ""
    if listing.next is not None and only in (None, listing.next):
        place_id = listing.entries[-1].place_id if listing.entries else ""
        cursor = f"{place_id} {listing.next}".encode().hex()
    return Sheet(
        ["Name", "Version", "Size", "Modified", "Current"],
        rows,
        filter="Name prefix" if only is None else "",
        cursor=cursor,
    )


async def _object(store: ObjectStore, path: Sequence[str], stored: Object) -> Sheet:
    """Show a version; `path` is empty unless it is that of the current one."""
    facts = [("Size", f"{stored.size:,} bytes"), ("Modified", time_text(stored.modified_ms))]
    facts.append(("ETag", stored.etag))
    links = [Crumb("Its torrent", [*path, _TORRENT])] if stored.size else []
    if stored.version_id:
        facts.append(("Version", stored.version_id))
        links.append(Crumb("Its history", [*path, _HISTORY]))
    if stored.is_public:
        facts.append(("Public", "everyone may read it"))
    if stored.parts:
        facts.append(("Uploaded in", f"{len(stored.parts):,} parts"))
    rows = [
        Row([kind, cell(name), cell(value)])
        for kind, pairs in (("header", stored.metadata.headers), ("tag", stored.metadata.tags))
        for name, value in sorted(pairs.items())
    ]
    head = await store.read(stored, 0, min(stored.size, VIEW_DOCUMENT_BYTES_MAX + 1)).read_all()
    is_text = b"\0" not in head
    return Sheet(
        ["Kind", "Name", "Value"],
        rows,
        facts,
        note="" if is_text else "The content is binary, and is not shown.",
        documents=[document("Content", head)] if head and is_text else [],
        links=links if path else [],
    )


async def _torrent(store: ObjectStore, path: Sequence[str], stored: Object) -> Sheet:
    torrent = read_torrent(await torrent_of(store, path[0], stored.key, is_secure=False))
    command = (
        f"aws s3api get-object-torrent --bucket {path[0]} --key {quote(stored.key)} out.torrent"
    )
    return Sheet(
        ["Tracker"],
        [Row([address_text(each.address)]) for each in store.backend.places("http")],
        facts=[
            ("Info hash", torrent.info_hash.hex()),
            ("File", cell(torrent.name)),
            ("Pieces", f"{torrent.pieces:,} of {size_text(torrent.piece_bytes)}"),
        ],
        documents=[Document("To save it for a BitTorrent client", cell(command))],
    )


def _key(names: Sequence[str]) -> str:
    return name_bytes("".join(names)).decode(errors="replace")
