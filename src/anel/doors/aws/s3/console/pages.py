"""S3's buckets in the console (`anel.doors.kit.views`).

A path is a bucket, then folders, which end in a slash, and then the rest of a key. A further name
leads to the key's torrent, to its history and on to one version, or to all versions in its folder
and their size.
"""

import re
import shlex
from collections.abc import Sequence
from urllib.parse import urlencode

import msgspec

from anel.data.size_limits import Limitable
from anel.doors.aws.door import AwsDoor
from anel.doors.aws.s3.console import actions
from anel.doors.kit.many_reads import for_each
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
from anel.doors.kit.ring import limited_of
from anel.doors.kit.views import (
    UNKNOWN,
    Browse,
    Crumb,
    Document,
    Row,
    Sheet,
    bytes_in,
    cell,
    crumbs_of,
    document,
    link_to,
    name_bytes,
    name_text,
    page_of,
    row_of,
    size_text,
    time_text,
)
from anel.env import address_text
from anel.errors import AnelError, InvalidRequest
from anel.files.torrent import read_torrent
from anel.limits import MIB, VIEW_DOCUMENT_BYTES_MAX, VIEW_ROWS
from anel.security.permissions import Kind, Permission

_ITSELF = "."  # Stands for the empty rest of a key that ends in a slash.
_TORRENT, _HISTORY, _ALL_VERSIONS, _SIZE = "torrent", "history", "versions", "size"
_OF_FOLDERS = {_SIZE: "Total size", _ALL_VERSIONS: "All versions"}
_FOLDERS_MAX = 16  # In a path; more are joined, since a query has few fields.
# PNG, JPEG, GIF and WebP, by their first bytes: unlike SVG, they can hold no script.
_PICTURE = re.compile(rb"\x89PNG\r\n\x1a\n|\xff\xd8\xff|GIF8[79]a|RIFF....WEBP", re.DOTALL)
_PICTURE_BYTES_MAX = 32 * MIB  # Merely opening a page should not download more.


class _Count(msgspec.Struct, array_like=True):
    """The sums of a listing of versions so far, and the version after which it goes on, if any."""

    objects: int = 0
    old_versions: int = 0
    size_bytes: int = 0
    after: str = ""
    after_id: str = ""

    async def add_page(self, store: ObjectStore, bucket_name: str, prefix: str = "") -> None:
        after_id = self.after_id if VERSION_ID.fullmatch(self.after_id) else ""
        listing = await store.list_versions(
            bucket_name, prefix=prefix, after=self.after, after_id=after_id
        )
        for entry in listing.entries:
            self.size_bytes += entry.size
            self.after_id = entry.place_id
            if not entry.is_marker:
                self.objects += entry.noncurrent_ms is None
                self.old_versions += entry.noncurrent_ms is not None
        self.after = listing.next or ""

    def cells(self) -> list[str]:
        figures = f"{self.objects:,}", f"{self.old_versions:,}", size_text(self.size_bytes)
        return [f"at least {each}" if self.after else each for each in figures]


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
        if len(rest) == 2 and rest[0] == _ITSELF and rest[1] in _OF_FOLDERS:
            sheet = await (_size if rest[1] == _SIZE else _versions)(store, request, folders)
            sheet.crumbs = [*crumbs_of(path[:depth]), Crumb(_OF_FOLDERS[rest[1]], list(path))]
            return sheet
        if further in ([], [_TORRENT]):
            try:
                stored = await store.get(path[0], key)
            except MarkerError:
                sheet = await _versions(store, request, folders, key)
                sheet.facts = [("State", "deleted; its versions remain")]
                sheet.note = (
                    "To restore the object, open a version and press “Restore version”."
                )
                return sheet
            return await (_torrent if further else _object)(store, path, stored)
        if further == [_HISTORY]:
            return await _versions(store, request, folders, key)
        if len(further) == 2 and further[0] == _HISTORY and VERSION_ID.fullmatch(further[1]):
            stored = await store.get(path[0], key, further[1])
            return await _object(store, path, stored, is_named=True)
        raise request.not_found()
    except MarkerError:
        raise request.not_found() from None
    except ObjectError as error:
        if not error.reason.startswith("NoSuch"):
            raise
        raise request.not_found() from None


