"""A prune keeps the backups that an unfinished restore needs."""

from anel.backup.targets.entries import Heading
from anel.backup.targets.repository import Repository
from anel.backup.targets.searching import needed_for_restores
from anel.backup.targets.target import FolderTarget
from anel.backup.unfinished import Omitted, Unfinished
from tests.kit.targets import add, content


def needed(root, *restores):
    """Return what is needed of backups named 0, 1, ..., each of which met the given restore."""
    backups = []
    for number, restore in enumerate(restores):
        add(FolderTarget(root), str(number), b"no store")
        backups.append(Heading(str(number), str(number), "one", [restore] if restore else []))
    return needed_for_restores(Repository(FolderTarget(root)), backups)


def test_its_own_backup_and_the_last_one_before_it_are_needed_until_it_ends(tmp_path):
    restore = Unfinished("id", "everything", "0")
    assert needed(tmp_path / "a", None, None, None, restore, restore) == {"0", "2"}
    assert needed(tmp_path / "b", None, None, restore, None) == set()


def test_a_backup_that_cannot_be_searched_is_kept(tmp_path, capsys):
    restore = Unfinished("id", "queue jobs", "elsewhere", [Omitted("queue", "jobs")])
    assert needed(tmp_path, None, None, restore) >= {"0", "1"}
    assert "the backup 0 cannot be searched" in capsys.readouterr().err


def test_a_clock_that_has_jumped_back_hides_no_unfinished_restore(tmp_path):
    restore = Unfinished("id", "everything", "elsewhere")
    backups = [
        Heading("8", "first", "one", number=1),
        Heading("2", "second", "one", number=2),
        Heading("3", "third", "one", [restore], number=3),
    ]
    needed = needed_for_restores(Repository(FolderTarget(tmp_path)), backups)
    assert needed == {"elsewhere", "second"}


def test_a_restore_takes_the_last_backup_even_if_a_clock_has_jumped_back(tmp_path):
    target = FolderTarget(tmp_path)
    add(target, "8", b"first", number=1)
    add(target, "2", b"second", number=2)
    assert content(tmp_path) == b"second"
    add(target, "9", b"unnumbered")
    assert content(tmp_path) == b"unnumbered"
