"""What a door shows of its data in the console: pages of text in one shape for all doors.

A door names its functions in its registration (`anel.registry.View`, `QueryLanguage`). Each is a
flow that takes the door's shared state and a `Browse` or a `Query`, checks the caller's rights,
reads one page, and returns a `Sheet`. A sheet may offer actions (`anel.doors.kit.console.actions`).
"""

import json
import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from hashlib import sha256
from typing import NamedTuple
from urllib.parse import quote

import msgspec

from anel.doors.kit.backend import Table
from anel.doors.kit.console.actions import Action
from anel.doors.kit.http import Response
from anel.doors.kit.ring import Ring
from anel.errors import InvalidRequest, NotAuthorised, UnknownTable
from anel.limits import VIEW_CELL_CHARS_MAX, VIEW_DOCUMENT_BYTES_MAX, VIEW_READS_MAX, VIEW_ROWS
from anel.printable import printable
from anel.security.permissions import Kind, Permission, shown
from anel.security.roles import Principal
from anel.storage.summary import after

FROM_START = "0"  # As `Sheet.follow`: no row has been seen yet.
UNKNOWN = "unknown"  # In place of a size that could not be measured.

_EPOCH = datetime.fromtimestamp(0, UTC)
_LINK_CHARS_MAX = 4_000
_ESCAPE = re.compile(rb"(?>\\x[0-9a-fA-F]{2})++")
# What a text box would hide or alter: controls, changes of direction, and bytes that are not UTF-8.
_UNEDITABLE = {
    code: "".join(f"\\x{byte:02x}" for byte in chr(code).encode(errors="surrogateescape"))
    for first, last in (
        *((0, 8), (0x0B, 0x1F), (0x5C, 0x5C), (0x7F, 0x9F), (0xDC80, 0xDCFF)),
        *((0x200E, 0x200F), (0x202A, 0x202E), (0x2066, 0x2069)),
    )
    for code in range(first, last + 1)
}


class Browse(NamedTuple):
    """Asks for one page of a view; `path` is relative to the view.

    With `after`, which is an earlier sheet's `follow`, it asks for the rows that have come since.
    """

    ring: Ring
    principal: Principal
    path: Sequence[str]
    filter: str = ""
    cursor: str = ""
    after: str = ""

    def may_read(self, resource: str) -> bool:
        return self.principal.may(Permission.SELECT, resource)

    def require(self, resource: str) -> None:
        if not self.may_read(resource):
            name = self.principal.name
            raise NotAuthorised(f"{name} has no SELECT permission on {shown(resource)}")

    def require_some(self, kind: Kind) -> None:
        """Refuse a listing to a role that may read nothing of its kind."""
        if not self.principal.may_on_some(Permission.SELECT, kind):
            self.require(kind.prefix_path())

    def empty_note(self, things: str, resource: str, advice: str = "") -> str:
        """Explain an empty list. Only a role that may read all of `resource` learns that it is empty."""
        if self.may_read(resource):
            return f"There are no {things} yet. {advice}".rstrip()
        return f"There are no {things} that your role may read."

    def not_found(self) -> UnknownTable:
        return UnknownTable(f"{cell('/'.join(self.path)[:200])} does not exist")


class Query(NamedTuple):
    """Asks for one page of a statement's result."""

    principal: Principal
    text: str
    cursor: str = ""
    allows_writes: bool = False
    address: str = ""
    is_download: bool = False

    def check_write(self) -> None:
        """Refuse a statement that may change something, unless the operator allows those."""
        if not self.allows_writes:
            raise read_only()
        if self.is_download:  # It runs the statement again.
            raise InvalidRequest(
                "only the values of a read can be downloaded; nothing was done"
            )
        if self.cursor:
            raise InvalidRequest("only a read has further pages; nothing was done")


class Original:
    """The bytes behind a cell or a document.

    A page carries only their digest. To download them, a browser asks for the same page again
    with that digest, so a view needs no second way to its data.
    """

    def __init__(self, data: bytes, *, is_cut: bool) -> None:
        self.data = data
        self.is_cut = is_cut


class Fold(msgspec.Struct):
    """The one row into which the browser merges the rows of a prefix, across a listing's steps.

    Attributes:
        cells: Those of the merged row. The first is also its name below the sheet's path.
        count_column: The cell in front of whose text the sum of the counts is written.
        count: How many items of the prefix this step has found.
    """

    cells: list[str | None]
    count_column: int
    count: int


class Row(msgspec.Struct):
    """One row of a sheet.

    Attributes:
        path: Leads to a page with details, relative to the view.
        originals: By column, the values that their cells cut or escape.
        target: Names the row to the sheet's actions for rows.
    """

    cells: list[str | None]
    path: list[str] | None = None
    originals: dict[int, Original] = {}
    target: dict[str, str] | None = None
    fold: Fold | None = None


