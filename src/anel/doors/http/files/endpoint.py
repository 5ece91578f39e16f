"""`/files/PATH`: the HTTP interface of files (docs/reference/files.md).

::

    GET, HEAD   200 or 206 with the file, 304, 404, 412, 416; a folder, `/files/a/`: its files
    PUT         201 or 204 once it is stored; 412
    DELETE      204, 404, 412

`anel seed` reads an object of S3 as the file `/BUCKET/INFO_HASH`, a path that no real file can have.
"""

import re
from base64 import b64encode
from collections.abc import Callable
from functools import partial
from urllib.parse import quote, unquote_to_bytes

import msgspec

from anel.doors.http.failure import failure
from anel.doors.http.files.conditions import (
    PRECONDITIONS,
    date_of,
    guard_of,
    is_known,
    is_unchanged,
    range_of,
    tag_of,
)
from anel.doors.http.files.listing import list_files
from anel.doors.http.files.naming import Change
from anel.doors.http.files.store import FileStore
from anel.doors.http.files.tracker import Tracker, unknown_torrent
from anel.doors.http.files.upload import Upload
from anel.doors.http.media_type import media_type_of
from anel.doors.kit.body import Source
from anel.doors.kit.http import Request, Response
from anel.doors.kit.objects.torrents import Shared, stored_info
from anel.doors.kit.origin import refusal_of_origin
from anel.doors.kit.parts.pace import pace_of
from anel.doors.kit.parts.reader import PartReader
from anel.doors.kit.parts.store import http_urls
from anel.errors import InvalidRequest
from anel.files.paths import TORRENT, check_path
from anel.files.rows import TORRENT_NUMBER, Extent, File, file_cells
from anel.files.torrent import ANNOUNCE, make_torrent
from anel.limits import FILE_BYTES_MAX
from anel.security.signatures import content_refusal

ROOT = "/files/"
SHARED_OBJECT = re.compile(ROOT + r"/(?P<bucket>[a-z0-9.-]{1,63})/([0-9a-f]{40})(\.torrent)?")

_METHODS = "GET, HEAD, PUT, DELETE"
# A file may be a page with scripts, which a browser must not run with this door's origin.
_SANDBOX = ("Content-Security-Policy", "sandbox")


