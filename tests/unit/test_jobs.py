"""A job records its runs, survives expected errors, and stops for good."""

import errno
from functools import partial

import pytest

from anel.data.consistency import ConsistencyLevel
from anel.errors import DiskFailed, Unavailable
from anel.flow import pause
from anel.jobs import Job, Jobs
from tests.kit.ring import WholeRing


class Chore(Job):
    def __init__(self, env):
        super().__init__("do chores", env)
        self.env, self.error = env, None

    def start(self):
        self.every(1_000, self.work)

    async def work(self):
        await pause(self.env, 250)
        if self.error:
            raise self.error


@pytest.fixture
def ring():
    return WholeRing(1, rows=0, replication=1)


@pytest.fixture
def chore(ring):
    return Chore(ring.node(0).env)


def test_failures_are_a_warning_from_the_third_until_a_run_succeeds(ring, chore, caplog):
    chore.start()
    chore.error = DiskFailed("no room")
    for failures, is_warned in ((2, False), (3, True)):
        assert ring.world.run(
            10_000, partial(lambda count: chore.failed_runs == count, failures)
        )
        assert chore.keeps_failing == is_warned
    assert caplog.messages.count("could not do chores: S3: no room") == 1
    chore.error = None
    assert ring.world.run(10_000, lambda: chore.runs == 4)
    assert (chore.keeps_failing, chore.last_error) == (False, "S3: no room")
    assert chore.spent_ns == pytest.approx(1e9, rel=0.01)


@pytest.mark.parametrize("is_self_paced", [False, True])
def test_a_job_goes_on_after_an_error_of_the_system(ring, chore, is_self_paced):
    chore.error = OSError(errno.EMFILE, "Too many open files")
    if is_self_paced:
        chore.drive(chore.work)
    else:
        chore.start()
    assert ring.world.run(10_000, lambda: chore.keeps_failing)
    assert "Too many open files" in chore.last_error


def test_a_spawned_run_counts_as_running_before_its_first_step(ring, chore):
    chore.error, ended = OSError(errno.EIO, "Input/output error"), []
    chore.spawn(chore.work, lambda: ended.append(chore.is_running))
    assert chore.is_running  # Or a second check in this turn would spawn another.
    assert ring.world.run(10_000, lambda: ended)
    assert (ended, chore.failed_runs) == ([False], 1)
    chore.spawn(chore.work)
    chore.stop()
    assert not chore.is_running


def test_a_bug_in_a_job_is_not_swallowed(ring, chore):
    chore.start()
    chore.error = ZeroDivisionError()
    with pytest.raises(ZeroDivisionError):
        ring.world.run(2_000)


def test_a_job_that_survives_bugs_reports_them(ring, chore):
    chore.survives_bugs, chore.error = True, ZeroDivisionError("a secret")
    ring.node(0).jobs.start(chore)
    with pytest.raises(ZeroDivisionError):  # A simulation still fails.
        ring.world.run(2_000)
    chore.env.report_bug = lambda _: None
    assert ring.world.run(10_000, lambda: chore.keeps_failing)
    assert chore.last_error.startswith("internal error (ZeroDivisionError), whose traceback")


def test_the_table_stops_timers_and_runs(ring, chore):
    jobs, checks = Jobs(), []
    jobs.start(chore)
    chore.poll(100, lambda: checks.append(True))
    assert ring.world.run(10_000, lambda: chore.is_running)
    jobs.stop()
    before = chore.runs, len(checks)
    ring.world.run(5_000)
    assert (chore.runs, len(checks), chore.is_running) == (*before, False)


@pytest.mark.parametrize(
    ("error", "stays"),
    [(Unavailable(ConsistencyLevel.QUORUM, 2, 1), False), (DiskFailed("no"), True)],
)
def test_a_warning_for_lack_of_nodes_ends_when_one_returns(error, stays):
    ring = WholeRing(2, rows=0, replication=2)
    ring.node(0).jobs.add(chore := Chore(ring.node(0).env))
    for _ in range(3):
        chore.fail(error)
    assert chore.keeps_failing
    for callback in ring.node(0).membership.when_up:
        callback(ring.node(1).settings.node)
    assert chore.keeps_failing == stays
