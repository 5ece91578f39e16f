"""Backups in a target share chunks, and none looks good unless it is whole."""

import errno
import json
import os
import stat
import threading
import time
import tracemalloc
import weakref
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path

import pytest

from anel.backup.targets import repository as under_test
from anel.backup.targets.entries import Entry, Held, seal
from anel.backup.targets.pruning import prune
from anel.backup.targets.repository import Repository
from anel.backup.targets.retention import Keep
from anel.backup.targets.stored import Listed, UnreadableError
from anel.backup.targets.target import FolderTarget, open_target
from anel.backup.unfinished import Omitted, Unfinished
from anel.cli.backup.target_commands import list_backups, verify
from anel.cli.failures import CommandFailed
from anel.doors.kit.backups.held import HeldFor
from anel.limits import BACKUP_LEASE_S, PRUNE_LEASE_S
from tests.kit.systems import has_file_modes
from tests.kit.targets import add, chunk, content, name_of


class Watched(FolderTarget):
    """Calls `before(verb, name)` ahead of each change."""

    def before(self, verb, name):
        pass

    def write(self, name, data):
        self.before("write", name)
        super().write(name, data)

    def delete(self, names):
        for name in names:
            self.before("delete", name)
        return super().delete(names)


@pytest.fixture
def root(tmp_path, monkeypatch):
    monkeypatch.setattr(under_test, "_WAIT_S", 0.01)
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    return tmp_path / "target"


def chunks_in(root):
    return sorted(path.read_bytes() for path in root.glob("chunks/*/*"))


def backdate(path, seconds):
    os.utime(path, (time.time() - seconds,) * 2)


def test_a_file_of_the_same_name_and_size_is_told_apart_by_its_content(root):
    assert add(Watched(root), "1", b"a", b"b", b"a").sent_bytes == 2
    assert add(Watched(root), "2", b"a", b"c", b"a").sent_bytes == 1
    assert (content(root, "1"), content(root)) == (b"aba", b"aca")


@has_file_modes
def test_only_the_owner_can_read_a_folder_target(root):
    add(Watched(root), "1", b"a")
    assert {stat.S_IMODE(path.stat().st_mode) & 0o077 for path in [root, *root.rglob("*")]} == {
        0
    }


def test_a_full_target_lists_no_backup_and_the_next_run_sends_only_the_rest(root, monkeypatch):
    sync = os.fsync

    def fsync(descriptor):
        if os.fstat(descriptor).st_size == 2:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        sync(descriptor)

    with monkeypatch.context() as patch:
        patch.setattr(os, "fsync", fsync)
        with pytest.raises(CommandFailed, match="cannot be written: No space left on device"):
            add(Watched(root), "1", b"a", b"bb")
    assert [path.read_bytes() for path in root.rglob("*") if path.is_file()] == [b"a"]
    with pytest.raises(CommandFailed, match="there is no backup in"):
        content(root)
    assert add(Watched(root), "2", b"a", b"bb").sent_bytes == 2


def test_a_chunk_that_is_not_what_its_node_hashed_is_not_stored(root):
    entry = Entry("1", "1", "0.4.0", "anel", "one", 1, {"node/file": [chunk(b"a")]})
    with pytest.raises(CommandFailed, match="node/file changed"):
        Repository(Watched(root)).add(entry, lambda _: b"b")
    assert chunks_in(root) == []


def test_a_chunk_that_goes_while_a_backup_is_sent_fails_it(root):
    add(target := Watched(root), "1", b"a")
    target.before = lambda _, name: name == name_of(b"b") and (root / name_of(b"a")).unlink()
    with pytest.raises(CommandFailed, match="was lost or archived"):
        add(target, "2", b"a", b"b")
    assert Repository(target).names() == ["1"]


def test_prune_keeps_shared_chunks_and_the_newest_backups_of_each_ring(root):
    target = Watched(root)
    add(target, "1", b"x", ring="lost")
    add(target, "2", b"a", b"b")
    add(target, "3", b"a", b"c")
    (root / "chunks" / "README").write_text("not ours")
    assert prune(Repository(target), Keep(1))[:2] == (["2"], 1)
    assert chunks_in(root) == [b"a", b"c", b"x"]
    assert (root / "chunks" / "README").exists()
    with pytest.raises(CommandFailed, match=r"2 rings.*--backup NAME"):
        content(root)


