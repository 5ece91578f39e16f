"""A backup beside an absent node takes over the losses that its ring's newest backup names."""

import pytest

from anel.backup.targets.repository import Repository
from anel.backup.targets.target import FolderTarget
from anel.errors import CommandFailed
from tests.kit.targets import add

WHOLE, LATER = "2027-01-01T120000Z-d0", "2027-01-01T120000Z-1f"


@pytest.fixture
def target(tmp_path):
    target = FolderTarget(tmp_path)
    add(target, WHOLE, b"a", taken_at="2027-01-01T12:00:00.100000Z")
    add(target, LATER, b"a", taken_at="2027-01-01T12:00:00.700000Z", losses=["a loss"])
    return target


def test_the_newest_backup_is_found_by_its_time_and_ring(target, tmp_path):
    add(target, "3000", b"a", ring="another")
    (tmp_path / "backups" / "4000.json").write_text("damaged")
    assert Repository(target).last_losses("one") == ["a loss"]
    assert Repository(target).last_losses("new") == []


def test_a_failing_target_does_not_hide_a_loss(target, monkeypatch):
    def read(name):
        if LATER in name:
            raise CommandFailed("the target does not answer")
        return FolderTarget.read(target, name)

    monkeypatch.setattr(target, "read", read)
    with pytest.raises(CommandFailed, match="does not answer"):
        Repository(target).last_losses("one")
