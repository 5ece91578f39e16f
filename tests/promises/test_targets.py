"""Releases 0.9 to 0.12 share targets with this one, and release 0.4 does no harm in them."""

import json
import os
import subprocess
import sys
from random import Random

import pytest
import redis

from anel.backup.targets.pruning import prune
from anel.backup.targets.repository import open_repository
from anel.backup.targets.retention import Keep
from anel.backup.targets.target import open_target
from anel.limits import MIB
from anel.testing import cluster
from tests.kit.s3 import BUCKET, VARIABLES, s3_server
from tests.kit.targets import KEY, add
from tests.process.faults.test_damaged_parts import BUCKET as PHOTOS
from tests.process.faults.test_damaged_parts import body, download, upload
from tests.process.faults.test_mending import back_up, lose, run
from tests.process.kit.up_process import REAL, anel, environment
from tests.process.kit.waiting import HANG_SECONDS
from tests.promises.old_release import (
    RELEASE_0_4,
    RELEASE_0_8,
    RELEASE_0_9,
    RELEASE_0_10,
    RELEASE_0_11,
    RELEASE_0_12,
    sources,
)
from tests.promises.ring import Ring
from tests.promises.samples.aws import client


@pytest.fixture(scope="module")
def old_anel(tmp_path_factory):
    return command_in(sources(tmp_path_factory.mktemp("old"), RELEASE_0_4))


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


def with_three_sundays(place, url, key):
    repository = open_repository(place, url, key)
    for day in ("06", "13", "20"):
        add(repository.target, day, day.encode(), taken_at=f"2026-12-{day}T00:00:00Z")
    return repository


def objects_in(place, url):
    parent, name = os.path.split(place)
    return sorted(open_target(parent, url).listing(f"{name}/"))


@pytest.mark.parametrize("kind", ["encrypted", "weekly"])
@pytest.mark.parametrize("store", ["folder", "bucket"])
def test_an_old_prune_deletes_nothing(old_anel, s3, tmp_path, key, store, kind):
    place, url = (f"s3://{BUCKET}/{kind}", s3) if store == "bucket" else (f"{tmp_path}/t", None)
    repository = with_three_sundays(place, url, key if kind == "encrypted" else None)
    if kind == "weekly":
        prune(repository, Keep(1, weekly=3))
    before = objects_in(place, url)
    done = old_anel("backup", "prune", place, "--keep", 1, *["--endpoint-url", s3] * bool(url))
    assert "has a format unknown to this release" in done.stderr
    assert objects_in(place, url) == before


def test_an_old_prune_works_again_once_no_weekly_backups_are_kept(old_anel, tmp_path):
    repository = with_three_sundays(str(tmp_path), None, None)
    prune(repository, Keep(1, weekly=3))
    prune(repository, Keep(3, weekly=0))
    assert old_anel("backup", "prune", tmp_path, "--keep", 1).returncode == 0
    assert repository.names() == ["20"]


def test_an_old_backup_writes_nothing_to_an_encrypted_folder(old_anel, tmp_path, key):
    with_three_sundays(place := f"{tmp_path}/t", None, key)
    before = objects_in(place, None)
    with cluster(1) as ring:
        contact = "{}:{}".format(*ring.nodes[0].address("http"))
        done = old_anel("backup", "--target", place, "--keep", 1, "--contact", contact)
    assert "gives no files to the command of release 0.4" in done.stderr
    assert objects_in(place, None) == before


def test_an_old_backup_of_an_encrypting_ring_writes_nothing_to_a_bucket(
    old_anel, s3, tmp_path, key
):
    place = f"s3://{BUCKET}/ring"
    options = ("--target", place, "--endpoint-url", s3, "--keep", 1)
    with Ring(tmp_path / "data", 1, has_roles=False, ANEL_BACKUP_KEY_FILE=str(key)) as ring:
        ring.anel("backup", *options, "--key-file", key)
        before = objects_in(place, s3)
        done = old_anel("backup", *options, "--data", ring.data)
    assert "gives no files to the command of release 0.4" in done.stderr
    assert objects_in(place, s3) == before


