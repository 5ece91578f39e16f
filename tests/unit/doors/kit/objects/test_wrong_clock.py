"""Steps of a node's clock delete neither an upload nor its parts."""

from functools import partial

import pytest

from anel.doors.kit.objects.records import DAY_MS, Metadata, Rule
from anel.doors.kit.objects.rows import versions_in_use
from anel.doors.kit.parts.sweeper import Sweeper
from anel.errors import AnelError
from anel.files.rows import PARTS
from anel.limits import FILE_SWEEP_PERIOD_MS
from anel.runtime.host.clock_steps import ClockSteps
from tests.unit.doors.kit.objects.site import Site
from tests.unit.doors.kit.objects.test_sweeping import live_rows

HOUR_US = 3_600_000_000


def parts_of_an_upload(first_hours, *later_hours):
    """Store a part and commit it later, while the clock is off by each of some hours in turn."""
    site = Site(1)
    store, env = site.store, site.ring.node(0).env
    site.bucket("b")
    steps = ClockSteps(lambda: 1000 * env.wall_us(), env.now_ns)
    in_use = partial(versions_in_use, store.parts)
    sweeper = Sweeper(store.parts, in_use, is_clock_in_doubt=steps.is_in_doubt)
    sweeper.start()
    env.skew_us = first_hours * HOUR_US
    content = site.run(store.write(b"data"))
    for hours in later_hours:
        env.skew_us = hours * HOUR_US
        sweeper.request_sweep()
        site.wait(FILE_SWEEP_PERIOD_MS // 4)
    site.run(store.put("b", "key", content, "etag"))
    return live_rows(site, PARTS)


@pytest.mark.parametrize("hours", [(0, 1, 0), (0, -1, 0), (1, 0), (0, 1, 2, 0)], ids=str)
def test_an_upload_keeps_its_parts(hours):
    assert parts_of_an_upload(*hours) == 1


@pytest.mark.parametrize("hours", [(0, 1), (-1, 0)], ids=str)
def test_an_upload_is_refused_if_a_step_has_ended_its_lease(hours):
    with pytest.raises(AnelError, match="nothing was done"):
        parts_of_an_upload(*hours)


def test_a_sweeper_that_trusts_the_steps_is_caught(monkeypatch):
    monkeypatch.setattr(ClockSteps, "is_in_doubt", lambda _: False)
    assert parts_of_an_upload(0, 1, 2, 0) == 0


def test_no_rule_aborts_a_new_upload_that_began_at_a_node_which_was_behind():
    site = Site()
    store, env = site.store, site.ring.node(0).env
    site.bucket("b")
    env.skew_us = -72 * HOUR_US
    env.set_timer(100, partial(setattr, env, "skew_us", 0))
    upload = site.run(store.create_upload("b", "key", Metadata()))
    site.put_part("b", upload, 1, b"data")
    site.run(store.configure("b", "lifecycle", b"", rules=[Rule(abort_after_ms=DAY_MS)]))
    site.wait(2_000)
    assert [each.id for each in site.run(store.list_uploads("b")).entries] == [upload.id]