def test_a_prune_spares_the_chunks_of_a_running_backup(root):
    add(target := Watched(root), "1", b"a")
    add(target, "2", b"b")
    target.before = lambda _, name: (
        name == "backups/3.json" and prune(Repository(Watched(root)), Keep(1))
    )
    add(target, "3", b"a", b"c")
    assert Repository(target).names() == ["2", "3"]
    assert content(root) == b"ac"


def test_a_backup_waits_for_a_prune_that_has_not_seen_it(root, monkeypatch):
    add(target := Watched(root), "1", b"a")
    add(target, "2", b"b")
    has_waited_or_ended, late = threading.Event(), []
    monkeypatch.setattr(under_test, "tell", lambda _: has_waited_or_ended.set())

    def before(_, name):
        if name == name_of(b"a"):
            late.append(pool.submit(add, Watched(root), "3", b"a"))
            late[0].add_done_callback(lambda _: has_waited_or_ended.set())
            has_waited_or_ended.wait()

    target.before = before
    with ThreadPoolExecutor() as pool:
        prune(Repository(target), Keep(1))
    assert late[0].result().sent_bytes == 1
    assert content(root) == b"a"


def test_the_leases_of_killed_commands_expire(root):
    def die(verb, name):
        if name.startswith("backups/") or verb == "delete":
            raise CommandFailed("killed")

    (dying := Watched(root)).before = die
    with pytest.raises(CommandFailed, match="killed"):
        add(dying, "2026-12-18T221500Z-0123abcd", b"a")
    target = Watched(root)
    target.write(f"leases/prune-{0:016}", b"")
    backdate(root / f"leases/prune-{0:016}", PRUNE_LEASE_S + 5)
    add(target, "2", b"b")
    prune(Repository(target), Keep(1))
    assert chunks_in(root) == [b"a", b"b"]
    for lease in root.glob("leases/*"):
        backdate(lease, BACKUP_LEASE_S + 5)
    prune(Repository(target), Keep(1))
    assert (chunks_in(root), list(root.glob("leases/*"))) == ([b"b"], [])


def test_a_prune_that_has_stalled_deletes_no_more_chunks(root, monkeypatch):
    add(target := Watched(root), "1", b"a")
    add(target, "2", b"b")
    later_s = time.time() + 100 * PRUNE_LEASE_S
    stall = lambda: monkeypatch.setattr(time, "time", lambda: later_s)  # noqa: E731
    target.before = lambda _, name: name.startswith("leases/") and stall()
    with pytest.raises(CommandFailed, match="stalled"):
        prune(Repository(target), Keep(1))
    assert chunks_in(root) == [b"a", b"b"]


@pytest.mark.parametrize(
    ("flaw", "words", "code"),
    [
        (
            {"unfinished": [Unfinished("id", "all", "1", [Omitted("table", "shop.orders")])]},
            "the restore of all was unfinished, so the backup omits table shop.orders",
            3,
        ),
        (
            {"has_unverified": True},
            "the backup is not verified, because a node could not check some files, and its log "
            "says why; `anel restore BACKUP --check` reads it",
            3,
        ),
        ({"losses": ["a disk died"]}, "the backup may lack data, because a disk died", 0),
    ],
    ids=["an omitted table", "unverified files", "the ring's earlier loss"],
)
def test_verify_calls_no_flawed_backup_whole_and_exits_as_its_taking_did(
    root, capsys, flaw, words, code
):
    add(target := Watched(root), "1", b"a")
    add(target, "2", b"a", **flaw)
    assert verify(Repository(target), None, as_json=False) == code
    assert capsys.readouterr().out.splitlines() == ["1: whole", f"2: {words}"]


@pytest.mark.parametrize("fault", ["damaged", "missing"])
def test_verify_and_restore_notice_a_bad_chunk(root, capsys, fault):
    add(target := Watched(root), "1", b"a")
    add(target, "2", b"a", b"b")
    assert verify(Repository(target), None, as_json=False) == 0
    path = root / name_of(b"b")
    path.write_bytes(b"c") if fault == "damaged" else path.unlink()
    assert verify(Repository(target), None, as_json=False) == 1
    assert (
        f"1: whole\n2: cannot be restored\n{Path(name_of(b'b'))} is {fault}"
        in capsys.readouterr().out
    )
    with pytest.raises(CommandFailed, match=f"is {fault}"):
        content(root)
    path.write_bytes(b"b")
    (root / name_of(b"a")).unlink()  # The first try has fetched it.
    assert content(root) == b"ab"
    assert not list(root.parent.glob("anel-restore-*"))


