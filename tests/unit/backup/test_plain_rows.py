"""What a backup's row of a plain table lacks in the ring, and what brings it back."""

import pytest

from anel.backup.restoring.left_out import DELETED, OTHER_ROW
from anel.backup.restoring.plain_rows import hinted, revival, shortfall
from anel.data import row
from anel.data.row import Entry, Kind, cell, liveness, row_deletion, tombstone
from anel.repair.hint_store import FORMAT, PREFIX
from tests.unit.backup.test_backup_set import PLAIN, Kept, made, node_id, put

NOW_MS = 5
WANTED = [liveness(10), cell(b"a", b"1", 10), cell(b"set", b"", 10, b"x")]
CLEARED = Entry(Kind.COLLECTION_DELETION, b"set", b"", 20, issued=20)
RINGS = {
    "a deleted row": ([*WANTED, row_deletion(20, 20)], DELETED),
    "a deleted cell": ([WANTED[0], tombstone(b"a", 20, 20), WANTED[2]], DELETED),
    "an expired cell": ([WANTED[0], row.expiring_cell(b"a", b"2", 20, 1), WANTED[2]], DELETED),
    "a cleared collection": ([*WANTED, CLEARED], DELETED),
    "a replaced collection": ([*WANTED, CLEARED, cell(b"set", b"", 21, b"y")], OTHER_ROW),
    "a newer value": ([WANTED[0], cell(b"a", b"2", 20), WANTED[2]], OTHER_ROW),
    "an older value": ([cell(b"a", b"2", 5)], DELETED),
    "the same row": (WANTED, None),
}


def values(raw):
    return {slot: each.value for slot, each in row.live(row.decode(raw), NOW_MS).cells.items()}


def undeleted(present):
    return row.merge(present, revival(PLAIN, row.encode(WANTED), present, NOW_MS))


@pytest.mark.parametrize("case", RINGS)
def test_undeleting_fills_only_empty_columns_before_and_after_a_purge(case):
    entries, reason = RINGS[case]
    present = row.encode(entries)
    purged = row.encode(row.live_entries(row.decode(present), NOW_MS))
    assert shortfall(PLAIN, row.encode(WANTED), present, NOW_MS) == reason
    taken = {name for name, _ in values(present)}
    missing = {
        at: each for at, each in values(row.encode(WANTED)).items() if at[0] not in taken
    }
    assert values(undeleted(present)) == values(undeleted(purged)) == values(present) | missing


def test_a_revived_cell_loses_to_a_write_that_was_not_visible_yet():
    revived = undeleted(row.encode([*WANTED, row_deletion(20, 20)]))
    assert values(row.merge(revived, row.encode([cell(b"a", b"0", 22)])))[b"a", b""] == b"0"


def test_nothing_passes_a_deletion_with_the_greatest_timestamp():
    present = row.encode([row_deletion(row.BIAS - 1, 20)])
    assert revival(PLAIN, row.encode(WANTED), present, NOW_MS) == b""


def test_only_hints_that_no_copy_has_are_written(tmp_path):
    stored = put(PLAIN, b"a", b"old", 1)
    writes = [stored, put(PLAIN, b"a", b"new", 2), put(PLAIN, b"b", b"only", 2)]
    hints = [
        (PREFIX + node_id(2) + bytes(16) + bytes((number,)), bytes((FORMAT,)) + each)
        for number, each in enumerate(writes)
    ]
    found = made(tmp_path, Kept([stored], hints))
    (records,) = hinted(found, ["shop.plain"]).values()
    found.close()
    assert sorted(values(raw)[b"v", b""] for _, raw in records) == [b"new", b"only"]
