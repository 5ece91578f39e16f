"""Damage to a store's files (anel.storage.opening, folder, sync_marker): noticed, set aside."""

import errno
import io
import re
import shutil
from collections.abc import Callable
from pathlib import Path
from random import Random

import pytest

from anel.errors import ConfigurationError, CorruptData, DiskFailed, UnknownFormat
from anel.storage.integrity.notes import aside_in
from anel.storage.integrity.triage import Unreadable
from anel.storage.opening import missing_values
from anel.storage.rocks import RocksStore
from anel.storage.rocks_options import STATES_FAMILY
from tests.kit.systems import crash_image, file_size_limit, limits_file_size
from tests.process.kit.waiting import wait_until
from tests.unit.storage.rows import key_of, numbers_in, open_store, put

ROWS = 300
LARGE = Random(1).randbytes(100_000)  # Lies in a file of its own.


@pytest.fixture(scope="module")
def written(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Make what a killed process leaves: rows in an sstable and in the commit log, synced."""
    home = tmp_path_factory.mktemp("written")
    store = open_store(home / "open")
    for number in range(ROWS):
        store.apply(put(number, bytes(100)))
        if number == ROWS // 2:
            store.apply(put(0, LARGE, 2))
            store.database.flush()
            store.database.get_column_family(STATES_FAMILY).flush()
    store.when_durable(lambda: None)
    crash_image(home / "open", home / "killed")
    store.close()
    return home / "killed"


@pytest.fixture
def path(written: Path, tmp_path: Path) -> Path:
    return shutil.copytree(written, tmp_path / "store")


def only(path: Path, pattern: str) -> Path:
    """Give the largest file of a pattern in the database."""
    return max((path / "live/db").glob(pattern), key=lambda file: file.stat().st_size)


def flip(file: Path, at: float) -> None:
    """Flip one bit, at this part of the file's length."""
    data = bytearray(file.read_bytes())
    data[int(len(data) * at)] ^= 4
    file.write_bytes(data)


def spoil_a_header(file: Path) -> None:
    """Flip one bit in the second record's kind: RocksDB's own reader would never return."""
    data = bytearray(file.read_bytes())
    data[7 + int.from_bytes(data[4:6], "little") + 6] ^= 4
    file.write_bytes(data)


def cut(file: Path, to: float) -> None:
    """Shorten a file to this part of its length."""
    data = file.read_bytes()
    file.write_bytes(data[: int(len(data) * to)])


def write(file: Path, text: str) -> None:
    """Replace a file's text."""
    file.write_text(text)


def names(path: Path) -> list[str]:
    """List everything under a folder."""
    return sorted(str(file.relative_to(path)) for file in path.rglob("*"))


def test_what_a_killed_process_leaves_is_opened_whole(path: Path) -> None:
    store = open_store(path)
    assert (store.recovering, store.damage) == (False, "")
    assert numbers_in(store) == list(range(ROWS))
    store.close()


AT_OPEN: dict[str, tuple[Callable[[Path], None], str]] = {
    "a flipped bit in the commit log": (lambda p: flip(only(p, "*.log"), 0.5), "log ends at"),
    "a flipped bit near its end": (lambda p: flip(only(p, "*.log"), 0.999), "log ends at"),
    "a spoilt header in the commit log": (
        lambda p: spoil_a_header(only(p, "*.log")),
        "log ends",
    ),
    "a commit log cut in half": (lambda p: cut(only(p, "*.log"), 0.5), "commit log ends at"),
    "an emptied commit log": (lambda p: cut(only(p, "*.log"), 0), "commit log ends at"),
    "a removed commit log": (lambda p: only(p, "*.log").unlink(), "commit log ends at"),
    "a removed sstable": (lambda p: only(p, "*.sst").unlink(), "No such file"),
    "a cut sstable": (lambda p: cut(only(p, "*.sst"), 0.9), "Corruption"),
    "a flipped bit in an sstable's footer": (lambda p: flip(only(p, "*.sst"), 0.999), "sst"),
    "a removed file of large values": (lambda p: only(p, "*.blob").unlink(), "large values"),
    "a cut file of large values": (lambda p: cut(only(p, "*.blob"), 0.9), "large values"),
    "a removed manifest": (lambda p: only(p, "MANIFEST*").unlink(), "MANIFEST"),
    "a cut manifest": (lambda p: cut(only(p, "MANIFEST*"), 0.99), "had been synced"),
    "a flipped bit in the manifest": (lambda p: flip(only(p, "MANIFEST*"), 0.5), "checksum"),
    "a spoilt header in the manifest": (
        lambda p: spoil_a_header(only(p, "MANIFEST*")),
        "damaged at byte",
    ),
    "a removed CURRENT": (lambda p: only(p, "CURRENT").unlink(), "CURRENT"),
    "an emptied CURRENT": (lambda p: cut(only(p, "CURRENT"), 0), "CURRENT"),
    "an older CURRENT": (lambda p: write(only(p, "CURRENT"), "MANIFEST-000001\n"), "older"),
    "a removed sync marker": (lambda p: (p / "live/synced").unlink(), "synced is missing"),
    "a spoilt sync marker": (lambda p: write(p / "live/synced", "?" * 600), "unreadable"),
    "a removed format file": (lambda p: (p / "FORMAT").unlink(), "FORMAT is missing"),
    "a removed database": (lambda p: shutil.rmtree(p / "live/db"), "CURRENT"),
    "a removed live folder": (lambda p: shutil.rmtree(p / "live"), "live is missing"),
}


@pytest.mark.parametrize("case", AT_OPEN)
def test_damage_found_at_open_sets_the_whole_store_aside(path: Path, case: str) -> None:
    harm, told = AT_OPEN[case]
    harm(path)
    was_there = (path / "live").exists()
    store = open_store(path)
    assert store.recovering
    assert told in store.damage
    assert aside_in(store.damage) == (str(path / "damaged-1") if was_there else "")
    assert numbers_in(store) == []
    assert (path / "damaged-1").exists() == was_there
    store.close()


def test_a_damaged_commit_log_is_set_aside_as_it_was_found(path: Path) -> None:
    log = only(path, "*.log")
    flip(log, 0.5)
    found = log.read_bytes()
    open_store(path).close()
    assert (path / "damaged-1/logs" / log.name).read_bytes() == found


def test_a_flipped_bit_in_an_sstable_never_keeps_the_store_from_opening(
    written: Path, tmp_path: Path
) -> None:
    recovering = []
    for file in sorted((written / "live/db").glob("*.sst")):
        for at in (0.01, 0.1, 0.25, 0.5, 0.75):
            copy = shutil.copytree(written, tmp_path / f"{file.stem}-{at}")
            flip(copy / "live/db" / file.name, at)
            store = open_store(copy)
            recovering.append(store.recovering)
            assert store.recovering == ("set aside in" in store.damage)
            store.close()
    # The states are read at open, rows only when they are asked for.
    assert any(recovering)
    assert not all(recovering)


def test_a_store_stays_recovering_until_it_is_refilled(path: Path) -> None:
    only(path, "*.log").unlink()
    store = open_store(path)
    told = store.damage
    store.apply(put(1))
    store.close()
    store = open_store(path)
    assert (store.recovering, store.damage) == (True, told)
    assert numbers_in(store) == [1]
    store.recovered()
    assert (store.recovering, store.damage) == (False, "")
    store.close()
    store = open_store(path)
    assert (store.recovering, store.damage) == (False, "")
    store.close()


def test_a_second_damage_is_set_aside_beside_the_first(path: Path) -> None:
    only(path, "*.log").unlink()
    open_store(path).close()
    (path / "live/synced").unlink()
    store = open_store(path)
    assert "damaged-2" in store.damage
    store.close()


def read_all(store: RocksStore) -> None:
    numbers_in(store)


def read_backwards(store: RocksStore) -> None:
    store.page_back(b"", b"\xff" * 20, 1 << 30, 1 << 30)


def read_each(store: RocksStore) -> None:
    for number in range(ROWS):
        assert store.get(key_of(number)) is not None


def write_each(store: RocksStore) -> None:
    for number in range(ROWS):
        store.apply(put(number, b"new", 2))


def read_each_unverified(store: RocksStore) -> None:
    for number in range(ROWS):
        assert store.get_unverified(key_of(number)) is not None


@pytest.mark.parametrize(
    "touch", [read_all, read_backwards, read_each, read_each_unverified, write_each]
)
def test_a_rotten_block_is_never_served_and_noted_for_the_next_open(
    path: Path, touch: Callable[[RocksStore], None]
) -> None:
    flip(only(path, "*.sst"), 0.2)
    store = open_store(path)
    assert not store.recovering
    with pytest.raises(CorruptData, match="checksum"):
        touch(store)
    assert store.found_corrupt
    assert "checksum" in store.damage
    store.close()
    store = open_store(path)
    assert store.recovering
    assert "checksum" in store.damage
    assert not store.found_corrupt
    store.close()


def test_a_compaction_while_large_values_are_looked_for_is_no_damage(path: Path) -> None:
    store = open_store(path)
    store.database.set_options(
        {"enable_blob_garbage_collection": "true", "blob_garbage_collection_age_cutoff": "1"}
    )
    database = path / "live/db"

    former = sorted(database.glob("*.blob"))

    def list_and_replace(folder: Path, pattern: str) -> list[Path]:
        found = sorted(folder.glob(pattern))
        if found == former:
            store.database.compact_range(None, None)
            wait_until(lambda: not any(file.exists() for file in found))
        return found

    assert former
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("anel.storage.opening.matching", list_and_replace)
        assert missing_values(store.database, database) == ""


def test_a_rotten_large_value_is_never_served(path: Path) -> None:
    flip(only(path, "*.blob"), 0.5)
    store = open_store(path)
    with pytest.raises(CorruptData):
        store.get(key_of(0))
    assert store.found_corrupt
    store.close()


def test_an_unverified_read_skips_only_the_checksum_of_the_large_value(path: Path) -> None:
    store = open_store(path)
    whole = store.get(key_of(0))
    assert store.get_unverified(key_of(0)) == whole
    store.close()
    flip(only(path, "*.blob"), 0.5)
    store = open_store(path)
    assert store.get_unverified(key_of(0)) not in (None, whole)
    with pytest.raises(CorruptData):  # No cache has kept the damaged bytes.
        store.get(key_of(0))
    store.close()


def test_damage_is_damage_also_where_no_note_of_it_finds_room(
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: object) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    flip(only(path, "*.sst"), 0.2)
    store = open_store(path)
    monkeypatch.setattr("anel.storage.folder.write_durably", refuse)
    with pytest.raises(CorruptData):
        read_all(store)
    assert store.found_corrupt
    store.close(flush=False)


def test_the_scrub_meets_a_rotten_block_that_nobody_reads(path: Path) -> None:
    flip(only(path, "*.sst"), 0.2)
    clock = [0]
    store = open_store(path, now_ns=lambda: clock[0])
    for _ in range(60_000):
        clock[0] += 100_000_000
        store.work(clock[0] + 1)
        if store.found_corrupt:
            break
    assert "checksum" in store.damage
    assert not store.work(clock[0] + 1)
    store.close()


def test_a_commit_log_cut_past_what_was_synced_is_no_damage(tmp_path: Path) -> None:
    store = open_store(tmp_path / "store")
    store.apply(put(1))
    store.when_durable(lambda: None)
    synced = only(tmp_path / "store", "*.log").stat().st_size
    store.apply(put(2))
    store.database.flush_wal(False)  # The kernel has it, the disk has not.
    crash_image(tmp_path / "store", tmp_path / "killed")
    store.close()
    log = only(tmp_path / "killed", "*.log")
    assert log.stat().st_size > synced + 9
    log.write_bytes(log.read_bytes()[: synced + 9])
    store = open_store(tmp_path / "killed")
    assert not store.recovering
    assert numbers_in(store) == [1]
    store.close()


def test_one_spoilt_slot_of_the_marker_is_no_damage(path: Path) -> None:
    marker = path / "live/synced"
    data = bytearray(marker.read_bytes())
    newest = max((0, 512), key=lambda at: data[at + 8 : at + 16])
    data[newest + 20] ^= 1
    marker.write_bytes(data)
    store = open_store(path)
    assert not store.recovering
    store.close()


def test_an_unknown_format_is_refused_and_nothing_is_touched(path: Path) -> None:
    (path / "FORMAT").write_text("anel store format 99\n")
    before = names(path)
    with pytest.raises(UnknownFormat, match="start the release that wrote it"):
        open_store(path)
    assert names(path) == before


def test_a_store_in_use_is_refused_and_not_taken_for_damaged(path: Path) -> None:
    store = open_store(path)
    with pytest.raises(ConfigurationError, match="open in another process"):
        open_store(path)
    assert numbers_in(store) == list(range(ROWS))
    store.close()
    open_store(path).close()


@pytest.mark.parametrize("told", ["", "what happened"])
def test_a_store_whose_making_was_interrupted_is_made_again(tmp_path: Path, told: str) -> None:
    (tmp_path / "live/db").mkdir(parents=True)
    (tmp_path / "live/db/CURRENT").write_text("half")
    (tmp_path / "CREATING").write_text(told)
    store = open_store(tmp_path)
    assert store.damage == told
    assert store.recovering == bool(told)
    store.close()


def test_a_start_that_overlooks_a_store_does_not_delete_it(path: Path, monkeypatch) -> None:
    files = sorted(each.name for each in (path / "live/db").iterdir())
    monkeypatch.setattr("anel.storage.folder.StoreFolder.is_unfinished", lambda _: True)
    store = open_store(path)
    assert store.recovering
    assert sorted(each.name for each in (path / "damaged-1/db").iterdir()) == files
    store.close()


def test_a_store_that_is_gone_as_a_whole_is_damage_and_no_first_start(path: Path) -> None:
    shutil.rmtree(path)
    store = open_store(path, must_exist=True)
    assert store.recovering
    assert "is gone" in store.damage
    store.close()
    again = open_store(path, must_exist=True)
    assert again.recovering
    again.close()


@limits_file_size
def test_a_disk_without_room_for_a_store_is_named(tmp_path: Path) -> None:
    with file_size_limit(4096), pytest.raises(DiskFailed, match="cannot create a store in"):
        open_store(tmp_path)
    open_store(tmp_path).close()


def test_a_first_start_is_no_damage(tmp_path: Path) -> None:
    store = open_store(tmp_path / "new")
    assert not store.recovering
    store.close()


def test_a_disk_that_refuses_a_side_file_is_told_with_the_store_and_its_lock_is_free(
    path: Path,
) -> None:
    shutil.rmtree(path / "options")
    (path / "options").touch()  # No folder can be made there, as on a full disk.
    with pytest.raises(DiskFailed, match=re.escape(str(path))):
        open_store(path)
    (path / "options").unlink()
    store = open_store(path)
    assert numbers_in(store) == list(range(ROWS))
    store.close()


@pytest.mark.parametrize(
    ("doing", "is_read"),
    [
        ("pread offset 4096 len 3997", True),
        ("reading file sequentially", True),
        ("appending to file", False),
        ("fdatasync", False),
    ],
)
def test_eio_on_a_read_halts_the_store_and_on_a_write_is_fatal(
    path: Path, doing: str, is_read: bool
) -> None:
    store = open_store(path)
    fault = store.fault(Exception(f"IO error: While {doing}: 000012.sst: Input/output error"))
    assert isinstance(fault, CorruptData if is_read else DiskFailed)
    assert store.is_halted == is_read
    store.close()
    open_store(path).close()
    assert not (path / "damaged-1").exists()


@pytest.mark.parametrize("pattern", ["*.log", "MANIFEST-*", "CURRENT"])
def test_eio_at_the_start_changes_nothing(path: Path, pattern: str, monkeypatch) -> None:
    class BadSector(io.BytesIO):
        def read(self, *_):
            raise OSError(errno.EIO, "Input/output error")

    bad, real = only(path, pattern).stat(), Path.open

    def opening(file, *args, **options):
        is_bad = file.exists() and file.stat().st_ino == bad.st_ino
        return BadSector() if is_bad else real(file, *args, **options)

    monkeypatch.setattr(Path, "open", opening)
    with pytest.raises(Unreadable, match=only(path, pattern).name):
        open_store(path)
    monkeypatch.undo()
    store = open_store(path)
    assert (store.damage, numbers_in(store)) == ("", list(range(ROWS)))
    store.close()


def test_an_error_that_a_client_still_holds_does_not_keep_the_database_open(path: Path) -> None:
    flip(only(path, "*.sst"), 0.2)
    store = open_store(path)
    with pytest.raises(CorruptData) as held:
        read_all(store)
    store.close()
    store = open_store(path)
    assert held.traceback
    assert store.recovering
    store.close()


def test_a_start_that_ended_after_setting_a_store_aside_still_names_salvage(path: Path) -> None:
    (path / "live").rename(path / "damaged-1")
    store = open_store(path)
    store.close()
    assert "`anel salvage`" in store.damage
