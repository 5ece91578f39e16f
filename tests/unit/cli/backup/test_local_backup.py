"""A local backup falls back to copying only if a node's disk has no room for a checkpoint."""

import errno
import os

import pytest

from anel.backup.taking import local as under_test
from anel.cli.failures import CommandFailed
from anel.errors import BackupFailed


def copies_after(number, folder, monkeypatch):
    message = f"node 1a has no checkpoint: {OSError(number, os.strerror(number))}"
    answers = {
        "checkpoint-probe": {"members": ["1a"]},
        "checkpoint-take": {"error": {"code": BackupFailed.code, "message": message}},
    }
    monkeypatch.setattr(under_test, "_order", lambda _, order, __: answers[order["do"]])
    monkeypatch.setattr(under_test, "one_by_one", lambda *_: "copied")
    return under_test.copy_folders({"node0": folder}, folder / "to", 0, is_ring=True)


def test_the_store_of_a_node_with_a_full_disk_is_copied(tmp_path, monkeypatch):
    copies, reason = copies_after(errno.ENOSPC, tmp_path, monkeypatch)
    assert (copies, reason) == ("copied", "a node's disk has no room for a checkpoint")


def test_another_failure_fails_the_backup(tmp_path, monkeypatch):
    with pytest.raises(CommandFailed, match="no backup was made"):
        copies_after(errno.EIO, tmp_path, monkeypatch)