class FileEndpoint:
    """Answers the requests under `/files/`."""

    def __init__(self, store: FileStore) -> None:
        self._store = store
        self._tracker = Tracker(store)

    async def answer(self, request: Request) -> Response:
        path = _path_of(request.path)
        if request.method in {"GET", "HEAD"}:
            if not path or path.endswith("/"):
                return await self._list(request, path)
            if shared := SHARED_OBJECT.fullmatch(request.path):  # As the rights were checked.
                return await self._get_object(request, *shared.groups())
            if path.endswith(TORRENT):
                return await self._get_torrent(request, check_path(path.removesuffix(TORRENT)))
            return await self._get(request, check_path(path))
        if request.method not in {"PUT", "DELETE"}:
            wrong = InvalidRequest(f"{request.method} is not allowed on a file; use {_METHODS}")
            return failure(wrong, 405)._replace(headers=(("Allow", _METHODS),))
        if refusal := refusal_of_origin(request.headers):
            return failure(InvalidRequest(refusal), 403)
        if path.endswith(TORRENT):
            raise InvalidRequest(f"names that end in {TORRENT} are reserved")
        write = self._put if request.method == "PUT" else self._delete
        return await write(request, check_path(path))

    # Reading.

    async def _list(self, request: Request, folder: str) -> Response:
        if info_hash := request.query.get("info_hash", [""])[-1]:
            found = await self._tracker.find(_hash_of(info_hash))
            if found is None:
                return failure(unknown_torrent(), 404)
            path = (
                found
                if isinstance(found, str)
                else f"/{found.bucket}/{_hash_of(info_hash).hex()}"
            )
            return Response(msgspec.json.encode({"path": path}))
        listing = await list_files(self._store, folder, request.query.get("after", [""])[-1])
        return Response(msgspec.json.encode(listing))

    async def _get(self, request: Request, path: str) -> Response:
        file = await self._store.find(path)
        if file is None:
            return _missing()
        headers = request.headers
        if not is_unchanged(headers, file):
            return _unmet()
        about: tuple[tuple[str, str], ...] = (
            ("ETag", tag_of(file)),
            ("Last-Modified", date_of(file)),
            ("Accept-Ranges", "bytes"),
            ("Digest", f"SHA-256={b64encode(file.etag).decode()}"),  # RFC 3230, for aria2.
            _SANDBOX,
        )
        if is_known(headers, file):
            return Response(b"", status=304, headers=about)
        read = partial(PartReader, self._store, [Extent(file.version, 0, file.size)])
        return _content(request, file, about, read)

    async def _get_object(
        self, request: Request, bucket: str, info_hash: str, suffix: str | None
    ) -> Response:
        objects, found = self._tracker.objects, await self._tracker.find(_hash_of(info_hash))
        if not isinstance(found, Shared) or found.bucket != bucket:
            return _missing()
        stored = found.stored
        if suffix == TORRENT:
            return self._torrent(
                request, await stored_info(objects, stored), f"/{bucket}/{info_hash}"
            )
        file = File(stored.size, b"", "application/octet-stream", stored.modified_ms, b"")
        return _content(request, file, (_SANDBOX,), partial(objects.read, stored))

    async def _get_torrent(self, request: Request, path: str) -> Response:
        file = await self._store.find(path)
        if file is None or not file.info_hash:
            return failure(InvalidRequest("there is no such file, or it is empty"), 404)
        parts = await self._store.list_parts(file.version, TORRENT_NUMBER)
        return self._torrent(request, await self._store.part(parts[TORRENT_NUMBER]), path)

    def _torrent(self, request: Request, info: bytes, path: str) -> Response:
        """Answer with a .torrent; `?web=1` adds this ring's HTTP doors as seeds."""
        doors = http_urls(self._store.backend, is_secure=request.is_secure)
        has_web = request.query.get("web", ["0"])[-1] == "1"
        seeds = [f"{door}{ROOT}{quote(path)}" for door in doors] if has_web else []
        torrent = make_torrent(info, [door + ANNOUNCE for door in doors], seeds)
        return Response(torrent, "application/x-bittorrent", headers=(_SANDBOX,))

    # Writing. Preconditions are checked first, and again by the program that changes the name.

    async def _put(self, request: Request, path: str) -> Response:
        store, headers, incoming = self._store, request.headers, request.incoming
        assert incoming is not None
        media_type = media_type_of(headers)
        if incoming.size is not None and incoming.size > FILE_BYTES_MAX:
            return failure(InvalidRequest(f"a file has {FILE_BYTES_MAX} bytes at most"), 413)
        store.make_tables()
        guard: Change | None = Change({})
        if headers.keys() & PRECONDITIONS:  # Before the client sends the body.
            guard = guard_of(headers, await store.find(path))
        if guard is None:
            return _unmet()
        upload = Upload(store, incoming)
        incoming.begin(upload)
        is_done = False
        try:
            await upload.stored()
            if refusal := content_refusal(headers, upload.etag):
                raise InvalidRequest(f"{refusal}; nothing was stored")
            info_hash = await upload.add_torrent(path)
            now_ms = store.backend.now_ms()
            file = File(upload.size, upload.etag, media_type, now_ms, upload.version, info_hash)
            change = Change(file_cells(file), guard.matching, guard.absent, upload.not_after_ms)
            is_done, former = await store.change(path, change)
        finally:
            if not is_done:
                pace_of(store).note_garbage(upload.size)
        if not is_done:
            return _unmet()
        return Response(b"", status=204 if former else 201, headers=(("ETag", tag_of(file)),))

    async def _delete(self, request: Request, path: str) -> Response:
        guard: Change | None = Change({})
        if request.headers.keys() & PRECONDITIONS:
            if (present := await self._store.find(path)) is None:
                return _missing()
            guard = guard_of(request.headers, present)
        if guard is None:
            return _unmet()
        is_done, former = await self._store.change(
            path, Change({}, guard.matching, guard.absent)
        )
        if former is None:
            return _missing()
        return Response(b"", status=204) if is_done else _unmet()


def _content(
    request: Request,
    file: File,
    about: tuple[tuple[str, str], ...],
    read: Callable[[int, int], Source],
) -> Response:
    """Answer with all of a file's bytes, or with the range that was asked for."""
    span, status = range_of(request.headers, file), 206
    if span is None:
        span, status = range(file.size), 200
    elif span:
        about += (("Content-Range", f"bytes {span[0]}-{span[-1]}/{file.size}"),)
    else:
        wrong = failure(InvalidRequest(f"the file has {file.size} bytes"), 416)
        return wrong._replace(headers=(("Content-Range", f"bytes */{file.size}"),))
    return Response(b"", file.media_type, status, about, read(span.start, span.stop))


def _missing() -> Response:
    return failure(InvalidRequest("there is no such file"), 404)


def _unmet() -> Response:
    wrong = "If-Match, If-None-Match or If-Unmodified-Since does not hold; nothing was done"
    return failure(InvalidRequest(wrong), 412)


def _path_of(path: str) -> str:
    try:
        return unquote_to_bytes(path.removeprefix(ROOT).encode("latin-1")).decode()
    except UnicodeDecodeError as error:
        raise InvalidRequest(
            "the path must be percent-encoded UTF-8; nothing was done"
        ) from error


def _hash_of(text: str) -> bytes:
    try:
        return bytes.fromhex(text)
    except ValueError as error:
        raise InvalidRequest("invalid info_hash: use 40 hexadecimal digits") from error
