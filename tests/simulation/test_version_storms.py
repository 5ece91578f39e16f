"""Versions keep their promises through storms and backups, and the storm catches planted bugs.

`python -m tools.soak versions --seeds 500` plays more.
"""

from collections import Counter

import pytest
from msgspec.structs import replace

from anel.doors.kit.objects import restored, rows
from anel.doors.kit.objects.history import Histories
from tests.process.kit.evidence import by_length
from tests.simulation.storms.version_storm import version_storm

pytestmark = pytest.mark.sim


def test_storms_keep_every_promise():
    counts = Counter()
    for seed in range(1, by_length(2, 40)):
        verdict = version_storm(seed).run()
        assert verdict.complaints == [], seed
        counts.update(verdict.counts)
    for event in ("markers", "versions deleted", "old versions read", "expired"):
        assert counts[event], event


def the_sweeper_sees_only_current_versions(patch, storm):
    versions_in = rows.versions_in

    def of_current(suffix, raw):
        reads = (each for history in storm.histories.values() for each in history.reads)
        noncurrent = (it for each in reads for it in each.seen if it.noncurrent_ms)
        is_old = any(suffix == rows.version_row(it.key, it.version_id) for it in noncurrent)
        return [] if is_old else versions_in(suffix, raw)

    patch.setattr(rows, "versions_in", of_current)


def a_write_frees_the_bytes_of_the_version_before_it(patch, _):
    add = Histories._add

    def freeing(shard, new):
        shard._give_up(shard._version(new.key))
        return add(shard, new)

    patch.setattr(Histories, "_add", freeing)


def no_older_version_becomes_current(patch, _):
    patch.setattr(Histories, "_noncurrent", lambda *_: [])


def a_restore_makes_every_version_current(patch, _):
    def fit(_reader, _shard, root, entry, _in_ring):
        return restored._listed(root, replace(entry, noncurrent_ms=None))

    patch.setattr(restored, "_fit", fit)


BUGS = [
    (the_sweeper_sees_only_current_versions, "has lost bytes"),
    (a_write_frees_the_bytes_of_the_version_before_it, "has lost bytes"),
    (no_older_version_becomes_current, "is missing"),
    (a_restore_makes_every_version_current, "restored: "),
]


@pytest.mark.parametrize(
    ("bug", "complaint"),
    BUGS,
    ids=lambda it: getattr(it, "__name__", ""),
)
def test_a_planted_bug_is_caught(bug, complaint):
    for seed in range(0, 12, 2):
        with pytest.MonkeyPatch.context() as patch:
            bug(patch, storm := version_storm(seed))
            if complaint in "\n".join(storm.run().complaints):
                return
    pytest.fail("no storm has caught it")