class Statement(msgspec.Struct):
    language: str
    text: str


class Document(msgspec.Struct):
    """A value that the console shows in full, outside the table of rows.

    With `is_json` the text is compact JSON, which the browser indents.
    """

    title: str
    text: str
    is_json: bool = False
    note: str = ""
    original: Original | None = None


class Crumb(msgspec.Struct):
    label: str
    path: list[str]


class Sheet(msgspec.Struct):
    """One page of data in the console. The HTTP door fills in `title`, `path` and `crumbs`.

    Attributes:
        facts: (name, value) pairs that describe the table, queue or other item shown.
        filter: The label of a search box, if the view takes a filter here.
        cursor: Asks for the next page; empty on the last one.
        query: A statement that reads the same data.
        total: How many rows all pages have, if that is known.
        documents: Values that are shown in full, above the rows.
        links: Other pages about the same thing; their paths are relative to the view.
        crumbs: The pages down to this one. A view gives them if they are not simply its path.
        download: The URL of the item's bytes.
        upload: The URL to which a file can be put, once its name is appended.
        is_partial: The next page should be asked for at once. It replaces this one, unless this
            is a step of a search.
        searched: Marks a step of a search or a listing, whose rows add to those of the earlier
            steps. It is the share of the data that has been searched, or 0 if that is not known.
        follow: Asks, as `Browse.after`, for newer rows. They come newest first.
        is_changing: The page shows work in progress, so the browser asks for it again and again.
        warning: What has gone wrong with the item shown, and what to do about it.
        image: The URL of a picture that is safe to show.
        allows_writes: Whether this node accepts actions. The HTTP door fills it in.
    """

    columns: list[str] = []
    rows: list[Row] = []
    facts: list[tuple[str, str]] = []
    filter: str = ""
    cursor: str = ""
    note: str = ""
    query: Statement | None = None
    title: str = ""
    path: list[str] = []
    crumbs: list[Crumb] = []
    total: int | None = None
    documents: list[Document] = []
    links: list[Crumb] = []
    download: str = ""
    upload: str = ""
    is_partial: bool = False
    searched: float | None = None
    follow: str = ""
    is_changing: bool = False
    warning: str = ""
    image: str = ""
    actions: list[Action] = []
    allows_writes: bool = False


def read_only() -> NotAuthorised:
    return NotAuthorised(
        "the console is read-only; to allow writes, set console.allow_writes = true"
    )


def as_file(response: Response, name: str) -> Response:
    """Make a response a download. As a page, its scripts would act with the reader's rights."""
    headers = (
        *response.headers,
        ("Content-Disposition", f"attachment; filename*=UTF-8''{quote(name)}"),
        ("Content-Security-Policy", "sandbox; default-src 'none'"),
        ("Cross-Origin-Resource-Policy", "same-origin"),
    )
    return response._replace(
        content_type="application/octet-stream", headers=headers, is_verbatim=False
    )


def digest_of(value: bytes) -> str:
    return sha256(value).hexdigest()[:32]


def row_of(
    values: Sequence[bytes | str | None],
    path: list[str] | None = None,
    size_max: int = VIEW_CELL_CHARS_MAX,
) -> Row:
    """Make a row of users' values, and keep those that their cells do not show exactly."""
    row = Row([None if each is None else cell(each, size_max) for each in values], path)
    for column, (value, text) in enumerate(zip(values, row.cells, strict=True)):
        data = value.encode(errors="backslashreplace") if isinstance(value, str) else value
        if value and data and text and data != text.encode():
            row.originals[column] = Original(data, is_cut=len(value) > size_max)
    return row


def cell(value: bytes | str, size_max: int = VIEW_CELL_CHARS_MAX) -> str:
    r"""Format a value as text; invalid UTF-8 becomes `\xNN`, and a long value is truncated."""
    head = value[:size_max]
    text = head if isinstance(head, str) else head.decode(errors="backslashreplace")
    if len(value) > len(head):
        text += f"… ({len(value):,} {'characters' if isinstance(value, str) else 'bytes'})"
    return "\n".join(map(printable, text.split("\n")))


def document(title: str, value: bytes) -> Document:
    """Show a value as JSON if it is an object or an array, and otherwise as text."""
    is_cut = len(value) > VIEW_DOCUMENT_BYTES_MAX
    original = Original(value, is_cut=is_cut)
    if not is_cut and value.lstrip()[:1] in (b"{", b"["):
        with suppress(msgspec.DecodeError, UnicodeDecodeError, RecursionError):
            compact = msgspec.json.format(value, indent=-1).decode()  # Numbers keep all digits.
            return Document(title, _json_printable(compact), is_json=True, original=original)
    note = f"Only the first {size_text(VIEW_DOCUMENT_BYTES_MAX)} are shown." if is_cut else ""
    text = cell(value[:VIEW_DOCUMENT_BYTES_MAX], VIEW_DOCUMENT_BYTES_MAX) + "…" * is_cut
    return Document(title, text, note=note, original=original)


