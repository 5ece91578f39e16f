"""The restores that have begun in a ring and not ended, as rows of `anel_restores.runs`.

The ring keeps them, so that any machine can resume a restore, and `anel status` can show it.
"""

from typing import NamedTuple

import msgspec

from anel.backup.restoring.link import Link
from anel.data.mutation import ROW
from anel.data.schema.schema import RESTORES, Schema
from anel.data.schema.schema_state import Column, TableDefinition
from anel.doors.kit.backups.objects import Row
from anel.doors.kit.backups.rows import note_in, note_row, partition_prefix
from anel.programs.claims import claim_row
from anel.programs.rows import pages
from anel.storage.store import Store

RUNS = "runs"
DEFINITION = TableDefinition(
    (Column("key", "blob", "partition"), Column("run", "blob", "clustering")), serial=True
)
_TABLE, _KEY = f"{RESTORES}.{RUNS}", b"runs"  # On disk: never change.


class Claimed(NamedTuple):
    """The object that a restore has claimed last, and the place of that claim."""

    noun: str
    name: str
    key: bytes
    suffix: bytes


class Run(msgspec.Struct):
    """The progress of one restore. It is on disk, so never rename a field.

    Attributes:
        id: Follows from the backup and from what was selected of it.
        what: That selection, in words.
        is_exact: See `Reader.is_exact`.
        lives: By table, an id that changes when the table is emptied.
        cursors: By table, the key of the last row written, or None if the table is done.
    """

    id: str
    taken_at: str
    what: str
    began_ms: int
    active_ms: int = 0
    is_exact: bool = False
    lives: dict[str, str] = {}
    cursors: dict[str, bytes | None] = {}
    claimed: Claimed | None = None


class Journal:
    """Keeps the progress of restores in the ring."""

    def __init__(self, link: Link) -> None:
        self._link = link
        self._rows: dict[str, bytes] = {}  # As they were last seen.

    def load(self, id_: str) -> Run | None:
        (raw,) = self._link.get([(_TABLE, partition_prefix(_KEY) + claim_row(id_.encode()))])
        return note_in(raw, Run)

    def save(self, run: Run) -> None:
        self._write(run.id, note_row(run))

    def end(self, id_: str) -> None:
        self._write(id_, b"")

    def _write(self, id_: str, raw: bytes) -> None:
        suffix = claim_row(id_.encode())
        while True:  # A try fails only if another one has succeeded.
            seen = Row(_TABLE, _KEY, suffix, self._rows.get(id_, b""))
            result = self._link.swap_one([seen], [(suffix, raw)])
            (self._rows[id_],) = result.rows
            if result.is_done:
                return


def runs_in(store: Store, schema: Schema) -> list[Run]:
    """Return the unfinished restores that a node's own replica has, if it has one."""
    if (table := schema.table(RESTORES, RUNS)) is None:
        return []
    rows = table.id + partition_prefix(_KEY) + ROW
    found = (note_in(raw, Run) for _, raw in pages(store.page, rows, rows + b"\xff", False))
    return list(filter(None, found))