async def _buckets(store: ObjectStore, request: Browse) -> Sheet:
    buckets = await store.list_buckets() if store.is_in_use else []
    buckets = [each for each in buckets if request.may_read(Kind.S3_BUCKET.path(each.name))]
    shown = [each for each in buckets if each.name.startswith(request.filter)]
    page, cursor = page_of(shown, request.cursor)

    async def details(listed: Bucket) -> tuple[str, str, str]:
        count = _Count()
        await count.add_page(store, listed.name)
        objects, _, size = count.cells()
        table = store.backend.table(*Limitable.BUCKET.table)
        if table and (limited := limited_of(store.backend, table.id, listed.name)):
            size = f"{size_text(limited.used_bytes)} of {size_text(limited.limit.size_bytes)}"
        return objects, size, _public_text(await store.get_bucket(listed.name))

    rows = []
    for listed, found in zip(page, await for_each(request.ring, page, details), strict=True):
        objects, size, public = (UNKNOWN,) * 3 if isinstance(found, AnelError) else found
        created = time_text(listed.created_ms)
        rows.append(Row([listed.name, objects, size, created, public], [listed.name]))
    return Sheet(
        ["Bucket", "Objects", "Size", "Created", "Public"],
        rows,
        filter="Name prefix",
        cursor=cursor,
        note="" if buckets else request.empty_note("buckets", Kind.S3_BUCKET.prefix_path()),
        actions=[actions.CREATE_BUCKET],
    )


async def _size(store: ObjectStore, request: Browse, folders: Sequence[str]) -> Sheet:
    """Count one more page of a folder's versions; the cursor carries the sums."""
    try:
        count = msgspec.json.decode(request.cursor or "[]", type=_Count)
    except msgspec.DecodeError:
        raise InvalidRequest("invalid cursor; use the one from the previous page") from None
    await count.add_page(store, request.path[0], _key(folders))
    return Sheet(
        ["Objects", "Older versions", "Size"],
        [Row([*count.cells()])],
        cursor=msgspec.json.encode(count).decode() if count.after else "",
        note="Counting…" if count.after else "The size includes subfolders and older versions.",
        is_partial=bool(count.after),
    )


def _url(**fields: str) -> str:
    return f"/object?{urlencode(fields)}"


def _public_text(bucket: Bucket) -> str:
    return cell("; ".join((bucket.public or PRIVATE).described()))


async def _folder(
    store: ObjectStore, request: Browse, bucket: Bucket, folders: Sequence[str]
) -> Sheet:
    folder, after = _key(folders), bytes_in(request.cursor).decode(errors="replace")
    listing = await store.list_objects(
        bucket.name,
        prefix=_key([*folders, request.filter]),
        delimiter="/",
        after=after,
        limit=VIEW_ROWS,
    )

    def row(key: str, target: dict[str, str], *details: str) -> Row:
        *above, name = _path_of(folders, key)
        return Row([cell(name), *details], link_to(bucket.name, *above, name), target=target)

    public = bucket.public or PRIVATE
    rows = [
        row(each, {"folder": each}, "", "", "yes" * public.may_read_all(each))
        for each in listing.prefixes
    ]
    for entry in listing.entries:
        is_public = public.may_read(entry.key, has_public_acl=entry.has_public_acl)
        size, modified = size_text(entry.size), time_text(entry.modified_ms)
        rows.append(
            row(
                entry.key,
                {"key": entry.key, "etag": entry.etag},
                size,
                modified,
                "yes" * is_public,
            )
        )
    facts = [("Created", time_text(bucket.created_ms))]
    facts += [("Versioning", bucket.versioning.lower())] * bool(bucket.versioning)
    facts += (("Public", cell(each)) for each in public.described())
    facts += (("Events", f"{', '.join(n.events)} to {n.target}") for n in bucket.notifications)
    pages = list(_OF_FOLDERS) if bucket.versioning else [_SIZE]
    note = "" if rows or request.filter or listing.next else "There are no objects here."
    offered = actions.of_folder(bucket)
    if note and not (folders or after):
        has_versions = bool((await store.list_versions(bucket.name, limit=1)).entries)
        note += " Deleted ones remain under “All versions”." * has_versions
        offered = actions.of_empty_bucket(bucket, has_versions=has_versions)
    may_write = request.principal.may(Permission.MODIFY, Kind.S3_BUCKET.path(bucket.name))
    return Sheet(
        ["Name", "Size", "Modified", "Public"],
        rows,
        [] if folders else facts,
        filter="Name prefix",
        cursor=(listing.next or "").encode().hex(),
        note=note,
        links=[Crumb(_OF_FOLDERS[each], [*request.path, _ITSELF, each]) for each in pages],
        upload=_url(bucket=bucket.name, key=folder) if may_write else "",
        actions=offered,
    )