def _json_printable(text: str) -> str:
    """Like `printable`, but with the escapes of JSON."""
    if text.isprintable():
        return text
    return "".join(char if char.isprintable() else json.dumps(char)[1:-1] for char in text)


def size_text(size_bytes: int) -> str:
    size = float(size_bytes)
    for unit in ("B", "KiB", "MiB", "GiB"):
        if size < 1024:
            return f"{size:.3g} {unit}" if size < 100 else f"{size:,.0f} {unit}"
        size /= 1024
    return f"{size:,.1f} TiB"


def name_text(name: bytes, special: str = "") -> str:
    r"""Write any bytes as text that `name_bytes` reads back, with `\xNN` for unusual ones."""
    return "".join(
        char
        if char.isprintable() and char != "\\" and char not in special
        else "".join(f"\\x{byte:02x}" for byte in char.encode(errors="surrogateescape"))
        for char in name.decode(errors="surrogateescape")
    )


def bytes_text(value: bytes) -> str:
    """Like `name_text`, for a text box: lines and tabs stay, and a long value is cheap."""
    return value.decode(errors="surrogateescape").translate(_UNEDITABLE)


def name_bytes(text: str) -> bytes:
    return _ESCAPE.sub(
        lambda found: bytes.fromhex(found[0].replace(b"\\x", b"").decode()), text.encode()
    )


def json_spellings(text: str) -> list[str]:
    r"""Return a searched text, also with `\uNNNN` in either case for all that is not ASCII."""
    lower = upper = ""
    for char in text:
        if char.isascii():
            lower += char
            upper += char
        else:
            escape = json.dumps(char).strip('"')
            lower += escape
            upper += escape.upper().replace("U", "u")
    return list(dict.fromkeys((text, lower, upper)))


def time_text(time_ms: int) -> str:
    try:
        return f"{_EPOCH + timedelta(milliseconds=time_ms):%Y-%m-%d %H:%M:%S} UTC"
    except OverflowError:  # Clients choose some times.
        return f"{time_ms} ms"


def crumbs_of(path: Sequence[str]) -> list[Crumb]:
    return [Crumb(name, list(path[:end])) for end, name in enumerate(path, 1)]


def link_to(*path: str) -> list[str] | None:
    """Return a row's path, unless it would be too long for a URL."""
    return list(path) if len(quote("".join(path))) <= _LINK_CHARS_MAX else None


def number_in(cursor: str) -> int:
    """Read a cursor that is a number; the first page has 0."""
    if not (cursor.isascii() and (cursor or "0").isdecimal() and len(cursor) <= 20):
        raise _invalid_cursor()
    return int(cursor or 0)


def bytes_in(cursor: str) -> bytes:
    """Read a cursor that is hexadecimal."""
    try:
        return bytes.fromhex(cursor)
    except ValueError:
        raise _invalid_cursor() from None


def _invalid_cursor() -> InvalidRequest:
    return InvalidRequest("invalid cursor; use the one from the previous page")


def page_of[T](items: Sequence[T], cursor: str) -> tuple[Sequence[T], str]:
    """Return one page of a list that is in memory, and the next cursor."""
    start = number_in(cursor)
    end = start + VIEW_ROWS
    return items[start:end], str(end) if end < len(items) else ""


async def scan[T](
    ring: Ring,
    table: Table,
    cursor: str,
    take: Callable[[bytes, bytes], T | None],
    *,
    prefix: bytes = b"",
    backward: bool = False,
) -> tuple[list[T], str]:
    """Scan a table, convert its rows with `take`, and return a page and the next cursor.

    It gives up after VIEW_READS_MAX reads, so a page can be short or empty although more
    follow.

    Args:
        take: Is given a store key and its raw row; returns None to skip the row.
        prefix: Read only the store keys that start with it, rather than the whole table.
    """
    prefix = prefix or table.id
    start, end = prefix, after(prefix)
    position = prefix + bytes_in(cursor) if cursor else None
    found: list[T] = []
    for _ in range(VIEW_READS_MAX):
        if position is not None:
            start, end = (start, position) if backward else (position, end)
        page = await ring.read_page(
            table, start, end, backward=backward, rows_max=4 * VIEW_ROWS
        )
        for key, raw in page.rows:
            if (item := take(key, raw)) is None:
                continue
            if len(found) == VIEW_ROWS:
                return found, (key + b"\0" * backward)[len(prefix) :].hex()
            found.append(item)
        position = page.resume
        if position is None:
            return found, ""
    assert position is not None
    return found, position[len(prefix) :].hex()
