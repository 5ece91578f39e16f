"""Lists and searches a database's keys for the console, in steps of bounded work.

SCAN returns keys in the order of their hashes, so every step meets the same large prefixes. A step
counts only its own keys, and the browser adds the counts up (`anel.doors.kit.views.Fold`).
"""

import re
from dataclasses import dataclass

from anel.doors.kit.views import (
    Browse,
    Fold,
    Row,
    Sheet,
    bytes_text,
    name_bytes,
    number_in,
    row_of,
)
from anel.doors.resp.client import Client
from anel.doors.resp.console import actions
from anel.doors.resp.console.elements import WILDCARD, label_of, path_to, read_facts
from anel.doors.resp.console.queries import execute, statement_of
from anel.doors.resp.layout import KEY_HASH_SIZE, SHORT_KEY_BYTES
from anel.doors.resp.state.cursors import CURSOR_BITS
from anel.limits import VIEW_READS_MAX, VIEW_ROWS

_COLUMNS = ("Key", "Type", "Size", "Expires")
_GLOB = re.compile(rb"[][*?\\]")
_TYPE_FILTER = re.compile(r"(?:^|\s)type:(string|list|set|zset|hash|stream)\Z")
_FILTER = "Key, prefix or pattern, and optionally type:hash"
_PATTERN_NOTE = r"This is a pattern for whole keys. For a literal ? or [, write \x3f or \x5b."
_SCANNED_KEYS_MAX = 1_000  # By one SCAN, while they make few new rows.
_PREFIXES_MAX = (
    4 * VIEW_ROWS
)  # Of one step. Unlike a key's row, that of a prefix needs no reads.


@dataclass
class _Group:
    """The keys of one step that share a row."""

    first_key: bytes
    prefix: bytes | None
    count: int = 0


async def list_keys(client: Client, request: Browse, folder: bytes) -> Sheet:
    """Take one step of a listing, or of a search, which begins with the key of that very name."""
    typed = name_bytes(request.filter)
    above = b"" if typed.startswith(folder) else folder
    exact = above + typed if typed else None
    options = _scan_options(request.filter, above)
    rows = []
    if exact and not request.cursor and client.may_read(exact):
        rows = await _key_rows(client, request, exact)

    reads_max = 1 if rows else VIEW_READS_MAX  # The exact key is shown without delay.
    groups, cursor = await _scan(client, request, options, folder, reads_max)
    is_whole = not cursor and not request.cursor
    for group in sorted(groups, key=lambda each: (each.count == 1, each.first_key)):
        if group.first_key != exact:
            rows += await _group_rows(client, request, group, is_whole=is_whole)

    sheet = Sheet(
        list(_COLUMNS),
        rows,
        filter=_FILTER,
        cursor=str(cursor or ""),
        query=statement_of(client, b"SCAN", b"0", *options, b"COUNT", b"%d" % VIEW_ROWS),
        actions=actions.of_keys(client, folder),
    )
    if typed or folder or not is_whole:
        cursor_bits = CURSOR_BITS if client.database.tag is None else 8 * KEY_HASH_SIZE
        sheet.searched = cursor / (1 << cursor_bits) if cursor else 1
    elif not rows:
        sheet.note = (
            f"There are no keys {'that your role may read' if client.guard else 'yet'}."
        )
    # Keys often hold these two characters, as in a URL, so they may be meant literally.
    if "?" in request.filter or ("[" in request.filter and "*" in request.filter):
        sheet.note = _PATTERN_NOTE
    return sheet


async def _scan(
    client: Client, request: Browse, options: list[bytes], folder: bytes, reads_max: int
) -> tuple[list[_Group], int]:
    """Scan until the keys fill a page or the reads are used up; also return the next cursor."""
    groups: dict[bytes, _Group] = {}
    cursor, count = number_in(request.cursor), VIEW_ROWS
    for _ in range(reads_max):
        following, found = await execute(
            client, b"SCAN", b"%d" % cursor, *options, b"COUNT", b"%d" % count
        )
        prefixes = {}
        for key in filter(client.may_read, found):
            prefixes[key] = None if request.filter else _prefix_of(key, folder)
        names = {prefix or key for key, prefix in prefixes.items()}
        new_rows = len(names.difference(groups))
        # These are too many for a page, so read fewer from the same place.
        if count > VIEW_ROWS and new_rows > 2 * VIEW_ROWS:
            count = VIEW_ROWS
            continue
        for key, prefix in prefixes.items():
            groups.setdefault(prefix or key, _Group(key, prefix)).count += 1
        cursor = int(following)
        single_keys = sum(group.count == 1 for group in groups.values())
        if not cursor or single_keys >= VIEW_ROWS or len(groups) - single_keys >= _PREFIXES_MAX:
            break
        if new_rows < VIEW_ROWS // 4:
            count = min(4 * count, _SCANNED_KEYS_MAX)
    return list(groups.values()), cursor


def _prefix_of(key: bytes, folder: bytes) -> bytes | None:
    """Return a key up to and including its first colon after `folder`, if it has one."""
    colon = key.find(b":", len(folder), SHORT_KEY_BYTES)
    return key[: colon + 1] if colon >= 0 else None


async def _group_rows(
    client: Client, request: Browse, group: _Group, *, is_whole: bool
) -> list[Row]:
    if group.prefix is None:
        return await _key_rows(client, request, group.first_key)
    label = label_of(group.prefix) + WILDCARD
    fold = Fold([label, "prefix", "keys", None], _COLUMNS.index("Size"), group.count)
    # A prefix's only key is shown as itself, until another step finds a second one.
    if group.count == 1:
        return await _key_rows(client, request, group.first_key, fold)
    size = f"{group.count:,} keys" if is_whole else f"{group.count:,} keys or more"
    return [Row([label, "prefix", size, None], [*request.path, label], fold=fold)]


async def _key_rows(
    client: Client, request: Browse, key: bytes, fold: Fold | None = None
) -> list[Row]:
    """Return a key's row, or none if the key does not exist."""
    facts, path = await read_facts(client, key), path_to(request.path, key)
    if facts is None:
        return []
    row = Row([path[-1], *facts.cells], path) if path else row_of([key, *facts.cells])
    row.fold = fold
    if len(key) <= actions.SELECTABLE_BYTES_MAX:
        row.target = {"key": bytes_text(key)}
    return [row]


def _scan_options(text: str, folder: bytes) -> list[bytes]:
    r"""Translate a filter. It is a pattern if it has * or ?; `\xNN` and `\` are always literal."""
    wanted = _TYPE_FILTER.search(text)
    text = text[: wanted.start()] if wanted else text
    if "*" in text or "?" in text:
        pattern = name_bytes(text.replace("\\", "\\x5c\\"))
    else:
        pattern = _literal(name_bytes(text)) + b"*"
    return [
        b"MATCH",
        _literal(folder) + pattern,
        *((b"TYPE", wanted[1].encode()) if wanted else ()),
    ]


def _literal(text: bytes) -> bytes:
    return _GLOB.sub(rb"\\\g<0>", text)
