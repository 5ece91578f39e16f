"""Every kind of data outlasts an upgrade with downtime from 0.2 on, and its old backups restore it."""

import subprocess
import sys
from hashlib import sha256
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.acceptance.old_release import (
    RELEASE_0_2,
    RELEASE_0_3,
    RELEASE_0_4,
    RELEASE_0_5,
    RELEASE_0_6,
    RELEASE_0_7,
    RELEASE_0_8,
    RELEASE_0_9,
    RELEASE_0_10,
    RELEASE_0_11,
    RELEASE_0_12,
    RELEASE_0_13,
    RELEASE_0_14,
    sources,
)
from tests.acceptance.ring import FUNCTIONS, LONG_SESSIONS, Ring, Survival
from tests.acceptance.sample import samples
from tests.acceptance.test_formats import restore_whole
from tests.process.kit.counting import Counting
from tests.process.kit.live_ring import own_offset
from tests.process.kit.up_process import REAL, WITH_US, environment
from tests.process.kit.waiting import TIMEOUT_MS


class Upgrade(NamedTuple):
    """What became of the samples of a ring of 0.14.

    Attributes:
        folder: It holds the stopped ring in `data`, and this release's `backup` and `target`.
        restored: From the backup that 0.14 took.
        upgraded: After all nodes were stopped, and started with this release.
        restarted: After the nodes were then restarted in turn, under load.
    """

    folder: Path
    restored: Survival
    upgraded: Survival
    restarted: Survival


def restore_backup_of(old_ring, chosen, folder):
    """Return what survives the old ring's backup, also of the kinds that expire."""
    before = old_ring.read(chosen)
    old_ring.anel("backup", "--to", folder / "old-backup")
    with Ring(folder / "restored", 1) as ring:
        restore_whole(ring, folder / "old-backup")
    with Ring(folder / "restored", 1, *FUNCTIONS) as ring:
        return Survival(before, ring.read_everywhere(chosen))


def restart_in_turn(ring):
    with Counting([ring.clients(node).address("resp") for node in ring.members]) as counting:
        for node in ring.members:
            ring.anel("stop", node)
            counting.go_on()
            ring.start(node)
            counting.go_on()
    counting.judge()


@pytest.fixture(scope="module")
def from_0_14(tmp_path_factory):
    folder, chosen = tmp_path_factory.mktemp("ring"), samples("upgrade")
    old = sources(folder, RELEASE_0_14)
    with Ring(folder / "data", 3, *FUNCTIONS, sources=old, **LONG_SESSIONS) as ring:
        ring.write(chosen)
        restored = restore_backup_of(ring, chosen, folder)
        before = ring.read(chosen)
    with Ring(folder / "data", 3, *FUNCTIONS) as ring:
        upgraded = Survival(before, ring.read_everywhere(chosen))
        ring.change(chosen)
        before = ring.read(chosen)
        restart_in_turn(ring)
        restarted = Survival(before, ring.read_everywhere(chosen))
        ring.anel("backup", "--to", folder / "backup")
        ring.anel("backup", "--target", folder / "target")
    return Upgrade(folder, restored, upgraded, restarted)


@pytest.mark.promise("upgrade", "restore")
def test_a_backup_of_0_14_restores_it(from_0_14, sample):
    from_0_14.restored.check(sample)


@pytest.mark.promise("upgrade")
def test_it_survives_the_upgrade_from_0_14(from_0_14, sample):
    from_0_14.upgraded.check(sample)


@pytest.mark.promise("upgrade")
def test_it_then_survives_restarts_node_by_node_under_load(from_0_14, sample):
    from_0_14.restarted.check(sample)


def digests(folder):
    """Return a digest of each file of the ring and its backups, except text logs and the lock's pid."""
    return {
        path: path.is_file() and sha256(path.read_bytes()).digest()
        for name in ("data", "backup", "target")
        for path in (folder / name).rglob("*")
        if path.name not in ("anel.log", "up.lock")
    }


@pytest.mark.parametrize(
    "command",
    [
        "up --data data --port-offset {offset}",
        "node --config data/node0/anel.toml",
        "backup --data data --to {new}",
        "salvage --data data --to {new}",
        "restore backup --check",
        "restore target --check",
        "branch {new} --from backup",
        "branch {new} --from target",
    ],
)
def test_0_14_refuses_the_upgraded_folders_and_their_backups_and_changes_nothing(
    from_0_14, tmp_path, command
):
    """It is the last release that lacks data format 10."""
    folder, before = from_0_14.folder, digests(from_0_14.folder)
    words = command.format(offset=own_offset(3), new=tmp_path / "new").split()
    refused = subprocess.run(
        [sys.executable, "-c", WITH_US + REAL, *words],
        cwd=folder,
        env=environment() | {"PYTHONPATH": str(sources(tmp_path, RELEASE_0_14))},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
        timeout=TIMEOUT_MS / 1000,
    )
    print(refused.stdout)
    assert refused.returncode != 0
    assert "format" in refused.stdout
    assert "Traceback" not in refused.stdout
    assert digests(folder) == before


@pytest.mark.parametrize(
    ("release", "commit", "variables"),
    [
        ((0, 3), RELEASE_0_3, {}),
        ((0, 4), RELEASE_0_4, LONG_SESSIONS),
        ((0, 5), RELEASE_0_5, LONG_SESSIONS),
        ((0, 6), RELEASE_0_6, LONG_SESSIONS),
        ((0, 7), RELEASE_0_7, LONG_SESSIONS),
        ((0, 8), RELEASE_0_8, LONG_SESSIONS),
        ((0, 9), RELEASE_0_9, LONG_SESSIONS),
        ((0, 10), RELEASE_0_10, LONG_SESSIONS),
        ((0, 11), RELEASE_0_11, LONG_SESSIONS),
        ((0, 12), RELEASE_0_12, LONG_SESSIONS),
        ((0, 13), RELEASE_0_13, LONG_SESSIONS),
    ],
    ids=["0.3", "0.4", "0.5", "0.6", "0.7", "0.8", "0.9", "0.10", "0.11", "0.12", "0.13"],
)
def test_an_older_ring_is_restored_or_upgraded_with_downtime(
    release, commit, variables, tmp_path
):
    chosen = [each for each in samples("upgrade") if each.since <= release]
    old = sources(tmp_path, commit)
    with Ring(tmp_path / "data", 3, *FUNCTIONS, sources=old, **variables) as ring:
        ring.write(chosen)
        restored = restore_backup_of(ring, chosen, tmp_path)
        before = ring.read(chosen)
    with Ring(tmp_path / "data", 3, *FUNCTIONS) as ring:
        upgraded = Survival(before, ring.read_everywhere(chosen))
        ring.change(chosen)
    for sample in chosen:
        upgraded.check(sample)
        if "restore" not in sample.exempt:
            restored.check(sample)


def test_a_ring_of_0_2_gains_atomic_commands_on_keys_of_several_tags(tmp_path):
    with Ring(tmp_path / "data", 3, sources=sources(tmp_path, RELEASE_0_2)):
        pass
    with Ring(tmp_path / "data", 3) as ring:
        for node in ring.members:
            with ring.clients(node) as clients:
                client = clients.redis()
                assert client.mset({"debit": 5, "credit": 0})
                assert client.pipeline().decr("debit").incr("credit").execute() == [4, 1]
                assert client.mget("debit", "credit") == [b"4", b"1"]
                assert client.rename("debit", "credit")
                assert client.delete("debit", "credit") == 1
                assert ring.metric(node, "anel_resp_non_atomic_total") == 0