def _path_of(folders: Sequence[str], key: str) -> list[str]:
    """Return the path, below its bucket, of a key or a folder that is directly in some folder."""
    rest = key[len(_key(folders)) :]
    name = name_text(rest.encode(), _ITSELF if rest == _ITSELF else "") or _ITSELF
    return [*(["".join(folders)] if len(folders) >= _FOLDERS_MAX else folders), name]


async def _versions(
    store: ObjectStore, request: Browse, folders: Sequence[str], only: str | None = None
) -> Sheet:
    """List the versions of one key, or those in a folder, even of its deleted objects."""
    bucket_name = request.path[0]
    after_id, _, after = bytes_in(request.cursor).decode(errors="replace").partition(" ")
    listing = await store.list_versions(
        bucket_name,
        prefix=_key([*folders, request.filter]) if only is None else only,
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
    offered = []
    if (
        only is None and rows and not request.filter
    ):  # A filter would seem to limit the deletion.
        offered = actions.of_versions(await store.get_bucket(bucket_name), _key(folders))
    return Sheet(
        ["Name", "Version", "Size", "Modified", "Current"],
        rows,
        filter="Name prefix" if only is None else "",
        cursor=cursor,
        actions=offered,
    )


async def _object(
    store: ObjectStore, path: Sequence[str], stored: Object, *, is_named: bool = False
) -> Sheet:
    """Show the current version, or with `is_named` the one whose id ends the path."""
    size = f"{stored.size:,} byte{'s' * (stored.size != 1)}"
    facts = [("Size", size), ("Modified", time_text(stored.modified_ms)), ("ETag", stored.etag)]
    links = [Crumb("Its torrent", [*path, _TORRENT])] if stored.size else []
    if stored.version_id:
        facts.append(("Version", stored.version_id))
        links.append(Crumb("Its history", [*path, _HISTORY]))
    if stored.is_public:
        facts.append(("Public", "everyone may read it"))
    if stored.parts:
        facts.append(("Uploaded in", f"{len(stored.parts):,} parts"))
    rows = [
        row_of([kind, name, value])
        for kind, pairs in (("header", stored.metadata.headers), ("tag", stored.metadata.tags))
        for name, value in sorted(pairs.items())
    ]
    head = await store.read(stored, 0, min(stored.size, VIEW_DOCUMENT_BYTES_MAX + 1)).read_all()
    bucket = await store.get_bucket(path[0])
    url = _url(bucket=path[0], key=stored.key, version=stored.version_id)
    sheet = Sheet(
        ["Kind", "Name", "Value"],
        rows,
        facts,
        note="" if rows else "The object has no headers or tags.",
        links=[] if is_named else links,
        download=url,
        actions=(actions.of_version if is_named else actions.of_object)(bucket, stored),
    )
    if _PICTURE.match(head) and stored.size <= _PICTURE_BYTES_MAX:
        sheet.image = f"{url}&etag={stored.etag}"  # A browser keeps the picture of a URL.
    elif _PICTURE.match(head):
        sheet.note = f"Pictures of more than {size_text(_PICTURE_BYTES_MAX)} are not shown."
    elif b"\0" in head:
        sheet.note = "The content is binary, and is not shown."
    elif head:  # It may be only the beginning, so the page's own download is the one to use.
        sheet.documents = [msgspec.structs.replace(document("Content", head), original=None)]
    return sheet


async def _torrent(store: ObjectStore, path: Sequence[str], stored: Object) -> Sheet:
    torrent = read_torrent(await torrent_of(store, path[0], stored.key, is_secure=False))
    command = f"aws s3api get-object-torrent --bucket {path[0]} --key {shlex.quote(stored.key)} out.torrent --endpoint-url URL"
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
