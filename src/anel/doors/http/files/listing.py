"""The files of a folder, and of those in it, some at a time: in order of tokens, not of names."""

import binascii
from collections.abc import Callable

import msgspec

from anel.coordinator.fault import guarded
from anel.data.consistency import ConsistencyLevel
from anel.data.mutation import PREFIX_HEAD_SIZE, prefix_of_key
from anel.doors.http.files.store import FileStore
from anel.doors.kit.backend import Page
from anel.errors import AnelError, InvalidRequest
from anel.files.rows import NAMES, read_file
from anel.limits import FILES_LISTED_MAX
from anel.storage.summary import after


class Listed(msgspec.Struct):
    """One file. `modified` is in milliseconds since the Unix epoch."""

    path: str
    size: int
    etag: str
    type: str
    modified: int


class Listing(msgspec.Struct):
    """Some files; `next` is what `?after=` takes to go on, empty at the end."""

    files: list[Listed]
    next: str = ""


def list_files(
    store: FileStore, folder: str, begin: str, done: Callable[[Listing | AnelError], None]
) -> None:
    """List what lies under a folder.

    Args:
        store: The node's files.
        folder: Empty, or with a slash at its end.
        begin: The `next` of the listing before.
        done: Called once.

    Raises:
        InvalidRequest: `begin` is of no listing.
    """
    table = store.table(NAMES)
    if table is None:
        done(Listing([]))
        return
    try:
        start = table.id + binascii.unhexlify(begin)
    except ValueError as error:
        raise InvalidRequest("invalid 'after': use the 'next' of the answer before") from error
    backend, now_ms = store.backend, store.backend.now_ms()
    files: list[Listed] = []

    def take(page: Page | AnelError) -> None:
        if isinstance(page, AnelError):
            done(page)
            return
        for key, raw in page.rows:
            path = prefix_of_key(key)[PREFIX_HEAD_SIZE:].decode()
            file = read_file(raw, now_ms) if path.startswith(folder) else None
            if file is not None:
                tag, at = file.etag.hex(), file.modified_ms
                files.append(Listed(path, file.size, tag, file.media_type, at))
        resume = page.resume
        if resume is None:
            done(Listing(files))
        elif len(files) >= FILES_LISTED_MAX:
            done(Listing(files, resume[len(table.id) :].hex()))
        else:
            read(resume)

    def read(start: bytes) -> None:
        level = ConsistencyLevel.QUORUM
        backend.read_page(
            table, start, after(table.id), level, guarded(take, done), records_max=0
        )

    read(start)
