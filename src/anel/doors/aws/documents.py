"""The program language AWS_DOCUMENT: small versioned documents, listed by name.

Part of this module runs at the leader.

A collection is one partition of a table, and a document is one row. A deleted document keeps
its version for an hour, so that a late write of an older version cannot bring it back.
"""

from collections.abc import Mapping
from typing import NamedTuple

import msgspec

from anel.data import row
from anel.data.mutation import ROW
from anel.data.schema.schema import AWS
from anel.data.schema.schema_state import Column, TableDefinition
from anel.data.token import murmur3_token, prefix_of
from anel.data.types.scalars import BLOB
from anel.doors.kit.backend import Table
from anel.doors.kit.ring import Ring
from anel.programs.growth import must_go_on
from anel.programs.program import Language, Moment, Outcome, Program

CHECKPOINTS = "checkpoints"  # The table with the functions' places in their sources.
STARTED = "started/"  # With a source, it names a mark in that table. On disk: never change.
_COLUMNS = (Column("collection", "blob", "partition"), Column("name", "blob", "clustering"))
_CELL = b"\0document"  # On disk: never change.
_DELETED_KEPT_MS = 3_600_000
_PAGE_ROWS = 128


class Document(NamedTuple):
    """A document; `content` is empty if it does not exist."""

    name: str
    version: int
    content: bytes


class _Request(NamedTuple):
    """A program's payload: reads a document, or stores `new` if its version is higher."""

    name: str
    new: Document | None = None
    expected_version: int | None = None


class Collection:
    """A set of named documents, stored in one partition of a table of the AWS keyspace."""

    def __init__(self, ring: Ring, table_name: str, *, partition: str = "") -> None:
        self._ring = ring
        self._table_name = table_name
        self._partition = partition or table_name

    async def get(self, name: str) -> Document:
        answer = await self._run(_Request(name))
        return msgspec.msgpack.decode(answer, type=Document)

    async def put(self, document: Document) -> None:
        """Store a document, unless this version or a later one is there."""
        await self._run(_Request(document.name, document))

    async def replace(self, old: Document, content: bytes) -> bool:
        """Store the next version of a document; return False if `old` is out of date."""
        new = Document(old.name, old.version + 1, content)
        return bool(await self._run(_Request(old.name, new, old.version)))

    async def page(self, first_name: str) -> tuple[list[Document], str | None]:
        """Return a page of documents from `first_name` on, and the next page's first name.

        That name is None on the last page.
        """
        table, prefix = self._place()
        start, end = prefix + document_suffix(first_name), prefix + bytes([ROW[0] + 1])
        found: list[Document] = []
        async for page in self._ring.scan(table, start, end, rows_max=_PAGE_ROWS):
            now_ms = self._ring.backend.now_ms()
            stored = (document_in(raw, now_ms) for _, raw in page.rows)
            found += (document for document in stored if document.content)
            if page.resume is not None and len(found) > 1:
                return found[:-1], found[-1].name
        return found, None

    def _place(self) -> tuple[Table, bytes]:
        definition = TableDefinition(_COLUMNS, serial=True)
        table = self._ring.own_table(AWS, self._table_name, definition)
        key = self._partition.encode()
        return table, prefix_of(table.id, murmur3_token(key), key)

    async def _run(self, request: _Request) -> bytes:
        table, prefix = self._place()
        payload, writes = msgspec.msgpack.encode(request), request.new is not None
        suffixes = (document_suffix(request.name),)
        program = Program(Language.AWS_DOCUMENT, prefix, suffixes, payload, writes)
        return await self._ring.run(table, program)


@must_go_on  # Queues and topics are created and deleted like tables.
def evaluate(payload: bytes, rows: Mapping[bytes, bytes], moment: Moment) -> Outcome:
    """Evaluate a program; see `anel.programs.program.Evaluator`."""
    name, new, expected_version = msgspec.msgpack.decode(payload, type=_Request)
    suffix = document_suffix(name)
    old = document_in(rows[suffix], moment.now_ms, name)
    if new is None:
        return Outcome(msgspec.msgpack.encode(old))
    if new.version <= old.version or expected_version not in (None, old.version):
        return Outcome(b"")
    raw = document_row(new, moment.timestamp, moment.now_ms)
    return Outcome(b"stored", ((suffix, raw),))


def document_row(document: Document, timestamp: int, now_ms: int = 0) -> bytes:
    value = msgspec.msgpack.encode(document)
    if document.content:
        return row.encode([row.cell(_CELL, value, timestamp)])
    return row.encode([row.expiring_cell(_CELL, value, timestamp, now_ms + _DELETED_KEPT_MS)])


def document_suffix(name: str) -> bytes:
    return ROW + BLOB.sort_key(b"n" + name.encode())


def document_in(raw: bytes, now_ms: int, name: str = "") -> Document:
    """Decode a raw row; one that is missing gives an empty document of version 0."""
    cell = row.live(row.decode(raw), now_ms).cells.get((_CELL, b""))
    if cell is None:
        return Document(name, 0, b"")
    return msgspec.msgpack.decode(cell.value, type=Document)
