"""Under test: interrupted restores leave every object and table whole, and their reports are true.

`python -m tools.soak restores --seeds 300` plays many more.
"""

from collections import Counter

import pytest

from anel.backup.reading import copies
from anel.backup.restoring import claims, tables
from anel.doors.kit.backups.objects import Attempt
from tests.simulation.storms import table_restore_storm
from tests.simulation.storms.restore_storm import backups, restore_storm

pytestmark = pytest.mark.sim


@pytest.mark.parametrize("seed", range(8))
def test_every_object_is_one_historys_and_goes_on_working(seed):
    assert restore_storm(seed).run().complaints == []


def keep_every_id(stamp, _):
    return Attempt(stamp, is_exact=True)


def count_what_is_sent(copy, batch, live):
    copy._put(batch)
    return Counter(written=len(live))


# The seeds of the storms on one node, which are much cheaper; see `restore_storm`.
OBJECTS = [seed for seed in range(300) if seed % 8 in (1, 2, 3)]
TABLES = [seed for seed in range(300) if seed % 8 in (5, 6, 7)]
# Each with the seeds to search, and what is replaced.
BUGS = {
    "an object is published without its rows": (
        OBJECTS[:3],
        claims,
        "_append",
        lambda *_: None,
    ),
    "a table is released without its rows": (
        TABLES[:3],
        tables.TableCopy,
        "copy",
        lambda *_: None,
    ),
    "a merged topic keeps its id": (OBJECTS, claims, "Attempt", keep_every_id),
    "a backup keeps a claimed table": (TABLES, copies, "claimed_tables", lambda _: []),
    "a hidden row counts as written": (TABLES, tables.PlainCopy, "_merge", count_what_is_sent),
}


@pytest.mark.parametrize("bug", BUGS)
def test_the_storms_notice_a_planted_bug(bug, monkeypatch):
    seeds, *planted = BUGS[bug]
    backups(), table_restore_storm.backups()  # They are made without the bug.
    monkeypatch.setattr(*planted)
    assert any(restore_storm(seed).run().complaints for seed in seeds)
