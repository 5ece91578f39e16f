"""`/files/PATH`: files in HTTP's own terms (docs/reference/files.md).

::

    GET, HEAD   200 or 206 with the file, 304, 404, 412, 416; a folder, `/files/a/`: its files
    PUT         201 or 204 once it is stored; 412
    DELETE      204, 404, 412
"""

from base64 import b64encode
from collections.abc import Callable
from functools import partial
from urllib.parse import quote, unquote_to_bytes

import msgspec

from anel.coordinator.fault import fault, guarded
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
from anel.doors.http.files.download import Download
from anel.doors.http.files.listing import Listing, list_files
from anel.doors.http.files.naming import Change
from anel.doors.http.files.store import FileStore
from anel.doors.http.files.tracker import ANNOUNCE, Tracker
from anel.doors.http.files.upload import Upload
from anel.doors.http.media_type import media_type_of
from anel.doors.kit.http import Request, Respond, Response
from anel.doors.kit.origin import refusal_of_origin
from anel.errors import AnelError, InvalidRequest
from anel.files.paths import TORRENT, check_path
from anel.files.rows import TORRENT_NUMBER, File, Part, file_cells
from anel.files.torrent import make_torrent
from anel.limits import FILE_BYTES_MAX
from anel.security.signatures import content_refusal

ROOT = "/files/"

_METHODS = "GET, HEAD, PUT, DELETE"
# A file may be a page with scripts: opened in a browser they must not act as this door's own.
_SANDBOX = ("Content-Security-Policy", "sandbox")


