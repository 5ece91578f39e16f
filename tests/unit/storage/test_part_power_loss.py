"""A power loss at any step of a part's life loses nothing, and leaves no file behind.

A real store is watched through its system calls. After each, the test builds the worst disks that a
power loss could leave, and opens them: RocksDB has all of its unsynced writes or none, and so have
the part files, whose removals may or may not have lasted.
"""

import os
import shutil
from functools import partial
from itertools import product
from pathlib import Path

import pytest

from anel.storage.parts import folder
from anel.storage.parts.part_files import PartFiles
from anel.system import IS_WINDOWS
from tests.unit.storage.parts import Steps, deletion, files_in, open_parts, part, settle, write
from tests.unit.storage.rows import TABLE, key_of

pytestmark = pytest.mark.only_if(not IS_WINDOWS, reason="folders are not synced on Windows")


class Life:
    """Writes, replaces, deletes and truncates parts, and collects the possible disks.

    Attributes:
        disks: For each, the rows that every part may have there, by its number.
    """

    def __init__(self, path, patch, durability):
        self.path, self.steps = path, Steps()
        self.store = open_parts(path, syncer=self, filer=self.steps, durability=durability)
        self.allowed, self.disks = {}, {}
        self._names, self._bytes = {}, {}  # What fsyncs have covered, by folder and by file.
        self._synced = self._database()
        for name in ("fsync", "rename", "unlink", "rmdir"):
            patch.setattr(os, name, partial(self._call, name, getattr(os, name)))

    def run(self, sync, done):
        def noted():
            sync()
            self._synced = self._database()

        self.steps.run(noted, done)

    def _call(self, name, call, *arguments):
        call(*arguments)
        if name == "fsync":
            for path in self.path.rglob("*"):
                if path.stat().st_ino != os.fstat(arguments[0]).st_ino:
                    continue
                if path.is_dir():
                    self._names[path] = list(path.iterdir())
                else:
                    self._bytes[path.stem] = path.read_bytes()
        self._look()

    def _database(self):
        self.store.write_log()
        files = [self.path / "live/synced", *sorted(self.path.glob("live/db/*"))]
        return tuple((it, it.read_bytes()) for it in files if it.name not in ("LOG", "LOCK"))

    def _look(self):
        names, parts = self._names, self.path / "live/parts"
        shards = names.get(parts, []) if parts in names.get(parts.parent, []) else []
        named = sorted(file for shard in shards for file in names.get(shard, []))
        listings = named, list(filter(Path.exists, named)), files_in(self.path)
        for database, files in product((self._synced, self._database()), listings):
            kept = tuple((file, self._bytes.get(file.stem, b"")) for file in files)
            allowed = self.disks.setdefault(database + kept, {})
            for number, rows in self.allowed.items():
                allowed[number] = allowed.get(number, rows) & rows

    def _finish(self):
        while self.steps.waiting or not self.store.parts.is_settled:
            if self.steps.waiting:
                self.steps.waiting.popleft()()
            self._look()
            self.store.parts.work(1)

    def _write(self, rows):
        for number, value in rows.items():
            self.allowed[number] = self.allowed.get(number, {None}) | {value}
            promise = {number: {value}} if self.store.always_waits else {}
            write(self.store, number, value, partial(self.allowed.update, promise))
        self._finish()

    def play(self):
        self._write({0: part(0), 1: part(1)})
        self._write({0: part(2, 20)})
        self._write({1: deletion(20)})
        self.store.parts.stage([(key_of(3), part(3))], lambda: None)  # A refused write.
        self._finish()
        self.allowed = {number: rows | {None} for number, rows in self.allowed.items()}
        self.store.truncate(TABLE)
        self._finish()
        assert files_in(self.path) == []


def complaints(tmp_path, durability="group", plant=lambda _: None):
    with pytest.MonkeyPatch.context() as patch:
        life = Life(tmp_path / "store", patch, durability)
        plant(patch)
        life.play()
    life.store.close()
    for files, allowed in life.disks.items():
        shutil.rmtree(life.path / "live")
        for file, data in files:
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(data)
        settle(store := open_parts(life.path))
        found = {
            "a wrong row": [it for it in allowed if store.get(key_of(it)) not in allowed[it]],
            "damage": store.parts.lost or store.damage,
            "a stray file": len(files_in(life.path))
            > sum(bool(store.parts.stub_at(key_of(it))) for it in range(4)),
        }
        store.close()
        yield from filter(found.get, found)


@pytest.mark.parametrize("durability", ["group", "none"])
def test_no_power_loss_costs_a_part_or_leaves_a_file(tmp_path, durability):
    assert list(complaints(tmp_path, durability)) == []


def a_file_is_not_synced(patch):
    fsync = os.fsync
    patch.setattr(os, "fsync", lambda it: os.path.isdir(it) and fsync(it))


def a_shard_is_not_synced(patch):
    sync = folder.sync_folder
    patch.setattr(folder, "sync_folder", lambda it: Path(it).name.isdecimal() or sync(it))


def a_new_shard_is_not_named_durably(patch):
    sync = folder.sync_folder
    patch.setattr(folder, "sync_folder", lambda it: Path(it).name == "parts" or sync(it))


def a_file_is_unlinked_early(patch):
    patch.setattr(PartFiles, "free", lambda parts, numbers: parts.queue.remove(numbers))


@pytest.mark.parametrize(
    "bug",
    [
        a_file_is_not_synced,
        a_shard_is_not_synced,
        a_new_shard_is_not_named_durably,
        a_file_is_unlinked_early,
    ],
)
def test_a_planted_bug_is_caught(tmp_path, bug):
    assert "damage" in complaints(tmp_path, plant=bug)


def test_a_start_without_an_audit_is_caught(tmp_path, monkeypatch):
    monkeypatch.setattr(folder.PartFolder, "shards", lambda _: [])
    assert "a stray file" in complaints(tmp_path)
