"""A mended part has its reference's timestamp, and is written only while that reference lasts."""

from collections import defaultdict
from types import SimpleNamespace

import pytest

from anel.backup.restoring.mending import mend_part
from anel.data import row
from anel.doors.kafka.logs.commands import Part, PartName
from anel.doors.kafka.logs.parts import place_of
from anel.doors.kafka.references import LOG_PART_TABLE
from anel.doors.kit.backups.objects import Row
from anel.doors.kit.backups.references import Reference
from anel.doors.kit.object_rows import object_row
from anel.doors.kit.objects.references import OBJECT_PARTS
from anel.files.rows import ONLY_ROW, cells_of, written

STAMP, ORIGIN = 77, Row("origins", b"key", b"suffix")
LOGGED = Part(0, 0, 1, 1, 0, 0, [], 0, PartName(3, STAMP))
KINDS = {
    "object": (Row(OBJECT_PARTS.name, b"part", ONLY_ROW), written({b"part": b"part"}, STAMP)),
    "log": (Row(LOG_PART_TABLE.name, *place_of(ORIGIN.key, LOGGED.name)), object_row(LOGGED)),
}


def mended(place, origin, *, takes_writes=True):
    """Return the outcome, and the row that a ring with one row in each table then has."""
    rows = defaultdict(bytes, {ORIGIN.table: origin})
    link = SimpleNamespace(
        get=lambda wanted: (rows[table] for table, _ in wanted),
        put=lambda table, records: takes_writes and rows.update({table: records[0][1]}),
    )
    is_mended = mend_part(link, Reference("", place, b"", ORIGIN), written({b"data": b"x"}, 1))
    return is_mended, rows[place.table]


@pytest.mark.parametrize(("place", "origin"), KINDS.values(), ids=KINDS)
def test_a_part_is_written_as_of_its_reference_and_read_back(place, origin):
    is_mended, raw = mended(place, origin)
    assert (is_mended, row.stamp_of(raw)) == (True, STAMP)
    assert mended(place, b"") == (True, b"")
    assert mended(place, origin, takes_writes=False) == (False, b"")


def test_a_part_of_a_restored_log_is_newer_than_its_deletion_before_the_restore():
    place, origin = KINDS["log"]
    deletion = row.encode([row.row_deletion(STAMP + 1, STAMP + 1)])
    _, raw = mended(place, row.restamp(origin, STAMP + 2))
    assert cells_of(row.merge(deletion, raw), 0) == {b"data": b"x"}
