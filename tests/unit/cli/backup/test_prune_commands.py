"""Operators see what a prune would do, and delete a last copy only on purpose."""

import json

import pytest
from click.testing import CliRunner

from anel.backup.targets.repository import Repository
from anel.backup.targets.target import FolderTarget
from anel.cli.backup.backup_commands import backup
from tests.kit.targets import add, content, name_of


@pytest.fixture
def target(tmp_path):
    """A lost ring has taken a and b. Another has taken c to f, and has lost rows after d."""
    folder = FolderTarget(tmp_path)
    for day, name in enumerate("abcdef", 1):
        fields = {"ring": "lost" if day < 3 else "live", "history": str(day > 4), "number": day}
        add(folder, name, name.encode(), taken_at=f"2027-01-0{day}T00:00:00Z", **fields)
    return tmp_path


@pytest.fixture
def terminal(monkeypatch):
    monkeypatch.setattr("anel.cli.backup.prune_commands._has_terminal", lambda: True)


def run(*words, answer=None):
    done = CliRunner().invoke(backup, list(map(str, words)), input=answer)
    return done.output + str(done.exception or "")


def kept(target):
    return "".join(Repository(FolderTarget(target)).names())


def test_a_dry_run_gives_a_reason_for_each_backup_and_changes_nothing(target):
    words, before = ("prune", target, "--keep", 1, "--keep-daily", 1), sorted(target.rglob("*"))
    assert run(*words, "--dry-run").splitlines() == [
        "delete  a  ring lost  neither retained nor pinned",
        "keep    b  ring lost  among the newest 1; the last of its day",
        "delete  c  ring live  neither retained nor pinned",
        "keep    d  ring live  pinned, because the ring may have lost rows since",
        "delete  e  ring live  neither retained nor pinned",
        "keep    f  ring live  among the newest 1; the last of its day",
        "a prune would delete 3 backups; nothing was changed",
    ]
    planned = json.loads(run(*words, "--dry-run", "--json"))["would_remove"]
    assert sorted(target.rglob("*")) == before
    assert json.loads(run(*words, "--json"))["removed"] == planned


def test_a_pinned_backup_that_lacks_a_chunk_replaces_no_earlier_one(target):
    (target / name_of(b"d")).unlink()
    run("prune", target, "--keep", 1)
    assert kept(target) == "bcdf"


@pytest.mark.parametrize(
    ("words", "said", "left"),
    [
        (["a", "c"], "deleted 2 backups, and freed 2 B", "bdef"),
        (["a", "x"], "there is no backup x", "abcdef"),
        (["c", "d"], "--yes to delete even d (pinned", "abcdef"),
        (["d", "--yes"], "lost rows since: c", "abcef"),
        (["f"], "the last backup of its ring", "abcdef"),
        (["--ring", "lost"], "the last backup of its ring", "abcdef"),
        (["--ring", "l", "--yes"], "backups of 2 rings", "abcdef"),
        (["--ring", "", "--yes"], "give either", "abcdef"),
        (["--ring", "lo", "--yes"], "deleted 2 backups", "cdef"),
    ],
)
def test_a_deletion_needs_a_flag_for_a_pin_or_a_last_backup(target, words, said, left):
    assert said in run("delete", target, *words)
    assert (kept(target), content(target, "f")) == (left, b"f")


def test_a_deletion_needs_a_flag_for_the_last_whole_backup(target):
    (target / name_of(b"b")).unlink()
    assert "a (the later backups of its ring lack chunks)" in run("delete", target, "a")
    assert kept(target) == "abcdef"
    run("delete", target, "a", "--yes")
    assert kept(target) == "bcdef"


def test_a_damaged_entry_can_be_deleted_and_stops_other_deletions(target):
    (target / "backups/c.json").write_text("damaged")
    assert "c.json is damaged" in run("delete", target, "a")
    assert "its entry cannot be read" in run("delete", target, "c")
    run("delete", target, "c", "--yes")
    assert kept(target) == "abdef"


@pytest.mark.usefixtures("terminal")
@pytest.mark.parametrize("words", [["delete", "c", "d"], ["release", "c"]])
def test_on_a_terminal_the_backups_are_listed_before_a_question(target, words):
    assert "  c\n  d" in run(words[0], target, *words[1:], answer="n")
    assert kept(target) == "abcdef"
    run(words[0], target, *words[1:], answer="y")
    assert kept(target) == "abef"


def test_the_advised_command_leaves_the_backups_to_the_retention(target):
    assert "anel backup unpin" in run("list", target)
    assert "unpinned d" in run("unpin", target, "d")
    assert "pinned" not in run("prune", target, "--keep", 4) + run("list", target)
    assert kept(target) == "abcdef"
    run("prune", target, "--keep", 1)
    assert kept(target) == "bf"


def test_a_damaged_note_brings_a_pin_back(target):
    run("unpin", target, "d")
    (target / "notes/unpinned.json").write_text("damaged")
    run("prune", target, "--keep", 1)
    assert kept(target) == "bdf"
