"""Lowers the timestamps that a wrong clock has left in a backup's plain rows.

Such timestamps lie in the future. In a ring that does not share this *lead*, the restored rows would
win against every write until the clocks had caught up.

Nor could such a ring purge if it adopted the lead. The original table keeps its timestamps, and so
do tables that were created or restored at a later one. Unlike the ring's present lead, these facts
do not change, so a repeated restore undoes no write. Ids would not do, because a new ring can have
the same ones.

Source: docs/design/write-and-read.md#clock-steps.
"""

from anel.backup.restoring.plain_rows import could_hide
from anel.data import row
from anel.data.mutation import FIRST_ROW_KIND, decode_deletion, encode_deletion
from anel.data.row import Kind
from anel.data.schema.keyspace import CLAIM_OPTION
from anel.data.schema.schema import OWNERS, Schema, Table
from anel.data.schema.schema_state import Stamp
from anel.data.timestamp import CEILING_STEP_US
from anel.doors.kit.backups.rows import partition_of
from anel.storage.store import Record

_DELETIONS = (Kind.ROW_DELETION, Kind.COLLECTION_DELETION)


def must_lower(table: Table, lead: range, backup: Schema, ring: Schema) -> bool:
    """Return whether the ring's table of that name does not share a backup's lead.

    The answer does not depend on the present time. Otherwise a repeated restore could bring the
    original timestamps after all, and undo the writes that followed the first one.
    """
    if table.is_serial or table.keyspace in OWNERS:
        return False
    origin = _origin(table, ring)
    # In a table of the original ring, older values from the lead would win against lowered ones.
    if origin is None or origin == _origin(table, backup):
        return False
    # Clients' writes are later than the origin. The lead ends at a ceiling, which is up to one step
    # above its last timestamp.
    return origin.at < lead[-1] - CEILING_STEP_US


def _origin(table: Table, schema: Schema) -> Stamp | None:
    """Return when a client created a table or a restore filled it, or None if it is gone."""
    if schema.table(table.keyspace, table.name) is None:
        return None
    state = schema.states[table.keyspace].tables[table.name]
    # A restore copies the stamp of the creation, but its claim has one of this ring.
    if CLAIM_OPTION in state.options:
        return state.options[CLAIM_OPTION][0]
    assert state.creation is not None
    return state.creation[0]


def without_lead(table: Table, record: Record, lead: range) -> Record:
    """Lower a record's timestamps within `lead` to its start, and keep what a client reads.

    The record must be `uncovered`. What its own deletions cover is dropped too, so it is enough that
    cells stay above deletions.
    """
    key, raw = record
    if key[len(partition_of(key))] < FIRST_ROW_KIND:
        deletion = decode_deletion(raw)
        if deletion.timestamp in lead:
            deletion = deletion._replace(timestamp=lead.start)
        return key, encode_deletion(deletion)

    entries = row.decode(raw)
    deletions = [entry for entry in entries if entry.kind in _DELETIONS]
    kept = []
    for entry in entries:
        is_cell = entry.kind not in _DELETIONS
        if is_cell and any(_hides(deletion, entry) for deletion in deletions):
            continue
        if entry.timestamp in lead and not _was_dropped_since(table, entry.name, lead.start):
            kept.append(entry._replace(timestamp=lead.start + 1 if is_cell else lead.start))
        else:
            kept.append(entry)
    return key, row.encode(kept)


def _hides(deletion: row.Entry, cell: row.Entry) -> bool:
    return could_hide(deletion, cell) and deletion.timestamp >= cell.timestamp


def _was_dropped_since(table: Table, column: bytes, since_us: int) -> bool:
    """Return whether a column's drop would void lowered cells, although it was added again."""
    dropped = table.dropped.get(column.decode("utf-8", "replace"))
    return dropped is not None and dropped.dropped_at >= since_us
