"""Lists the files under a folder, a page at a time, in the order of tokens rather than names."""

import binascii

import msgspec

from anel.data.mutation import PREFIX_HEAD_SIZE, prefix_of_key
from anel.doors.http.files.store import FileStore
from anel.errors import InvalidRequest
from anel.files.rows import read_file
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
    """A page of files. Pass `next` as `?after=` to continue; it is empty on the last page."""

    files: list[Listed]
    next: str = ""


async def list_files(store: FileStore, folder: str, begin: str) -> Listing:
    """List the files under `folder`, which is empty or ends with a slash.

    `begin` is empty, or the `next` of the previous page.
    """
    table = store.names()
    try:
        start = table.id + binascii.unhexlify(begin)
    except ValueError as error:
        raise InvalidRequest("invalid 'after': use the 'next' of the answer before") from error
    now_ms = store.backend.now_ms()
    files: list[Listed] = []
    async for page in store.ring.scan(table, start, after(table.id)):
        for key, raw in page.rows:
            path = prefix_of_key(key)[PREFIX_HEAD_SIZE:].decode()
            file = read_file(raw, now_ms) if path.startswith(folder) else None
            if file is not None:
                tag, at = file.etag.hex(), file.modified_ms
                files.append(Listed(path, file.size, tag, file.media_type, at))
        if page.resume is not None and len(files) >= FILES_LISTED_MAX:
            return Listing(files, page.resume[len(table.id) :].hex())
    return Listing(files)
