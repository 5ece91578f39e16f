"""Every kind of data is read from the folders and the backup that `tests/formats` keeps."""

import json

import pytest

from anel.backup.restoring.journal import Journal
from anel.cli.backup.backup_commands import restore
from anel.errors import RequestFailed
from tests.acceptance.ring import Ring
from tests.acceptance.samples.aws import client
from tests.formats.make_samples import RELEASES, unpack
from tests.process.kit.evidence import IS_LONG
from tests.process.kit.init_machine import succeed

# Releases 0.4 to 0.14, whose backups are one instant.
TWINS = [
    *(
        (name, "backup")
        for name in (
            "7092583a",
            "3cace46c",
            "be06431f",
            "5e4a41a7",
            "a09223ba",
            "69f354f0",
            "81fac180",
            "ea9521ff",
            "44c54a7d",
            "1b7ba690",
            "f1a2eeab",
        )
    ),
    ("3cace46c", "target"),
    ("1b7ba690-target", "target"),
    ("f1a2eeab-target", "target"),
]


def check(ring, release, written):
    """Every node reads what the release read, and all of it can still be changed."""
    read = ring.read_everywhere(release.samples())
    assert read == {name: {text} for name, text in written.items()}
    ring.change(release.samples())
    if release.declares:
        with ring.clients() as clients:
            assert client(clients, "s3").list_objects_v2(Bucket="declared")["KeyCount"] == 0
        (role,) = (
            line
            for line in ring.anel("role", "list").splitlines()
            if "bucket" in line and "declared" in line
        )
        assert "SELECT" in role
        assert "MODIFY" not in role


@pytest.mark.parametrize("name", RELEASES)
def test_the_folder_of_an_earlier_release_opens_whole(name, tmp_path):
    release, written = RELEASES[name], unpack(name, tmp_path)
    with Ring(
        tmp_path / "data", release.nodes, has_roles=release.has_roles, **release.variables
    ) as ring:
        check(ring, release, written)


def restore_whole(ring, backup):
    """Nothing may be missing, except that the oldest backups are not one instant."""
    done = ring._run("restore", backup, "--roles", "--json")
    assert done.returncode in (0, 3), done.stderr
    answer = json.loads(done.stdout)
    reasons = [each["reason"] for each in answer["not_restored"]]
    assert all("not one instant" in each and not answer["is_instant"] for each in reasons), (
        reasons
    )
    assert done.returncode == (3 if reasons else 0), answer


@pytest.mark.parametrize("name", [name for name in RELEASES if RELEASES[name].has_backup])
def test_the_backup_of_an_earlier_release_restores_whole(name, tmp_path):
    release, written = RELEASES[name], unpack(name, tmp_path)
    with Ring(tmp_path / "new", 1) as ring:
        restore_whole(ring, tmp_path / "backup")
        check(ring, release, written)


def test_a_resumed_restore_misses_nothing_that_its_first_run_has_written(tmp_path):
    def interrupt(*_):
        raise RequestFailed("interrupted")

    unpack([name for name in RELEASES if RELEASES[name].has_backup][-1], tmp_path)
    with Ring(tmp_path / "new", 1) as ring:
        words = tmp_path / "backup", "--data", ring.data
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(Journal, "end", interrupt)
            with pytest.raises(RequestFailed, match="interrupted"):
                restore.main(list(map(str, words)), standalone_mode=False)
        assert "not restored:" not in ring.anel("restore", tmp_path / "backup")


@pytest.mark.parametrize("name", [name for name in RELEASES if RELEASES[name].has_target])
def test_the_encrypted_target_of_an_earlier_release_restores_whole(name, tmp_path):
    release, written = RELEASES[name], unpack(name, tmp_path)
    with Ring(tmp_path / "new", 1) as ring:
        ring.anel("restore", tmp_path / "target", "--roles", "--key-file", tmp_path / "key")
        check(ring, release, written)


if (
    IS_LONG
):  # Each starts a ring; tests/unit/backup/test_twin.py opens such a store in every run.

    @pytest.mark.parametrize(("name", "source"), TWINS)
    def test_the_backup_of_an_earlier_release_opens_whole_as_a_twin(name, source, tmp_path):
        release, written = RELEASES[name], unpack(name, tmp_path)
        key = ("--key-file", tmp_path / "key") if source == "target" else ()
        succeed("branch", tmp_path / "twin", "--from", tmp_path / source, *key)
        with Ring(
            tmp_path / "twin", release.nodes, ANEL_PASSWORDS="off", **release.variables
        ) as ring:
            check(ring, release, written)
