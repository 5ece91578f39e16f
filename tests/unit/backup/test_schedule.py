"""A ring takes one backup in each interval, whichever of its nodes are alive."""

import os
import sys
from functools import partial

import pytest

from anel.backup.node import job
from anel.backup.node.schedule import META, Schedule
from anel.config import Backup, check
from anel.doors.kit.backups.backup_orders import GoodBackup, HeldCount, backup_text
from anel.doors.kit.backups.held import HeldFor
from anel.errors import ConfigurationError
from anel.system import IS_LINUX
from tests.kit.ring import WholeRing
from tests.process.kit.waiting import wait_until

SETTINGS = Backup("s3://bucket/ring", interval_s=20)
TAKES_S = 2


class Job:
    def __init__(self, site, index):
        self._site, self._index = site, index
        self._begun_s = site.now_s(index)
        site.tries.append(index)

    def outcome(self):
        is_endless = self._index in self._site.endless
        if is_endless or self._site.now_s(self._index) < self._begun_s + TAKES_S:
            return None
        if self._index in self._site.failing:
            return "no access key"
        backup = GoodBackup(str(len(self._site.tries)), SETTINGS.target, self._begun_s)
        self._site.schedules[self._index].record(backup)
        return ""


class Site:
    """Three simulated nodes with a schedule; `tries` lists which node began each backup."""

    def __init__(self):
        self.ring = WholeRing(3).ring
        self.tries, self.failing, self.endless, self.schedules = [], set(), set(), {}
        for index in range(3):
            self.attach(index)

    def attach(self, index):
        node = self.ring.machines[index].node
        self.schedules[index] = Schedule(node, SETTINGS, partial(Job, self, index))

    def now_s(self, index):
        return self.ring.machines[index].node.env.wall_us() / 1e6

    def run(self, seconds):
        self.ring.world.run(1000 * seconds)


def test_one_node_takes_each_backup_and_another_after_its_death():
    site = Site()
    site.run(30)
    first, second = site.tries
    assert first == second
    assert {each.report().name for each in site.schedules.values()} == {"2"}
    site.ring.crash(first)
    site.run(20)
    assert len(site.tries) == 3
    assert site.tries[-1] != first
    site.ring.start(first)
    site.attach(first)
    site.run(10)
    assert len(site.tries) == 3
    assert site.schedules[first].report().name == "3"


def test_a_node_whose_disk_hangs_lets_another_take_the_backup():
    site = Site()
    site.run(10)
    (first,) = site.tries
    site.ring.hang_disk(first)
    site.run(60)
    assert site.tries[-1] != first


def test_a_backup_that_hangs_with_its_nodes_disk_does_not_hold_up_the_schedule():
    site = Site()
    site.endless = {0, 1, 2}
    site.run(10)
    (first,) = site.tries
    site.endless = {first}
    site.ring.hang_disk(first)
    site.ring.machines[first].node.store.put_meta(META, b"")
    site.run(10)
    assert site.tries == [first], "the disk may only be busy"
    site.run(10)
    assert {each.report().name for each in site.schedules.values()} == {"2"}


def test_a_failure_is_reported_by_all_until_another_node_succeeds():
    site = Site()
    site.failing = {0, 1, 2}
    site.run(12)
    assert {backup_text(each.report()) for each in site.schedules.values()} == {
        "none yet in s3://bucket/ring; every 20 seconds; the latest try failed: no access key"
    }
    assert site.schedules[0].report().is_overdue
    site.failing = set(site.tries)
    site.run(22)
    assert len(site.tries) == len(set(site.tries)) == 2
    assert {
        (each.report().error, each.report().is_overdue) for each in site.schedules.values()
    } == {("", False)}


@pytest.mark.parametrize(("code", "outcome"), [(0, ""), (3, ""), (1, "the last line")])
def test_an_incomplete_backup_is_no_failed_attempt(monkeypatch, tmp_path, code, outcome):
    script = f"print('the last line'); raise SystemExit({code})"
    monkeypatch.setattr(job, "_command", lambda _: [sys.executable, "-S", "-c", script])
    attempt = job.BackupProcess(check({"backup": {"target": str(tmp_path)}}, {}))
    wait_until(lambda: attempt.outcome() is not None)
    assert attempt.outcome() == outcome


@pytest.mark.parametrize("letter", ["x", '"', "\x01", "\u00e9"])
def test_a_long_target_and_a_long_error_fit_into_gossip(monkeypatch, letter):
    target = os.path.abspath("/").ljust(999, letter)
    monkeypatch.setitem(globals(), "SETTINGS", Backup(target, interval_s=20))
    monkeypatch.setattr(Job, "outcome", lambda _: letter * 4_000)
    site = Site()
    site.run(1)
    held = tuple(HeldCount(reason, (1 << 20) - 1, (1 << 53) - 1) for reason in HeldFor)
    site.schedules[0].record(
        GoodBackup("1" * 64, target, site.now_s(0) - 60, held, (1 << 62) - 1, True, True, True)
    )
    site.schedules[0].record(GoodBackup("2", target + "2", site.now_s(0)))
    site.run(10)
    reports = [each.report() for each in site.schedules.values()]
    assert {(each.name, each.error[:9]) for each in reports} == {("1" * 64, letter * 9)}


@pytest.mark.parametrize(("target", "ahead_s"), [("/elsewhere", 0), (SETTINGS.target, 86_400)])
def test_a_backup_to_another_target_or_by_a_wrong_clock_puts_none_off(target, ahead_s):
    site = Site()
    site.schedules[0].record(GoodBackup("0", target, site.now_s(0) + ahead_s))
    site.run(5)
    assert len(site.tries) == 1


@pytest.mark.parametrize(
    ("settings", "said"),
    [
        ({"target": "backups"}, "absolute path"),
        ({"target": "s3://"}, "s3://BUCKET/PREFIX"),
        ({"target": "/backups", "endpoint_url": "http://127.0.0.1:1"}, "for a target in S3"),
        ({"target": "s3://b", "endpoint_url": "127.0.0.1:1"}, "a URL such as"),
        ({"interval_s": 0}, "backup.interval_s"),
        ({"keep": -1}, "backup.keep"),
        ({"target": "s3://b", "keep": 0, "keep_weekly": 4}, "keeps all backups"),
    ],
)
def test_a_wrong_schedule_is_refused(settings, said):
    with pytest.raises(ConfigurationError, match=said):
        check({"backup": settings}, {})


@pytest.mark.only_if(IS_LINUX, reason="only Linux has systemd")
def test_a_folder_in_the_private_tmp_of_a_unit_is_no_target(tmp_path, monkeypatch):
    (mounts := tmp_path / "mountinfo").write_text(
        "20 1 8:1 / / ro - ext4 /dev/sda1 rw\n"
        "21 20 8:1 /var/tmp/systemd-private-0a-anel.service-Xy/tmp /var/tmp rw - ext4 /dev/sda1 rw\n"
        "22 21 0:50 / /var/tmp/shared rw - nfs4 nas:/ rw\n"
    )
    monkeypatch.setattr("anel.system.files._MOUNTS", mounts)
    config = check({"backup": {"target": "/var/tmp/backups"}}, {})
    assert "is in the unit's PrivateTmp" in job.BackupProcess(config).outcome()
    assert not any(map(job._is_private_tmp, ["/var/tmp/shared/backups", "/var/tmpx", "/mnt"]))