def test_a_damaged_entry_stops_a_prune(root):
    add(target := Watched(root), "1", b"a")
    add(target, "2", b"b")
    path = root / "backups/2.json"
    path.write_bytes(path.read_bytes().replace(b"000009", b"000008"))
    with pytest.raises(CommandFailed, match=r"2\.json is damaged"):
        prune(Repository(target), Keep(1))
    assert content(root, "1") == b"a"


@pytest.mark.parametrize("path", ["../outside", "/outside", "node/../../outside"])
def test_an_entry_whose_file_lies_outside_its_folder_is_refused(root, path):
    add(Watched(root), "1", b"a", path=path)
    with pytest.raises(CommandFailed, match="is damaged"):
        content(root)


@pytest.mark.parametrize("place", ["", "ftp://127.0.0.1/x", "s3://", "s3:///x"])
def test_a_wrong_target_is_refused(place):
    with pytest.raises(CommandFailed, match="invalid target"):
        open_target(place, "http://127.0.0.1:1")


def test_a_prune_deletes_no_files_of_other_people(root):
    add(target := Watched(root), "1", b"a")
    theirs = [
        "incoming/scan.pdf",
        "leases/flat.pdf",
        "leases/backup-2024",
        "leases/prune-trees",
    ]
    own = f"incoming/{0:016}"
    for name in [*theirs, own]:
        target.write(name, b"old")
        backdate(root / name, BACKUP_LEASE_S + 5)
    prune(Repository(target), Keep(1))
    assert [name for name in [*theirs, own] if (root / name).exists()] == theirs


def test_a_prune_spares_the_new_backup_although_others_are_dated_later(root):
    for name in "891":
        add(Watched(root), name, name.encode())
    assert prune(Repository(Watched(root)), Keep(1), spared="1").removed == ["8"]
    assert content(root, "1") == b"1"


def test_a_folder_ignores_the_deletion_of_an_object_whose_folder_is_missing(root):
    FolderTarget(root).delete([name_of(b"a")])
    assert not root.exists()


def with_slow_listings(root, monkeypatch, step_s):
    """Return a target in which the clock advances by `step_s` for each chunk that is listed."""
    now_s = [time.time()]
    monkeypatch.setattr(time, "time", lambda: now_s[0])

    class Slow(FolderTarget):
        def listing(self, prefix, on_progress=lambda: None):
            def step():
                now_s[0] += step_s
                on_progress()

            return super().listing(prefix, step if prefix == "chunks/" else on_progress)

    return Slow(root)


def test_a_prune_keeps_its_lease_through_a_long_listing(root, monkeypatch):
    add(Watched(root), "1", b"a", b"b", b"c", b"d")
    add(Watched(root), "2", b"e")
    prune(Repository(with_slow_listings(root, monkeypatch, PRUNE_LEASE_S / 4)), Keep(1))
    assert chunks_in(root) == [b"e"]


def test_a_backup_keeps_its_lease_through_a_long_listing(root, monkeypatch):
    add(Watched(root), "1", b"a", b"b", b"c", b"d")
    add(with_slow_listings(root, monkeypatch, BACKUP_LEASE_S / 4), "2", b"e")
    assert content(root) == b"e"


def test_a_prune_that_stalls_within_a_listing_deletes_no_chunks(root, monkeypatch):
    add(Watched(root), "1", b"a")
    add(Watched(root), "2", b"b")
    with pytest.raises(CommandFailed, match="stalled"):
        prune(Repository(with_slow_listings(root, monkeypatch, PRUNE_LEASE_S)), Keep(1))
    assert chunks_in(root) == [b"a", b"b"]


@pytest.mark.parametrize(
    "command",
    [
        lambda root: prune(Repository(Watched(root)), Keep(100)),
        lambda root: list_backups(Repository(Watched(root)), as_json=True),
        lambda root: verify(Repository(Watched(root)), None, as_json=True),
        content,
    ],
    ids=["prune", "list", "verify", "restore"],
)
def test_a_command_holds_only_a_few_entries_in_memory_at_once(root, monkeypatch, command):
    for name in "12345678":
        add(Watched(root), name, b"a")
    read, alive, counts = Repository._read, weakref.WeakSet(), []

    class Files(dict):
        __hash__ = object.__hash__

    def counting_read(self, *arguments):
        entry = read(self, *arguments)
        if hasattr(entry, "files"):
            entry.files = Files(entry.files)
            alive.add(entry.files)
        counts.append(len(alive))
        return entry

    monkeypatch.setattr(Repository, "_read", counting_read)
    command(root)
    assert max(counts) <= 3