class FileEndpoint:
    """Answers what is asked under `/files/`.

    Args:
        store: The node's files.
    """

    def __init__(self, store: FileStore) -> None:
        self._store = store
        self._tracker = Tracker(store)

    def answer(self, request: Request, respond: Respond) -> None:
        """Answer one request, whose Host was checked."""
        try:
            self._answer(request, respond)
        except Exception as error:  # noqa: BLE001 - It fails this request, nothing else.
            respond(failure(fault(error)))

    def _answer(self, request: Request, respond: Respond) -> None:
        path = _path_of(request.path)
        if request.method in {"GET", "HEAD"}:
            if not path or path.endswith("/"):
                self._list(request, path, respond)
            elif path.endswith(TORRENT):
                give = partial(self._give_torrent, request, path.removesuffix(TORRENT), respond)
                self._store.find(check_path(path.removesuffix(TORRENT)), give)
            else:
                self._store.find(check_path(path), partial(self._show, request, respond))
        elif request.method not in {"PUT", "DELETE"}:
            wrong = InvalidRequest(f"{request.method} is not allowed on a file; use {_METHODS}")
            respond(failure(wrong, 405)._replace(headers=(("Allow", _METHODS),)))
        elif refusal := refusal_of_origin(request.headers):
            respond(failure(InvalidRequest(refusal), 403))
        elif path.endswith(TORRENT):
            respond(failure(InvalidRequest(f"names that end in {TORRENT} are reserved")))
        elif request.method == "PUT":
            self._put(request, check_path(path), respond)
        else:
            remove = partial(self._change, check_path(path), {}, respond)
            self._check(request, path, respond, remove)

    # ------------------------------------------------------------------ reading

    def _list(self, request: Request, folder: str, respond: Respond) -> None:
        def listed(listing: Listing | AnelError) -> None:
            if isinstance(listing, AnelError):
                respond(failure(listing))
            else:
                respond(Response(msgspec.json.encode(listing)))

        info_hash = request.query.get("info_hash", [""])[-1]
        if info_hash:
            self._tracker.find(_hash_of(info_hash), partial(_show_path, respond))
        else:
            list_files(self._store, folder, request.query.get("after", [""])[-1], listed)

    def _show(self, request: Request, respond: Respond, file: File | AnelError | None) -> None:
        if isinstance(file, AnelError):
            respond(failure(file))
            return
        if file is None:
            respond(_missing())
            return
        headers = request.headers
        if not is_unchanged(headers, file):
            respond(_unmet())
            return
        about: tuple[tuple[str, str], ...] = (
            ("ETag", tag_of(file)),
            ("Last-Modified", date_of(file)),
            ("Accept-Ranges", "bytes"),
            ("Digest", f"SHA-256={b64encode(file.etag).decode()}"),  # RFC 3230, for aria2.
            _SANDBOX,
        )
        if is_known(headers, file):
            respond(Response(b"", status=304, headers=about))
            return
        span, status = range_of(headers, file), 206
        if span is None:
            span, status = range(file.size), 200
        elif span:
            about += (("Content-Range", f"bytes {span[0]}-{span[-1]}/{file.size}"),)
        else:
            wrong = failure(InvalidRequest(f"the file has {file.size} bytes"), 416)
            respond(wrong._replace(headers=(("Content-Range", f"bytes */{file.size}"),)))
            return
        source = Download(self._store, file, span.start, span.stop)
        respond(Response(b"", file.media_type, status, about, source))

    def _give_torrent(
        self, request: Request, path: str, respond: Respond, file: File | AnelError | None
    ) -> None:
        """Answer with a file's .torrent; `?web=1` adds this ring's HTTP doors as seeds."""
        if isinstance(file, AnelError):
            respond(failure(file))
            return
        if file is None or not file.info_hash:
            respond(failure(InvalidRequest("there is no such file, or it is empty"), 404))
            return
        is_secure = request.connection is not None and request.connection.is_secure()
        scheme = "https" if is_secure else "http"
        doors = [f"{scheme}://{door}" for door in self._store.backend.http_doors()]

        def take(info: bytes | AnelError) -> None:
            if isinstance(info, AnelError):
                respond(failure(info))
                return
            has_web = request.query.get("web", ["0"])[-1] == "1"
            seeds = [f"{door}{ROOT}{quote(path)}" for door in doors] if has_web else []
            torrent = make_torrent(info, [door + ANNOUNCE for door in doors], seeds)
            respond(Response(torrent, "application/x-bittorrent", headers=(_SANDBOX,)))

        def listed(parts: dict[int, Part] | AnelError) -> None:
            if isinstance(parts, AnelError):
                take(parts)
            else:
                self._store.part(parts[TORRENT_NUMBER], guarded(take, take))

        self._store.list_parts(file.version, TORRENT_NUMBER, listed)

    # ------------------------------------------------------------------ writing

    def _check(
        self, request: Request, path: str, respond: Respond, then: Callable[[Change], None]
    ) -> None:
        """Check a write's preconditions, and call `then` with those to be checked again."""

        def found(present: File | AnelError | None) -> None:
            if isinstance(present, AnelError):
                respond(failure(present))
            elif present is None and request.method == "DELETE":
                respond(_missing())
            elif (guard := guard_of(request.headers, present)) is None:
                respond(_unmet())
            else:
                then(guard)

        if request.headers.keys() & PRECONDITIONS:
            self._store.find(path, found)
        else:
            then(Change({}))

    def _put(self, request: Request, path: str, respond: Respond) -> None:
        incoming = request.incoming
        assert incoming is not None
        media_type = media_type_of(request.headers)
        if incoming.size is not None and incoming.size > FILE_BYTES_MAX:
            wrong = InvalidRequest(f"a file has {FILE_BYTES_MAX} bytes at most")
            respond(failure(wrong, 413))
            return
        self._store.make_tables()

        def receive(guard: Change) -> None:
            def stored(error: AnelError | None) -> None:
                if error is not None:
                    respond(failure(error))
                elif refusal := content_refusal(request.headers, upload.etag):
                    respond(failure(InvalidRequest(f"{refusal}; nothing was stored")))
                else:
                    upload.add_torrent(path, named)

            def named(info_hash: bytes | AnelError) -> None:
                if isinstance(info_hash, AnelError):
                    respond(failure(info_hash))
                    return
                now_ms = self._store.backend.now_ms()
                about = upload.size, upload.etag, media_type, now_ms, upload.version, info_hash
                self._change(path, file_cells(File(*about)), respond, guard)

            upload = Upload(self._store, incoming, stored)
            incoming.begin(upload)

        self._check(request, path, respond, receive)  # Before the client sends the body.

    def _change(
        self, path: str, cells: dict[bytes, bytes], respond: Respond, guard: Change
    ) -> None:
        """Name a file, or remove the name, atomically with a check of the preconditions."""

        def changed(outcome: tuple[bool, File | None] | AnelError) -> None:
            if isinstance(outcome, AnelError):
                respond(failure(outcome))
                return
            is_done, former = outcome
            if former is None and not cells:
                respond(_missing())
            elif not is_done:
                respond(_unmet())
            elif not cells:
                respond(Response(b"", status=204))
            else:
                tag = ("ETag", f'"{cells[b"etag"].hex()}"')
                respond(Response(b"", status=204 if former else 201, headers=(tag,)))

        self._store.change(path, Change(cells, guard.matching, guard.absent), changed)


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


def _show_path(respond: Respond, path: str | AnelError) -> None:
    if isinstance(path, AnelError):
        respond(failure(path, 404 if isinstance(path, InvalidRequest) else None))
    else:
        respond(Response(msgspec.json.encode({"path": path})))
