"""Under test: interrupted restores leave every object and table whole, and their reports are true.

`python -m tools.soak restores --seeds 300` plays many more.
"""

from collections import Counter
from functools import partial
from hashlib import sha256

import pytest

from anel.backup.node import restore_service
from anel.backup.reading import copies
from anel.backup.restoring import claims, plain_rows, tables
from anel.backup.restoring.plan import Plan
from anel.data import row
from anel.doors.kit.backups.objects import Attempt
from anel.doors.kit.backups.restore_orders import Begun
from anel.programs import claims as swaps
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


def revive_every_column(table, wanted, present, now_ms):
    stamp = max(row.stamp_of(each) + 1 for each in (wanted, present) if each)
    is_back = plain_rows.shortfall(table, wanted, present, now_ms) is None
    return b"" if is_back else row.restamp(wanted, stamp)


# Each with the first seed that is known to notice it, and what is replaced.
BUGS = {
    "another backup resumes at the cursor": (
        42,
        Plan,
        "id",
        property(lambda plan: sha256(plan.what.encode()).hexdigest()),
    ),
    "a swap ignores its claim": (3, swaps, "_is_unchanged", lambda *_: True),
    "a merged topic keeps its id": (3, claims, "Attempt", keep_every_id),
    "a table is not claimed": (
        7,
        restore_service,
        "Begun",
        partial(Begun, claims_tables=False),
    ),
    "a backup keeps a claimed table": (7, copies, "claimed_tables", lambda _: []),
    "a hidden row counts as written": (6, tables.PlainCopy, "_merge", count_what_is_sent),
    "an undelete overwrites a live cell": (6, plain_rows, "revival", revive_every_column),
    "a covered row is sent without its tombstone": (6, plain_rows, "uncovered", iter),
}


@pytest.mark.parametrize("bug", BUGS)
def test_the_storms_notice_a_planted_bug(bug, monkeypatch):
    first, *planted = BUGS[bug]
    backups(), table_restore_storm.backups()  # They are made without the bug.
    monkeypatch.setattr(*planted)
    assert any(restore_storm(seed).run().complaints for seed in range(first, 300))
