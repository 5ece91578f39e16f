"""A node lists a checkpoint's chunks page by page, and reads only the files that are new."""

import os
from hashlib import sha256

import pytest

from anel.backup.manifest import with_files, write_manifest
from anel.backup.node import digests, reader
from anel.backup.node.checkpoint_files import checkpoint_folder, write_part_list
from anel.doors.kit.backups.backup_orders import ListFiles
from anel.errors import DiskFailed
from anel.storage.parts.folder import crc_of, name_of, read_part
from anel.storage.parts.stubs import PartFile
from tests.process.kit.waiting import wait_until

CHANGING = ["db/000002.log"]
FIXED = ["db/000001.sst", "parts/0/1.part", "parts/0/2.part", "parts/1/1024.part"]


class Files:
    """One checkpoint. Each backup has a new reader, as after a restart."""

    def __init__(self, data, monkeypatch):
        self.data, self.folder, self.read = data, checkpoint_folder(data, "1"), []
        (data / "store").mkdir()
        for path in CHANGING + FIXED:
            (self.folder / path).parent.mkdir(parents=True, exist_ok=True)
            (self.folder / path).write_text(path)
        write_manifest(self.folder, with_files({}, self.folder))

        def chunks_of(path):
            self.read.append(path.relative_to(self.folder).as_posix())
            return reader.chunks_of(path)

        def part_of(parts, file):
            self.read.append(f"parts/{name_of(file.number)}")
            return read_part(parts, file)

        monkeypatch.setattr(digests, "chunks_of", chunks_of)
        monkeypatch.setattr(digests, "check_file", lambda _: None)  # These files are made up.
        monkeypatch.setattr(digests, "read_part", part_of)

    def back_up(self, *, loses_answers=False):
        """Check a whole listing, and return the files that were read for it."""
        source, found, self.read = (
            reader.CheckpointReader(self.data, pytest.fail, pytest.fail),
            {},
            [],
        )
        lost = set()
        parts = {int(path.stem): path.read_bytes() for path in self.folder.rglob("*.part")}
        listed = [PartFile(number, len(data), crc_of(data)) for number, data in parts.items()]
        write_part_list(self.folder, sorted(listed))

        def is_complete():
            page = source.listing(ListFiles("", "1", len(found)))
            assert len(page.files) <= reader.BACKUP_LISTED_CHUNKS_MAX
            if loses_answers and not lost.issuperset(page.files):
                lost.update(page.files)
                return False
            found.update(page.files)
            self.has_unverified = page.has_unverified
            return page.is_complete

        wait_until(is_complete)
        assert {self.folder / path: chunks for path, chunks in found.items()} == {
            path: [(sha256(path.read_bytes()).hexdigest(), path.stat().st_size)]
            for path in self.folder.rglob("*.*")
            if path.name != "parts.list"
        }
        return sorted(self.read)


@pytest.fixture
def files(tmp_path, monkeypatch):
    files = Files(tmp_path, monkeypatch)
    assert files.back_up() == sorted(CHANGING + FIXED)
    return files


def test_a_later_backup_reads_only_new_files_and_those_that_may_change(files):
    (files.folder / "parts/0/3.part").write_text("new")
    assert files.back_up() == [*CHANGING, "parts/0/3.part"]
    assert files.back_up() == CHANGING


@pytest.mark.parametrize("is_same_inode", [False, True])
def test_another_file_of_the_same_name_and_size_is_read(files, is_same_inode):
    path = files.folder / FIXED[1]
    time_ns = path.stat().st_mtime_ns + is_same_inode * 10**9
    if not is_same_inode:
        path.rename(files.data / "old")
    path.write_text(FIXED[1].upper())
    os.utime(path, ns=(time_ns, time_ns))
    assert files.back_up() == [*CHANGING, FIXED[1]]


def test_a_damaged_list_is_made_again_and_a_needless_one_goes(files):
    lists, digest = files.data / "store/digests", sha256(FIXED[0].encode()).hexdigest().encode()
    (lists / "db").write_bytes((lists / "db").read_bytes().replace(digest, digest[::-1]))
    (files.folder / FIXED[-1]).unlink()
    assert files.back_up() == [FIXED[0], *CHANGING]
    assert sorted(os.listdir(lists)) == ["db", "parts-0"]


def failing_with(error):
    def check_file(_):
        raise error

    return check_file


def test_a_file_that_cannot_be_checked_is_reported_and_checked_by_the_next_backup(
    files, monkeypatch
):
    (files.folder / "db/000003.sst").write_text("new")
    with monkeypatch.context() as patch:
        patch.setattr(digests, "check_file", failing_with(DiskFailed("the disk is full")))
        files.back_up()
    assert files.has_unverified
    assert files.back_up() == [*CHANGING, "db/000003.sst"]
    assert not files.has_unverified


def test_an_unexpected_error_ends_the_listing(files, monkeypatch):
    monkeypatch.setattr(digests, "check_file", failing_with(MemoryError()))
    source = reader.CheckpointReader(files.data, list, pytest.fail)
    with pytest.raises(OSError, match="MemoryError"):
        wait_until(lambda: source.listing(ListFiles("", "1")).is_complete)


def test_small_pages_are_complete_although_answers_are_lost(files, monkeypatch):
    monkeypatch.setattr(reader, "BACKUP_LISTED_CHUNKS_MAX", 2)
    monkeypatch.setattr(reader, "_AHEAD_FILES_MAX", 3)
    files.back_up(loses_answers=True)