@pytest.mark.parametrize("old", ["command", "nodes", "restore"])
def test_large_values_pass_between_the_releases(tmp_path, old):
    def new_anel(*words):
        return anel(*map(str, words))

    values = {b"%d" % size: Random(size).randbytes(size) for size in (MIB // 3, MIB, 3 * MIB)}
    previous = sources(tmp_path / "old", RELEASE_0_12)
    old_anel, release = command_in(previous), previous if old == "nodes" else None
    with Ring(tmp_path / "data", 1, sources=release, has_roles=False) as ring:
        redis.Redis(*ring.clients().address("resp")).mset(values)
    with Ring(ring.data, 1, sources=release, has_roles=False):  # Its log is now a blob file.
        backup = old_anel if old == "command" else new_anel
        done = backup("backup", "--target", tmp_path / "t", "--data", ring.data)
        assert done.returncode == 0, done.stderr
    with (
        Ring(tmp_path / "new", 1, sources=release, has_roles=False) as ring,
        redis.Redis(*ring.clients().address("resp")) as door,
    ):
        restore = old_anel if old == "restore" else new_anel
        done = restore("restore", tmp_path / "t", "--data", ring.data)
        assert done.returncode == 0, done.stderr
        assert door.mget(values) == list(values.values())


@pytest.mark.parametrize("kind", ["folder", "encrypted-s3"])
def test_a_prune_of_0_9_keeps_the_backup_from_before_a_lost_part(tmp_path, s3, key, kind):
    """That backup does not have the part, which was reason enough for 0.9 to delete it."""
    old_anel, target = command_in(sources(tmp_path / "old", RELEASE_0_9)), [tmp_path / "t"]
    if kind != "folder":
        target = [f"s3://{BUCKET}/shared", "--endpoint-url", s3, "--key-file", key]

    def old(*words):
        done = old_anel("backup", *words, *target, "--keep", 1, "--json")
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    with Ring(tmp_path / "data", 1, has_roles=False) as ring:
        first = old("--data", ring.data, "--target")
        good = back_up(ring, *target)
        assert good["removed"] == [first["name"]]
        with ring.clients() as clients:
            upload(clients, ["lost"])
        lose(ring, "lost")
        lacking = back_up(ring, *target)
        assert old("prune")["removed"] == []
        assert old("--data", ring.data, "--target")["removed"] == [lacking["name"]]
        assert good["name"] in back_up(ring, *target)["before_losses"]


@pytest.mark.parametrize(
    ("commit", "kind"),
    [
        (RELEASE_0_4, "folder"),
        (RELEASE_0_8, "encrypted-s3"),
        (RELEASE_0_9, "folder"),
        (RELEASE_0_10, "folder"),
        (RELEASE_0_11, "folder"),
        (RELEASE_0_12, "encrypted-s3"),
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


def test_both_releases_keep_a_parents_backup_for_its_twin(tmp_path, s3, key):
    old_anel = command_in(sources(tmp_path / "old", RELEASE_0_9))
    target = [f"s3://{BUCKET}/twins", "--endpoint-url", s3, "--key-file", key]
    with Ring(tmp_path / "data", 1, has_roles=False) as ring:
        with ring.clients() as clients:
            upload(clients, ["lost"])
        good = back_up(ring, *target)["name"]
        lose(ring, "lost")
        ring.anel("branch", tmp_path / "twin")
        with Ring(tmp_path / "twin", 1, has_roles=False) as twin:
            back_up(twin, *target)
            with ring.clients() as clients:
                client(clients, "s3").delete_object(**PHOTOS, Key="lost")
            assert back_up(ring, *target)["before_losses"] == [good]
            done = old_anel("backup", "prune", *target, "--keep", 1, "--json")
            assert json.loads(done.stdout)["removed"] == []
            assert "lack some of the parts" in run("backup", "delete", *target, good, code=1)
            assert back_up(twin, *target, "--mend")["mended"] == ["s3://photos/lost"]