class Crowded(FolderTarget):
    """Lists many chunks that no backup needs, without storing them."""

    unneeded = 0

    def listing(self, prefix, on_progress=lambda: None):
        if prefix == "chunks/":
            for number in range(self.unneeded):
                yield Listed(name_of(b"unneeded %d" % number), 1, 0.0)
        yield from super().listing(prefix, on_progress)

    def delete(self, names):
        return False


@pytest.mark.parametrize("command", ["prune", "verify"])
def test_memory_does_not_grow_with_the_distinct_chunks_of_a_target(root, monkeypatch, command):
    monkeypatch.setattr(Repository, "read_chunk", lambda *_: b"")
    monkeypatch.setattr("anel.backup.targets.chunk_set._BATCH_SIZE", 100)

    def peak_bytes(backups):
        target = Crowded(root / str(backups))
        target.unneeded = 200 * backups
        for name in map(str, range(backups)):
            chunks = [chunk(f"{name} {number}".encode()) for number in range(200)]
            entry = Entry(name, name, "0.4.0", "anel", "one", 1, {"node/file": chunks})
            target.write(f"backups/{name}.json", seal(entry))
        repository = Repository(target)
        tracemalloc.start()
        try:
            if command == "prune":
                assert prune(repository, Keep(backups)).freed_bytes == target.unneeded
            else:
                assert not repository.faults(repository.names())
            return tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()

    assert peak_bytes(30) < 2 * peak_bytes(1)


class Archiving(FolderTarget):
    """A target in which the objects `archived` are listed, but cannot be read."""

    def __init__(self, root, archived):
        super().__init__(root)
        self.archived = set(archived)

    def write(self, name, data):
        self.archived.discard(name)
        super().write(name, data)

    def read(self, name):
        if name in self.archived:
            raise UnreadableError("archived")
        return super().read(name)

    def listing(self, prefix, on_progress=lambda: None):
        for each in super().listing(prefix, on_progress):
            yield each._replace(is_archived=each.name in self.archived)


def test_a_backup_sends_archived_chunks_again_and_verify_names_the_others(root, capsys):
    add(Watched(root), "1", b"a", b"b", b"c")
    target = Archiving(root, [name_of(b"a"), name_of(b"b")])
    assert add(target, "2", b"a", b"c").sent_bytes == 1
    assert verify(Repository(target), None, as_json=False) == 1
    said = capsys.readouterr().out
    assert f"1: cannot be restored\n2: whole\n{Path(name_of(b'b'))} is archived\nexempt" in said


def test_an_archived_entry_stops_a_prune(root):
    add(Watched(root), "1", b"a")
    add(Watched(root), "2", b"b")
    with pytest.raises(CommandFailed, match=r"2\.json is archived: bring it back"):
        prune(Repository(Archiving(root, ["backups/2.json"])), Keep(1))
    assert chunks_in(root) == [b"a", b"b"]


@has_file_modes
def test_a_folder_of_mode_2770_is_shared_with_its_group_whatever_the_umask(root):
    root.mkdir()
    root.chmod(0o2770)
    before = os.umask(0o077)
    try:
        add(Watched(root), "1", b"a")
    finally:
        os.umask(before)
    found = {(path.is_dir(), stat.S_IMODE(path.stat().st_mode)) for path in root.rglob("*")}
    assert found == {(True, 0o770), (False, 0o660)}


def add_at(root, *times, ring="one"):
    """Add a backup for each time in December 2026, given as DAYTHOUR and named so."""
    for name in times:
        add(Watched(root), name, name.encode(), ring=ring, taken_at=f"2026-12-{name}:00:00Z")


def test_a_prune_keeps_the_last_backup_of_some_days_and_weeks_of_each_ring(root):
    add_at(root, "01T09", "01T10", ring="lost")
    # The 6th, 13th and 20th are Sundays, and the schedule was down from the 24th to the 26th.
    add_at(root, "06T23", "07T00", "13T23", "19T05", "20T06", "21T07", "22T08", "22T09")
    add_at(root, "23T01", "27T01", "27T02", "27T03")
    repository = Repository(Watched(root))
    prune(repository, Keep(2, daily=3, weekly=3))
    kept = ["01T09", "01T10", "13T23", "20T06", "22T09", "23T01", "27T02", "27T03"]
    assert repository.names() == kept
    assert chunks_in(root) == [name.encode() for name in kept]


