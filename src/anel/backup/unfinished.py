"""The restores that have begun in a ring and not ended, and what a backup omits because of them.

Source: CORRECTNESS 28; docs/design/backups.md#restoring-objects.
"""

from collections.abc import Callable, Iterable
from functools import partial
from typing import NamedTuple

import msgspec

from anel.backup.runs import KEY, RUNS, Run, TableClaim
from anel.data.mutation import ROW
from anel.data.schema.keyspace import CLAIM_OPTION
from anel.data.schema.schema import RESTORES, Schema, Table
from anel.doors.kit.backups.rows import note_in, partition_prefix
from anel.doors.kit.changes.tables import own_name
from anel.errors import CorruptData
from anel.programs.rows import pages
from anel.storage.store import Record, Store

TABLE = "table"
_NAMES_SHOWN = 5
_UNRECORDED = "some tables"  # What a restore is for, if only its claims are known.


class Omitted(NamedTuple):
    """A claimed object: `TABLE` or a `Kind.noun`, and its name."""

    noun: str
    name: str


class Unfinished(msgspec.Struct):
    """A restore that has not ended. It is stored in backups, so never rename a field.

    Attributes:
        id, what, backup: As in its `Run`.
        omitted: What it has claimed.
    """

    id: str
    what: str
    backup: str = ""
    omitted: list[Omitted] = []

    def omitted_text(self) -> str:
        text = ", ".join(f"{noun} {name}" for noun, name in self.omitted[:_NAMES_SHOWN])
        more = len(self.omitted) - _NAMES_SHOWN
        return f"{text} and {more:,} more" if more > 0 else text

    def warning(self) -> str:
        """Say what this means for a backup that was taken meanwhile."""
        lacks = f"omits {self.omitted_text()}" if self.omitted else "may lack some of that"
        return f"the restore of {self.what} was unfinished, so the backup {lacks}"


def runs_of(schema: Schema, records: Callable[[bytes, bytes], Iterable[Record]]) -> list[Run]:
    """Return the runs in a store, which `records` reads from one key up to another."""
    if (table := schema.table(RESTORES, RUNS)) is None:
        return []
    start = table.id + partition_prefix(KEY) + ROW
    return list(filter(None, (note_in(raw, Run) for _, raw in records(start, start + b"\xff"))))


def runs_in(store: Store, schema: Schema) -> list[Run]:
    """Return the runs that a node's own replica has, if it has one."""
    try:
        return runs_of(schema, lambda start, end: pages(store.page, start, end, False))
    except CorruptData:  # The status must still work, and it reports the damage.
        return []


def claimed_tables(schema: Schema) -> list[Table]:
    found = (
        schema.table(keyspace, name)
        for keyspace, state in schema.states.items()
        for name, table in state.tables.items()
        if CLAIM_OPTION in table.options  # It is cheaper not to build the others.
    )
    return [table for table in found if table is not None and table.claim]


def unfinished_in(runs: Iterable[Run], schema: Schema) -> list[Unfinished]:
    """Describe some runs, and any other restore that holds a table."""
    found = [
        Unfinished(
            run.id, run.what, run.backup, [Omitted(*run.claimed[:2])] if run.claimed else []
        )
        for run in runs
    ]
    found += (
        Unfinished(
            TableClaim.of(table.claim).run, _UNRECORDED, "", [Omitted(TABLE, own_name(table))]
        )
        for table in claimed_tables(schema)
    )
    return united(found)


def united(found: Iterable[Unfinished]) -> list[Unfinished]:
    """Merge what several sources say about the same restores."""
    by_id: dict[str, Unfinished] = {}
    for each in sorted(found, key=lambda each: each.what == _UNRECORDED):
        known = by_id.setdefault(each.id, Unfinished(each.id, each.what, each.backup, []))
        known.omitted = list(dict.fromkeys([*known.omitted, *each.omitted]))
    return list(by_id.values())


def unfinished_of(manifests: Iterable[dict[str, object]]) -> list[Unfinished]:
    """Return the restores that the manifests of a backup's nodes name."""
    listed = partial(msgspec.convert, type=list[Unfinished])
    return united(one for each in manifests for one in listed(each.get("unfinished", [])))
