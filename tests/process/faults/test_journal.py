"""Lone writes on real rings, which become durable in the journals (CORRECTNESS 5 and 6)."""

import subprocess
import threading
from contextlib import contextmanager

import pytest
import redis

from tests.acceptance.ring import Ring
from tests.process.kit.counting import client_of
from tests.process.kit.evidence import IS_LONG
from tests.process.kit.system_calls import WRITES, Trace
from tests.process.kit.waiting import HANG_SECONDS, wait_until


class LoneWrites:
    """One client that writes a new key after the other, until the first error."""

    def __init__(self, ring, node, prefix="key"):
        self.acknowledged = 0
        self._prefix = prefix
        self._client = client_of(ring.clients(node).address("resp"))
        self._is_over = threading.Event()
        self._thread = threading.Thread(target=self._write, daemon=True)

    def __enter__(self):
        self._thread.start()
        self.go_on()
        return self

    def __exit__(self, *_):
        self._is_over.set()
        self._thread.join(HANG_SECONDS)
        self._client.close()

    def go_on(self):
        wanted = self.acknowledged + 50
        wait_until(lambda: self.acknowledged >= wanted)

    def _write(self):
        try:
            while not self._is_over.is_set():
                self._client.set(f"{self._prefix}{self.acknowledged}", "written")
                self.acknowledged += 1
        except redis.RedisError:
            return

    def lost(self, ring, node, count=None):
        keys = [f"{self._prefix}{number}" for number in range(count or self.acknowledged)]
        with client_of(ring.clients(node).address("resp")) as client:
            return [
                key for key, value in zip(keys, client.mget(keys), strict=True) if not value
            ]


def live(ring, node):
    return ring.data / f"node{node}/store/live"


def set_aside(ring):
    return sorted(path.parts[-3] for path in ring.data.glob("node*/store/damaged-*"))


def leader_first(ring):
    """Return the nodes, beginning with the one that logs Redis's writes."""
    before = [ring.metric(node, "anel_group_entries_total") for node in ring.members]
    with LoneWrites(ring, 0, "probe"):
        pass
    logged = [ring.metric(node, "anel_group_entries_total") - before[node] for node in range(3)]
    return sorted(ring.members, key=lambda node: -logged[node])


def test_lone_writes_survive_kills_backups_twins_and_a_lost_journal(tmp_path):
    with Ring(tmp_path / "data", 3, has_roles=False) as ring:
        with LoneWrites(ring, 0) as writes:
            before_backup = writes.acknowledged
            ring.anel("backup", "--to", tmp_path / "backup")
            writes.go_on()
            before_twin = writes.acknowledged
            ring.anel("branch", tmp_path / "twin")
            writes.go_on()
            ring.kill(0, 1, 2)
        ring.anel("backup", "--to", tmp_path / "killed")
        (live(ring, 1) / "journal").unlink()
        ring.start(0, 2, 1)
        assert set_aside(ring) == ["node1"]
        ring.kill(0)
        assert writes.lost(ring, 1) == []
    with Ring(tmp_path / "twin", 3, has_roles=False) as twin:
        assert writes.lost(twin, 0, before_twin) == []
        assert set_aside(twin) == []
    for name, count in (("backup", before_backup), ("killed", writes.acknowledged)):
        with Ring(tmp_path / f"from-{name}", 1, has_roles=False) as restored:
            restored.anel("restore", tmp_path / name)
            assert writes.lost(restored, 0, count) == []


@pytest.mark.strace
def test_a_follower_acknowledges_an_entry_after_its_sync_and_its_mark(tmp_path):
    with Ring(tmp_path / "data", 3, has_roles=False) as ring:
        leader, follower, other = leader_first(ring)
        ring.kill(other)  # Or else the traced follower, which is slower, goes on standby.
        trace = Trace(ring._facts(follower)["pid"], tmp_path / "trace")
        with trace, LoneWrites(ring, leader):
            pass
    steps = ""
    for call in trace.calls:
        if call.path.endswith("/journal"):
            steps += "w" if call.name in WRITES else "s"
        elif call.path.endswith("/synced") and call.text.rstrip().endswith("= 12"):
            steps += "m"
        elif call.name == "sendto" and call.path.startswith("TCP"):  # The loop uses `write`.
            steps += "a"
    rounds = steps.partition("w")[2].split("w")[:-1]
    assert len(rounds) > 10
    assert {each.rstrip("a") for each in rounds if each} == {"sm"}, steps
    assert all(each.endswith("a") for each in rounds if each), steps


@contextmanager
def failing(pid, path, call, how):
    """Fail a process's tenth call of a kind on one file, or kill it there."""
    command = [
        "strace",
        "-f",
        "-o",
        "/dev/null",
        "-P",
        path,
        "-e",
        f"inject={call}:{how}:when=10",
    ]
    with subprocess.Popen([*command, "-p", str(pid)], stderr=subprocess.DEVNULL) as strace:
        try:
            yield
        finally:
            strace.terminate()


POINTS = [
    (file, call, how)
    for file, call in (
        ("journal", "fdatasync"),
        ("journal", "pwrite64"),
        ("synced", "pwrite64"),
    )
    for how in ("error=EIO", "signal=KILL")
]


@pytest.mark.strace
def test_no_failure_or_kill_at_a_call_of_the_journal_loses_a_write(tmp_path):
    """Each write needs the victim's copy, and later only the victim has it."""
    with Ring(tmp_path / "data", 3, has_roles=False) as ring:
        for turn, (file, call, how) in enumerate(POINTS if IS_LONG else POINTS[:1]):
            leader, victim, absent = leader_first(ring)
            ring.kill(absent)
            with LoneWrites(ring, leader, f"turn{turn}:") as writes:
                with failing(ring._facts(victim)["pid"], live(ring, victim) / file, call, how):
                    wait_until(lambda victim=victim: not ring._facts(victim)["pid"])
                ring.anel("kill", leader)
            for node in (victim, absent):
                ring.anel("start", node)
            assert writes.lost(ring, victim) == []
            ring.start(leader)
        assert set_aside(ring) == []
