"""Part files in local backups, targets and twins."""

import os
from contextlib import closing

import pytest

from anel.backup.reading.backup_set import BackupSet
from anel.backup.taking import local as backup
from anel.backup.targets.fetching import local_backup
from anel.errors import CommandFailed
from anel.limits import KIB
from anel.storage.layout.formats import CURRENT_FORMAT
from tests.acceptance.ring import Ring
from tests.acceptance.samples import aws
from tests.process.kit.waiting import wait_until

BUCKET = "copied"


@pytest.fixture(scope="module")
def ring(tmp_path_factory):
    data = tmp_path_factory.mktemp("ring") / "data"
    with Ring(data, 1, has_roles=False) as ring, ring.clients() as clients:
        ring.s3 = aws.client(clients, "s3")
        ring.s3.create_bucket(Bucket=BUCKET)
        yield ring


@pytest.fixture
def body(ring, tmp_path):
    """The bytes of an object that is named after the test."""
    body = os.urandom(100 * KIB)
    ring.s3.put_object(Bucket=BUCKET, Key=tmp_path.name, Body=body)
    return body


def file_with(body, folder):
    (path,) = (
        each for each in folder.rglob("*") if each.is_file() and each.read_bytes() == body
    )
    return path


def live_file(body, ring):
    return file_with(body, ring.data / "node0/store/live/parts")


def holds(body, folder, fetch=None):
    """Read every row of a backup, and return whether one has these bytes."""
    with closing(BackupSet(folder, fetch)) as opened:
        values = [value for _, value in opened.copies[0].store.records(b"", b"\xff" * 32)]
    return any(body in value for value in values)


def test_a_twin_shares_the_file_and_keeps_it_when_its_parent_deletes_it(ring, body, tmp_path):
    ring.anel("branch", tmp_path / "twin")
    original = live_file(body, ring)
    assert file_with(body, tmp_path / "twin").samefile(original)
    assert int((tmp_path / "twin/node0/store/FORMAT").read_text().split()[-1]) == CURRENT_FORMAT
    ring.s3.delete_object(Bucket=BUCKET, Key=tmp_path.name)
    wait_until(lambda: not original.exists())
    with Ring(tmp_path / "twin", 1, has_roles=False) as twin, twin.clients() as clients:
        found = aws.client(clients, "s3").get_object(Bucket=BUCKET, Key=tmp_path.name)
        assert found["Body"].read() == body


def test_a_part_that_is_deleted_while_another_process_copies_the_store_is_in_the_copy(
    ring, body, tmp_path, monkeypatch
):
    original, link_listed = live_file(body, ring), backup.link_listed

    def delete_and_link(*folders):
        before = ring.metric(0, "anel_part_files")
        ring.s3.delete_object(Bucket=BUCKET, Key=tmp_path.name)
        wait_until(lambda: ring.metric(0, "anel_part_files") < before)
        for _ in range(2):  # These files are queued behind the removal.
            ring.s3.put_object(Bucket=BUCKET, Key="later", Body=os.urandom(100 * KIB))
        return link_listed(*folders)

    monkeypatch.setattr(backup, "link_listed", delete_and_link)
    backup.one_by_one({"node0": ring.data / "node0"}, tmp_path)
    wait_until(lambda: not original.exists())
    assert holds(body, tmp_path)


def test_a_backup_is_refused_when_it_lacks_a_file(ring, body, tmp_path):
    ring.anel("backup", "--to", copy := tmp_path / "backup")
    file_with(body, copy).unlink()
    with pytest.raises(CommandFailed, match=r"it has \d+ part files"):
        BackupSet(copy)


def test_a_chunk_that_the_target_has_lost_is_sent_again_and_fetched_on_demand(
    ring, body, tmp_path
):
    ring.anel("backup", "--target", tmp_path)
    file_with(body, tmp_path).unlink()
    ring.anel("backup", "--target", tmp_path)
    with local_backup(str(tmp_path), on_demand=True) as local:
        assert not list(local.folder.rglob("*.part"))
        assert holds(body, local.folder, local.fetch)


@pytest.mark.parametrize("damage", ["removed", "rotten", "rotten after its hashing"])
def test_a_damaged_file_is_recorded_as_lost_and_reaches_no_target(ring, body, tmp_path, damage):
    if damage == "rotten after its hashing":
        code = 3 if ring.metric(0, "anel_parts_lost") else 0  # The ring has served other cases.
        assert ring._run("backup", "--target", tmp_path / "first").returncode == code
    path, target = live_file(body, ring), tmp_path / "target"
    time_ns, lost = path.stat().st_mtime_ns, ring.metric(0, "anel_parts_lost")
    path.write_bytes(body[::-1])
    os.utime(path, ns=(time_ns, time_ns))
    if damage == "removed":
        path.unlink()
    # Unless the scrub has been quicker, the backup finds the damage.
    if (run := ring._run("backup", "--target", target)).returncode == 1:
        print(run.stderr)
        assert path.name in run.stderr
        run = ring._run("backup", "--target", target)
    assert run.returncode == 3, run.stdout + run.stderr
    assert ring.metric(0, "anel_parts_lost") == lost + 1
    with local_backup(str(target)) as local:
        assert not list(local.folder.rglob(path.name))
        assert not holds(body, local.folder)
