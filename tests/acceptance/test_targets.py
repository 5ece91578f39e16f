"""The targets of earlier releases are read, and release 0.13 refuses the backups of this one."""

import json
import subprocess
import sys

import pytest
import redis

from tests.acceptance.old_release import (
    RELEASE_0_4,
    RELEASE_0_8,
    RELEASE_0_9,
    RELEASE_0_10,
    RELEASE_0_11,
    RELEASE_0_12,
    RELEASE_0_13,
    RELEASE_0_14,
    sources,
)
from tests.acceptance.ring import Ring
from tests.acceptance.samples.aws import client
from tests.kit.s3 import BUCKET, VARIABLES, s3_server
from tests.kit.targets import KEY
from tests.process.faults.test_damaged_parts import BUCKET as PHOTOS
from tests.process.faults.test_damaged_parts import body, download, upload
from tests.process.faults.test_mending import back_up, lose, run
from tests.process.kit.up_process import REAL, anel, environment
from tests.process.kit.waiting import HANG_SECONDS


@pytest.fixture(scope="module")
def release_0_14(tmp_path_factory):
    return sources(tmp_path_factory.mktemp("old"), RELEASE_0_14)


def command_in(release):
    old = {"PYTHONPATH": str(release)}

    def command(*words):
        return subprocess.run(
            [sys.executable, "-c", REAL, *map(str, words)],
            env=environment() | VARIABLES | old,
            capture_output=True,
            text=True,
            check=False,
            timeout=HANG_SECONDS,
        )

    return command


@pytest.fixture(scope="module")
def s3():
    with pytest.MonkeyPatch.context() as patch, s3_server() as url:
        for name, value in VARIABLES.items():
            patch.setenv(name, value)
        yield url


@pytest.fixture
def key(tmp_path):
    (tmp_path / "key").write_text(KEY)
    return tmp_path / "key"


@pytest.mark.parametrize(
    ("commit", "kind"),
    [
        (RELEASE_0_4, "folder"),
        (RELEASE_0_8, "encrypted-s3"),
        (RELEASE_0_9, "folder"),
        (RELEASE_0_10, "folder"),
        (RELEASE_0_11, "folder"),
        (RELEASE_0_12, "encrypted-s3"),
        (RELEASE_0_13, "folder"),
        (RELEASE_0_14, "folder"),
    ],
)
def test_an_old_target_restores_and_takes_new_backups(tmp_path, s3, key, commit, kind):
    target = [tmp_path / "t"]
    if kind != "folder":
        target = [f"s3://{BUCKET}/old", "--endpoint-url", s3, "--key-file", key]
    release = sources(tmp_path / "old", commit)
    with Ring(tmp_path / "data", 1, sources=release, has_roles=False) as ring:
        with ring.clients() as clients:
            upload(clients, ["photo"])
        done = command_in(release)("backup", "--data", ring.data, "--json", "--target", *target)
        assert done.returncode == 0, done.stderr
        first = json.loads(done.stdout)["name"]
    with Ring(ring.data, 1, has_roles=False) as ring, ring.clients() as clients:
        client(clients, "s3").delete_object(**PHOTOS, Key="photo")
        second = run("backup", "--data", ring.data, "--target", *target)["name"]
        ring.anel("restore", *target, "--backup", first, "--replace")
        assert download(client(clients, "s3"), "photo") == body("photo")
        third = back_up(ring, *target)
        assert (third["removed"], third["held"]) == (sorted([first, second]), [])
        run("backup", "verify", *target)


def test_a_parents_backup_is_kept_for_its_twin(tmp_path, s3, key):
    target = [f"s3://{BUCKET}/twins", "--endpoint-url", s3, "--key-file", key]
    with Ring(tmp_path / "data", 1, has_roles=False) as ring:
        with ring.clients() as clients:
            upload(clients, ["lost"])
        good = back_up(ring, *target)["name"]
        lose(ring, "lost")
        ring.anel("branch", tmp_path / "twin")
        with Ring(tmp_path / "twin", 1, has_roles=False) as twin:
            back_up(twin, *target, code=3)
            with ring.clients() as clients:
                client(clients, "s3").delete_object(**PHOTOS, Key="lost")
            assert back_up(ring, *target)["before_losses"] == [good]
            assert run("backup", "prune", *target, "--keep", 1)["removed"] == []
            assert "lack some of the parts" in run("backup", "delete", *target, good, code=1)
            assert back_up(twin, *target, "--mend")["mended"] == ["s3://photos/lost"]


def files_in(folder):
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def test_release_0_14_refuses_new_backups_and_changes_nothing(tmp_path, release_0_14, key):
    old_anel, kept = command_in(release_0_14), tmp_path / "kept"
    targets = [kept / "plain"], [kept / "encrypted", "--key-file", key]
    kept.mkdir()
    with Ring(tmp_path / "data", 1, has_roles=False) as ring:
        ring.anel("backup", "--to", kept / "local")
        for target in targets * 2:
            ring.anel("backup", "--target", *target)
    before = files_in(kept)
    with Ring(tmp_path / "old", 1, sources=release_0_14, has_roles=False) as ring:
        commands = [("backup", "prune", *target, "--keep", 1) for target in targets]
        for source in ([kept / "local"], *targets):
            commands.append(("restore", *source, "--data", ring.data))
            commands.append(("branch", tmp_path / "twin", "--from", *source))
        for words in commands:
            done = old_anel(*words)
            assert done.returncode == 1, words
            assert "has a format unknown to this release" in done.stderr, words
    assert files_in(kept) == before


def test_the_commands_refuse_a_running_ring_of_release_0_14(tmp_path):
    previous = sources(tmp_path, RELEASE_0_14)
    target, new = tmp_path / "t", tmp_path / "new"
    with Ring(tmp_path / "data", 1, sources=previous, has_roles=False) as ring:
        for option, place in (("--target", target), ("--to", tmp_path / "local")):
            done = command_in(previous)("backup", option, place, "--data", ring.data)
            assert done.returncode == 0, done.stderr
        before = files_in(target)
        for words in (
            ("backup", "--to", new),
            ("backup", "--target", target),
            ("branch", new),
            ("restore", target),
            ("restore", target, "--check"),
            ("restore", tmp_path / "local"),
        ):
            done = anel(*map(str, (*words, "--data", ring.data)))
            assert done.returncode == 1, words
            assert "the ring runs release 0.14.0, and this command" in done.stderr, words
    assert (files_in(target), files_in(new)) == (before, {})


def test_the_twin_of_a_backup_with_paxos_rounds_switches_to_groups(tmp_path):
    options, old = ("--agreement", "rounds"), sources(tmp_path, RELEASE_0_13)
    with Ring(tmp_path / "data", 3, *options, sources=old, has_roles=False) as ring:
        with redis.Redis(*ring.clients().address("resp")) as door:
            door.incrby("count", 7)
        ring.anel("backup", "--to", tmp_path / "backup")
    done = anel("branch", str(tmp_path / "twin"), "--from", str(tmp_path / "backup"))
    assert done.returncode == 0, done.stderr
    with (
        Ring(tmp_path / "twin", 3, has_roles=False) as twin,
        redis.Redis(*twin.clients().address("resp")) as door,
    ):
        assert (door.incr("count"), door.rpush("list", "a")) == (8, 1)
