"""The course of a run: serve, upgrade, serve, drain, read back, and check the ring."""

import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

from anel import __version__
from tests.deployment.hour import journal
from tests.deployment.hour.deployment import Deployment
from tests.deployment.hour.programs import start_loads
from tests.deployment.hour.report import Report
from tests.deployment.hour.timeline import Timeline
from tests.deployment.hour.validator import Validator
from tests.deployment.hour.watcher import Watcher
from tests.process.kit.waiting import HANG_SECONDS, wait_until

# Shares of the run: before the upgrade, and between backups.
OLD_SHARE, BACKUP_SHARE = 1 / 6, 1 / 8
BACKUP_INTERVAL_S_MIN = 40  # Or a short run would do little but back up.
NEW_S_MIN = 60  # Even a short run serves the new release for long enough to back it up.
STATUS_S = 15  # As often as Prometheus usually asks.


def play(folder, seconds):
    """Make a whole run, and return its faults."""
    with ExitStack() as stack:
        interval_s = max(BACKUP_INTERVAL_S_MIN, int(seconds * BACKUP_SHARE))
        deployment = Deployment(folder, interval_s, stack)
        loads, restart_worker = start_loads(folder, deployment.access, stack)
        wait_until(lambda: _have_all_reached("ready", folder, loads))
        return Run(folder, deployment, loads, restart_worker).play(seconds)


def _check_alive(folder, loads):
    for name, process in loads.items():
        assert process.poll() is None, f"{name} has exited: see {folder / name / 'log'}"


def _have_all_reached(stage, folder, loads):
    _check_alive(folder, loads)
    return all((folder / name / stage).exists() for name in loads)


class Run:
    def __init__(self, folder, deployment, loads, restart_worker):
        self._folder, self._deployment, self._loads = folder, deployment, loads
        self._restart_worker = restart_worker
        self._journal = folder / "journal"
        self._journal.touch()
        (old_release,) = deployment.releases()
        assert old_release != __version__, f"the ring already runs {old_release}"
        self._timeline = Timeline(time.time())
        self._report = Report(self._timeline, old_release, __version__)
        self._validator = Validator(self._timeline, self._report.fault)

    def play(self, seconds):
        watcher = Watcher(self._journal, self._deployment, self._validator, self._report)
        with ThreadPoolExecutor(1) as thread:
            watching = thread.submit(watcher.watch)
            try:
                self._serve_and_upgrade(seconds, watching)
                stopped = time.time()
                self._note_failure_of(self._read_back)
                self._note_failure_of(self._deployment.check_every_port)
                self._note_failure_of(self._check_backups)
                self._note_failure_of(self._check_status)
            finally:
                watcher.stop()
            watching.result()
        self._validator.conclude(stopped)
        self._report.close(self._validator)
        return self._validator.faults

    def _serve_and_upgrade(self, seconds, watching):
        self._report.say("starting the loads")
        (self._folder / "start").touch()
        self._serve(seconds * OLD_SHARE, watching)
        self._report.say("taking a backup, and checking the settings")
        self._deployment.prepare_upgrade()
        self._timeline.begin_stop(time.time())
        self._report.say("stopping all nodes, and starting them with the new release")
        self._deployment.upgrade()
        self._restart_worker()  # As the manual says, since it may have exited during the stop.
        self._timeline.end_stop(time.time())
        self._report.say("all nodes are up and in sync")
        self._serve(max(NEW_S_MIN, self._timeline.began + seconds - time.time()), watching)

    def _serve(self, seconds, watching):
        end = time.time() + seconds
        while (left_s := end - time.time()) > 0:
            time.sleep(min(left_s, STATUS_S))
            if watching.done():
                raise watching.exception()
            _check_alive(self._folder, self._loads)
            try:
                troubles = list(self._deployment.troubles())
            except OSError as error:
                troubles = [f"a node gives no status: {error}"]
            for trouble in troubles:
                journal.append(self._journal, "nodes", "error", trouble)

    def _note_failure_of(self, check):
        try:
            check()
        except AssertionError as failure:
            journal.append(self._journal, "closing checks", "wrong", failure)

    def _read_back(self):
        self._report.say("draining the queues")
        (self._folder / "stop").touch()
        wait_until(
            lambda: _have_all_reached("drained", self._folder, self._loads),
            within_ms=HANG_SECONDS * 1000,
        )
        wait_until(lambda: not self._validator.pending)
        self._report.say("reading back every acknowledged write")
        (self._folder / "read").touch()
        codes = {name: process.wait(HANG_SECONDS) for name, process in self._loads.items()}
        assert not any(codes.values()), f"the loads exited with {codes}: see their logs"

    def _check_backups(self):
        recently = time.time() - 2 * self._deployment.backup_interval_s
        since = max(recently, self._timeline.stop_began)
        self._report.say(f"backup {self._deployment.check_newest_backup(since).strip()}")

    def _check_status(self):
        print(f"\n{self._deployment.check_status().rstrip()}")