def test_a_target_remembers_its_daily_and_weekly_backups_until_they_are_set_to_zero(root):
    add_at(root, "13T01", "20T01", "26T01", "27T01")
    repository = Repository(Watched(root))
    assert prune(repository, Keep(1, daily=2, weekly=3)).removed == []
    assert prune(repository, Keep(1)).removed == []
    assert prune(repository, Keep(1, daily=0)).removed == ["26T01"]
    assert prune(repository, Keep(1, weekly=0)).removed == ["13T01", "20T01"]
    assert [path.name for path in root.glob("backups/*")] == ["27T01.json"]


def test_a_damaged_retention_stops_a_prune_that_relies_on_it(root):
    add_at(root, "20T01", "27T01")
    repository = Repository(Watched(root))
    prune(repository, Keep(1, weekly=2))
    path = root / "backups/retention.json"
    path.write_bytes(path.read_bytes().replace(b'"weekly":2', b'"weekly":0'))
    with pytest.raises(CommandFailed, match=r"retention\.json is damaged .*both --keep-daily"):
        prune(repository, Keep(1))
    assert prune(repository, Keep(1, daily=0, weekly=2)).removed == []


def test_a_time_chooses_the_last_backup_before_it(root):
    add_at(root, "18T10", "18T12")
    add_at(root, "19T10", ring="new")
    noon = datetime(2026, 12, 18, 12, tzinfo=UTC)
    assert content(root, noon - timedelta(seconds=1)) == b"18T10"
    assert content(root, datetime.fromisoformat("2026-12-18T07:30-05:00")) == b"18T12"
    with pytest.raises(CommandFailed, match="before 2026-12-17T12:00:00Z; its oldest is 18T10"):
        content(root, noon - timedelta(days=1))
    with pytest.raises(CommandFailed, match="2 rings, whose newest at that time are 18T12"):
        content(root, noon + timedelta(days=1))


def test_a_local_copy_has_no_backups_to_choose_from(root):
    root.mkdir()
    with pytest.raises(CommandFailed, match="is not a target"):
        content(root, datetime.now(UTC))


def spoil(root, *pieces):
    for data in pieces:
        (root / name_of(data)).write_bytes(bytes(len(data)))


def test_backups_read_all_reused_chunks_in_turn_and_after_a_bad_one_all_at_once(
    root, monkeypatch
):
    monkeypatch.setattr(under_test, "_CHECKED_BYTES_MIN", 2)
    pieces, read, checked_to = [bytes([letter]) for letter in b"abcdef"], [], ""

    class Counting(FolderTarget):
        def read(self, name):
            read.append(name)
            return super().read(name)

    add(FolderTarget(root), "0", *pieces)
    for name in "123":
        checked_to = add(Counting(root), name, *pieces, checked_to=checked_to).checked_to
    assert sorted(read) == sorted(map(name_of, pieces))
    spoil(root, *pieces[1:])
    assert add(FolderTarget(root), "4", *pieces).sent_bytes == 5
    assert content(root, "0") == b"abcdef"


@pytest.mark.parametrize("number", [errno.EIO, errno.EACCES])
def test_a_chunk_that_cannot_be_read_is_sent_again(root, monkeypatch, capsys, number):
    add(target := FolderTarget(root), "1", b"a", b"b")
    bad, read_bytes = (root / name_of(b"a")).stat().st_ino, Path.read_bytes

    def read(path):
        if path == root / name_of(b"a") and path.stat().st_ino == bad:
            raise OSError(number, os.strerror(number))
        return read_bytes(path)

    monkeypatch.setattr(Path, "read_bytes", read)
    if number == errno.EIO:
        assert verify(Repository(target), None, as_json=False) == 1
        assert f"{Path(name_of(b'a'))} is unreadable" in capsys.readouterr().out
    assert add(target, "2", b"a", b"b").sent_bytes == 1
    assert content(root, "1") == b"ab"


