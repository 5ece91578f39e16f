"""Expiring hash fields keep their promises while clocks differ, and planted bugs are caught.

`python -m tools.soak fields --seeds 200` plays more storms.
"""

from collections import Counter

import pytest

from anel.doors.resp.programs import fetching
from anel.doors.resp.programs.types import deadlines
from anel.raft.member import GroupHost
from tests.simulation.seeds import seeds
from tests.simulation.storms.field_storm import field_storm


def test_storms_keep_every_promise():
    counts = Counter()
    for seed in seeds(5):
        verdict = field_storm(seed).run()
        assert verdict.complaints == [], seed
        counts.update(verdict.counts)
    assert counts["seen expired"] > 20
    assert counts["locks"] > 10


def a_new_leader_trusts_its_clock(patch):
    known = GroupHost.last_handover
    patch.setattr(GroupHost, "last_handover", lambda host: known(host)._replace(lag_ms=0))


def writes_do_not_wait_for_other_clocks(patch):
    patch.setattr(deadlines, "CLOCK_DRIFT_MS_MAX", 0)


def transactions_ignore_the_leaders_clock(patch):
    patch.setattr(fetching, "field_expiries_of", lambda _: None)


@pytest.mark.parametrize(
    ("plant", "complaint"),
    [
        (a_new_leader_trusts_its_clock, "has returned"),
        (writes_do_not_wait_for_other_clocks, "two clients hold"),
        (transactions_ignore_the_leaders_clock, "has returned"),
    ],
)
def test_storms_catch_a_planted_bug(monkeypatch, plant, complaint):
    plant(monkeypatch)
    assert any(complaint in str(field_storm(seed).run().complaints) for seed in range(60))
