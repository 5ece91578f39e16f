"""A fetched backup stays only for the next run, and the command says where."""

import os
import subprocess
import sys
import tempfile

import pytest

from anel.backup.targets.fetching import local_backup
from anel.backup.targets.repository import open_repository
from anel.errors import CommandFailed
from tests.kit.targets import KEY, add
from tests.process.kit.waiting import wait_until

FETCH = """
import sys
from pathlib import Path
from anel.backup.targets.fetching import local_backup
with local_backup(sys.argv[1], key_file=Path(sys.argv[2])) as local:
    print(local.folder, flush=True)
    sys.stdin.read()
"""


@pytest.fixture
def scratch(tmp_path, monkeypatch):
    (tmp_path / "key").write_text(KEY)
    add(
        open_repository(str(tmp_path / "target"), None, tmp_path / "key").target, "1", b"secret"
    )
    (folder := tmp_path / "scratch").mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(folder))
    return folder


def fetch(scratch, **options):
    target, key = scratch.with_name("target"), scratch.with_name("key")
    return local_backup(
        str(target), key_file=key, interruptions=(KeyboardInterrupt,), **options
    )


@pytest.mark.parametrize(
    ("error", "on_demand"),
    [(CommandFailed, False), (CommandFailed, True), (KeyboardInterrupt, True)],
)
def test_a_refusal_or_a_part_of_a_backup_leaves_nothing(scratch, error, on_demand):
    with pytest.raises(error), fetch(scratch, on_demand=on_demand):
        raise error
    assert list(scratch.iterdir()) == []


def test_an_interruption_keeps_the_copy_for_the_next_run(scratch, capsys):
    with pytest.raises(KeyboardInterrupt), fetch(scratch):
        raise KeyboardInterrupt
    (kept,) = scratch.iterdir()
    assert f"stay unencrypted in {kept}" in capsys.readouterr().err
    (kept / "mark").touch()
    with fetch(scratch) as local:
        assert (local.folder / "mark").exists()
    assert list(scratch.iterdir()) == []


@pytest.mark.parametrize("end", ["terminate", "kill"])
def test_a_command_that_is_killed_leaves_nothing(scratch, end):
    command = [
        sys.executable,
        "-c",
        FETCH,
        scratch.with_name("target"),
        scratch.with_name("key"),
    ]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(command, env=os.environ | {"TMPDIR": str(scratch)}, **pipes) as child:
        assert child.stdout.readline()
        assert [each.read_bytes() for each in scratch.rglob("*.sst")] == [b"secret"]
        getattr(child, end)()
    wait_until(lambda: not list(scratch.iterdir()))


@pytest.mark.only_if(sys.platform != "win32", reason="Windows locks no folder")
def test_only_the_folders_of_commands_that_have_ended_are_removed(scratch, monkeypatch):
    monkeypatch.setattr("anel.backup.targets.scratch._UNLOCKED_S_MIN", -1)
    with fetch(scratch) as ended:
        abandoned = ended.folder
    kept, users_own = scratch / "anel-restore-0-name", scratch / "anel-restore-20261231"
    with fetch(scratch) as running:
        for folder in (abandoned, kept, users_own):
            folder.mkdir(0o700)
        with fetch(scratch):
            assert all(each.exists() for each in (running.folder, kept, users_own))
            assert not abandoned.exists()