def test_a_backup_with_a_truncated_chunk_replaces_none(root):
    add(target := FolderTarget(root), "1", b"a")
    add(target, "2", b"bb")
    (root / name_of(b"bb")).write_bytes(b"b")
    with pytest.raises(CommandFailed, match="nothing was pruned, because the backup 2 needs"):
        prune(Repository(target), Keep(1))


def test_the_last_verified_backup_stays_until_there_is_another(root):
    repository = Repository(target := FolderTarget(root))
    for name in "1234":
        add(target, name, name.encode(), has_unverified=name > "2")
    pruned = prune(repository, Keep(1))
    assert (pruned.removed, pruned.held) == (["1", "3"], [Held(HeldFor.CHECKS, ["2"], 1)])
    add(target, "5", b"5")
    assert prune(repository, Keep(1)).removed == ["2", "4"]


@pytest.mark.parametrize("command", [list_backups, partial(verify, name=None)])
def test_backups_are_shown_as_they_were_taken_although_a_clock_has_jumped(
    root, capsys, command
):
    add(target := FolderTarget(root), "2", b"a", number=1)
    add(target, "1", b"a", number=2)
    command(Repository(target), as_json=True)
    assert [each["name"] for each in json.loads(capsys.readouterr().out)["backups"]] == [
        "2",
        "1",
    ]


def test_a_chunk_that_a_verify_found_damaged_stops_prunes_until_it_is_sent_again(
    root, monkeypatch
):
    monkeypatch.setattr(under_test, "_CHECKED_BYTES_MIN", 0)
    repository = Repository(target := FolderTarget(root))
    add(target, "1", b"a")
    add(target, "2", b"b")
    spoil(root, b"b")
    assert verify(repository, None, as_json=True) == 1
    with pytest.raises(CommandFailed, match="nothing was pruned, because the backup 2 needs"):
        prune(repository, Keep(1))
    entry = Entry("3", "3", "0.9.0", "anel", "one", 1, {"node/file": [chunk(b"b")]})
    with pytest.raises(CommandFailed, match="changed after it was hashed"):
        repository.add(entry, lambda _: b"c")
    assert chunks_in(root) == [b"\0", b"a"]
    add(target, "3", b"b")
    assert prune(repository, Keep(1)).removed == ["1", "2"]
    assert (content(root), list(root.glob("suspects/*"))) == (b"b", [])


@pytest.mark.parametrize("failures", [1, 99])
def test_an_io_error_is_no_damage(root, monkeypatch, failures):
    add(target := FolderTarget(root), "1", b"a")
    add(target, "2", b"b")
    errors, read_bytes = [OSError(errno.EIO, "Input/output error")] * failures, Path.read_bytes

    def read(path):
        if path.name == "2.json" and errors:
            raise errors.pop()
        return read_bytes(path)

    monkeypatch.setattr(Path, "read_bytes", read)
    if failures > 1:
        with pytest.raises(CommandFailed, match=r"is unreadable: .* try again$"):
            prune(Repository(target), Keep(1))
        errors.clear()
    assert prune(Repository(target), Keep(1)).removed == ["1"]


def test_damage_in_an_older_backup_is_reported_until_it_is_gone(root):
    def suspects(name, share):
        entry = Entry(name, name, "", "", "one", 1, {}, lacks_parts_of=[])
        return repository.add(entry, bytes, share).suspects

    repository = Repository(FolderTarget(root))
    add(repository.target, "1", b"a", b"b")
    spoil(root, b"a", b"b")
    assert [suspects("2", None), suspects("3", 1), suspects("4", None)] == [0, 2, 2]
    (root / name_of(b"a")).write_bytes(b"a")
    verify(repository, None, as_json=True)
    assert suspects("5", None) == 1
    prune(repository, Keep(1))
    assert suspects("6", None) == 0


def test_entries_of_earlier_formats_are_read_and_a_later_one_stops_a_prune(tmp_path):
    repository = Repository(FolderTarget(tmp_path))
    for name in "12":
        add(repository.target, name, name.encode())
    assert json.loads(repository.target.read("backups/2.json"))["format"] == 4
    entry = repository.entry("1")
    for earlier in (1, 3):
        repository.target.write("backups/1.json", seal(entry, earlier))
        assert repository.entry("1") == entry
    repository.target.write("backups/1.json", seal(entry, 5))
    with pytest.raises(CommandFailed, match="has a format unknown to this release"):
        prune(repository, Keep(1))
    assert repository.names() == ["1", "2"]
