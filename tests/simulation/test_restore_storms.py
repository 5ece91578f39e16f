"""Under test: restores that are interrupted and overtaken leave every object whole.

`python -m tools.soak restores --seeds 300` plays many more.
"""

import pytest

from anel.backup.restoring import claims
from anel.backup.restoring.restore import Plan
from anel.doors.kit.backups.objects import Attempt
from anel.programs import claims as swaps
from tests.simulation.storms.restore_storm import backups, restore_storm

pytestmark = pytest.mark.sim


@pytest.mark.parametrize("seed", range(4))
def test_every_object_is_one_historys_and_goes_on_working(seed):
    assert restore_storm(seed).run().complaints == []


def keep_every_id(stamp, _):
    return Attempt(stamp, is_exact=True)


# Each with the first seed that is known to notice it, and what is replaced.
BUGS = {
    "another backup resumes at the cursor": (9, Plan, "id", property(lambda plan: plan.what)),
    "a swap ignores its claim": (15, swaps, "_is_unchanged", lambda *_: True),
    "a merged topic keeps its id": (1, claims, "Attempt", keep_every_id),
}


@pytest.mark.parametrize("bug", BUGS)
def test_the_storms_notice_a_bug_in_claims(bug, monkeypatch):
    first, *planted = BUGS[bug]
    backups()  # They are made without the bug.
    monkeypatch.setattr(*planted)
    assert any(restore_storm(seed).run().complaints for seed in range(first, 300))
